/**
 * Repairs the data directory of a stopped node, for `dht salvage`.
 *
 * If correcting single bytes is enough, the node has lost nothing and continues as before. Otherwise, and in a plain
 * copy, every register that can be verified is copied to a new log, and one replacement of the identity file switches
 * to it. A node with peers is then marked as rolled back, so that it never votes as if it had lost nothing (R16).
 *
 * Source: protocol#salvage.
 */
import { compareBallots, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import {
  AUTH_REQUIRED_NAME,
  findPartitionKey,
  isSystemName,
  SYSTEM_PREFIX,
  USAGE_PREFIX,
} from '../../common/domain/registers/partition.ts';
import { formatCopyRestoreId } from '../../common/domain/cluster/restore.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { ObjectRecord, RecordBody } from '../../common/domain/registers/stored-object.ts';
import { getSlice, SLICE_COUNT, type SystemRecord } from '../../common/encoding/system-record-encoding.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import type { SalvageFinding, SalvageOptions, SalvageResult } from '../../common/ports/offline-salvage.ts';
import type { Random } from '../../common/ports/random.ts';
import { readBodyFooter } from '../../storage/bodies/body-footer.ts';
import type { BodyFileMetadata } from '../../storage/bodies/body-format.ts';
import { setBodiesAside } from '../../storage/bodies/set-aside.ts';
import { isOutOfSpace } from '../../storage/io/disk-errors.ts';
import { BODY_IN_FILE, SALT_BYTES } from '../../storage/log/log-format.ts';
import { isInlineShard, type BodyLocation } from '../../storage/index/staged-bodies.ts';
import { NO_KEY, type LogRecord } from '../../storage/log/log-record.ts';
import { ReadOnlyStore, type ReadOnlyStoreDeps } from '../../storage/read-only-store.ts';
import type { NamedEntry } from '../../storage/io/store.ts';
import { buildLostRecord } from '../../storage/directory/salvage/lossy-replay.ts';
import {
  correctFile,
  getSalvagedDirectory,
  getUnfinishedMarker,
  LogRewriter,
  removeUnfinishedLogs,
} from '../../storage/directory/salvage/salvage-writer.ts';
import { ScratchFullError } from '../../storage/directory/salvage/scratch-space.ts';
import { omitEarlierNames, restoreLink } from '../../storage/directory/earlier-names.ts';
import { findUnexplainedBodies } from '../../storage/directory/salvage/unexplained-bodies.ts';
import {
  raiseFormat,
  getIdentityPath,
  hasIdentityFile,
  readIdentity,
  writeIdentity,
  type Identity,
} from '../../storage/directory/identity-file.ts';
import { isPlainCopy } from '../../storage/directory/copy-check.ts';
import { removeBallast } from '../../storage/directory/store-directory.ts';
import { buildAuthRequiredRecord } from '../../common/encoding/auth-fallback.ts';
import { OLDER_INDEX } from '../../upgrade/directory/older-index.ts';
import { addRecovery, findSoleLayout } from './salvaged-layout.ts';

export interface SalvageDeps extends ReadOnlyStoreDeps {
  readonly random: Random;
}

type Output = Pick<LogRewriter, 'append' | 'appendWatermarks' | 'commit' | 'close'>;

const DISCARDING_OUTPUT: Output = {
  append: () => Promise.resolve(0),
  appendWatermarks: () => Promise.resolve(),
  commit: () => Promise.resolve(0),
  close: () => Promise.resolve(),
};
const PAGE_SIZE = 1000;
const PAGES_PER_PROGRESS_LINE = 100;

/** Whether the directories are a plain copy of all members of one cluster. */
export async function isCopyOfCluster(disk: Disk, directories: readonly string[]): Promise<boolean> {
  const identities: Identity[] = [];
  let hasCopy = false;
  for (const directory of directories) {
    const found = await readIdentity(disk, directory);
    if (found.kind !== 'identity') return false;
    identities.push(found.identity);
    // An interrupted salvage has left its restore ID.
    hasCopy ||= found.identity.restoreId !== undefined || (await isPlainCopy(disk, directory, found.identity));
  }
  const { size } = new Set(identities.map(({ nodeId }) => nodeId));
  const hasAll = ({ members }: Identity): boolean =>
    members?.length === size && members.join() === identities[0]?.members?.join();
  return hasCopy && size > 1 && size === directories.length && identities.every(hasAll);
}

/** The caller must check that no node uses the directory. A dry run neither locks nor modifies it. */
export async function salvageNode(
  deps: SalvageDeps,
  directory: string,
  options: SalvageOptions,
): Promise<SalvageResult> {
  const lock = options.isDryRun ? null : await deps.disk.lock(directory);
  try {
    const store = await openStore(deps, directory);
    return await new NodeSalvage(deps, store, options).run().finally(() => store.close());
  } catch (error) {
    if (error instanceof ScratchFullError) throw error;
    if (!isOutOfSpace(error) && !(error instanceof DhtError && isOutOfSpace(error.cause))) throw error;
    throw new DhtError(
      'DHT_ERR_DISK_FULL',
      `${directory} has too little free space, and was not repaired. Free some space, or copy the directory to a ` +
        'larger volume, and run the command again',
    );
  } finally {
    await lock?.release();
  }
}

async function openStore(deps: SalvageDeps, directory: string): Promise<ReadOnlyStore> {
  const outcome = await ReadOnlyStore.open({ ...deps, olderIndex: OLDER_INDEX }, directory, 'whole-log');
  switch (outcome.kind) {
    case 'opened':
      return outcome.store;
    case 'unsupported-version':
      throw new DhtError('DHT_ERR_SETTING_INVALID', `${directory} has format ${outcome.version}`);
    case 'corrupt':
      throw new DhtError('DHT_ERR_DATA_DAMAGED', `${outcome.file}: ${outcome.detail}; nothing was changed`);
  }
}

class NodeSalvage {
  readonly #deps: SalvageDeps;
  readonly #store: ReadOnlyStore;
  readonly #options: SalvageOptions;
  readonly #id: string;
  #output = DISCARDING_OUTPUT;
  #reportFile: DiskFile | null = null;
  #reportBytes = 0;
  readonly #unwrittenLines: string[] = [];
  readonly #replayedPins = new Set<BodyId>();

  constructor(deps: SalvageDeps, store: ReadOnlyStore, options: SalvageOptions) {
    this.#deps = deps;
    this.#store = store;
    this.#options = options;
    this.#id = deps.random.hex(16);
  }

  async run(): Promise<SalvageResult> {
    const result = await this.#repair();
    const { directory, isCopy, state } = this.#store;
    const { isDryRun, hasAllMembers = false } = this.#options;
    if (!isCopy && !hasAllMembers) return result;
    if (!isDryRun && result.outcome !== 'rewritten')
      await writeIdentity(this.#deps.disk, directory, { ...this.#store.identity, ...this.#resolveCopy() });
    const hasPeers = result.needsPeers || (state.node.layout?.members.length ?? 1) > 1;
    return { ...result, isCopy: true, needsPeers: hasPeers && !hasAllMembers };
  }

  /** The members of a copy were read at different times, like snapshots. */
  #resolveCopy(): Pick<Identity, 'originId' | 'restoreId'> {
    const restoreId = formatCopyRestoreId(this.#store.state.node.layout);
    return { originId: undefined, ...(this.#options.hasAllMembers === true && { restoreId }) };
  }

  async #repair(): Promise<SalvageResult> {
    const { disk } = this.#deps;
    const { directory, identity, corrections, isCopy } = this.#store;
    // Even with a complete log, a copy made without a backup may lack body files, and lacks the later writes.
    const isLossy = this.#store.isLossy || (isCopy && identity.backup === undefined);
    if (!this.#options.isDryRun) await removeUnfinishedLogs(disk, directory, identity);
    if (!isLossy && corrections.size === 0)
      return { directory, outcome: 'intact', needsPeers: false, reportFile: null, keptDirectory: null };
    const keepDirectory = `${getSalvagedDirectory(directory)}/${this.#id}`;
    const reportFile = this.#options.isDryRun ? null : `${keepDirectory}/report.jsonl`;
    const keptDirectory = reportFile && (isLossy ? `${directory}/${identity.logName}` : keepDirectory);
    const written = { directory, reportFile, keptDirectory };
    if (reportFile !== null) {
      // The node reserves this space again when it starts.
      await removeBallast(disk, directory);
      await disk.makeDirectory(keepDirectory);
      this.#reportFile = await disk.open(reportFile, 'create');
      await disk.syncDirectory(keepDirectory);
    }
    try {
      for (const [file, list] of corrections)
        for (const { offset } of list) this.#report({ status: 'corrected', file, offset });
      if (isLossy) return { ...written, outcome: 'rewritten', needsPeers: await this.#rewrite(keepDirectory) };
      await this.#flushReport();
      if (reportFile !== null)
        for (const [file, list] of corrections) await correctFile(disk, file, list, keepDirectory);
      return { ...written, outcome: 'corrected', needsPeers: false };
    } finally {
      await this.#output.close();
      await this.#reportFile?.close();
      if (reportFile !== null) await removeUnfinishedLogs(disk, directory, identity);
    }
  }

  /** Returns whether the node has peers. */
  async #rewrite(keepDirectory: string): Promise<boolean> {
    const { disk, clock, random } = this.#deps;
    const store = this.#store;
    const { directory, state } = store;
    if (store.identity.name === '') throw new DhtError('DHT_ERR_DATA_DAMAGED', `${directory}: the node's name is lost`);
    const soleLayout = await findSoleLayout(store);
    const identity: Identity = {
      ...store.identity,
      logName: `log-${this.#id}`,
      logSalt: random.hex(SALT_BYTES),
      hasLog: true,
      backup: undefined,
      ...this.#resolveCopy(),
      olderFormat: undefined,
      // A reconstructed identity has lost its format.
      ...raiseFormat(store.identity, state.node.layout),
      ...(soleLayout === null && { rolledBackAfter: store.identity.rolledBackAfter ?? '', restore: undefined }),
    };
    for (const range of store.skipped) this.#report({ status: 'skipped', ...range });
    if (!this.#options.isDryRun) {
      await (await disk.open(getUnfinishedMarker(directory, this.#id), 'create')).close();
      await disk.syncDirectory(keepDirectory);
      this.#output = await LogRewriter.create(disk, directory, identity);
    }
    if (soleLayout !== null && (store.gapEnd > 0 || store.isCopy))
      state.node.adoptLayout(addRecovery({ ...soleLayout, epoch: await this.#findEpoch(soleLayout) }, clock.wallNow()));
    for (const record of state.node.toLogRecords()) await this.#output.append(record);
    await this.#output.appendWatermarks(state.watermarks);
    await this.#copyRegisters(soleLayout === null ? new Set() : await this.#restoreSystemRecords(soleLayout));
    await this.#copyStagedShards();
    const logEnd = await this.#output.commit();
    await this.#setUnexplainedBodiesAside();
    if (!this.#options.isDryRun) {
      if (await hasIdentityFile(disk, directory))
        await correctFile(disk, getIdentityPath(directory), [], keepDirectory);
      await disk.remove(getUnfinishedMarker(directory, this.#id));
      await disk.syncDirectory(keepDirectory);
      await writeIdentity(disk, directory, { ...identity, logEnd });
    }
    return soleLayout === null;
  }

  async #setUnexplainedBodiesAside(): Promise<void> {
    const { disk } = this.#deps;
    const { directory, state, isCopy } = this.#store;
    for await (const page of findUnexplainedBodies(disk, directory, state)) {
      const bodyIds = isCopy ? await omitEarlierNames(disk, directory, page) : page;
      for (const bodyId of bodyIds) this.#report({ status: 'set-aside', bodyId });
      await this.#flushReport();
      if (this.#options.isDryRun) continue;
      await setBodiesAside(disk, directory, bodyIds);
    }
  }

  /** The copy of the system records can know of epochs that the log has lost. */
  async #findEpoch({ clusterId, epoch }: Layout): Promise<number> {
    let highest = epoch;
    for (let slice = 0; slice < SLICE_COUNT; slice++) {
      const { watermark, records } = await this.#store.systemCopy.readSlice(clusterId, slice);
      highest = records.reduce(
        (max, { accepted }) => Math.max(max, accepted.epoch),
        Math.max(highest, watermark.epoch),
      );
    }
    return highest;
  }

  async #copyRegisters(restored: ReadonlySet<ObjectKey>): Promise<void> {
    const { state } = this.#store;
    let from = { name: '', isInclusive: true };
    for (let pages = 0; ; pages++) {
      if (pages % PAGES_PER_PROGRESS_LINE === 0)
        this.#deps.log.info('Verifying the records', { done: pages * PAGE_SIZE, total: state.index.totals.registers });
      const { entries, isLast } = await this.#store.scanNames('', from, PAGE_SIZE);
      const keys = entries.map(({ key }) => key);
      await state.index.hold(keys, async () => {
        for (const entry of entries) if (!restored.has(entry.key)) await this.#copyRegister(entry);
      });
      await this.#flushReport();
      if (isLast) return;
      from = { name: entries.at(-1)?.name ?? '', isInclusive: false };
    }
  }

  async #copyRegister(entry: NamedEntry): Promise<void> {
    const { key, name, accepted: ballot } = entry;
    const store = this.#store;
    await this.#replayPinnedRecords(key);
    const { bodyId = null, bodyAt: storedAt = 0, shard: indexed, damage } = (await store.readEntry(key)) ?? {};
    const record = entry.kind === 'tombstone' ? await this.#loadTombstone(entry) : await this.#load(key);
    // Compaction drops the record that announced a file.
    const isUnlocated = storedAt === 0 && record?.kind === 'object' && record.body.where === 'file';
    // A copy lacks the file of an object that was written or deleted meanwhile.
    const isChecked = isUnlocated || (store.isCopy && storedAt === BODY_IN_FILE);
    const footer = isChecked && record?.kind === 'object' ? await this.#findFile(record.body, indexed) : null;
    let bodyAt = storedAt === BODY_IN_FILE || footer !== null ? BODY_IN_FILE : 0;
    const bytes = await store.readInlineBody(key);
    const shard = storedAt === BODY_IN_FILE || bytes !== null ? indexed : footer?.shard;
    if (bodyId !== null && bytes !== null)
      bodyAt = await this.#output.append({ kind: 'stage', key, bodyId, shard }, bytes);
    const copy: LogRecord =
      record === null
        ? { ...buildLostRecord(key, name, { ...entry, bodyId, dataShards: indexed?.dataShards }), bodyAt, shard }
        : { kind: 'accept', key, name, ballot, bodyAt, shard, record };
    await this.#output.append(copy);
    if (bodyId !== null && damage !== undefined) await this.#output.append({ kind: 'mark-body', key, bodyId, damage });
    if (record === null) this.#report({ status: 'lost', name });
    else if (entry.size > 0 && bytes === null && bodyAt === 0) this.#report({ status: 'body-lost', name });
    else if (isChecked && footer === null && bytes === null && entry.size > 0)
      this.#report({ status: 'body-lost', name });
    else if (await store.mayBeOutdated(key)) this.#report({ status: 'may-be-outdated', name });
    // The gap may have held the row to which an overwrite moved the previous version.
    else if (
      store.overwrittenKeys.has(key) &&
      entry.kind === 'object' &&
      !isSystemName(name) &&
      findPartitionKey(name) === null
    )
      this.#report({ status: 'may-lack-versions', name });
  }

  /** Returns the footer of the body's file. A copy may have that file only under an earlier name, and gets a link. */
  async #findFile(body: RecordBody, shard: ShardId | undefined): Promise<BodyFileMetadata | null> {
    const { disk, directory, isCopy } = this.#store;
    const footer = await readBodyFooter(disk, directory, body);
    if (footer !== null || !isCopy) return footer;
    return await restoreLink(this.#deps.disk, directory, { body, shard, isDryRun: this.#options.isDryRun });
  }

  /** Accepts them in their original order, so that replaying the new log pins them again (C9). */
  async #replayPinnedRecords(key: ObjectKey): Promise<void> {
    const store = this.#store;
    for (const pin of store.state.staged.listPinnedRecords(key).toReversed()) {
      const { name, ballot, bodyId } = pin;
      const record = await store.loadAt(pin.recordAt, pin.recordBytes);
      if (record === null) continue;
      const bodyAt = await this.#copyStagedBody(key, bodyId, pin);
      const shard = bodyAt === 0 ? undefined : pin.shard;
      await this.#output.append({ kind: 'accept', key, name, ballot, bodyAt, shard, record });
      this.#replayedPins.add(bodyId);
    }
  }

  /** Copies the remaining pins of shards, and the unreferenced inline shards, which may be among the last k (C8). */
  async #copyStagedShards(): Promise<void> {
    const { state } = this.#store;
    for (const pin of state.snapshotPins()) {
      if (pin.shard === undefined || this.#replayedPins.has(pin.bodyId)) continue;
      const at = await this.#copyStagedBody(pin.key, pin.bodyId, pin);
      if (at !== 0) await this.#output.append({ ...pin, at, recordAt: 0, recordBytes: 0 });
    }
    for (const [bodyId, location] of state.staged.entries())
      if (isInlineShard(location) && state.staged.getPin(bodyId) === null)
        await this.#copyStagedBody(NO_KEY, bodyId, location);
  }

  /** Returns the body's position for the new log, which is 0 if an inline body is unreadable. */
  async #copyStagedBody(key: ObjectKey, bodyId: BodyId, { at, size, shard }: BodyLocation): Promise<number> {
    if (at === BODY_IN_FILE) return at;
    const bytes = await this.#store.readInlineBodyAt(at, size);
    return bytes === null ? 0 : await this.#output.append({ kind: 'stage', key, bodyId, shard }, bytes);
  }

  /** The index has all of a tombstone but its operation history. */
  async #loadTombstone({ key, version }: NamedEntry): Promise<ObjectRecord> {
    return (await this.#load(key)) ?? buildTombstone(version);
  }

  /** Returns null if the record is corrupt. Any other failure must not pass for a loss. */
  async #load(key: ObjectKey): Promise<ObjectRecord | null> {
    const entry = await this.#store.readEntry(key);
    return entry && (await this.#store.loadAt(entry.recordAt, entry.recordBytes));
  }

  /**
   * Applies what the copy of the system records knows and the log does not, so that a lost revocation or bucket setting
   * returns. Returns the keys that it has written.
   */
  async #restoreSystemRecords(layout: Layout): Promise<ReadonlySet<ObjectKey>> {
    const store = this.#store;
    const restored = new Set<ObjectKey>();
    const restore = async ({ key, name, accepted: ballot, record, body }: SystemRecord): Promise<void> => {
      const bodyId = record.kind === 'object' && body.length > 0 ? record.body.bodyId : null;
      const bodyAt = bodyId === null ? 0 : await this.#output.append({ kind: 'stage', key, bodyId }, body);
      await this.#output.append({ kind: 'accept', key, name, ballot, bodyAt, record });
      this.#report({ status: 'restored', name });
      restored.add(key);
    };
    const authKey = objectKey(AUTH_REQUIRED_NAME, layout.keyBits);
    const hasAuthRecord = ((await store.readSummary(authKey))?.kind ?? 'none') !== 'none';
    const stored = Map.groupBy(await listSystemEntries(store), ({ key }) => getSlice(key));
    for (let slice = 0; slice < SLICE_COUNT; slice++) {
      const { state, watermark, records } = await store.systemCopy.readSlice(layout.clusterId, slice);
      for (const record of records) if (await this.#isCopyBetter(record, watermark)) await restore(record);
      const keys = new Set(records.map(({ key }) => key));
      for (const { key, name, kind, accepted } of stored.get(slice) ?? []) {
        const wasDeleted = kind === 'object' && !keys.has(key) && compareBallots(accepted, watermark) <= 0;
        if (wasDeleted && state === 'intact' && accepted.epoch > ZERO_BALLOT.epoch)
          await restore({ key, name, accepted: watermark, record: buildTombstone(watermark), body: Buffer.alloc(0) });
      }
      const isAuthUnknown = slice === getSlice(authKey) && state !== 'intact' && !hasAuthRecord;
      if (isAuthUnknown && store.gapEnd > 0) await restore(buildAuthRequiredRecord(layout));
    }
    return restored;
  }

  async #isCopyBetter({ key, accepted }: SystemRecord, copyWatermark: Ballot): Promise<boolean> {
    const store = this.#store;
    const summary = await store.readSummary(key);
    if (summary === null || summary.kind === 'none') {
      // An old copy may have missed a deletion whose tombstone has been purged (R12).
      const watermark = store.state.getWatermark(key);
      return compareBallots(accepted, watermark) > 0 || compareBallots(copyWatermark, watermark) >= 0;
    }
    const order = compareBallots(accepted, summary.accepted);
    if (order !== 0) return order > 0;
    const isBodyIntact = summary.size === 0 || (await store.readInlineBody(key)) !== null;
    return !isBodyIntact || (await this.#load(key)) === null;
  }

  #report(finding: SalvageFinding): void {
    this.#options.onFinding(finding);
    this.#unwrittenLines.push(`${JSON.stringify(finding)}\n`);
  }

  async #flushReport(): Promise<void> {
    const bytes = Buffer.from(this.#unwrittenLines.splice(0).join(''));
    if (bytes.length > 0) await this.#reportFile?.writeDurably(this.#reportBytes, [bytes]);
    this.#reportBytes += bytes.length;
  }
}

/** Omits the records that have no copy. */
async function listSystemEntries(store: ReadOnlyStore): Promise<readonly NamedEntry[]> {
  const { entries } = await store.scanNames(SYSTEM_PREFIX, null, Infinity);
  return entries.filter(({ name }) => !name.startsWith(USAGE_PREFIX));
}

function buildTombstone(version: Ballot): ObjectRecord {
  return { kind: 'tombstone', version, historyWatermark: version, ops: [] };
}
