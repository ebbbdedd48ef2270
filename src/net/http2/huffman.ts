/**
 * Decodes the Huffman code of HPACK (RFC 7541, appendix B). There is no Huffman encoder, because `encodeFields` writes
 * plain strings.
 */

/** The code length of each byte, and of the end-of-string symbol, as digits of base 36. */
const CODE_LENGTHS =
  'dnsssssssoussussssssssusssssssss6aacd68baa8b8666555666666678f6cad67777777777777777777777878djde6f56565666577666567655677777fbed' +
  'skmkkmmmnmnnnnnonoomnonnnnlmnmnnomlkmmnnlnmmolmnnllmlnmnnkmmmnmmnqqkjmnmpqqqrrqopjlqrrqrollqqsrrrkoklmllnmmppooqnqrqqrrrrrsrrrrrqu';
const END_OF_STRING = 256;

interface Decoder {
  /**
   * The decoder consumes four bits per step. The entry at `16 * state + bits` is `512 * next state + byte + 1`, or
   * `512 * next state` if no code is complete. Four bits never complete two codes.
   */
  readonly transitions: readonly number[];
  /** The states in which a string may end. The last byte of a string is padded with up to seven 1 bits. */
  readonly finalStates: readonly (number | undefined)[];
}

/** Our own nodes and clients send no Huffman codes, so the decoder is built when it is first needed. */
let decoder: Decoder | undefined;

/**
 * Maps each code, as a string of 0 and 1, to its byte. The code is canonical, that is, ordered by length and then by
 * byte.
 */
function listCodes(): ReadonlyMap<string, number> {
  const byteByCode = new Map<string, number>();
  for (let bits = 1, code = 0; bits <= 30; bits++, code *= 2) {
    for (let byte = 0; byte <= END_OF_STRING; byte++) {
      if (Number.parseInt(CODE_LENGTHS.charAt(byte), 36) === bits) {
        byteByCode.set((code++).toString(2).padStart(bits, '0'), byte);
      }
    }
  }
  return byteByCode;
}

function buildDecoder(): Decoder {
  const byteByCode = listCodes();
  // Each state of the decoder is an incomplete code. This maps the incomplete code to the number of its state.
  const states = new Map([['', 0]]);
  const transitions: number[] = [];
  for (const prefix of states.keys()) {
    for (let bits = 0; bits < 16; bits++) {
      let pendingBits = prefix;
      let byte = -1;
      for (const bit of bits.toString(2).padStart(4, '0')) {
        pendingBits += bit;
        const decodedByte = byteByCode.get(pendingBits);
        if (decodedByte !== undefined) {
          pendingBits = '';
          byte = decodedByte;
        }
      }
      if (!states.has(pendingBits)) states.set(pendingBits, states.size);
      transitions.push(512 * (states.get(pendingBits) ?? 0) + byte + 1);
    }
  }

  const finalStates = Array.from({ length: 8 }, (_, count) => states.get('1'.repeat(count)));
  return { transitions, finalStates };
}

/** The output buffer is reused, because allocating one for each string would take longer than decoding the string. */
let outputBuffer = Buffer.allocUnsafeSlow(1024);

/** Decodes `bytes[start..end)` to a Latin-1 string. Returns undefined if the bytes are malformed. */
export function decodeHuffman(bytes: Uint8Array, start: number, end: number): string | undefined {
  decoder ??= buildDecoder();
  const { transitions, finalStates } = decoder;

  // The shortest codes have five bits.
  const lengthMax = Math.ceil((end - start) * 1.6);
  if (outputBuffer.length < lengthMax) outputBuffer = Buffer.allocUnsafeSlow(lengthMax);
  let length = 0;
  let state = 0;
  for (let nibble = 2 * start; nibble < 2 * end; nibble++) {
    // Both indexes are always in range. Assertions would take more time than the rest of the loop.
    const byte = bytes[nibble >>> 1] ?? 0;
    const transition = transitions[16 * state + ((nibble & 1) === 0 ? byte >>> 4 : byte & 15)] ?? 0;
    state = transition >>> 9;
    if ((transition & 511) === 0) continue;
    if ((transition & 511) === END_OF_STRING + 1) return undefined;
    outputBuffer[length++] = (transition & 511) - 1;
  }
  return finalStates.includes(state) ? outputBuffer.toString('latin1', 0, length) : undefined;
}
