/**
 * Deletes the bodies that this node stores but none of its records references: staged bodies and orphaned files. Lost
 * races, missed commits and crashes leave them behind.
 *
 * The sweeper asks every member for its *claims*. A member claims a body that it may still propose (body-holds.ts), or
 * that its index references, even through a corrupt record. A body is deleted after two consecutive passes without a
 * claim. One is not enough: a replica can reply before an ACCEPT arrives, and the coordinator after it has finished.
 * If any member that is asked does not reply, nothing is deleted.
 *
 * A version gets a new body ID whenever it moves between the head and a row. A member therefore also claims a damaged
 * *link* to the same data, for which the body is kept and offered to repair.
 *
 * During a rebalance, or without some member, damage may be unknown as yet. Such an *unsettled* pass asks for intact
 * links too, and keeps the body unless no record references its data, or every replica stores that data.
 *
 * A displaced shard is also deleted as soon as it is spare (erasure-coding/reads.md#c8), even during a rebalance, which
 * may need its space.
 *
 * Cost: one request per member and batch, and none while there are no candidates. Checkpoints and orphans do not name
 * their register, so each member scans its index for those. Source: protocol#sweeping, R7.
 */
import { isRecoveryLayout } from '../../../cluster/layout/lineage.ts';
import { isMajority } from '../../../common/domain/cluster/quorum.ts';
import { findReplicasOf, isRemoved } from '../../../cluster/ring/placement.ts';
import type { ClusterView, ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { listProtectedDomains, survivesLoss } from '../../../common/domain/cluster/domain-survival.ts';
import { getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import { getLinkPrefix, type BodyId, type Epoch, type NodeId } from '../../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../../common/domain/cluster/layout.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import { fetchChunks } from '../../../rpc/peer/chunk-fetches.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { PeerReply, ReplyOf, RequestOf } from '../../../rpc/protocol/message.ts';
import { MAX_CLAIM_BODIES, MAX_CLAIMS } from '../../../rpc/protocol/stage-messages.ts';
import { isFullyStored, type BodyReference } from '../../../storage/bodies/body-references.ts';
import type { LocalStore } from '../../../storage/local-store.ts';
import type { UnreferencedBody } from '../../../storage/io/store.ts';
import type { BodyHolds } from '../write/body-holds.ts';
import { tryHold } from './try-hold.ts';

type ClaimsKind = 'claims' | 'link-claims';

export type SweeperRequest = RequestOf<ClaimsKind | 'unused-space'>;

export interface BodySweeperDeps {
  readonly store: Pick<LocalStore, 'unreferenced' | 'registers' | 'bodies' | 'bodyRepair' | 'maintenance' | 'space'>;
  readonly rules: Pick<Rules, 'sweepUnsettled'>;
  readonly holds: BodyHolds;
  readonly caller: PeerCaller;
  readonly views: ViewSource;
  readonly sleeper: Sleeper;
  /** Whether a restore from snapshots is unfinished. */
  readonly isRestoring: () => boolean;
}

export interface BodySweeperOptions {
  /** The delay between passes, and the minimum age of a candidate. A body is deleted within three intervals. */
  readonly intervalMs: number;
  /** The delay doubles up to this value while some member does not reply. */
  readonly intervalMaxMs: number;
  /** Timeout of a request, which may include a scan of the member's index. */
  readonly callTimeoutMs: number;
}

interface Claim {
  readonly nodeId: NodeId;
  readonly key: ObjectKey;
  /** False for a hold, and for a record whose body is missing or damaged on that member. */
  readonly isStored: boolean;
}

type Claims = ReadonlyMap<BodyId, readonly Claim[]>;

/** The members that a pass asks for their claims, and how. */
interface Poll {
  readonly kind: ClaimsKind;
  readonly epoch: Epoch;
  readonly members: readonly LayoutMember[];
}

/** What the last pass found out about a candidate. */
interface Finding {
  readonly key: ObjectKey | null;
  readonly isGarbage: boolean;
  /** The register of a link that needs the body. It stands in for an unknown key, so that the members need no scan. */
  readonly linkKey: ObjectKey | undefined;
}

const PROBE_TIMEOUT_MS = 2_000;

export class BodySweeper {
  readonly #deps: BodySweeperDeps;
  readonly #options: BodySweeperOptions;
  #findings = new Map<BodyId, Finding>();

  constructor(deps: BodySweeperDeps, options: BodySweeperOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Sweeps until the sleeper stops. */
  async run(): Promise<void> {
    const { sleeper, holds, store, views } = this.#deps;
    const { intervalMs, intervalMaxMs } = this.#options;
    let delayMs = intervalMs;
    for (await sleeper.wait(delayMs); !sleeper.isStopped; await sleeper.wait(delayMs)) {
      holds.releaseIdle();
      if (views.current()?.layout.code !== undefined)
        for (const body of await store.unreferenced.findDisplacedBodies().catch(() => []))
          await tryHold(store.registers, body.key, () => this.#dropSpareShards(body));
      delayMs = (await this.#sweep()) ? intervalMs : Math.min(2 * delayMs, intervalMaxMs);
    }
  }

  async handle(request: SweeperRequest): Promise<PeerReply> {
    if (request.kind !== 'unused-space') return await this.#listClaims(request);
    const { store } = this.#deps;
    const files = request.skipsFiles
      ? { unreferencedBytes: 0, setAsideBytes: 0 }
      : await store.unreferenced.measureUnusedSpace();
    return { kind: 'unused-space-reply', ...files, reclaimableBytes: store.maintenance.garbageBytes };
  }

  /** @throws DhtError DHT_ERR_NOT_READY if this node's index may lack records, or its layout is not the sender's. */
  async #listClaims({ kind, epoch, body: bodies }: RequestOf<ClaimsKind>): Promise<ReplyOf<'claims'>> {
    const { store, holds } = this.#deps;
    const layout = this.#requireSettledLayout(epoch);
    const held = bodies.flatMap(({ bodyId }) => {
      const name = holds.findName(bodyId);
      return name === null ? [] : [{ bodyId, key: objectKey(name, layout.keyBits), isStored: false }];
    });
    const references = await store.unreferenced.findReferences(bodies, kind === 'claims' ? 'damaged' : 'any');
    // A partial list could hide the one link that still needs a body.
    if (held.length + references.length > MAX_CLAIMS) throw new DhtError('DHT_ERR_NOT_READY', 'too many links to list');
    const referenced: typeof held = [];
    for (const body of references) {
      const isStored = await tryHold(store.registers, body.key, () => isFullyStored(store, layout, body));
      referenced.push({ ...body, isStored: isStored === true });
    }
    // A new layout may have discarded records during the lookups.
    this.#requireSettledLayout(epoch);
    return { kind: 'claims-reply', body: [...held, ...referenced] };
  }

  #requireSettledLayout(epoch: Epoch): Layout {
    const layout = this.#getSettledView()?.layout;
    if (layout?.epoch !== epoch) throw new DhtError('DHT_ERR_NOT_READY', 'this node is not settled in that epoch');
    return layout;
  }

  /**
   * Returns those of the bodies that must be kept for a damaged link on one of the replicas, and offers them to its
   * repair. Returns null unless every replica replies.
   */
  async keepLinked(
    layout: Layout,
    replicas: readonly NodeId[],
    bodies: readonly BodyReference[],
  ): Promise<ReadonlySet<BodyId> | null> {
    const members = layout.members.filter(({ nodeId }) => replicas.includes(nodeId));
    const claims = await this.#fetchClaims({ kind: 'claims', epoch: layout.epoch, members }, bodies);
    return claims && new Set((await this.#shareRemains(bodies, claims)).keys());
  }

  /** Returns the bodies that must be kept, each with the key of a damaged link. */
  async #shareRemains(bodies: readonly UnreferencedBody[], claims: Claims): Promise<Map<BodyId, ObjectKey>> {
    const damaged = [...claims].flatMap(([bodyId, list]) => {
      const claim = list.find(({ isStored }) => !isStored);
      return claim === undefined ? [] : [{ bodyId, key: claim.key }];
    });
    const links = Map.groupBy(damaged, ({ bodyId }) => getLinkPrefix(bodyId));
    const kept = new Map<BodyId, ObjectKey>();
    for (const body of bodies) {
      for (const link of links.get(getLinkPrefix(body.bodyId)) ?? []) {
        if (link.bodyId === body.bodyId) continue;
        // The next pass repeats what has failed.
        if (await this.#deps.store.unreferenced.shareRemains(body, link).catch(() => true))
          kept.set(body.bodyId, link.key);
      }
    }
    return kept;
  }

  /** Returns null while records are being recovered or restored, or may have been lost in a restart (R16). */
  #getSettledView(): ClusterView | null {
    const { views, isRestoring, sleeper } = this.#deps;
    const view = views.current();
    if (view === null || views.layoutBarrier() !== null) return null;
    if (view.layout.phase === 'moving' && isRecoveryLayout(view.layout)) return null;
    return isRestoring() || sleeper.isStopped ? null : view;
  }

  /** Counts only the shards that replicas have in their present slots, because no replacement removes those. */
  async #dropSpareShards({ key, bodyId }: BodyReference): Promise<void> {
    const { store, views, caller, sleeper, isRestoring } = this.#deps;
    const [view, summary] = [views.current(), store.registers.getSummary(key)];
    if (view === null || summary?.bodyId !== bodyId || !store.bodies.hasBody(key, bodyId)) return;
    if (sleeper.isStopped || isRestoring()) return;
    const { layout, unreachable } = view;
    const { slots, new: replicas } = findReplicasOf(layout, key);
    const shardBytes = getShardSize(summary.size, summary.dataShards);
    const probe = { key, bodyId, shardBytes, offset: 0, length: 0 };
    const displaced = await store.bodyRepair.listDisplacedShards(bodyId);
    const owned = new Set<number>();
    await Promise.all(
      layout.members.map(async (member) => {
        const slot = slots?.get(member.nodeId);
        if (slot === undefined || unreachable.has(member.nodeId) || isRemoved(layout, member.nodeId)) return;
        const outcome = await fetchChunks(caller, member, probe, PROBE_TIMEOUT_MS);
        if (outcome.kind !== 'reply' || outcome.reply.kind !== 'chunk-fetch-reply') return;
        if (outcome.reply.state === 'intact' && outcome.reply.shard?.index === slot) owned.add(slot);
      }),
    );
    if (views.current()?.layout.epoch !== layout.epoch) return;
    const isHolder = (id: NodeId): boolean => owned.has(slots?.get(id) ?? -1);
    // The loss of such a host or zone would leave this node, and too few shards without its displaced ones (C1).
    const exposed = listProtectedDomains(layout, replicas).filter(
      (domain) =>
        domain.inside.length > 1 &&
        !domain.members.includes(view.self) &&
        !survivesLoss(domain, isHolder, summary.dataShards),
    );
    const isNeeded = (index: number): boolean =>
      exposed.some(({ outside }) => !outside.some((id) => isHolder(id) && slots?.get(id) === index));
    // With only k, a duplicate is still spare. A cluster that a recovery has left with k members never has more.
    const spare = displaced
      .filter((i) => owned.size + Number(owned.has(i)) > summary.dataShards)
      .filter((i) => !isNeeded(i));
    // The next pass repeats a deletion that has failed.
    await store.unreferenced.dropDisplacedShards(bodyId, spare).catch(() => undefined);
  }

  /** Returns null if the members that are up cannot show that a body is garbage. */
  #planPoll({ layout, self, unreachable }: ClusterView): Poll | null {
    const { store, rules } = this.#deps;
    const { epoch } = layout;
    const isUp = (nodeId: NodeId): boolean => !unreachable.has(nodeId);
    const members = layout.members.filter(({ nodeId }) => isUp(nodeId));
    // A node that is no longer a member keeps everything, because a forced recovery may have left it the last copy.
    if (!members.some(({ nodeId }) => nodeId === self)) return null;
    if (members.length === layout.members.length && layout.phase === 'stable')
      return { kind: 'claims', epoch, members };
    // An unreachable member may be coordinating an upload, which is worth failing only if space is short.
    const hasOutage = layout.members.some(({ nodeId }) => !isUp(nodeId) && !isRemoved(layout, nodeId));
    if (!rules.sweepUnsettled || (hasOutage && store.space.view().level === 'ample')) return null;
    return layout.ranges.every(({ old }) => isMajority(old, isUp)) ? { kind: 'link-claims', epoch, members } : null;
  }

  /** Returns false if a member failed to reply. */
  async #sweep(): Promise<boolean> {
    const { store } = this.#deps;
    const { intervalMs } = this.#options;
    const previous = this.#findings;
    this.#findings = new Map();
    const view = this.#getSettledView();
    const poll = view && this.#planPoll(view);
    if (view === null || poll === null) return true;
    const candidates = store.unreferenced
      .listUnreferenced(intervalMs)
      .map(({ bodyId, key }) => ({ bodyId, key: key ?? previous.get(bodyId)?.key ?? null }));
    // An empty request spares the members their scans while one of them cannot reply.
    if (candidates.some(({ key }) => key === null) && (await this.#fetchClaims(poll, [])) === null) return false;
    for (let start = 0; start < candidates.length; start += MAX_CLAIM_BODIES) {
      const batch = candidates.slice(start, start + MAX_CLAIM_BODIES);
      const queries = batch.map(({ bodyId, key }) => ({ bodyId, key: key ?? previous.get(bodyId)?.linkKey ?? null }));
      const claims = await this.#fetchClaims(poll, queries);
      const linked = claims && (await this.#shareRemains(batch, claims));
      if (claims === null || this.#getSettledView()?.layout.epoch !== view.layout.epoch) return false;
      const incomplete = poll.kind === 'link-claims' ? findIncompleteData(view.layout, claims) : null;
      const garbage = batch.filter(({ bodyId, key }) => {
        const bodyClaims = claims.get(bodyId) ?? [];
        const linkKey = linked?.get(bodyId) ?? incomplete?.get(getLinkPrefix(bodyId));
        // A query with the link's key proves nothing about the body's own register.
        const isLinked = (linkKey ?? previous.get(bodyId)?.linkKey) !== undefined;
        const finding = {
          key: key ?? bodyClaims[0]?.key ?? null,
          isGarbage: !isLinked && isGarbage(view, bodyClaims),
          linkKey,
        };
        this.#findings.set(bodyId, finding);
        return finding.isGarbage && previous.get(bodyId)?.isGarbage === true;
      });
      // The store reports a disk failure itself, and the next pass repeats anything else that failed.
      await store.unreferenced.dropUnreferenced(garbage, intervalMs).catch(() => undefined);
    }
    return true;
  }

  /** Returns null unless every member replies. */
  async #fetchClaims({ kind, epoch, members }: Poll, body: readonly UnreferencedBody[]): Promise<Claims | null> {
    const request = { kind, epoch, body };
    const outcomes = await Promise.all(
      members.map(({ nodeId, advertise }) =>
        this.#deps.caller.call<ClaimsKind>({ nodeId, advertise }, request, this.#options.callTimeoutMs),
      ),
    );
    const claims = new Map<BodyId, Claim[]>();
    for (const outcome of outcomes) {
      if (outcome.kind !== 'reply' || outcome.reply.kind !== 'claims-reply') return null;
      for (const { bodyId, key, isStored } of outcome.reply.body)
        claims.set(bodyId, [...(claims.get(bodyId) ?? []), { nodeId: outcome.from, key, isStored }]);
    }
    return claims;
  }
}

/** Maps the link prefix of each claimed body that some old or new replica does not store to the body's register. */
function findIncompleteData(layout: Layout, claims: Claims): ReadonlyMap<string, ObjectKey> {
  const incomplete = new Map<string, ObjectKey>();
  for (const [bodyId, list] of claims) {
    const key = list[0]?.key;
    const isStoredOn = (replica: NodeId): boolean => list.some((claim) => claim.nodeId === replica && claim.isStored);
    if (key !== undefined && !findReplicasOf(layout, key).all.every(isStoredOn))
      incomplete.set(getLinkPrefix(bodyId), key);
  }
  return incomplete;
}

/** A claimed body is still garbage on a node that does not replicate its key, once every replica stores it (R15). */
function isGarbage({ layout, self }: ClusterView, claims: readonly Claim[]): boolean {
  const [first] = claims;
  if (first === undefined) return true;
  if (claims.some(({ nodeId, isStored }) => nodeId === self || !isStored)) return false;
  const replicas = findReplicasOf(layout, first.key).all;
  return replicas.every((replica) => claims.some(({ nodeId }) => nodeId === replica));
}
