/**
 * Follows the copy of the objects, so that a later start can continue where it ended, and so that no further scan is
 * needed to know that it has seen the same keys as the first. Does no I/O. Source: docs/internals/conversion.md.
 */
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { MinioKey, MinioVolume } from '../sources/minio-volume/minio-volume.ts';
import type { Checkpoint } from './conversion-state.ts';
import { addToSum, type Fingerprint } from './fingerprint.ts';
import { addToTally, EMPTY_TALLY, type Tally } from './volume-scan.ts';

interface BucketCopy {
  /** After the last key that was handed out. */
  position: Tally;
  /** The position before each key that a later start must not skip, oldest first. */
  readonly unfinished: Map<MinioKey, Tally>;
  readonly failedKeys: Set<string>;
  /** A key stays unfinished permanently, so the later ones need not be followed. */
  isStalled: boolean;
  isWalked: boolean;
}

/** Bounds the state. The next failure keeps its bucket's checkpoint from advancing. */
const MAX_FAILED_KEYS = 10_000;

export class CopyTracker {
  readonly #buckets = new Map<string, BucketCopy>();
  readonly #isRevised: boolean;
  /** The buckets that had a checkpoint at the start. */
  readonly #resumed = new Set<string>();
  readonly #repeated = new WeakSet<MinioKey>();
  #failedCount = 0;

  /**
   * @param checkpoints - Only those of buckets whose keys have not changed since.
   * @param isRevised - Whether the other buckets may have a copy of other keys.
   */
  constructor(checkpoints: readonly Checkpoint[], isRevised: boolean) {
    this.#isRevised = isRevised;
    for (const { bucket, failedKeys, ...position } of checkpoints) {
      this.#buckets.set(bucket, createCopy(position, failedKeys));
      this.#resumed.add(bucket);
      this.#failedCount += failedKeys.length;
    }
  }

  /** Whether dht may have versions in this bucket that the volume lacks, and that the import must delete. */
  isOutdated(bucket: string): boolean {
    return this.#isRevised && !this.#resumed.has(bucket);
  }

  /** Whether the key has failed before, so that its checkpoint has counted it. */
  isRepeated(key: MinioKey): boolean {
    return this.#repeated.has(key);
  }

  /** Returns the volume with only the keys that are left to copy. Each bucket can be walked once. */
  wrap(volume: MinioVolume): MinioVolume {
    const [buckets, repeated] = [this.#buckets, this.#repeated];
    return {
      ...volume,
      async *walk(bucket, options) {
        const copy = buckets.get(bucket) ?? createCopy(EMPTY_TALLY, []);
        buckets.set(bucket, copy);
        const { after } = copy.position;
        for (const name of [...copy.failedKeys]) {
          const key = await volume.readKey(bucket, name);
          // A key that has disappeared must not pass for a copied one.
          if (key === null) copy.position = { ...copy.position, keys: addToSum(copy.position.keys, name) };
          else {
            repeated.add(key);
            yield key;
          }
        }
        for await (const key of volume.walk(bucket, { ...options, ...(after !== null && { after }) })) {
          if (!copy.isStalled) copy.unfinished.set(key, copy.position);
          copy.position = addToTally(copy.position, key);
          yield key;
        }
        copy.isWalked = true;
      },
    };
  }

  /** @param isCopied - Whether dht has every version, and has been compared with it. */
  finishKey(bucket: string, key: MinioKey, isCopied: boolean): void {
    const copy = this.#buckets.get(bucket);
    if (copy === undefined) return;
    // The name of an unreadable key or directory does not lead back to it.
    const isRepeatable = key.problem === null && this.#failedCount < MAX_FAILED_KEYS;
    if (isCopied || isRepeatable) copy.unfinished.delete(key);
    else copy.isStalled ||= copy.unfinished.has(key);
    if (isCopied || !isRepeatable || copy.failedKeys.has(key.key)) return;
    copy.failedKeys.add(key.key);
    this.#failedCount++;
  }

  /** @param isFinished - Whether the import has succeeded. Until then, an outdated bucket may still be one. */
  listCheckpoints({ isFinished = false } = {}): Checkpoint[] {
    const isCurrent = ([bucket, { unfinished, isWalked }]: [string, BucketCopy]): boolean =>
      !this.isOutdated(bucket) || (isFinished && isWalked && unfinished.size === 0);
    return [...this.#buckets].filter(isCurrent).map(([bucket, { position, unfinished, failedKeys }]) => {
      const done = unfinished.values().next().value ?? position;
      const isSkipped = (key: string): boolean => done.after !== null && compareNames(key, done.after) <= 0;
      return { bucket, ...done, failedKeys: [...failedKeys].filter(isSkipped) };
    });
  }

  /** Returns the scan's fingerprint with the keys that the copy has found, for each bucket that it has walked. */
  observe(scanned: Fingerprint): Fingerprint {
    const buckets = scanned.buckets.map((bucket) => {
      const copy = this.#buckets.get(bucket.name);
      return copy?.isWalked === true ? { ...bucket, keys: copy.position.keys } : bucket;
    });
    return { ...scanned, buckets };
  }
}

function createCopy(position: Tally, failedKeys: readonly string[]): BucketCopy {
  return { position, unfinished: new Map(), failedKeys: new Set(failedKeys), isStalled: false, isWalked: false };
}

/** Returns what the checkpoints cover. */
export function sumCheckpoints(checkpoints: readonly Checkpoint[]): { versions: number; bytes: number } {
  const sum = (field: 'versions' | 'bytes'): number => checkpoints.reduce((total, it) => total + it[field], 0);
  return { versions: sum('versions'), bytes: sum('bytes') };
}
