/** The requests that a user can send to the store from a script or the prompt. */
import { unreachable } from '../../lib/assert.ts';

/** A request of a client to the store. */
export type ClientRequest =
  | { readonly kind: 'set'; readonly key: string; readonly value: string }
  | { readonly kind: 'delete'; readonly key: string }
  | { readonly kind: 'cas'; readonly key: string; readonly expected: string; readonly value: string }
  | { readonly kind: 'get'; readonly key: string };

/** `write color red`. */
export function requestText(request: ClientRequest): string {
  switch (request.kind) {
    case 'set':
      return `write ${request.key} ${request.value}`;
    case 'delete':
      return `delete ${request.key}`;
    case 'cas':
      return `cas ${request.key} ${request.expected} ${request.value}`;
    case 'get':
      return `read ${request.key}`;
    default:
      return unreachable(request);
  }
}
