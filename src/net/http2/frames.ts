/** The rules for frames and header fields of HTTP/2 (RFC 9113). */

export const FrameType = {
  data: 0,
  headers: 1,
  priority: 2,
  resetStream: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;
/** The meaning of a flag depends on the type of its frame. */
export const Flag = { ack: 1, endStream: 1, endHeaders: 4, padded: 8, priority: 32 } as const;
/** The identifiers of settings (§6.5.2). */
export const Setting = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
} as const;

/** Error codes of streams and connections (§7). */
export const Http2Code = {
  noError: 0,
  protocol: 1,
  flowControl: 3,
  streamClosed: 5,
  frameSize: 6,
  refusedStream: 7,
  cancelled: 8,
  compression: 9,
  enhanceYourCalm: 11,
} as const;

/** The peer violated the protocol or exceeded a limit, and the connection must be closed. */
export class Http2Error extends Error {
  override readonly name = 'Http2Error';
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Throws an {@link Http2Error} if `condition` is false, which means that the peer has violated the protocol. */
export function checkProtocol(condition: boolean, code: number, message: string): asserts condition {
  if (!condition) throw new Http2Error(code, message);
}

/** The fixed payload length of each frame type, or 0 if the length is variable. */
const PAYLOAD_BYTES: readonly number[] = [0, 0, 5, 4, 0, 0, 8, 0, 4];

/**
 * Validates the length and stream id of a frame, and strips padding and priority from its payload. Unknown types are
 * allowed.
 */
export function unwrapPayload(type: number, flags: number, streamId: number, payload: Buffer): Buffer {
  const hasValidLength = payload.length === (PAYLOAD_BYTES[type] || payload.length);
  checkProtocol(hasValidLength, Http2Code.frameSize, 'Invalid length for this frame type');
  const isConnectionFrame = type === FrameType.settings || type === FrameType.ping || type === FrameType.goAway;
  const allowsAnyStream = type === FrameType.windowUpdate || type > FrameType.continuation;
  const isStreamIdValid = allowsAnyStream || isConnectionFrame === (streamId === 0);
  checkProtocol(isStreamIdValid, Http2Code.protocol, 'Invalid stream identifier for this frame type');
  if (type > FrameType.headers) return payload;
  const isPadded = (flags & Flag.padded) !== 0;
  const start = (isPadded ? 1 : 0) + (type === FrameType.headers && (flags & Flag.priority) !== 0 ? 5 : 0);
  const end = payload.length - (isPadded ? (payload[0] ?? 0) : 0);
  checkProtocol(start <= end, Http2Code.protocol, 'Padding exceeds the frame payload');
  return start === 0 ? payload : payload.subarray(start, end);
}

/** The pseudo-header fields of a request. All but the last are required, and all come before the regular fields. */
const PSEUDO_HEADERS: readonly string[] = [':method', ':scheme', ':path', ':authority'];
/** Connection-specific fields (§8.2.2). */
const FORBIDDEN_HEADERS = new Set(['connection', 'keep-alive', 'proxy-connection', 'transfer-encoding', 'upgrade']);

/** Name and value are Latin-1 strings, with one character per byte. */
export interface HeaderField {
  readonly name: string;
  readonly value: string;
}

/**
 * Returns whether the fields of a request or of trailers are valid. `:authority` is not checked, because etcd's clients
 * send a URL or a list in it.
 */
export function areFieldsValid(fields: readonly HeaderField[], isRequest: boolean): boolean {
  /**
   * Each pseudo-header field has its own bit. The sign bit stands for all regular fields, so the value is negative once
   * a regular field has been seen.
   */
  let seenBits = isRequest ? 0 : 1 << 31;
  for (const { name, value } of fields) {
    const isPseudo = name.startsWith(':');
    const bit = 1 << (isPseudo ? PSEUDO_HEADERS.indexOf(name) : 31);
    if (isPseudo ? bit < 0 || seenBits < 0 || (seenBits & bit) !== 0 : FORBIDDEN_HEADERS.has(name)) return false;
    if ((name === ':path' && value === '') || (name === 'te' && value !== 'trailers')) return false;
    seenBits |= bit;
  }
  return !isRequest || (seenBits & 7) === 7;
}
