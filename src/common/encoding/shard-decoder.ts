/** Computes one shard from any k cells of each stripe, and verifies the body. Runs on any thread. */
import { allocateChunk, freeBody } from '../domain/bodies/body-memory.ts';
import type { ShardSpec } from '../domain/bodies/erasure-code.ts';
import { UNKNOWN_DIGEST } from '../domain/registers/stored-object.ts';
import { BodyHasher } from './body-digest.ts';
import { computeCell, type Cell } from './reed-solomon.ts';

export class ShardDecoder {
  readonly #spec: ShardSpec;
  readonly #hasher: BodyHasher;
  #remainingBytes: number;

  constructor(spec: ShardSpec) {
    this.#spec = spec;
    this.#hasher = BodyHasher.like(spec.digest);
    this.#remainingBytes = spec.size;
  }

  /**
   * Writes the shard's cell of the next stripe to `output`.
   *
   * @param stripe - Exactly k whole cells, from distinct shards, each as long as `output`.
   * @returns False if the stripes so far are not the body. That shows only in the last one.
   */
  decode(stripe: readonly Cell[], output: Buffer): boolean {
    const { shard, digest } = this.#spec;
    const findCell = (index: number): Buffer | undefined => stripe.find((cell) => cell.index === index)?.bytes;
    if (findCell(shard.index)?.copy(output) === undefined) computeCell(stripe, shard.index, output);
    let scratch: Buffer | undefined;
    let isPaddingZero = true;
    for (let index = 0; index < shard.dataShards; index++) {
      const known = index === shard.index ? output : findCell(index);
      const bytes = known ?? computeCell(stripe, index, (scratch ??= allocateChunk(output.length)));
      const dataBytes = Math.min(bytes.length, this.#remainingBytes);
      this.#hasher.update(bytes.subarray(0, dataBytes));
      this.#remainingBytes -= dataBytes;
      isPaddingZero &&= bytes.subarray(dataBytes).every((byte) => byte === 0);
    }
    if (scratch !== undefined) freeBody(scratch);
    if (this.#remainingBytes > 0) return true;
    return isPaddingZero && (digest === UNKNOWN_DIGEST || this.#hasher.digest() === digest);
  }
}
