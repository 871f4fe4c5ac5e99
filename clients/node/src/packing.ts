/** The payloads of a batch, in one buffer. Each has its length before it, as a varint. */

/** How many bytes a length needs at most. */
export const LENGTH_MAX = 5;

/** Writes a payload at a position, and returns the position after it. */
export function pack(packed: Uint8Array, at: number, data: Uint8Array): number {
  let size = data.length;
  for (; size >= 0x80; size >>>= 7) packed[at++] = size | 0x80;
  packed[at++] = size;
  packed.set(data, at);
  return at + data.length;
}

/** Reads the payloads one after the other. */
export class Unpacker {
  constructor(
    private readonly packed: Buffer,
    /** The position of the next payload. */
    public at = 0,
  ) {}

  /** The result shares its memory with the batch. */
  next(): Buffer {
    let size = 0;
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      byte = this.packed[this.at++] ?? 0;
      size |= (byte & 0x7f) << shift;
    }
    this.at += size;
    return this.packed.subarray(this.at - size, this.at);
  }
}
