/** Measures a slide of the lecture. The function runs in the page, so it uses nothing from outside itself. */

/** Lists what keeps the slide on the screen from being read at the back of a room. */
export function listSlideFaults(): string[] {
  const faults: string[] = [];
  const { scrollWidth, scrollHeight } = document.documentElement;
  if (scrollWidth > innerWidth || scrollHeight > innerHeight) faults.push('the page scrolls');

  const picture = document.querySelector('.picture')?.getBoundingClientRect();
  if (picture !== undefined && picture.width * picture.height < (innerWidth * innerHeight) / 2) {
    faults.push('the picture has less than half of the screen');
  }

  // Every projector fills the same width of wall, on which text needs 20 of 1280 pixels.
  const sizeMinPx = (20 * innerWidth) / 1280;
  const lines: { text: string; box: DOMRect }[] = [];
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  for (let node = walker.nextNode(); node !== null; node = walker.nextNode()) {
    const element = node.parentElement;
    const text = node.textContent?.trim() ?? '';
    const area = element?.closest('header, .lecture-stage, .lecture-panel, figcaption')?.getBoundingClientRect();
    const isShown = element?.checkVisibility({ visibilityProperty: true, opacityProperty: true });
    if (element === null || area === undefined || text === '' || !isShown) continue;

    const matrix = element instanceof SVGGraphicsElement ? element.getScreenCTM() : null;
    const scale = matrix === null ? 1 : Math.hypot(matrix.a, matrix.b);
    const sizePx = Number.parseFloat(getComputedStyle(element).fontSize) * scale;
    if (sizePx + 0.05 < sizeMinPx) faults.push(`"${text}" has ${sizePx.toFixed(1)} px`);

    const range = document.createRange();
    range.selectNodeContents(node);
    for (const { x, y, width, height } of range.getClientRects()) {
      // The box of a line is higher than its letters.
      const box = new DOMRect(x, y + height * 0.2, width, height * 0.6);
      const isInside = box.left >= area.left && box.right <= area.right;
      if (!isInside || box.top < area.top || box.bottom > area.bottom) faults.push(`"${text}" leaves its area`);
      lines.push({ text, box });
    }
  }

  for (const [i, { text, box }] of lines.entries()) {
    for (const other of lines.slice(0, i)) {
      const sharedWidth = Math.min(box.right, other.box.right) - Math.max(box.left, other.box.left);
      const sharedHeight = Math.min(box.bottom, other.box.bottom) - Math.max(box.top, other.box.top);
      if (sharedWidth > 1 && sharedHeight > 1) faults.push(`"${text}" overlaps "${other.text}"`);
    }
  }
  return [...new Set(faults)];
}

/** Lists the texts of free play or a level that are smaller than those of a slide. */
export function listSmallTexts(): string[] {
  const texts: string[] = [];
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  for (let node = walker.nextNode(); node !== null; node = walker.nextNode()) {
    const element = node.parentElement;
    const text = node.textContent?.trim() ?? '';
    if (element === null || text === '' || !element.checkVisibility()) continue;

    const matrix = element instanceof SVGGraphicsElement ? element.getScreenCTM() : null;
    const scale = matrix === null ? 1 : Math.hypot(matrix.a, matrix.b);
    const sizePx = Number.parseFloat(getComputedStyle(element).fontSize) * scale;
    if (sizePx + 0.05 < (20 * innerWidth) / 1280) texts.push(`"${text}" has ${sizePx.toFixed(1)} px`);
  }
  return texts;
}
