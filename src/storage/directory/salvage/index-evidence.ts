/**
 * Corrects the result of replaying a whole log with what survives of its index. Compaction keeps every live record, but
 * drops deletions, so the replay alone also yields deleted keys. A key is removed only on one of these proofs:
 *
 *   a run file     has a removal marker for it, and a row that is newer than its record
 *   the manifest   names runs that lack it, have no gap there, and have a row that is newer than its record
 *   a checkpoint   has a digest for its hash bucket that matches only without it
 *
 * A matching digest also proves that the bucket has lost nothing in a gap of the log.
 *
 * Source: protocol#salvage.
 */
import { computeObjectKey } from '../../../common/domain/cluster/hasher.ts';
import { KEY_BYTES, type ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { compareBallots, ZERO_BALLOT } from '../../../common/domain/registers/ballot.ts';
import { BUCKET_COUNT, toBucketSpan } from '../../index/bucket-table.ts';
import { toBodyLocation } from '../../index/body-locator.ts';
import type { IndexEntry } from '../../index/entry-format.ts';
import { computeRegisterDigest, DIGEST_WORDS } from '../../index/hash-tree.ts';
import { buildTableOptions } from '../../index/index-tables.ts';
import { SKIP_GAPS } from '../../index/key-index.ts';
import { NodeIdTable } from '../../index/node-id-table.ts';
import { EntryView, hasEntryValue, WORK_PREFIX } from '../../index/row-format.ts';
import type { StoreState } from '../../index/store-state.ts';
import { catchDamaged } from '../../io/unreadable.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from '../../log/log-format.ts';
import { listRecordKeys, type LogRecord } from '../../log/log-record.ts';
import { parseAcceptedRecord } from '../../log/stored-record.ts';
import { verifyInlineBody } from '../../log/write-ahead-log.ts';
import { parseCheckpointHeader } from '../../maintenance/checkpoint-format.ts';
import { loadCheckpoint } from '../../maintenance/checkpoint-reader.ts';
import { REMOVED } from '../../tables/block-format.ts';
import { NO_BYTES } from '../../tables/key-buffer.ts';
import { TableRemains, type SurvivingFile } from '../../tables/table-remains.ts';
import { TableSet, type Row } from '../../tables/table-set.ts';
import type { StoreRecoveryDeps, StoreRecoveryOptions } from '../store-recovery.ts';
import { findDeadRegisters } from './dead-registers.ts';

/** The result of a replay up to the checkpoint or, without one, to the end. */
export interface ReplayedLog {
  readonly state: StoreState;
  /** Whether the replay has passed over this log position. */
  isSkipped(position: number): boolean;
  /** Returns no bytes if they are missing or unreadable. */
  read(position: number, length: number): Promise<Buffer>;
  pace(): Promise<void> | null;
}

interface SurvivingCheckpoint {
  readonly position: number;
  /** Has no rows. */
  readonly state: StoreState;
}

/** Finds the newest valid checkpoint, which need not have been committed. */
async function findCheckpoint(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  remains: TableRemains,
): Promise<SurvivingCheckpoint | null> {
  for (const number of remains.fileNumbers.toReversed()) {
    if (parseCheckpointHeader((await remains.read(number, 1)).content, options.salt).kind !== 'header') continue;
    const state = deps.newState(TableSet.create(deps, buildTableOptions(options.directory, options.salt, options)));
    const { content } = await remains.read(number);
    const loaded = loadCheckpoint(content, options, { state, now: deps.clock.monotonicNow() });
    if (loaded.kind === 'valid') return { position: loaded.position, state };
  }
  return null;
}

/** Only a checkpoint knows the node IDs in the ballots of the rows. */
class SurvivingNodeIds extends NodeIdTable {
  override resolve(number: number): NodeId {
    return this.getAll()[number] ?? ZERO_BALLOT.nodeId;
  }
}

/**
 * A promise just below the accepted ballot marks an entry that a row has confirmed. Salvage discards promises, and a
 * set of these keys might not fit in memory.
 */
function setConfirmed(entry: IndexEntry, isConfirmed: boolean): IndexEntry {
  const { accepted } = entry;
  if (accepted.nodeId === ZERO_BALLOT.nodeId || accepted.hlc === 0) return { ...entry, promised: ZERO_BALLOT };
  return { ...entry, promised: { ...accepted, hlc: accepted.hlc - Number(isConfirmed) } };
}

export class IndexEvidence {
  readonly checkpoint: SurvivingCheckpoint | null;
  readonly #deps: StoreRecoveryDeps;
  readonly #keyBits: number;
  readonly #remains: TableRemains;
  readonly #views: readonly [byKey: EntryView, byName: EntryView];

  /** @param saved - See `TableRemains.open`. */
  static async open(deps: StoreRecoveryDeps, options: StoreRecoveryOptions, saved?: Buffer): Promise<IndexEvidence> {
    const remains = await TableRemains.open(deps, buildTableOptions(options.directory, options.salt, options), saved);
    const checkpoint = await findCheckpoint(deps, options, remains).finally(() => remains.close());
    return new IndexEvidence(deps, options.keyBits, remains, checkpoint);
  }

  private constructor(
    deps: StoreRecoveryDeps,
    keyBits: number,
    remains: TableRemains,
    checkpoint: SurvivingCheckpoint | null,
  ) {
    this.checkpoint = checkpoint;
    this.#deps = deps;
    this.#keyBits = keyBits;
    this.#remains = remains;
    const nodeIds = new SurvivingNodeIds();
    for (const id of checkpoint?.state.index.nodeIds.getAll() ?? []) nodeIds.intern(id);
    this.#views = [new EntryView(nodeIds, 'keys'), new EntryView(nodeIds, 'names')];
  }

  /** Returns a position that the log has reached. The runs may be newer than the log and the checkpoint. */
  async findMinLogEnd(): Promise<number> {
    let end = 0;
    for (const number of this.#remains.fileNumbers)
      end = Math.max(
        end,
        this.#findNewestRow(await this.#remains.read(number).finally(() => this.#remains.close())) + 1,
      );
    return end;
  }

  /** Returns the hash buckets that are not proven to equal those of the checkpoint, or null if there is none. */
  async correct(log: ReplayedLog): Promise<ReadonlySet<number> | null> {
    const { checkpoint } = this;
    const unproven = new Set<number>();
    try {
      for (const number of this.#remains.fileNumbers) await this.#applyFile(log, await this.#remains.read(number));
      const newestAt = await this.#findNewestRecord();
      for (let bucket = 0; bucket < BUCKET_COUNT; bucket++) {
        const isEqual = this.#compareBucket(log, bucket).every((word) => word === 0);
        if (!isEqual && !(await this.#correctBucket(log, bucket, newestAt))) unproven.add(bucket);
      }
    } finally {
      await this.#remains.close();
    }
    if (checkpoint === null) return null;
    log.state.watermarks.load(checkpoint.state.watermarks.runs());
    for (const { key, bodyId } of log.state.snapshotPins())
      await this.#apply(log, { kind: 'release-pin', key, bodyId, release: 'delete' });
    for (const record of [...checkpoint.state.node.toLogRecords(), ...checkpoint.state.snapshotPins()])
      await this.#apply(log, record);
    return unproven;
  }

  async #apply(log: ReplayedLog, record: LogRecord): Promise<void> {
    const { state } = log;
    const at = { recordAt: 0, recordBytes: 0, bodyAt: 0 };
    await state.index.hold(listRecordKeys(record), () => state.apply(record, at, 0, this.#deps.clock.monotonicNow()));
    state.takeUnreferenced();
    await log.pace();
  }

  /** Returns null for a fence, a removal marker, a promise, or a row of the work list. */
  #recognize(row: Row): EntryView | null {
    if (!hasEntryValue(row)) return null;
    const isConsistent = (view: EntryView): boolean =>
      view.moveTo(row).kind !== 'none' && computeObjectKey(view.name, this.#keyBits) === view.key;
    return this.#views.find(isConsistent) ?? null;
  }

  #findNewestRow(file: SurvivingFile): number {
    let newestAt = 0;
    for (const row of file.listRows()) newestAt = Math.max(newestAt, this.#recognize(row)?.recordAt ?? 0);
    return newestAt;
  }

  async #applyFile(log: ReplayedLog, file: SurvivingFile): Promise<void> {
    const { index } = log.state;
    const newestAt = this.#findNewestRow(file);
    for (const row of file.listRows()) {
      const view = this.#recognize(row);
      if (view !== null) await index.hold(view.key, () => this.#applyRow(log, view));
      if (row.valueBytes === REMOVED) {
        // The marker is from either table. Its wrong reading is the key of no register.
        const bytes = row.key.subarray(0, row.keyBytes);
        const keys = bytes.length === KEY_BYTES ? [bytes.toString('hex') as ObjectKey] : [];
        if (bytes[0] !== WORK_PREFIX) keys.push(computeObjectKey(bytes.toString(), this.#keyBits));
        for (const key of keys) await index.hold(key, () => this.#applyMarker(log, key, newestAt));
      }
      await log.pace();
    }
  }

  async #applyMarker(log: ReplayedLog, key: ObjectKey, newestAt: number): Promise<void> {
    const entry = log.state.index.find(key);
    if (entry === null) return;
    if (this.#isOlder(entry, newestAt)) await this.#apply(log, { kind: 'drop-registers', keys: [key] });
    else log.state.index.put(key, setConfirmed(entry, false));
  }

  /** A lost record has no position. A tombstone stays unless a checkpoint has the watermark that replaces it. */
  #isOlder({ kind, recordAt }: IndexEntry, position: number): boolean {
    return (kind === 'object' || this.checkpoint !== null) && recordAt > 0 && recordAt < position;
  }

  async #applyRow(log: ReplayedLog, view: EntryView): Promise<void> {
    const { index } = log.state;
    const { key, name } = view;
    const row = view.decode();
    if (row.recordAt >= (this.checkpoint?.position ?? Infinity)) return;
    const found = index.find(key);
    const entry = found?.kind === 'none' ? null : found;
    const order = entry === null ? 1 : compareBallots(row.accepted, { ...entry.accepted, nodeId: row.accepted.nodeId });
    const isNewer = order > 0 || (order === 0 && entry?.recordAt === 0);
    if (isNewer && log.isSkipped(row.recordAt) && (entry !== null || (await this.#mayBeLive(log, row))))
      return index.put(key, setConfirmed(row, true), name);
    if (entry === null || order !== 0 || entry.bodyId !== row.bodyId) return;
    // Compaction drops the records that locate or mark a body. The name table misses some of them.
    const isBetter =
      row.bodyAt === entry.bodyAt
        ? this.checkpoint !== null && view === this.#views[0]
        : !(await hasBody(log, entry)) && (await hasBody(log, row));
    const { bodyAt, shard, damage } = isBetter ? row : entry;
    index.put(key, setConfirmed({ ...entry, bodyAt, shard, damage }, true));
  }

  /** For a key that the replay lacks. Only a checkpoint can tell a lost record from one that compaction has dropped. */
  async #mayBeLive(log: ReplayedLog, { recordAt, recordBytes }: IndexEntry): Promise<boolean> {
    return this.checkpoint !== null || parseAcceptedRecord(await log.read(recordAt, recordBytes), recordBytes) !== null;
  }

  /** Returns a log position that the manifest's runs are known to cover, or 0. */
  async #findNewestRecord(): Promise<number> {
    let newestAt = 0;
    const visit = (row: Row): boolean => {
      newestAt = Math.max(newestAt, this.#views[0].moveTo(row).recordAt);
      return true;
    };
    for (const table of this.#remains.tables)
      await table.scan(NO_BYTES, null, visit, { ...SKIP_GAPS, bypassesCache: true });
    return newestAt;
  }

  /** Returns the XOR of the bucket's digests in the replayed state and in the checkpoint, if there is one. */
  #compareBucket({ state }: ReplayedLog, bucket: number): Uint32Array {
    const difference = new Uint32Array(DIGEST_WORDS);
    for (const each of [state, this.checkpoint?.state]) each?.index.tree.addBucket(bucket, difference, 0);
    return difference;
  }

  /** Returns whether the bucket now matches the checkpoint. */
  async #correctBucket(log: ReplayedLog, bucket: number, newestAt: number): Promise<boolean> {
    const entries: { key: ObjectKey; name: string; entry: IndexEntry }[] = [];
    await log.state.index.walk(toBucketSpan(bucket), null, (view) => {
      if (view.kind !== 'none') entries.push({ key: view.key, name: view.name, entry: view.decode() });
      return 'continue';
    });
    const candidates = [];
    for (const { key, name, entry } of entries) {
      const { promised, accepted } = entry;
      if (this.#isOlder(entry, newestAt) && (await this.#isAbsent(key, name)))
        await this.#apply(log, { kind: 'drop-registers', keys: [key] });
      else {
        const isConfirmed = compareBallots(promised, accepted) < 0;
        candidates.push({ key, digest: computeRegisterDigest(key, accepted), isConfirmed });
      }
    }
    const dead = this.checkpoint && findDeadRegisters(candidates, this.#compareBucket(log, bucket));
    if (dead !== null) await this.#apply(log, { kind: 'drop-registers', keys: dead.map(({ key }) => key) });
    return dead !== null;
  }

  /** Returns false if the key is in a gap of both tables. */
  async #isAbsent(key: ObjectKey, name: string): Promise<boolean> {
    for (const [i, table] of this.#remains.tables.entries()) {
      const id = i === 0 ? Buffer.from(key, 'hex') : Buffer.from(name);
      const found = await catchDamaged(Promise.resolve(table.get(id, id.length)).then((value) => ({ value })));
      if (found?.value === null) return true;
    }
    return false;
  }
}

async function hasBody(log: ReplayedLog, entry: IndexEntry): Promise<boolean> {
  const { at: bodyAt, size } = toBodyLocation(entry);
  if (bodyAt <= BODY_IN_FILE) return bodyAt === BODY_IN_FILE;
  return verifyInlineBody(await log.read(bodyAt, BODY_PREFIX_BYTES + size), size) !== null;
}
