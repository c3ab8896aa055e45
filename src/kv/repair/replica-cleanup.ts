/**
 * Cleanup after a rebalance: deletes the keys in token ranges that this node no longer replicates. A key is deleted
 * only after all current replicas acknowledge that they durably hold its record or a newer one, with the body.
 * Otherwise the key is retried later, so an incomplete cleanup wastes space but never loses data.
 *
 * During a rebalance, the same applies to the ranges that are not moving, because the rebalance may need the space.
 *
 * A replica may instead report that tombstone GC purged the key (R13). If the local record is a tombstone, that report
 * counts as an acknowledgment. For a live object, all replicas must report the purge, because purges are tracked per
 * hash bucket and a single report may refer to another key.
 *
 * No replica acknowledges a lost body. Instead, each must confirm that it has copied whatever this node has of it.
 * A shard of a lost body whose slot no longer exists has no successor, so it is kept.
 * So is a body whose version has moved to another register and is damaged there, until that is repaired or deleted.
 * The replicas have only a placeholder for a lost record, so a corrupt record is set aside before it is deleted.
 *
 * A record that no majority holds even though all replicas replied is a "minority record"; minority-record.ts resolves
 * it. A leaving node exits once cleanup is complete. Source: protocol#cleanup, R15, I19.
 */
import pMap from 'p-map';
import { compareBallots, isZeroBallot } from '../../common/domain/registers/ballot.ts';
import { getShardSize } from '../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ID_HEX_LENGTH, type BodyId, type NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { ObjectKey, TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { isRecoveryLayout } from '../../cluster/layout/lineage.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import { getAllReplicaSets, toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import type { ScanEntry, Store } from '../../storage/io/store.ts';
import type { BodySweeper } from '../bodies/repair/body-sweeper.ts';
import type { BodyRef, LostBodies } from '../bodies/repair/lost-bodies.ts';
import { getScanPauseMs } from './scan-pacing.ts';
import { splitWrappingRange } from './split-wrapping-range.ts';
import { resolveMinorityRecord, type WriteBackKeyFn } from './minority-record.ts';

export interface ReplicaCleanupDeps {
  readonly caller: PeerCaller;
  readonly clock: Clock;
  readonly log: Log;
  readonly store: Pick<Store, 'registers' | 'scanner' | 'bodies' | 'bodyRepair'>;
  readonly views: ViewSource;
  readonly rules: Rules;
  readonly lostBodies: Pick<LostBodies, 'query'>;
  readonly writeBackKey: WriteBackKeyFn;
  /** The replicas acknowledge a lost record like any other, so this precedes every deletion. */
  readonly offerLostRecords: (replicas: readonly NodeId[]) => Promise<void>;
  /** Absent if there is no body sweeper. */
  readonly keepLinked?: BodySweeper['keepLinked'] | undefined;
  readonly onDone: () => void;
}

export interface ReplicaCleanupOptions {
  readonly pageEntriesMax: number;
  readonly callTimeoutMs: number;
  /** Maximum minority records resolved per pass. Higher values finish sooner but run more concurrent write-backs. */
  readonly maxWriteBacksPerPass: number;
  /** Delay before unacknowledged registers are retried. */
  readonly retryMs: number;
}

/**
 * `all`: every replica acknowledged the record. `minority`: all replied, but no majority holds it. `pending`: some
 * replicas did not reply or are still catching up. `kept`: the remains of a lost body that no replica can take over.
 */
type AckStatus = 'all' | 'minority' | 'pending' | 'kept';

/** The arrays are parallel. `acks` has the statuses before lost bodies and minority records are resolved. */
interface Page {
  readonly entries: readonly ScanEntry[];
  readonly acks: readonly AckStatus[];
  readonly isDeletable: boolean[];
  readonly isKept: boolean[];
}

/** Stands for the body of a tombstone, which every replica reports as absent. */
const NO_BODY_ID = '0'.repeat(ID_HEX_LENGTH) as BodyId;
const READ_CONCURRENCY = 8;
const MAX_FAILED_KEYS = 100_000;
/** A leave waits for the next pass, however many keys that has to read. */
const RETRY_MAX_MS = 60_000;

export class ReplicaCleanup {
  readonly #deps: ReplicaCleanupDeps;
  readonly #options: ReplicaCleanupOptions;
  #passId = 0;
  #retryTimer: Timer | null = null;
  #writeBacksLeft = 0;
  /** Keys whose write-back failed. They wait until the other keys have had their turn. */
  readonly #failedKeys = new Set<ObjectKey>();
  #keysLeft = 0;
  #bytesLeft = 0;
  #isDone = false;
  /** Whether this pass has kept a body for a damaged link. That does not delay a leave, but needs another pass. */
  #hasLinkedBodies = false;

  constructor(deps: ReplicaCleanupDeps, options: ReplicaCleanupOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Whether a full pass in the current, stable layout left nothing to clean up. */
  get isDone(): boolean {
    return this.#isDone;
  }

  /** Returns the keys and bytes that still await acknowledgment after the last pass, or null if there are none. */
  progress(): { readonly keysLeft: number; readonly bytesLeft: number } | null {
    return this.#keysLeft === 0 ? null : { keysLeft: this.#keysLeft, bytesLeft: this.#bytesLeft };
  }

  /** Called once a newer layout is in effect. */
  onLayout(layout: Layout): void {
    this.stop();
    this.#isDone = false;
    if (layout.phase === 'stable' || (this.#deps.rules.sweepUnsettled && !isRecoveryLayout(layout)))
      this.#startPass(this.#passId, layout);
  }

  stop(): void {
    this.#passId += 1;
    this.#retryTimer?.cancel();
    this.#retryTimer = null;
  }

  #startPass(passId: number, layout: Layout): void {
    this.#runPass(passId, layout).catch((error: unknown) => {
      // Retry, because a store error such as a full disk may be transient. Fatal store errors terminate the node.
      if (!(error instanceof DhtError)) throw error;
      if (passId === this.#passId) this.#scheduleRetry(passId, layout);
    });
  }

  #scheduleRetry(passId: number, layout: Layout): void {
    const delayMs = Math.max(this.#options.retryMs, Math.min(RETRY_MAX_MS, getScanPauseMs(this.#keysLeft)));
    this.#retryTimer = this.#deps.clock.after(delayMs, () => {
      this.#startPass(passId, layout);
    });
  }

  async #runPass(passId: number, layout: Layout): Promise<void> {
    const self = this.#deps.views.current()?.self;
    let keysLeft = 0;
    this.#writeBacksLeft = this.#options.maxWriteBacksPerPass;
    let bytesLeft = 0;
    let released = 0;
    this.#hasLinkedBodies = false;
    for (const range of getAllReplicaSets(layout)) {
      if (self === undefined || range.isMoving || range.new.includes(self)) continue;
      for (const subrange of splitWrappingRange({ from: range.from, to: range.end }, layout.keyBits)) {
        const counts = await this.#cleanUpRange(passId, layout, range, subrange);
        if (counts === null) return;
        keysLeft += counts.keys;
        bytesLeft += counts.bytes;
        released += counts.released;
      }
    }
    if (passId !== this.#passId) return;
    if (this.#writeBacksLeft > 0 || this.#failedKeys.size >= MAX_FAILED_KEYS) this.#failedKeys.clear();
    this.#keysLeft = keysLeft;
    this.#bytesLeft = bytesLeft;
    if (released > 0)
      this.#deps.log.info('Cleaned up keys that this node no longer replicates', {
        released,
        keysLeft,
        epoch: layout.epoch,
      });
    this.#isDone = keysLeft === 0 && layout.phase === 'stable';
    if (keysLeft > 0 || this.#hasLinkedBodies) this.#scheduleRetry(passId, layout);
    if (this.#isDone) this.#deps.onDone();
  }

  /** Resolves to null if a newer layout superseded the pass. */
  async #cleanUpRange(
    passId: number,
    layout: Layout,
    range: ReplicaSets,
    subrange: TokenRange,
  ): Promise<{ keys: number; bytes: number; released: number } | null> {
    const { store } = this.#deps;
    const counts = { keys: 0, bytes: 0, released: 0 };
    let after: ObjectKey | null = null;
    for (;;) {
      if (passId !== this.#passId) return null;
      const { entries, isLast } = await store.scanner.scan(subrange, after, this.#options.pageEntriesMax);
      if (passId !== this.#passId) return null;
      if (entries.length > 0) {
        await this.#deps.offerLostRecords(range.new);
        const acks = await this.#collectAcks(layout, range, entries);
        const ackStatuses = await this.#resolveLostBodies(layout, range, entries, acks);
        const isDeletable = ackStatuses.map((status) => status === 'all' || !this.#deps.rules.cleanupRequiresAllAcks);
        const isKept = await this.#resolveMinorityRecords(layout, entries, ackStatuses, isDeletable);
        await this.#keepLinkedBodies(layout, range, { entries, acks, isDeletable, isKept });
        const setAside = async ({ key }: ScanEntry, i: number): Promise<void> => {
          if (isDeletable[i] === true && !(await store.registers.setAsideIfCorrupt(key))) isDeletable[i] = false;
        };
        await pMap(entries, setAside, { concurrency: READ_CONCURRENCY });
        const deletable = entries.filter((_, i) => isDeletable[i] === true);
        await this.#drop(passId, deletable);
        counts.released += deletable.length;
        for (const [i, { size, dataShards }] of entries.entries()) {
          if (isDeletable[i] === true || isKept[i] === true) continue;
          counts.keys += 1;
          counts.bytes += getShardSize(size, dataShards);
        }
      }
      if (isLast) return counts;
      after = entries.at(-1)?.key ?? null;
    }
  }

  #drop(passId: number, entries: readonly ScanEntry[]): Promise<void> {
    const { store } = this.#deps;
    const keys = entries.map(({ key }) => key);
    return store.registers.hold(keys, async () => {
      // A newer layout may have made this node a replica of these keys again.
      if (passId !== this.#passId || entries.length === 0) return;
      await store.registers.dropRegisters(entries.map(({ key, accepted }) => ({ key, accepted })));
    });
  }

  /** A replica that has a damaged version withholds its acknowledgment, so the other records need no check. */
  async #keepLinkedBodies(layout: Layout, range: ReplicaSets, page: Page): Promise<void> {
    const { entries, acks, isDeletable, isKept } = page;
    const suspects = entries.flatMap(({ key, bodyId }, i) =>
      bodyId !== null && acks[i] !== 'all' && (isDeletable[i] === true || isKept[i] === true) ? { key, bodyId, i } : [],
    );
    const { keepLinked, rules } = this.#deps;
    if (suspects.length === 0 || keepLinked === undefined || !rules.cleanupRequiresAllAcks) return;
    const bodies = suspects.map(({ key, bodyId }) => ({ key, bodyId }));
    const linked = await keepLinked(layout, range.new, bodies);
    for (const { bodyId, i } of suspects) {
      if (linked?.has(bodyId) === false) continue;
      isDeletable[i] = false;
      isKept[i] ||= linked !== null;
      this.#hasLinkedBodies = true;
    }
  }

  /** Updates the status of the records that every replica stores or has superseded, but without a body. */
  async #resolveLostBodies(
    layout: Layout,
    range: ReplicaSets,
    entries: readonly ScanEntry[],
    ackStatuses: readonly AckStatus[],
  ): Promise<readonly AckStatus[]> {
    const { lostBodies } = this.#deps;
    // A majority may have intact shards of a lost body.
    const isSuspect = (status?: AckStatus): boolean =>
      range.slots === undefined ? status === 'minority' : status !== 'all';
    const suspects = entries.flatMap((entry, index) =>
      isSuspect(ackStatuses[index]) ? [{ ...entry, bodyId: entry.bodyId ?? NO_BODY_ID, index }] : [],
    );
    if (suspects.length === 0) return ackStatuses;
    const refs = suspects.map(({ key, bodyId }) => ({ key, bodyId }));
    const replies = await Promise.all(range.new.map((nodeId) => lostBodies.query(nodeId, refs)));
    const statuses = [...ackStatuses];
    await Promise.all(
      suspects.map(async ({ key, bodyId, accepted, dataShards, index }, i) => {
        const reports = replies.map((reply) => reply?.[i]);
        if (!reports.every((report) => report !== undefined && compareBallots(report.accepted, accepted) >= 0)) return;
        const isReplaced = reports.every((report) => report?.state === 'absent');
        const isCoded = dataShards > 1 && !isReplaced;
        const isComplete = dataShards <= reports.length && reports.every((report) => report?.state === 'shard');
        // The acknowledgment was withheld only because another version is damaged.
        if (isComplete) statuses[index] = 'all';
        // A shard that can be rebuilt must be: only then is it verified.
        else if (isCoded && !reports.some((report) => report?.state === 'lost')) statuses[index] = 'pending';
        else if (isCoded && !(await this.#hasSuccessor(range, { key, bodyId }))) statuses[index] = 'kept';
        else statuses[index] = isReplaced || (await this.#handOver(layout, range, { key, bodyId })) ? 'all' : 'pending';
      }),
    );
    return statuses;
  }

  /** Returns whether a replica stores the shard that this node has of the body, if it has any. */
  async #hasSuccessor(range: ReplicaSets, { key, bodyId }: BodyRef): Promise<boolean> {
    const chunk = await this.#deps.store.bodyRepair.readDamagedChunk(key, bodyId, 0, 1);
    return chunk === null || range.new.some((nodeId) => range.slots?.get(nodeId) === chunk.shard?.index);
  }

  /** Returns whether every replica has copied whatever this node has of the body. */
  async #handOver(layout: Layout, range: ReplicaSets, body: BodyRef): Promise<boolean> {
    const request = { kind: 'body-handover', epoch: layout.epoch, ...body } as const;
    const outcomes = await Promise.all(
      range.new.map((nodeId) => {
        const target = toTarget(layout, nodeId);
        return this.#deps.caller.call<'body-handover'>(target, request, this.#options.callTimeoutMs);
      }),
    );
    return outcomes.every((outcome) => getReply(outcome, 'body-handover-reply')?.isDone === true);
  }

  /**
   * Resolves minority records and sets `isDeletable` for those that can be dropped.
   *
   * @returns For each entry, whether it is retained permanently without blocking cleanup.
   */
  async #resolveMinorityRecords(
    layout: Layout,
    entries: readonly ScanEntry[],
    ackStatuses: readonly AckStatus[],
    isDeletable: boolean[],
  ): Promise<boolean[]> {
    const isKept = ackStatuses.map((status) => status === 'kept');
    await Promise.all(
      entries.map(async (entry, i) => {
        if (ackStatuses[i] !== 'minority' || this.#writeBacksLeft === 0 || this.#failedKeys.has(entry.key)) return;
        this.#writeBacksLeft -= 1;
        const result = await resolveMinorityRecord(this.#deps.store, this.#deps.writeBackKey, layout, entry);
        if (result === 'droppable') isDeletable[i] = true;
        if (result === 'kept') isKept[i] = true;
        if (result === 'failed') this.#failedKeys.add(entry.key);
        else
          this.#deps.log.warn('Resolved a record that no majority of replicas held', {
            key: entry.key,
            end: result,
            epoch: layout.epoch,
          });
      }),
    );
    return isKept;
  }

  /**
   * Requests acknowledgments from the current replicas (the `receipts` RPC). An entry with a Paxos promise but no
   * record needs no acknowledgment, because this node no longer votes on that key.
   */
  async #collectAcks(layout: Layout, range: ReplicaSets, entries: readonly ScanEntry[]): Promise<readonly AckStatus[]> {
    const acceptedEntries = entries.filter((e) => !isZeroBallot(e.accepted));
    const ackCounts = new Map<ObjectKey, number>();
    const purgedCounts = new Map<ObjectKey, number>();
    let replyCount = 0;
    if (acceptedEntries.length > 0) {
      await Promise.all(
        range.new.map(async (nodeId) => {
          const outcome = await this.#deps.caller.call<'receipts'>(
            toTarget(layout, nodeId),
            {
              kind: 'receipts',
              epoch: layout.epoch,
              entries: acceptedEntries.map(({ key, accepted }) => ({ key, accepted })),
            },
            this.#options.callTimeoutMs,
          );
          const reply = getReply(outcome, 'receipts-reply');
          if (reply?.epoch !== layout.epoch) return;
          replyCount += 1;
          for (const [i, state] of reply.states.entries()) {
            const key = acceptedEntries[i]?.key;
            if (key === undefined || state === 'missing') continue;
            const counts = state === 'stored' ? ackCounts : purgedCounts;
            counts.set(key, (counts.get(key) ?? 0) + 1);
          }
        }),
      );
    }
    return entries.map(({ key, kind, accepted, dataShards }) => {
      if (isZeroBallot(accepted)) return 'all';
      const [ackCount, purgedCount] = [ackCounts.get(key) ?? 0, purgedCounts.get(key) ?? 0];
      const replicaCount = range.new.length;
      // After a forced recovery, the replicas can be too few to decode the body, although each has its shard.
      if (
        (ackCount === replicaCount && dataShards <= replicaCount) ||
        purgedCount === replicaCount ||
        (kind === 'tombstone' && ackCount + purgedCount === replicaCount)
      )
        return 'all';
      // If a majority holds the record, the rebalance copied it, and the remaining replicas will catch up.
      return replyCount === replicaCount && ackCount < majoritySize(replicaCount) ? 'minority' : 'pending';
    });
  }
}
