/** An independent implementation of the shard format, which shares no code with `src`. */

const POWERS = [1];
while (POWERS.length < 255) {
  const doubled = 2 * (POWERS.at(-1) as number);
  POWERS.push(doubled > 255 ? doubled ^ 0x11d : doubled);
}
const LOGARITHMS = Array.from({ length: 256 }, (_, value) => POWERS.indexOf(value));

function divide(a: number, b: number): number {
  return a === 0 ? 0 : (POWERS[((LOGARITHMS[a] as number) - (LOGARITHMS[b] as number) + 255) % 255] as number);
}

/** Returns the contents of one shard of the body. */
export function computeReferenceShard(body: Buffer, dataShards: number, index: number, chunkBytes: number): Buffer {
  const cells: Buffer[] = [];
  for (let offset = 0; offset < body.length; offset += dataShards * chunkBytes) {
    const stripe = body.subarray(offset, offset + dataShards * chunkBytes);
    const cell = Buffer.alloc(Math.ceil(stripe.length / dataShards));
    for (let shard = 0; shard < dataShards; shard++) {
      const data = stripe.subarray(shard * cell.length, (shard + 1) * cell.length);
      if (shard === index) data.copy(cell);
      if (index < dataShards) continue;
      const quotients = Uint8Array.from(LOGARITHMS, (_, byte) => divide(byte, index ^ shard));
      for (let at = 0; at < data.length; at++)
        cell[at] = (cell[at] as number) ^ (quotients[data[at] as number] as number);
    }
    cells.push(cell);
  }
  return Buffer.concat(cells);
}

/** Returns every way to choose `count` of the items, each in their original order. */
export function listSubsets<T>(items: readonly T[], count: number): T[][] {
  if (count === 0) return [[]];
  return items.flatMap((item, i) => listSubsets(items.slice(i + 1), count - 1).map((rest) => [item, ...rest]));
}
