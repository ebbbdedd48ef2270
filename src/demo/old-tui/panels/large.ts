/** The nodes for a projector: each as the largest digit that fits, with its newest entries below it. */

/** The longest election timeout: the length of a bar is its share of this. */
export const WAIT_MS_MAX = 750;
