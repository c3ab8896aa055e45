/**
 * Detects a second cluster at the address of a member, as after a machine without --join has lost its disk. Both sides
 * report the conflict. A cluster that has just been bootstrapped there is also *fenced*: it rejects writes and joins.
 *
 * The evidence is a HELLO that is rejected for its cluster ID, and whose sender expects a member at this address (a
 * *claim*). Members ping a member that is down twice a second, and poll its address after its removal.
 * Source: protocol#cluster-conflicts.
 */
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import { isSameAddress } from '../../../common/domain/cluster/node-address.ts';
import type { Clock, Timer } from '../../../common/ports/clock.ts';
import type { LocalReplica } from '../../../common/ports/local-replica.ts';
import type { Log } from '../../../common/ports/log.ts';
import type { ForeignClusterObserver } from '../../../rpc/peer/local-node.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import { EXPECTS_MEMBER_FEATURE, type Hello } from '../../../rpc/protocol/hello.ts';
import type { ClusterConflict } from '../../status/health/cluster-conflict.ts';
import { describeBootstrap, parseConflictState, updateRemoved } from './conflict-state.ts';
import type { Claim, ConflictState } from './conflict-state.ts';

/** For how long after its bootstrap a cluster can be fenced. It leaves the other members time to return. */
const NEW_CLUSTER_MS = 3_600_000;
/** A conflict is no longer reported after this long without evidence. */
const EVIDENCE_TTL_MS = 15_000;
/** The poll interval grows with the cluster, because every member polls. */
const POLL_MS = { min: 1_000, perMember: 200, max: 5_000 };
const CALL_TIMEOUT_MS = 3_000;
/** Written one after the other, so that a torn write or a bad sector leaves one intact. */
const STATE_FILES = ['cluster-conflicts', 'cluster-conflicts-copy'] as const;

export interface ClusterConflictsDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly files: Pick<LocalReplica, 'readState' | 'writeState'>;
  readonly getLayout: () => Layout | null;
  readonly caller: PeerCaller;
  /** Calls without this node's ID, address and cluster ID, so that any cluster replies and none learns anything. */
  readonly anonymousCaller: PeerCaller;
  readonly onFenced: () => void;
}

export interface ClusterConflictsOptions {
  readonly advertise: string;
  /** False on Kubernetes, and if peers need no secret, in which case anyone could forge a claim. */
  readonly mayFence: boolean;
  readonly pollsRemovedMembers: boolean;
}

/** How this process got its layout. Unlike the saved time of the bootstrap, `at` is immune to a clock step. */
type Origin =
  | { readonly kind: 'no-layout' | 'loaded-or-joined' }
  | { readonly kind: 'bootstrapped'; readonly at: MonotonicMs };

/** `first` keeps the report stable, and `latest` names the member most likely to be up. */
interface Claims {
  readonly first: Claim;
  readonly latest: Claim;
  readonly at: MonotonicMs;
}

type ClaimStatus =
  | { readonly kind: 'unclaimed' }
  | { readonly kind: 'claimed'; readonly claims: Claims }
  /** The claimant replies with a layout that lacks this address, without claiming it. */
  | { readonly kind: 'released'; readonly claims: Claims; readonly since: MonotonicMs };

type ClaimCheck = 'listed' | 'unlisted' | 'unknown';

type Polling = { readonly kind: 'stopped' | 'idle' } | { readonly kind: 'scheduled'; readonly timer: Timer };

export class ClusterConflicts implements ForeignClusterObserver {
  readonly #deps: ClusterConflictsDeps;
  readonly #options: ClusterConflictsOptions;
  #state: ConflictState;
  #isDirty = false;
  #saving: Promise<void> | null = null;
  #origin: Origin;
  #claimStatus: ClaimStatus = { kind: 'unclaimed' };
  /** When another cluster last replied at each expected address. */
  readonly #takenAt = new Map<string, MonotonicMs>();
  #polling: Polling = { kind: 'stopped' };

  constructor(deps: ClusterConflictsDeps, options: ClusterConflictsOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#state = { advertise: options.advertise, bootstrap: null, fence: null, removed: [] };
    this.#origin = { kind: deps.getLayout() === null ? 'no-layout' : 'loaded-or-joined' };
  }

  /** Call before serving peers or clients. */
  async load(): Promise<void> {
    const { files, getLayout, clock, log } = this.#deps;
    if (getLayout() === null) return;
    const [text = null, copy] = await Promise.all(STATE_FILES.map((name) => files.readState(name).catch(() => '')));
    // The operator lifts a fence by deleting the first file.
    if (text === null) return;
    const saved = parseConflictState(text) ?? parseConflictState(copy ?? '');
    // A cluster of unknown age counts as established, because a wrong fence would stop its writes indefinitely.
    if (saved === null) log.warn('The state of cluster conflicts is damaged; a conflict will not stop writes');
    else if (saved.advertise === this.#options.advertise) this.#state = saved;
    this.#isDirty = saved !== null && text !== copy;
    const { fence } = this.#state;
    if (fence !== null)
      this.#claimStatus = { kind: 'claimed', claims: { first: fence, latest: fence, at: clock.monotonicNow() } };
  }

  start(): void {
    this.#polling = { kind: 'idle' };
    this.#update({});
  }

  async stop(): Promise<void> {
    if (this.#polling.kind === 'scheduled') this.#polling.timer.cancel();
    this.#polling = { kind: 'stopped' };
    await this.#saving;
  }

  get isFenced(): boolean {
    return this.#state.fence !== null && this.#state.bootstrap?.clusterId === this.#deps.getLayout()?.clusterId;
  }

  get conflict(): ClusterConflict | null {
    const { fence, advertise } = this.#state;
    if (fence !== null && this.isFenced) return { kind: 'fenced', address: advertise, peer: fence.peer };
    const claim = this.#findFirstClaim();
    if (claim !== null) return { kind: 'claimed', address: advertise, peer: claim.peer };
    const [address] = [...this.#takenAt.keys()].filter((it) => this.isTaken(it) && this.expectsMemberAt(it)).sort();
    return address === undefined ? null : { kind: 'taken', address, peer: advertise };
  }

  onLayout(layout: Layout): void {
    const { clock } = this.#deps;
    const { bootstrap, removed } = this.#state;
    if (this.#origin.kind === 'no-layout' && layout.epoch === 1 && this.#options.mayFence) {
      this.#origin = { kind: 'bootstrapped', at: clock.monotonicNow() };
      this.#update({ bootstrap: describeBootstrap(layout, clock.wallNow()) });
    } else if (bootstrap !== null && bootstrap.clusterId !== layout.clusterId) {
      this.#claimStatus = { kind: 'unclaimed' };
      this.#update({ bootstrap: null, fence: null });
    } else if (bootstrap !== null && !this.isFenced && layout.members.length !== bootstrap.memberCount) {
      this.#update({ bootstrap: null });
    }
    if (this.#origin.kind === 'no-layout') this.#origin = { kind: 'loaded-or-joined' };
    this.#update({ removed: this.#options.pollsRemovedMembers ? updateRemoved(removed, layout, clock.wallNow()) : [] });
  }

  expectsMemberAt(address: string): boolean {
    return (
      this.#deps.getLayout()?.members.some(({ advertise }) => advertise === address) === true ||
      this.#state.removed.some((member) => member.address === address)
    );
  }

  isTaken(address: string): boolean {
    const at = this.#takenAt.get(address);
    return at !== undefined && this.#isRecent(at);
  }

  onForeignHello({ clusterId, identity, features }: Hello): void {
    if (clusterId === null) return;
    const claim = { clusterId, peer: identity.advertise, pollsRemovedMembers: true };
    if ((features & EXPECTS_MEMBER_FEATURE) !== 0) this.#recordClaim(claim);
  }

  onForeignRejection(dialed: string): void {
    for (const [address, at] of this.#takenAt) if (!this.#isRecent(at)) this.#takenAt.delete(address);
    if (this.expectsMemberAt(dialed)) this.#takenAt.set(dialed, this.#deps.clock.monotonicNow());
  }

  onPeerAccepted(advertise: string): void {
    this.#takenAt.delete(advertise);
  }

  async #checkClaim({ peer, clusterId }: Claim): Promise<ClaimCheck> {
    const layout = await this.#fetchLayout(peer);
    if (layout?.clusterId !== clusterId) return 'unknown';
    const isListed = layout.members.some(({ advertise }) => isSameAddress(advertise, this.#options.advertise));
    return isListed ? 'listed' : 'unlisted';
  }

  /** Returns null unless the latest claim is recent. */
  #findFirstClaim(): Claim | null {
    const status = this.#claimStatus;
    return status.kind !== 'unclaimed' && this.#isRecent(status.claims.at) ? status.claims.first : null;
  }

  #recordClaim(claim: Claim): void {
    const claims = { first: this.#findFirstClaim() ?? claim, latest: claim, at: this.#deps.clock.monotonicNow() };
    this.#claimStatus = { kind: 'claimed', claims };
    if (this.isFenced || !this.#mayBeFenced()) return;
    this.#update({ fence: claim });
    this.#deps.onFenced();
  }

  #mayBeFenced(): boolean {
    if (!this.#options.mayFence) return false;
    const { clock, getLayout } = this.#deps;
    const { bootstrap } = this.#state;
    const layout = getLayout();
    if (bootstrap === null || layout?.members.length !== bootstrap.memberCount) return false;
    // A restored or salvaged cluster is one that the operator wants to keep.
    if (layout.recoveries.length > 0) return false;
    const ageMs =
      this.#origin.kind === 'bootstrapped'
        ? elapsedMs(this.#origin.at, clock.monotonicNow())
        : Math.abs(clock.wallNow() - bootstrap.atMs);
    return ageMs < NEW_CLUSTER_MS;
  }

  #schedulePoll(): void {
    const { clock, getLayout } = this.#deps;
    const hasWork = this.isFenced || this.#state.removed.length > 0;
    if (this.#polling.kind !== 'idle' || !hasWork) return;
    const scaledMs = POLL_MS.perMember * (getLayout()?.members.length ?? 0);
    const timer = clock.after(Math.min(POLL_MS.max, Math.max(POLL_MS.min, scaledMs)), () => {
      this.#polling = { kind: 'idle' };
      const layout = getLayout();
      if (layout !== null) this.onLayout(layout);
      for (const { address } of this.#state.removed) void this.#pollRemoved(address);
      void this.#liftFenceIfResolved();
      this.#schedulePoll();
    });
    this.#polling = { kind: 'scheduled', timer };
  }

  async #pollRemoved(address: string): Promise<void> {
    const { caller, anonymousCaller, getLayout } = this.#deps;
    const layout = await this.#fetchLayout(address);
    // If this cluster is a copy, the same cluster ID may be that of the original, which must not see this node's HELLO.
    if (layout === null || layout.clusterId === getLayout()?.clusterId) return;
    const target = { nodeId: null, advertise: address };
    if ((await caller.call<'peers'>(target, { kind: 'peers' }, CALL_TIMEOUT_MS)).kind !== 'wrong-node') return;
    // The HELLO was a claim. A node that still admits joins is not fenced: an established cluster has the address now.
    const [from] = layout.members;
    if (from === undefined) return;
    const outcome = await anonymousCaller.call<'who-are-you'>(target, { kind: 'who-are-you', from }, CALL_TIMEOUT_MS);
    if (outcome.kind === 'reply' && outcome.reply.kind !== 'fault')
      this.#update({ removed: this.#state.removed.filter((member) => member.address !== address) });
  }

  /** Silence is not enough, because the other cluster may only be down. */
  async #liftFenceIfResolved(): Promise<void> {
    if (!this.isFenced || this.#claimStatus.kind === 'unclaimed') return;
    const { claims } = this.#claimStatus;
    if (this.#isRecent(claims.at) || !claims.latest.pollsRemovedMembers) return;
    const check = await this.#checkClaim(claims.latest);
    const status = applyClaimCheck(this.#claimStatus, claims, check, this.#deps.clock.monotonicNow());
    this.#claimStatus = status;
    // A member that has just returned needs time for its first poll.
    if (status.kind !== 'released' || this.#isRecent(status.since)) return;
    this.#claimStatus = { kind: 'unclaimed' };
    this.#update({ fence: null });
    this.#deps.log.info('The other cluster no longer expects this address; accepting writes again');
  }

  async #fetchLayout(advertise: string): Promise<Layout | null> {
    const outcome = await this.#deps.anonymousCaller.call<'layout-fetch'>(
      { nodeId: null, advertise },
      { kind: 'layout-fetch' },
      CALL_TIMEOUT_MS,
    );
    return outcome.kind === 'reply' && outcome.reply.kind === 'layout-reply' ? outcome.reply.layout : null;
  }

  #isRecent(at: MonotonicMs): boolean {
    return elapsedMs(at, this.#deps.clock.monotonicNow()) < EVIDENCE_TTL_MS;
  }

  /** Also retries a save that has failed. */
  #update(change: Partial<ConflictState>): void {
    const next = { ...this.#state, ...change };
    this.#isDirty ||= JSON.stringify(next) !== JSON.stringify(this.#state);
    this.#state = next;
    if (this.#isDirty && this.#polling.kind !== 'stopped') this.#saving ??= this.#save();
    this.#schedulePoll();
  }

  async #save(): Promise<void> {
    try {
      while (this.#isDirty) {
        this.#isDirty = false;
        const text = JSON.stringify(this.#state);
        for (const name of STATE_FILES) await this.#deps.files.writeState(name, text);
      }
    } catch (error) {
      this.#isDirty = true;
      this.#deps.log.debug('Failed to save the state of cluster conflicts', { detail: String(error) });
    }
    this.#saving = null;
  }
}

/** @param claims - Those that were checked. If a newer claim has arrived since, the check is outdated. */
function applyClaimCheck(status: ClaimStatus, claims: Claims, check: ClaimCheck, now: MonotonicMs): ClaimStatus {
  if (status.kind === 'unclaimed' || status.claims !== claims) return status;
  if (check !== 'unlisted') return { kind: 'claimed', claims };
  return status.kind === 'released' ? status : { kind: 'released', claims, since: now };
}
