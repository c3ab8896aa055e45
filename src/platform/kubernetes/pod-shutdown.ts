/** Carries out the decisions of a terminating pod. The disruption guard's loop drives it. */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import type { NodeViewState } from '../../node/status/node-service.ts';
import type { SpaceCheck } from '../../node/status/previews/change-preview.ts';
import { awaitsOwnHost } from './disruption-rules.ts';
import { getHostName } from '../../node/status/drive-names.ts';
import { isReleaseStopped, isSurplus } from './scaling-rules.ts';
import { decideShutdown, type ShutdownDecision, type ShutdownObservation } from './shutdown-decision.ts';

/** The steps of a graceful shutdown. Each may be called repeatedly. */
export interface ShutdownSteps {
  /** Tells clients to go elsewhere, but keeps serving them. */
  drain(): void;
  /** Hands off the node's data. A completed leave ends the process. */
  leave(): Promise<void>;
  /** Stops, unless the leave policy demands a handoff first. */
  finish(): Promise<void>;
  stop(): Promise<void>;
}

export interface ShutdownNode {
  summary(): { readonly state: NodeViewState };
  hasLiveReplicas(): boolean;
  checkRemovalSpace(isLeaving: (name: string) => boolean): Promise<SpaceCheck>;
  withdrawJoin(): void;
  withdrawLeave(): void;
}

export interface PodShutdownDeps {
  readonly node: ShutdownNode;
  readonly steps: ShutdownSteps;
  /** Requests the next decision ahead of time. */
  readonly wake: () => void;
  readonly scope: TaskScope;
  readonly log: Log;
}

export interface PodShutdownOptions {
  readonly podName: string;
  readonly machine: string;
  readonly statefulSet: string;
  /** Whether the leave policy is "auto". */
  readonly leavesOnScaleDown: boolean;
  readonly drainDelayMs: number;
}

/** By then, a withdrawn join request has expired or this node knows that it was admitted. */
export const JOIN_EXPIRY_MS = 10_000;

export class PodShutdown {
  readonly #deps: PodShutdownDeps;
  readonly #options: PodShutdownOptions;
  readonly #startedAt: MonotonicMs;
  /** When the release was first seen stopped with a member down. */
  #releaseStoppedAt: MonotonicMs | null = null;
  /** When the handoff was last seen not to await this pod's own host. */
  #handoffProgressingAt: MonotonicMs;
  #handoffCanceledAt: MonotonicMs | null = null;
  /** The pod as it was last seen terminating. */
  #pod: { readonly uid: string; readonly graceMs: number } | null = null;
  #stage: 'serving' | 'draining' | 'drained' | 'stopping' = 'serving';
  #overfilled: readonly string[] = [];
  #decision: ShutdownDecision | null = null;

  constructor(deps: PodShutdownDeps, options: PodShutdownOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#startedAt = this.#handoffProgressingAt = deps.scope.clock.monotonicNow();
    deps.node.withdrawJoin();
  }

  get isDraining(): boolean {
    return this.#stage !== 'serving';
  }

  async decide(seen: ShutdownObservation): Promise<ShutdownDecision> {
    const { node, scope, log } = this.#deps;
    const { desired, pods, cluster } = seen;
    const space = await this.#checkSpace(seen);
    const now = scope.clock.monotonicNow();
    const nodeState = node.summary().state;
    // A node that has left the layout no longer pings the members, but still gets their reports.
    const hasDownMember = cluster?.members.some(({ condition }) => condition === 'down') ?? true;
    // The member may return through a reinstall, which does not make this pod's token valid again.
    if (!isReleaseStopped(desired)) this.#releaseStoppedAt = null;
    else if (hasDownMember) this.#releaseStoppedAt ??= now;
    if (nodeState !== 'leaving' || cluster === null || !awaitsOwnHost(cluster, this.#options))
      this.#handoffProgressingAt = now;
    if (pods !== null) this.#trackGracePeriod(pods);
    const previous = this.#decision;
    const decision = decideShutdown({
      ...seen,
      ...this.#options,
      nodeState,
      hasLiveReplicas: node.hasLiveReplicas(),
      space,
      elapsedMs: elapsedMs(this.#startedAt, now),
      graceMs: this.#pod?.graceMs ?? null,
      releaseStoppedMs: elapsedMs(this.#releaseStoppedAt ?? now, now),
      awaitsOwnHostMs: elapsedMs(this.#handoffProgressingAt, now),
      sinceCanceledHandoffMs: this.#handoffCanceledAt === null ? Infinity : elapsedMs(this.#handoffCanceledAt, now),
      previous,
    });
    const { action, reason } = decision;
    // A stop cannot be reverted, so the pod must not claim to be waiting.
    if (this.#stage === 'stopping' && previous !== null && action !== 'exit') return previous;
    // Before the guard records the obstacle on the pod, which makes the members cancel the rebalance.
    if (nodeState === 'leaving' && action === 'wait' && decision.obstacle !== undefined) {
      node.withdrawLeave();
      this.#handoffCanceledAt = now;
    }
    if (action !== previous?.action || reason !== previous.reason)
      log.info('Shutdown action chosen', { action, reason });
    return (this.#decision = decision);
  }

  /** Does not wait for the node, so that a later decision can end a slow step. */
  execute({ action }: ShutdownDecision): void {
    const { steps } = this.#deps;
    if (action === 'wait' || action === 'announce') return;
    // Not tasks of the scope, which would only log a failure. Here it must end the process.
    if (action === 'exit') void steps.stop();
    else if (this.#stage === 'serving') this.#drainClients();
    else if (this.#stage === 'drained' && action === 'leave') void steps.leave();
    else if (this.#stage === 'drained') {
      this.#stage = 'stopping';
      void steps.finish();
    }
  }

  #drainClients(): void {
    const { node, steps, scope, wake } = this.#deps;
    this.#stage = 'draining';
    steps.drain();
    scope.after(node.summary().state === 'joining' ? JOIN_EXPIRY_MS : this.#options.drainDelayMs, 'drain-delay', () => {
      this.#stage = 'drained';
      wake();
    });
  }

  #trackGracePeriod(pods: NonNullable<ShutdownObservation['pods']>): void {
    const self = pods.find(({ name }) => name === this.#options.podName);
    if (this.#pod !== null && self?.uid !== this.#pod.uid) this.#pod = { ...this.#pod, graceMs: 0 };
    else if (self?.deletion) this.#pod = { uid: self.uid, graceMs: self.deletion.graceMs };
  }

  /** A member that stops reporting keeps its last result. */
  async #checkSpace({ desired, cluster }: ShutdownObservation): Promise<SpaceCheck> {
    const { podName, statefulSet } = this.#options;
    if (cluster?.isRebalancing !== false || !isSurplus(podName, statefulSet, desired))
      return { overfilled: [], unknown: [] };
    const check = await this.#deps.node.checkRemovalSpace((name) =>
      isSurplus(getHostName({ name }), statefulSet, desired),
    );
    const unknown = check.unknown.map((name) => getHostName({ name }));
    const unchanged = this.#overfilled.filter((name) => unknown.includes(name));
    this.#overfilled = [...check.overfilled.map((name) => getHostName({ name })), ...unchanged].sort();
    return { overfilled: this.#overfilled, unknown };
  }
}
