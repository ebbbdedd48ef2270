/** The requests that a user can send to the store from a script or the prompt. */
import { unreachable } from '../../lib/assert.ts';

export type ClientRequest =
  | { readonly kind: 'set'; readonly key: string; readonly value: string }
  | { readonly kind: 'delete'; readonly key: string }
  | { readonly kind: 'cas'; readonly key: string; readonly expected: string; readonly value: string }
  | { readonly kind: 'get'; readonly key: string };

/** Formats a request as a command, such as `set x 1`. */
export function formatRequest(request: ClientRequest): string {
  switch (request.kind) {
    case 'set':
      return `set ${request.key} ${request.value}`;
    case 'delete':
      return `del ${request.key}`;
    case 'cas':
      return `cas ${request.key} ${request.expected} ${request.value}`;
    case 'get':
      return `get ${request.key}`;
    default:
      return unreachable(request);
  }
}
