/** Generates the random ids that simulated code uses in tests. */
import { getRandomValues, randomBytes, randomFill, randomFillSync, randomUUID } from 'node:crypto';
import { promisify } from 'node:util';

/** Generates ids in the ways that programs commonly do. */
export async function generateIds(): Promise<readonly string[]> {
  const filledBuffer = await promisify<Buffer, number, number, Buffer>(randomFill)(Buffer.alloc(12), 4, 8);
  return [
    randomUUID(),
    crypto.randomUUID(),
    randomUUID().slice(0, 8),
    randomBytes(4).toString('hex'),
    randomBytes(8).toString('hex'),
    randomBytes(16).toString('base64'),
    randomBytes(16).toString('base64url'),
    Buffer.from(getRandomValues(new Uint8Array(10))).toString('hex'),
    Buffer.from(crypto.getRandomValues(new Uint32Array(4)).buffer).toString('hex'),
    randomFillSync(Buffer.alloc(8)).toString('hex'),
    filledBuffer.toString('hex'),
  ];
}
