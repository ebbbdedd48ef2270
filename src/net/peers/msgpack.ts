/**
 * The wire format between the threads of a cluster. A frame is a MessagePack array of the envelopes of one `send` call,
 * in which log entries are opaque bytes. Frames may be lost, so no frame may depend on an earlier frame. That is why
 * msgpackr's shared record structures are not used.
 */
// Unlike the package's main entry point, this one does not look for a native add-on.
import { Packr, RESET_BUFFER_MODE } from 'msgpackr/pack';
import { type OwnedBytes, isBytes } from '../../lib/bytes.ts';
import { array } from '../../lib/codec/schema.ts';
import { compileTupleEncoding } from '../../lib/codec/tuples.ts';
import { OxideError } from '../../lib/errors.ts';
import { envelope } from '../codec.ts';
import type { Envelope } from '../protocol.ts';

/** msgpackr never shrinks its buffer, so the buffer is replaced after a frame that is larger than this. */
const RETAINED_BUFFER_BYTES_MAX = 1024 * 1024;
const INITIAL_BUFFER_BYTES = 8192;

const FRAME_ENCODING = compileTupleEncoding(array(envelope));
const packr = new Packr({ useRecords: false });

/**
 * Encodes a frame into an ArrayBuffer of its own. Posting a view of msgpackr's reused buffer would copy that whole
 * buffer.
 */
export function packFrame(envelopes: readonly Envelope[]): OwnedBytes {
  const frame = new Uint8Array(packr.pack(FRAME_ENCODING.write(envelopes), RESET_BUFFER_MODE));
  if (frame.length > RETAINED_BUFFER_BYTES_MAX) packr.useBuffer(Buffer.allocUnsafeSlow(INITIAL_BUFFER_BYTES));
  return frame;
}

/**
 * Decodes a frame and checks every field. Byte strings in the result are views of the frame, and keep only that frame
 * alive.
 *
 * @returns undefined if any part of the frame is malformed
 */
export function unpackFrame(frame: unknown): readonly Envelope[] | undefined {
  if (!isBytes(frame) || !isPlainMessagePack(frame)) return undefined;
  try {
    return FRAME_ENCODING.read(packr.unpack(frame), 0);
  } catch (error) {
    // Arrays that are nested thousands deep overflow the stack of msgpackr.
    if (error instanceof OxideError || error instanceof RangeError) return undefined;
    throw error;
  }
}

/**
 * Maps each allowed type byte to the size of the operand that follows it. The operand is either the value itself, or
 * the length of an array or a byte string.
 */
const OPERAND_BYTES_BY_TYPE: Readonly<Record<number, number>> = {
  0xc0: 0, // nil
  0xc2: 0, // false
  0xc3: 0, // true
  0xc4: 1, // bin 8
  0xc5: 2, // bin 16
  0xc6: 4, // bin 32
  0xcb: 8, // float 64
  0xcc: 1, // uint 8
  0xcd: 2, // uint 16
  0xce: 4, // uint 32
  0xcf: 8, // uint 64
  0xd0: 1, // int 8
  0xd1: 2, // int 16
  0xd2: 4, // int 32
  0xd3: 8, // int 64
  0xdc: 2, // array 16
  0xdd: 4, // array 32
};

/**
 * Returns whether the bytes are exactly one complete MessagePack value, and use only the types that the tuple encoding
 * produces. This check rejects msgpackr's extensions, which cannot be turned off with an option. The extensions are
 * unsafe on untrusted input, because they compile record definitions to code and let a short frame refer to one large
 * value many times.
 */
function isPlainMessagePack(bytes: Uint8Array): boolean {
  let offset = 0;
  for (let valuesLeft = 1; valuesLeft > 0; valuesLeft--) {
    const type = bytes[offset++];
    if (type === undefined) return false;

    const isFixInt = type < 0x80 || type >= 0xe0;
    if (isFixInt) continue;
    const isFixArray = type >= 0x90 && type <= 0x9f;
    if (isFixArray) {
      valuesLeft += type - 0x90;
      continue;
    }

    const size = OPERAND_BYTES_BY_TYPE[type];
    if (size === undefined) return false;
    let length = 0;
    for (const end = offset + size; offset < end; offset++) length = length * 256 + (bytes[offset] ?? 0);

    const isArray = type === 0xdc || type === 0xdd;
    const isBinary = type >= 0xc4 && type <= 0xc6;
    if (isArray) valuesLeft += length;
    else if (isBinary) offset += length;
  }
  return offset === bytes.length;
}
