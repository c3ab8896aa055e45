/** Estimates whether a conversion fits if it deletes MinIO's files as it goes. Does no I/O. */
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { getCodeWidth, type ErasureCode } from '../../../common/domain/bodies/erasure-code.ts';
import type { MinioKey } from '../../sources/minio-volume/minio-volume.ts';
import { Demand, listFileSystems, type DriveSpace, type FileSystem } from './capacity-check.ts';

/** Larger batches would save no time. */
const MAX_BUDGET_BYTES = 4 * 2 ** 30;
/** The rest of the spare space is left for the log's compaction, and for errors of the estimate. */
const BUDGET_FRACTION = 0.5;

interface Account extends FileSystem {
  /** What dht has gained, less what MinIO has lost, after the keys so far. */
  growthBytes: number;
  maxGrowthBytes: number;
  /** The growth and the key in flight, at the moment when their sum is greatest. */
  peak: { readonly growthBytes: number; readonly keyBytes: number };
}

export class SpacePlan {
  readonly #code: ErasureCode;
  #accounts: readonly Account[];

  constructor(code: ErasureCode, drives: readonly DriveSpace[]) {
    this.#code = code;
    const empty = { growthBytes: 0, maxGrowthBytes: 0, peak: { growthBytes: 0, keyBytes: 0 } };
    this.#accounts = listFileSystems(code, drives).map((fileSystem) => ({ ...fileSystem, ...empty }));
  }

  /** Takes over the free space of the same drives. */
  update(drives: readonly DriveSpace[]): void {
    const fileSystems = listFileSystems(this.#code, drives);
    this.#accounts = this.#accounts.map((account, i) => ({ ...account, ...fileSystems[i] }));
  }

  /** Returns the bytes of one replica, or one shard, of the key's readable versions. */
  measure({ versions }: MinioKey): number {
    const demand = new Demand(this.#code);
    const readable = versions.filter(({ problem }) => problem === null);
    demand.addKey(readable.map(({ parts }) => parts.map(({ size }) => size)));
    return demand.diskBytes;
  }

  /** Add the keys in the order of their conversion. */
  addKey(key: MinioKey): void {
    const bytes = this.measure(key);
    const freed = key.versions.every(({ problem }) => problem === null) ? key.files : [];
    for (const account of this.#accounts) {
      const { growthBytes, peak, minioDirectories } = account;
      const keyBytes = this.#countCopies(account) * bytes;
      if (growthBytes + keyBytes > peak.growthBytes + peak.keyBytes) account.peak = { growthBytes, keyBytes };
      account.growthBytes += account.share * bytes;
      for (const { drive, allocatedBytes } of freed)
        if (minioDirectories.includes(drive)) account.growthBytes -= allocatedBytes;
      account.maxGrowthBytes = Math.max(account.maxGrowthBytes, account.growthBytes);
    }
  }

  /** Returns a sentence with the numbers for each file system that is too small. */
  findShortages(): readonly string[] {
    return this.#accounts.flatMap((account) => {
      const { directories, growthBytes, peak, reserveBytes, freeBytes, totalBytes } = account;
      const describe = (need: string, reserve: number): string =>
        `${directories.join(', ')}: ${need} and a reserve of ${formatBytes(reserve)}, but ` +
        `${formatBytes(freeBytes)} of ${formatBytes(totalBytes)} are free`;
      const growth = (bytes: number): string => `${formatBytes(Math.max(0, bytes))} for growth`;
      if (peak.growthBytes + peak.keyBytes > getSpareBytes(account))
        return describe(
          `the conversion needs ${formatBytes(peak.keyBytes)} for its largest key, ${growth(peak.growthBytes)}`,
          freeBytes - getSpareBytes(account),
        );
      // Otherwise the way back would be given up for a server that rejects uploads.
      return growthBytes + reserveBytes > freeBytes
        ? describe(`to accept uploads afterward, the server needs ${growth(growthBytes)}`, reserveBytes)
        : [];
    });
  }

  /** Returns the free space that each file system needs for `findShortages` to pass. */
  listNeededBytes(): readonly number[] {
    return this.#accounts.map(
      ({ growthBytes, peak, reserveBytes, lendableBytes }) =>
        reserveBytes + Math.max(peak.growthBytes + peak.keyBytes - lendableBytes, growthBytes),
    );
  }

  /** Returns how much, as `measure` counts it, may be in both stores at once. */
  getBudgetBytes(): number {
    const budgets = this.#accounts.map(
      (account) => (BUDGET_FRACTION * (getSpareBytes(account) - account.maxGrowthBytes)) / this.#countCopies(account),
    );
    return Math.max(0, Math.min(MAX_BUDGET_BYTES, ...budgets));
  }

  /** Unlike `share`, this is not an average over many keys. */
  #countCopies({ directories }: Account): number {
    return Math.min(directories.length, getCodeWidth(this.#code));
  }
}

function getSpareBytes({ freeBytes, reserveBytes, lendableBytes }: FileSystem): number {
  return freeBytes - reserveBytes + lendableBytes;
}
