/**
 * Deletes the files of MinIO's keys in batches that survive a crash. Source: docs/internals/conversion.md.
 *
 * Each batch is first written to the state's journal, and leaves the fingerprint in the same write. Scans skip the keys
 * of the journal, so a key that is half deleted is neither damage nor a change.
 */
import { posix } from 'node:path';
import pMap from 'p-map';
import type { FileRemover } from '../../../common/ports/file-remover.ts';
import { toByteString } from '../../sources/minio-volume/codecs.ts';
import { DIRECTORY_SUFFIX } from '../../sources/minio-volume/directory-tree.ts';
import type { KeyFiles, MinioKey, MinioVolume } from '../../sources/minio-volume/minio-volume.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';
import type { ConversionState, JournalEntry } from '../conversion-state.ts';
import { addToSum } from '../fingerprint.ts';
import { createJournalFilter, toFingerprintItem, isSameKey } from '../volume-scan.ts';

const CONCURRENCY = 8;
const MAX_BATCH_KEYS = 1_000;
/** Keys whose files cannot be deleted stay in the journal. */
const MAX_STUCK_KEYS = 10_000;

export interface KeyDeletionDeps {
  readonly volume: Pick<MinioVolume, 'drives' | 'readKey'>;
  readonly remover: FileRemover;
  /** Resolves once the state is durable on every drive that may lose files. */
  readonly saveState: (state: ConversionState) => Promise<ConversionState>;
  /** Rejects unless it is still safe to delete. */
  readonly requireSafety: () => Promise<void>;
  /** Whether a verified key may still go, right before it does. Without it, its unchanged digests suffice. */
  readonly reverify?: (bucket: string, key: MinioKey) => Promise<boolean>;
}

interface BatchEntry extends JournalEntry {
  /** What the key adds to the fingerprint. */
  readonly item: unknown;
}

/** The removal of one key. */
interface Removal {
  readonly entry: JournalEntry;
  copies: readonly Pick<KeyFiles, 'drive' | 'metadataFile' | 'allocatedBytes'>[];
  /** By drive, the directories to sync before the next step. */
  unsynced: (readonly [drive: string, path: string])[];
  hasFailed: boolean;
}

export class KeyDeletion {
  readonly freed = { keys: 0, bytes: 0 };
  /** Why a file could not be deleted, if so. */
  failure: string | null = null;
  readonly #deps: KeyDeletionDeps;
  readonly #budgetBytes: number;
  #state: ConversionState;
  /** The entries of the journal that must stay in it. */
  #stuck: readonly JournalEntry[] = [];
  #batch: BatchEntry[] = [];
  #admitted: Promise<unknown>[] = [];
  #admittedBytes = 0;
  #gate: Promise<unknown> = Promise.resolve();

  private constructor(deps: KeyDeletionDeps, state: ConversionState, budgetBytes: number) {
    this.#deps = deps;
    this.#state = state;
    this.#budgetBytes = budgetBytes;
  }

  /**
   * Finishes the batch of an interrupted run.
   *
   * @param budgetBytes - Limits the sizes of the keys that are in both stores at once. A larger key goes alone.
   */
  static async open(deps: KeyDeletionDeps, state: ConversionState, budgetBytes = Infinity): Promise<KeyDeletion> {
    const deletion = new KeyDeletion(deps, state, budgetBytes);
    const journal = state.deletion?.journal ?? [];
    if (journal.length === 0) return deletion;
    await deps.requireSafety();
    // That run may have been killed before its journal was durable.
    await deletion.#save(state, journal);
    deletion.#stuck = await deletion.#remove(journal, true);
    await deletion.#save(deletion.#state, deletion.#stuck);
    return deletion;
  }

  get state(): ConversionState {
    return this.#state;
  }

  /** Whether the key was verified earlier, and only awaits its deletion. */
  createFilter(): (bucket: string, key: MinioKey) => boolean {
    return createJournalFilter(this.#state);
  }

  /**
   * Waits until the key fits the budget, and then runs `verify`. Calls may overlap.
   *
   * @param bytes - What the key takes in dht.
   * @param verify - Returns true only if all versions are durable in dht. The key's files then go with the next batch.
   */
  async offer(bucket: string, key: MinioKey, bytes: number, verify: () => Promise<boolean>): Promise<void> {
    const run = async (): Promise<void> => {
      if ((await verify()) && key.problem === null && key.versions.length > 0) this.#batch.push(toEntry(bucket, key));
    };
    const admission = this.#gate.then(async () => {
      const isFull = this.#admitted.length >= MAX_BATCH_KEYS || this.#admittedBytes + bytes > this.#budgetBytes;
      if (isFull) await this.#flush();
      const running = run();
      this.#admitted.push(running.catch(() => undefined));
      this.#admittedBytes += bytes;
      return { running };
    });
    // After a failed batch, the journal must stay as it is, so every later call rejects too.
    this.#gate = admission;
    await (
      await admission
    ).running;
  }

  /** Deletes the last batch, and returns the durable state. */
  async finish(): Promise<ConversionState> {
    await this.#gate;
    await this.#flush();
    if ((this.#state.deletion?.journal.length ?? 0) > this.#stuck.length) await this.#save(this.#state, this.#stuck);
    return this.#state;
  }

  async #flush(): Promise<void> {
    await Promise.all(this.#admitted);
    const batch = this.#batch;
    [this.#batch, this.#admitted, this.#admittedBytes] = [[], [], 0];
    if (batch.length === 0) return;
    if (this.#stuck.length > MAX_STUCK_KEYS)
      rejectConversion(`the files of ${this.#stuck.length} keys cannot be deleted (${this.failure ?? 'damage'})`);
    await this.#deps.requireSafety();
    const entries = batch.map(({ bucket, key, copies }) => ({ bucket, key, copies }));
    await this.#save(subtractBatch(this.#state, batch), [...this.#stuck, ...entries]);
    this.#stuck = [...this.#stuck, ...(await this.#remove(entries, false))];
  }

  async #save(state: ConversionState, journal: readonly JournalEntry[]): Promise<void> {
    this.#state = await this.#deps.saveState({ ...state, deletion: { journal, isRemovingSystem: false } });
  }

  /** Returns the entries that are not durably gone. An xl.meta goes last, because only it names the other files. */
  async #remove(entries: readonly JournalEntry[], isReplay: boolean): Promise<readonly JournalEntry[]> {
    const removals = entries.map((entry): Removal => ({ entry, copies: [], unsynced: [], hasFailed: false }));
    const changed = new Set<Removal>();
    await this.#runStep(removals, async (removal) => {
      if (!(await this.#removeData(removal, isReplay))) changed.add(removal);
    });
    const unchanged = removals.filter((removal) => !changed.has(removal));
    await this.#runStep(unchanged, (removal) => this.#removeMetadata(removal));
    await this.#runStep(unchanged, async (removal) => {
      const rest = await this.#deps.volume.readKey(removal.entry.bucket, removal.entry.key);
      // The corrupt copies of an xl.meta may now be all that the key has, which a conversion would list as damage.
      const looksDamaged = (rest?.problem ?? null) !== null && this.#state.phase !== 'converted';
      removal.hasFailed = looksDamaged || (rest?.files.length ?? 0) > 0;
      if (removal.copies.length > 0) this.freed.keys++;
      const bytes = removal.copies.reduce((sum, { allocatedBytes }) => sum + allocatedBytes, 0);
      this.freed.bytes += bytes;
      this.#state = { ...this.#state, minioBytes: Math.max(0, this.#state.minioBytes - bytes) };
    });
    return unchanged.filter(({ hasFailed }) => hasFailed).map(({ entry }) => entry);
  }

  /** Runs a step for the removals that have not failed, and makes it durable. */
  async #runStep(removals: readonly Removal[], step: (removal: Removal) => Promise<void>): Promise<void> {
    const forEach = (visit: typeof step): Promise<unknown> => {
      const attempt = (removal: Removal): Promise<void> =>
        visit(removal).catch((error: unknown) => {
          removal.hasFailed = true;
          this.failure = `${removal.entry.bucket}/${removal.entry.key}: ${String(error)}`;
        });
      const pending = removals.filter(({ hasFailed }) => !hasFailed);
      return pMap(pending, attempt, { concurrency: CONCURRENCY });
    };
    await forEach(step);
    const syncs = new Map<string, Promise<void>>();
    await forEach(async ({ unsynced }) => {
      for (const [drive, path] of unsynced.splice(0)) {
        const sync = syncs.get(`${drive}/${path}`) ?? this.#deps.remover.syncDirectory(drive, path);
        syncs.set(`${drive}/${path}`, sync);
        await sync;
      }
    });
  }

  /** Returns false if the key has changed since it was verified. */
  async #removeData(removal: Removal, isReplay: boolean): Promise<boolean> {
    const { volume, remover, reverify } = this.#deps;
    const { entry, unsynced } = removal;
    const key = await volume.readKey(entry.bucket, entry.key);
    if (key === null) return true;
    if (!isSameKey(entry, key)) return false;
    if ((await reverify?.(entry.bucket, key)) === false) return false;
    for (const { drive, partFiles, dataDirectories, metadataFile } of key.files) {
      for (const file of partFiles) await remover.removeFile(drive, toByteString(file));
      for (const directory of dataDirectories.map(toByteString))
        if (!(await remover.removeEmptyDirectory(drive, directory))) unsynced.push([drive, directory]);
      // A killed run may have deleted them without a sync.
      if (metadataFile !== null && (dataDirectories.length > 0 || isReplay))
        unsynced.push([drive, posix.dirname(toByteString(metadataFile))]);
    }
    removal.copies = key.files.map(({ drive, metadataFile, allocatedBytes }) => ({
      drive,
      metadataFile,
      allocatedBytes,
    }));
    return true;
  }

  async #removeMetadata({ entry, copies, unsynced }: Removal): Promise<void> {
    const { volume, remover } = this.#deps;
    for (const { drive, metadataFile } of copies)
      if (metadataFile !== null) await remover.removeFile(drive, toByteString(metadataFile));
    for (const drive of volume.drives) {
      let path = toByteString(`${entry.bucket}/${entry.key.replace(/\/$/, DIRECTORY_SUFFIX)}`);
      // The bucket's directory is part of the fingerprint.
      while (path.includes('/') && (await remover.removeEmptyDirectory(drive, path))) path = posix.dirname(path);
      unsynced.push([drive, path]);
    }
  }
}

function toEntry(bucket: string, key: MinioKey): BatchEntry {
  return {
    bucket,
    key: key.key,
    copies: [...new Set(key.files.map(({ digest }) => digest))],
    item: toFingerprintItem(key),
  };
}

function subtractBatch(state: ConversionState, batch: readonly BatchEntry[]): ConversionState {
  const byBucket = Map.groupBy(batch, ({ bucket }) => bucket);
  const buckets = state.fingerprint.buckets.map((bucket) => ({
    ...bucket,
    keys: (byBucket.get(bucket.name) ?? []).reduce((sum, { item }) => addToSum(sum, item, -1n), bucket.keys),
  }));
  return { ...state, fingerprint: { ...state.fingerprint, buckets } };
}
