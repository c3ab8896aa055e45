/**
 * Rewrites the bodies whose k differs from the layout's: after a change of the code, and after writes that lowered k
 * during an outage. That includes inline bodies that are large enough to be coded. Each node recodes the token ranges
 * that it owns, while all their replicas are usable.
 *
 * The index is the only state, so a restart resumes the work. A pass runs only while the store's totals show such a
 * body. Source: docs/internals/erasure-coding/slots.md#recoding, C7.
 */
import type { ClusterView, ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findReplicaSets, findReplicasOf } from '../../cluster/ring/placement.ts';
import { filterRanges } from '../../cluster/ring/replicated-ranges.ts';
import { getCodeWidth } from '../../common/domain/bodies/erasure-code.ts';
import { DhtError, ignoreDhtError } from '../../common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { LostItems } from '../../common/domain/status/lost-items.ts';
import { findPartitionKey, SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import {
  KEEP,
  type Registers,
  type StagedBody,
  type UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import {
  getKeyPosition,
  getRingSize,
  type ObjectKey,
  type Position,
  type TokenRange,
} from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { isAtLeast } from '../../common/domain/drives/space-level.ts';
import type { LiveRecord, RecordBody } from '../../common/domain/registers/stored-object.ts';
import { BodyHasher } from '../../common/encoding/body-digest.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Standby } from '../../common/ports/standby.ts';
import type { ScanEntry } from '../../storage/io/store.ts';
import type { LostBodies } from '../bodies/repair/lost-bodies.ts';
import type { RepairStore } from './repair.ts';
import { getScanPauseMs } from './scan-pacing.ts';

export interface RecoderDeps {
  readonly store: Pick<RepairStore, 'registers' | 'scanner' | 'space' | 'totals'>;
  readonly registers: Pick<Registers, 'get' | 'copyBody' | 'update' | 'discardBody'>;
  readonly views: Pick<ViewSource, 'current'>;
  readonly lostItems: LostItems;
  readonly lostBodies: Pick<LostBodies, 'query'>;
  readonly sleeper: Sleeper;
  readonly log: Log;
  readonly standby?: Standby | undefined;
  readonly rules: Rules;
  /** Call after reading that many bytes. Resolves when more may be read. */
  readonly throttle: (bytes: number) => Promise<void>;
  /** Checks the shards against the body's digest, and has the wrong ones rebuilt. */
  readonly auditShards: (name: string, record: LiveRecord) => Promise<void>;
  /** Whether a restore from snapshots is unfinished. */
  readonly isRestoring: () => boolean;
}

export interface RecoderOptions {
  /** The minimum delay between passes. */
  readonly intervalMs: number;
  /** The delay doubles up to this value while passes change nothing, as with a lost body. A large store raises it. */
  readonly intervalMaxMs: number;
  /** Bodies that one node rewrites at a time. 0 disables recoding. */
  readonly concurrency: number;
  /** Smaller bodies stay inline. */
  readonly codedBytesMin: number;
}

/** A page takes less than a millisecond, so a scan that finds nothing uses under a tenth of a core. */
const PAGE_ENTRIES = 512;
const PAGE_DELAY_MS = 10;
/** Bounds the memory of a batch. Beyond it, versions that shared a file may get one each. */
const MAX_LINK_SOURCES = 10_000;
/** Charged to the throttle for a body that waits for space, which limits the rate of such checks. */
const SKIPPED_BODY_BYTES = 1024 * 1024;

/** The bodies of one ring position that await recoding. Only they can share a file. */
interface Batch {
  readonly position: Position;
  readonly entries: readonly ScanEntry[];
  readonly dataShards: number;
  /** Set if the position may span pages. Its batches share one search, or each would read all earlier versions. */
  readonly shared: SharedSources | undefined;
}

interface SharedSources {
  sources?: Map<string, LinkSource>;
}

/** A register that has some content in the wanted code, so that others with that content can link to it. */
interface LinkSource {
  readonly name: string;
  /** The body that is known to be readable, if any. */
  verified: RecordBody | null;
}

export class Recoder {
  readonly #deps: RecoderDeps;
  readonly #options: RecoderOptions;
  #isRunning = false;
  /** What the last pass started from, when it ended, and how long to wait if nothing changes. */
  #lastPass: {
    readonly view: ClusterView;
    readonly pendingCount: number;
    readonly endedAt: MonotonicMs;
    readonly delayMs: number;
  } | null = null;
  #counts = { recoded: 0, failed: 0 };

  constructor(deps: RecoderDeps, options: RecoderOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Starts a pass in the background if one is due. Call about once per second. */
  runIfDue(): void {
    const { views, store, sleeper, isRestoring } = this.#deps;
    const { intervalMs, intervalMaxMs, concurrency } = this.#options;
    const view = views.current();
    const dataShards = view?.layout.code?.dataShards;
    if (view === null || dataShards === undefined || concurrency === 0 || this.#isRunning || isRestoring()) return;
    const { fileBodies, registers } = store.totals();
    const pendingCount = fileBodies.reduce((sum, { count }, k) => sum + (k === dataShards ? 0 : count), 0);
    const last = this.#lastPass;
    const isUnchanged = last?.view === view && last.pendingCount === pendingCount;
    if (isUnchanged && this.#deps.standby?.isActive() === true) return;
    const delayMs = isUnchanged ? last.delayMs : intervalMs;
    const delayMaxMs = Math.max(intervalMaxMs, getScanPauseMs(registers));
    if (pendingCount === 0) this.#lastPass = null;
    if (pendingCount === 0 || (last !== null && elapsedMs(last.endedAt, sleeper.clock.monotonicNow()) < delayMs))
      return;
    this.#isRunning = true;
    void this.#runPass(view, dataShards)
      .catch(ignoreDhtError)
      .then(() => {
        const endedAt = sleeper.clock.monotonicNow();
        this.#lastPass = { view, pendingCount, endedAt, delayMs: Math.min(2 * delayMs, delayMaxMs) };
        this.#isRunning = false;
      });
  }

  async #runPass(view: ClusterView, dataShards: number): Promise<void> {
    const { layout, self } = view;
    this.#counts = { recoded: 0, failed: 0 };
    let shared = new Map<Position, SharedSources>();
    for (const range of filterRanges(layout, (sets) => sets.new[0] === self && this.#canRecode(sets.end, dataShards)))
      for await (const page of this.#scan(range)) {
        if (this.#deps.views.current()?.layout.epoch !== layout.epoch) return;
        const edges = [page[0], page.at(-1)].flatMap((entry) =>
          entry ? getKeyPosition(entry.key, layout.keyBits) : [],
        );
        shared = new Map(edges.map((position) => [position, shared.get(position) ?? {}]));
        const pending = page.filter((entry) => this.#isCodable(entry) && entry.dataShards !== dataShards);
        const batches = Map.groupBy(pending, ({ key }) => getKeyPosition(key, layout.keyBits)).entries();
        const work = async (): Promise<void> => {
          for (const [position, entries] of batches)
            await this.#recodeBatch({ position, entries, dataShards, shared: shared.get(position) }, layout.keyBits);
        };
        await Promise.all(Array.from({ length: this.#options.concurrency }, work));
      }
    const { recoded, failed } = this.#counts;
    if (recoded + failed > 0) this.#deps.log.info('Recoding pass finished', { dataShards, recoded, failed });
  }

  async *#scan(range: TokenRange): AsyncGenerator<readonly ScanEntry[], void> {
    const { store, sleeper } = this.#deps;
    for (let after: ScanEntry | undefined; !sleeper.isStopped; await sleeper.wait(PAGE_DELAY_MS)) {
      const { entries, isLast } = await store.scanner.scan(range, after?.key ?? null, PAGE_ENTRIES);
      yield entries;
      if (isLast) return;
      after = entries.at(-1);
    }
  }

  #isCodable({ kind, size }: ScanEntry): boolean {
    return kind === 'object' && size >= this.#options.codedBytesMin;
  }

  /** Whether `dataShards` is still wanted at the position, and every remaining replica is responsive. */
  #canRecode(position: Position, dataShards: number): boolean {
    const view = this.#deps.views.current();
    const code = view?.layout.code;
    if (view === null || code?.dataShards !== dataShards || this.#deps.sleeper.isStopped) return false;
    const sets = findReplicaSets(view.layout, position);
    // A rebalance goes first, unless it waits for the recode: to drop replicas, or for space on a full one.
    const hasFullReplica = sets.all.some((id) => view.overload.full.has(id));
    if (view.layout.phase === 'moving' && sets.new.length >= sets.old.length && !hasFullReplica) return false;
    const unusable = [view.unreachable, view.overload.slow];
    return sets.new.length >= getCodeWidth(code) && !sets.new.some((id) => unusable.some((nodes) => nodes.has(id)));
  }

  async #recodeBatch(batch: Batch, keyBits: number): Promise<void> {
    const { store, lostItems, log } = this.#deps;
    const { position, entries, dataShards, shared = {} } = batch;
    for (const entry of entries) {
      if (position === SYSTEM_POSITION || !this.#canRecode(position, dataShards)) return;
      // A lower k takes more space. What remains of a low volume is for clients.
      const isLow = isAtLeast(store.space.view().level, 'low') || this.#listFullReplicas(entry.key).length > 0;
      if ((dataShards < entry.dataShards && isLow) || lostItems.get(entry.key) !== null) continue;
      try {
        const sources = (shared.sources ??= await this.#findLinkSources(batch, keyBits));
        const name = (await store.registers.load(entry.key, entry))?.name;
        if (name !== undefined) await this.#recode(entry.key, name, dataShards, sources);
      } catch (error) {
        if (!(error instanceof DhtError)) throw error;
        this.#counts.failed++;
        log.debug('Failed to recode a body', { key: entry.key, code: error.code, detail: error.message });
      }
    }
  }

  #listFullReplicas(key: ObjectKey): readonly NodeId[] {
    const view = this.#deps.views.current();
    if (view === null || view.overload.full.size === 0) return [];
    const { all } = findReplicasOf(view.layout, key);
    return all.filter((nodeId) => view.overload.full.has(nodeId));
  }

  /**
   * Returns whether the recode must use the reserve of a full replica. It may if a smaller shard replaces the file that
   * the replica has, because a cluster that filled up during an outage could otherwise never regain that space.
   *
   * @throws DhtError if a full replica would end up with more data.
   */
  async #needsReserve(key: ObjectKey, body: RecordBody, dataShards: number): Promise<boolean> {
    const { lostBodies, throttle } = this.#deps;
    const full = this.#listFullReplicas(key);
    if (full.length === 0) return false;
    const replies = await Promise.all(full.map((nodeId) => lostBodies.query(nodeId, [{ key, bodyId: body.bodyId }])));
    const isStored = replies.every((reports) => reports?.[0]?.state === 'intact' || reports?.[0]?.state === 'shard');
    if (isStored && dataShards > (body.dataShards ?? 1)) return true;
    await throttle(SKIPPED_BODY_BYTES);
    throw new DhtError('DHT_ERR_DISK_FULL', 'a replica has no space for its shard');
  }

  /** Finds the bodies that an earlier batch or process has recoded, and that may have shared a file with this batch. */
  async #findLinkSources(batch: Batch, keyBits: number): Promise<Map<string, LinkSource>> {
    const { position, entries, dataShards, shared } = batch;
    const sizes = shared === undefined ? new Set(entries.map(({ size }) => size)) : null;
    const sources = new Map<string, LinkSource>();
    const from = ((position || getRingSize(keyBits)) - 1) as Position;
    for await (const page of this.#scan({ from, to: position }))
      for (const entry of page) {
        if (sources.size >= MAX_LINK_SOURCES) return sources;
        if (entry.dataShards !== dataShards || !this.#isCodable(entry) || sizes?.has(entry.size) === false) continue;
        const loaded = await this.#deps.store.registers.load(entry.key, entry).catch(ignoreDhtError);
        if (loaded?.record.kind === 'object')
          sources.set(getContentId(loaded.name, loaded.record.body), { name: loaded.name, verified: null });
      }
    return sources;
  }

  /** @throws DhtError if the body stays as it is, or may. */
  async #recode(key: ObjectKey, name: string, dataShards: number, sources: Map<string, LinkSource>): Promise<void> {
    const { registers, throttle } = this.#deps;
    const found = await registers.get({ name, wantBody: false });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'absent') return;
    const { body } = found.record;
    if (body.size < this.#options.codedBytesMin || (body.dataShards ?? 1) === dataShards) return;
    const freesSpace = await this.#needsReserve(key, body, dataShards);
    const contentId = getContentId(name, body);
    const source = sources.get(contentId);
    const linkable = source && (await this.#readLinkSource(source, { ...body, dataShards }).catch(ignoreDhtError));
    const request = { name, bytes: null, freesSpace };
    const staging = await registers.copyBody(
      source && linkable
        ? { ...request, sourceName: source.name, source: linkable }
        : { ...request, sourceName: name, source: found.record, recode: { dataShards, throttle } },
    );
    if (staging.kind !== 'staged') {
      sources.delete(contentId);
      // The scrub cannot find a shard that is wrong despite its checksums, so every later pass would fail too.
      if (staging.code === 'DHT_ERR_DATA_DAMAGED' && body.dataShards !== undefined)
        await this.#deps.auditShards(name, found.record);
      throw new DhtError(staging.code, staging.detail);
    }
    if (!(await replaceBody(this.#deps, body, staging.body, freesSpace))) return;
    this.#counts.recoded++;
    if (!linkable) sources.set(contentId, { name, verified: staging.body.descriptor });
    if (sources.size > MAX_LINK_SOURCES) sources.delete(sources.keys().next().value ?? contentId);
  }

  /** Returns the source's record if its body is the wanted one. Reads it once: a link must not replace good data. */
  async #readLinkSource(source: LinkSource, wanted: RecordBody): Promise<LiveRecord | null> {
    // Probes the body every time, because replicas also accept a link to one that has been lost since it was read.
    const found = await this.#deps.registers.get({ name: source.name, wantBody: true });
    if (found.kind !== 'found' || found.isDamaged === true) return null;
    const { body } = found.record;
    if (body.digest !== wanted.digest || (body.dataShards ?? 1) !== wanted.dataShards) return null;
    if (source.verified?.bodyId === body.bodyId) return found.record;
    const hasher = BodyHasher.like(body.digest);
    const reader = found.open({ offset: 0, length: body.size });
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
      const { length } = chunk;
      hasher.update(chunk);
      reader.free?.(chunk);
      await this.#deps.throttle(length);
    }
    if (hasher.digest() !== body.digest) return null;
    source.verified = body;
    return found.record;
  }
}

/**
 * Replaces a register's body and keeps the rest of its record, which may have changed since `expected` was read (C7).
 * Only the register's version advances, which clients do not see.
 *
 * @returns False if the register no longer has the expected body.
 * @throws DhtError if the update failed or its outcome is unknown.
 */
async function replaceBody(
  { registers, rules }: RecoderDeps,
  expected: RecordBody,
  staged: StagedBody,
  freesSpace: boolean,
): Promise<boolean> {
  const state = { isProposed: false, isUsed: false };
  const change: UpdateRequest['change'] = ({ record }) => {
    state.isUsed = record?.kind === 'object' && record.body.bodyId === staged.descriptor.bodyId;
    if (record?.kind !== 'object' || state.isUsed) return KEEP;
    if (rules.recodeCas && record.body.bodyId !== expected.bodyId) return KEEP;
    state.isProposed = state.isUsed = true;
    const { value = '', contentType, meta, hasWork = false, isHidden = false } = record;
    return { kind: 'write', value, contentType, meta, hasWork, isHidden, body: 'staged' };
  };
  const { name } = staged;
  const outcome = await registers.update({ name, change, body: staged, opId: null, isIdempotent: true, freesSpace });
  if (!state.isProposed) registers.discardBody(staged);
  if (outcome.kind !== 'written' && outcome.kind !== 'kept') throw new DhtError(outcome.code, outcome.detail);
  return state.isUsed;
}

/** Equal for the registers of one object key that have the same bytes. */
function getContentId(name: string, { digest }: RecordBody): string {
  return digest + (findPartitionKey(name) ?? name);
}
