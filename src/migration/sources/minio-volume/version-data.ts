/** Reads a version from its shards, and verifies every block. Parity replaces a data shard that is lost or corrupt. */
import { combineCells, invert, multiply, type Cell } from '../../../common/encoding/reed-solomon.ts';
import type { ReadOnlyFile } from '../../../common/ports/read-only-files.ts';
import { catchDamage, describeDamage } from './damage.ts';
import type { MinioDeployment } from './drive-formats.ts';
import { MinioDamageError, type VersionRange, type MinioPart } from './minio-volume.ts';
import type { ShardLayout } from './stored-version.ts';
import type { XlMeta } from './xl-meta.ts';

export interface Shard {
  /** Starts at 0, with the data shards. */
  readonly index: number;
  readonly root: string;
  /** The data directory, or the xl.meta. */
  readonly path: string;
  /** The shard's offset in the xl.meta, which is valid only while that is unchanged. */
  readonly inline: { readonly offset: number; readonly meta: Pick<XlMeta, 'status' | 'head'> } | null;
}

export interface VersionData {
  readonly layout: ShardLayout;
  readonly parts: readonly MinioPart[];
  /** At least as many as there are data shards, by index. */
  readonly shards: readonly Shard[];
}

const HASH_BYTES = 32;

/** Returns the size of a part's shard, with its checksums. */
export function computeShardSize({ blockBytes, dataShards }: ShardLayout, partSize: number): number {
  const measure = (bytes: number): number => (bytes === 0 ? 0 : HASH_BYTES + Math.ceil(bytes / dataShards));
  return Math.floor(partSize / blockBytes) * measure(blockBytes) + measure(partSize % blockBytes);
}

/** @throws MinioDamageError */
export async function* readData(
  deployment: MinioDeployment,
  data: VersionData,
  range: VersionRange,
): AsyncGenerator<Buffer> {
  for (const part of data.parts) {
    const start = Math.max(range.offset - part.offset, 0);
    const end = Math.min(range.offset + range.size - part.offset, part.size);
    if (start >= end) continue;
    const reader = new PartReader(deployment, data, part);
    try {
      const { blockBytes } = data.layout;
      for (let offset = start - (start % blockBytes); offset < end; offset += blockBytes) {
        const block = await reader.readBlock({ offset, size: Math.min(blockBytes, part.size - offset) });
        yield block.subarray(Math.max(start - offset, 0), end - offset);
      }
    } finally {
      for (const file of reader.files.values()) await file.close();
    }
  }
}

/** MinIO's code takes shard i for the value at i of a polynomial, so any shard follows by Lagrange interpolation. */
export function interpolateCell(sources: readonly Cell[], target: number): Buffer {
  const coefficients = sources.map(({ index }) =>
    sources
      .filter((other) => other.index !== index)
      .reduce((product, other) => multiply(product, multiply(target ^ other.index, invert(index ^ other.index))), 1),
  );
  return combineCells(sources, coefficients, Buffer.allocUnsafe(sources[0]?.bytes.length ?? 0));
}

class PartReader {
  /** The caller closes them. */
  readonly files = new Map<Shard, ReadOnlyFile>();
  readonly #deployment: MinioDeployment;
  readonly #layout: ShardLayout;
  readonly #part: MinioPart;
  /** A shard that fails moves to the end, because its other blocks may be intact. */
  #shards: readonly Shard[];

  constructor(deployment: MinioDeployment, { layout, shards }: VersionData, part: MinioPart) {
    this.#deployment = deployment;
    this.#layout = layout;
    this.#part = part;
    this.#shards = shards;
  }

  /** @throws MinioDamageError */
  async readBlock(block: VersionRange): Promise<Buffer> {
    const { dataShards } = this.#layout;
    const untried = [...this.#shards];
    const readAny = async (): Promise<Cell> => {
      const shard = untried.shift() as Shard;
      try {
        return { index: shard.index, bytes: await this.#readCell(shard, block) };
      } catch (error) {
        const fault = `a data shard of part ${this.#part.number} is ${catchDamage(error).message}`;
        if (untried.length === 0) throw new MinioDamageError(describeDamage(fault).reason);
        this.#shards = [...this.#shards.filter((other) => other !== shard), shard];
        return await readAny();
      }
    };
    const reads: Promise<Cell>[] = [];
    while (reads.length < dataShards) reads.push(readAny());
    // No file may be opened after the caller has closed them.
    const cells = (await Promise.allSettled(reads)).map((result) => {
      if (result.status === 'rejected') throw result.reason;
      return result.value;
    });
    const chunks = cells.map((_, i) => cells.find(({ index }) => index === i)?.bytes ?? interpolateCell(cells, i));
    // The last shard is padded. The copy does not keep the buffer of a whole batch of keys alive.
    return Buffer.concat(chunks, block.size);
  }

  async #readCell(shard: Shard, block: VersionRange): Promise<Buffer> {
    const offset = (shard.inline?.offset ?? 0) + computeShardSize(this.#layout, block.offset);
    const size = computeShardSize(this.#layout, block.size);
    const held = shard.inline?.meta.head.subarray(offset, offset + size);
    const frame = held?.length === size ? held : await (await this.#open(shard)).read(offset, size);
    if (frame.length < size) throw new MinioDamageError('truncated');
    const chunk = frame.subarray(HASH_BYTES);
    const { codecs } = this.#deployment;
    if (!frame.subarray(0, HASH_BYTES).equals(codecs.hashShard(chunk))) throw new MinioDamageError('corrupt');
    return chunk;
  }

  async #open(shard: Shard): Promise<ReadOnlyFile> {
    const { root, path, inline } = shard;
    const name = inline === null ? `${path}/part.${this.#part.number}` : path;
    const file = this.files.get(shard) ?? (await this.#deployment.files.open(root, name));
    if (file === null) throw new MinioDamageError('missing');
    this.files.set(shard, file);
    // Another version's shard at the same offset would pass its own checksum.
    if (inline !== null && file.status.stamp !== inline.meta.status.stamp)
      throw new MinioDamageError('in a file that has changed');
    return file;
  }
}
