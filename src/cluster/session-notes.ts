/** Words what happens to a write that the user of the demo sends in a session (§8). */

import { decodeCommand } from '../kv/command-codec.ts';
import { describeCommand } from '../kv/describe.ts';
import type { Request } from '../net/protocol.ts';
import type { RequestNote } from './arrivals.ts';

type AttemptNote = Omit<RequestNote, 'atMs'>;

/** Returns a function that makes a note of each write which one client sends to a node, and tells retries apart. */
export function noteAttempts(addNote: (note: AttemptNote) => void): (node: number, request: Request) => void {
  let newest = { id: 0, seq: 0 };
  return (node, request) => {
    if (request.kind !== 'write') return;
    const command = decodeCommand(request.command);
    if (command.kind !== 'operation' || command.session === undefined) return;

    const { id, seq } = command.session;
    const isRetry = id === newest.id && seq <= newest.seq;
    if (!isRetry) newest = { id, seq };

    const summary = describeCommand(request.command);
    const text = isRetry
      ? `the client retries ${summary} at n${node}, with the same serial number ${seq}`
      : `the client sends ${summary} to n${node}, with serial number ${seq}`;
    addNote({ stage: 'sent', text, sessionId: id });
  };
}
