/** Checks the shards of a coded body for `dht fsck`. Source: docs/internals/erasure-coding/reads.md#verification. */
import { LRUCache } from 'lru-cache';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findMember, findReplicaSets, findReplicasOfName, toTarget } from '../../../cluster/ring/placement.ts';
import { freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { findStripe, getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { LiveRecord, RecordBody } from '../../../common/domain/registers/stored-object.ts';
import {
  auditStripe,
  finishAudit,
  startAudit,
  type HeldCell,
  type ShardAudit,
} from '../../../common/encoding/shard-audit.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { ShardCheck, ShardReport } from '../../../common/ports/replica-checker.ts';
import { fetchNodeCells } from '../../../rpc/peer/node-cells.ts';
import { getReply, type PeerCaller, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import { CALL_TIMEOUT_MS, type RecordChecker } from './record-checker.ts';

export interface ShardCheckDeps {
  readonly caller: PeerCaller;
  readonly records: RecordChecker;
  readonly clock: Clock;
  readonly view: ClusterView;
  readonly chunkBytes: number;
  readonly scans: ScanCache;
}

export interface ShardQuery {
  readonly name: string;
  readonly record: LiveRecord;
  /** See `ReplicaChecker.checkShards`. */
  readonly range: ByteRange | null;
}

/** What a deep check has found in the stripes before `offset`. */
interface Scan {
  readonly bodyId: BodyId;
  readonly offset: number;
  readonly audit: ShardAudit<string>;
  /** The replicas that did not supply every cell. */
  readonly incomplete: ReadonlySet<NodeId>;
  readonly isDecodable: boolean;
}

/** Carries the digest of a large body from one page of a check to the next. */
export type ScanCache = LRUCache<string, Scan & { readonly savedAt: MonotonicMs }>;

interface Replica extends PeerTarget {
  readonly nodeId: NodeId;
  isReachable: boolean;
  hasRecord: boolean;
  state: ShardReport['state'];
  /** The number in its last reply. */
  index: number | null;
}

const MAX_SCANS = 256;
/** An older scan probably belongs to another run, and says nothing about the files as they are now. */
const MAX_SCAN_AGE_MS = 60_000;

export function createScanCache(): ScanCache {
  return new LRUCache({ max: MAX_SCANS });
}

/** Implements `ReplicaChecker.checkShards`. */
export function checkShards(deps: ShardCheckDeps, query: ShardQuery): Promise<ShardCheck> {
  return new ShardChecker(deps, query).run();
}

/**
 * Reads a range of each shard on a node. The default, its last byte, shows that it is present and not truncated.
 * See `fetchNodeCells` for the result.
 */
export function fetchCells(
  caller: PeerCaller,
  target: PeerTarget & { readonly nodeId: NodeId },
  key: ObjectKey,
  body: RecordBody,
  range?: ByteRange,
): Promise<HeldCell<string>[] | null> {
  const probe = { offset: getShardSize(body.size, body.dataShards) - 1, length: 1, reopensFile: true };
  return fetchNodeCells(caller, target, { key, body, ...(range ?? probe), timeoutMs: CALL_TIMEOUT_MS });
}

class ShardChecker {
  readonly #deps: ShardCheckDeps;
  readonly #query: ShardQuery;
  readonly #key: ObjectKey;
  readonly #sets: ReturnType<typeof findReplicaSets>;
  readonly #replicas: readonly Replica[];
  readonly #dataShards: number;
  #shardCount = Infinity;

  constructor(deps: ShardCheckDeps, query: ShardQuery) {
    const { layout, unreachable } = deps.view;
    this.#deps = deps;
    this.#query = query;
    this.#key = objectKey(query.name, layout.keyBits);
    this.#sets = findReplicasOfName(layout, query.name);
    this.#dataShards = query.record.body.dataShards ?? 1;
    this.#replicas = this.#sets.all.map((nodeId) => ({
      ...toTarget(layout, nodeId),
      isReachable: !unreachable.has(nodeId),
      hasRecord: false,
      state: 'intact',
      index: null,
    }));
  }

  async run(): Promise<ShardCheck> {
    const { records, view } = this.#deps;
    const { name, record, range } = this.#query;
    const describe = async (replica: Replica): Promise<void> => {
      const found = replica.isReachable ? await records.check(replica, name, record) : null;
      replica.isReachable = found !== null;
      replica.hasRecord = found === true;
    };
    await Promise.all(this.#replicas.map(describe));
    await this.#fetchCells();
    await Promise.all(this.#replicas.map((replica) => this.#probe(replica)));
    const isCorrupt = range !== null && !(await this.#scan(range));
    const reports = this.#replicas.flatMap(({ nodeId, isReachable, hasRecord, state }) => {
      const isExpected = this.#sets.old.includes(nodeId);
      if (isReachable && !isExpected && state === 'missing') return [];
      const node = findMember(view.layout, nodeId)?.name ?? nodeId;
      return [{ node, isReachable, hasRecord: hasRecord || !isExpected, state }];
    });
    return { reports, shardCount: this.#shardCount, isCorrupt };
  }

  /** An empty read fails if the replica knows of damage anywhere in the file. Its other cells still count. */
  async #probe(replica: Replica): Promise<void> {
    if (!replica.isReachable || replica.state !== 'intact') return;
    const { body } = this.#query.record;
    const cells = await fetchCells(this.#deps.caller, replica, this.#key, body, { offset: 0, length: 0 });
    if (cells?.some(({ holder }) => holder === replica.nodeId) === false) replica.state = 'missing';
  }

  /** Reads the same range from every replica, and records the results. Like a GET, falls back to the other members. */
  async #fetchCells(range?: ByteRange): Promise<HeldCell<string>[]> {
    const { caller, view } = this.#deps;
    const { body } = this.#query.record;
    const fetches = this.#replicas.map(async (replica) => {
      const { nodeId, isReachable } = replica;
      const found = isReachable ? await fetchCells(caller, replica, this.#key, body, range) : null;
      if (found === null) replica.isReachable = false;
      const own = found?.find(({ holder }) => holder === nodeId);
      // The shard of another slot can be decoded, but leaves this slot empty.
      if (own === undefined || own.index !== this.#sets.slots?.get(nodeId)) replica.state = 'missing';
      replica.index = own?.index ?? replica.index;
      return found ?? [];
    });
    const cells = (await Promise.all(fetches)).flat();
    if (countShards(cells) < this.#dataShards) {
      const others = view.layout.members
        .filter(({ nodeId }) => !this.#sets.all.includes(nodeId) && !view.unreachable.has(nodeId))
        .map(async (member) => (await fetchCells(caller, member, this.#key, body, range)) ?? []);
      cells.push(...(await Promise.all(others)).flat());
    }
    this.#shardCount = Math.min(this.#shardCount, countShards(cells));
    return cells;
  }

  /** Audits the stripes that start in the range. Returns false if they end the body, and it is corrupt. */
  async #scan({ offset, length }: ByteRange): Promise<boolean> {
    const { scans, chunkBytes, clock } = this.#deps;
    const { bodyId, size, digest } = this.#query.record.body;
    const stripeBytes = this.#dataShards * chunkBytes;
    const start = Math.ceil(offset / stripeBytes) * stripeBytes;
    if (start >= offset + length) return true;
    const initial = {
      bodyId,
      offset: 0,
      audit: startAudit<string>(digest),
      incomplete: new Set<NodeId>(),
      isDecodable: true,
    };
    // If another node has served the previous page, this one catches up.
    const earlier = [...scans.values()]
      .filter((scan) => scan.bodyId === bodyId && scan.offset <= start)
      .filter(({ savedAt }) => elapsedMs(savedAt, clock.monotonicNow()) < MAX_SCAN_AGE_MS);
    let scan = earlier.reduce<Scan>((latest, next) => (next.offset > latest.offset ? next : latest), initial);
    while (scan.offset < offset + length) scan = await this.#scanStripe(scan);
    if (scan.offset === size) return await this.#finish(scan);
    scans.set(`${bodyId} ${scan.offset}`, { ...scan, savedAt: clock.monotonicNow() });
    return true;
  }

  async #scanStripe(scan: Scan): Promise<Scan> {
    const stripe = findStripe(this.#query.record.body.size, this.#dataShards, this.#deps.chunkBytes, scan.offset);
    const cells = await this.#fetchCells({ offset: stripe.cellOffset, length: stripe.cellBytes });
    const audit = auditStripe(scan.audit, this.#dataShards, stripe, cells);
    for (const { bytes } of cells) freeBody(bytes);
    const lacking = this.#sets.all.filter((nodeId) => !cells.some(({ holder }) => holder === nodeId));
    return {
      bodyId: scan.bodyId,
      offset: scan.offset + stripe.length,
      audit,
      incomplete: new Set([...scan.incomplete, ...lacking]),
      isDecodable: scan.isDecodable && countShards(cells) >= this.#dataShards,
    };
  }

  /** Has each wrong shard rebuilt. That makes its whole file unreadable, so k other files must be complete. */
  async #finish({ bodyId, audit, incomplete, isDecodable }: Scan): Promise<boolean> {
    const wrong = finishAudit(audit, this.#query.record.body.digest);
    // An earlier range has reported the missing cells.
    if (wrong === null) return !isDecodable;
    const others = this.#replicas.filter(({ nodeId }) => !wrong.has(nodeId) && !incomplete.has(nodeId));
    for (const replica of this.#replicas) {
      const [cell] = wrong.get(replica.nodeId) ?? [];
      if (cell === undefined) continue;
      replica.state = 'wrong';
      if (countShards(others) < this.#dataShards) continue;
      const request = { kind: 'shard-mismatch', key: this.#key, bodyId, ...cell } as const;
      const outcome = await this.#deps.caller.call<'shard-mismatch'>(replica, request, CALL_TIMEOUT_MS);
      if (getReply(outcome, 'shard-mismatch-reply') !== null) replica.state = 'rejected';
    }
    return true;
  }
}

function countShards(cells: readonly { readonly index: number | null }[]): number {
  return new Set(cells.flatMap(({ index }) => index ?? [])).size;
}
