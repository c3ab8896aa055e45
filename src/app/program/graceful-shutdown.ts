/** Handles a stop signal: drains clients, then either leaves the cluster or stops for a restart. */
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { awaitsOwnHost } from '../../platform/kubernetes/disruption-rules.ts';
import type { Installation } from '../../platform/kubernetes/installation.ts';
import { decideShutdown, type ShutdownDecision } from '../../platform/kubernetes/shutdown-decision.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { Log } from '../../common/ports/log.ts';
import type { HttpServer } from '../../platform/runtime/http/http-server.ts';

/** By then, a withdrawn join request has expired or this node knows that it was admitted. */
export const JOIN_EXPIRY_MS = 10_000;
const LEAVE_POLL_MS = 1_000;
/** Outlasts the restart of a pod, and lets the latest layout reach its voters. */
const MAX_STALLED_POLLS = 20;

export interface GracefulShutdownDeps {
  readonly scope: TaskScope;
  readonly log: Log;
  readonly node: DhtNode;
  readonly gateway: HttpServer;
  readonly website?: HttpServer | null;
  /** The Kubernetes StatefulSet that this node runs in, or null outside Kubernetes. */
  readonly installation: Installation | null;
}

export class GracefulShutdown {
  readonly #settings: NodeSettings;
  readonly #deps: GracefulShutdownDeps;
  #stopPromise: Promise<void> | null = null;
  #stalledPolls = 0;

  constructor(settings: NodeSettings, deps: GracefulShutdownDeps) {
    this.#settings = settings;
    this.#deps = deps;
  }

  /** Starts the shutdown in response to a signal. */
  begin(signal: string): void {
    const { scope, log, gateway, website, node, installation } = this.#deps;
    log.info('Node stopping', { signal });
    gateway.drain();
    website?.drain();
    const { nodeId } = node.summary();
    const isApplicant = installation !== null && node.ring().members.every((it) => it.nodeId !== nodeId);
    if (isApplicant) node.withdrawJoin();
    const drainDelay = scope.wait(isApplicant ? JOIN_EXPIRY_MS : this.#settings.drainDelay * 1000);
    // Not a task of the scope, which would only log a failure. Here it must end the process.
    void Promise.all([this.#waitForShutdownAction(), drainDelay]).then(async ([first]) => {
      // A scale-down sends no second signal to a terminating pod, and the node may have been admitted meanwhile.
      const last = scope.isStopped ? first : await this.#waitForShutdownAction();
      if (!scope.isStopped) await this.#executeShutdownAction(first.kind === 'leave' ? first : last);
    });
  }

  /** Ends every wait that follows a stop signal if the pod is force-deleted or the release is stopped. */
  watchForForcedStop(): void {
    const { scope, log, node, installation } = this.#deps;
    // A node that has left the layout no longer pings the members, but still gets their reports.
    const hasDownMember = async (): Promise<boolean> =>
      (await node.fetchStopSafety())?.members.some(({ condition }) => condition === 'down') ?? true;
    scope.run('forced-stop', async () => {
      const reason = (await installation?.waitForForcedStop(hasDownMember)) ?? null;
      if (reason === null) return;
      log.warn('Stopping without further delay', { reason });
      await this.stop();
    });
  }

  /** Closes the gateway before stopping the node, because in-flight requests need the node. Idempotent. */
  stop(): Promise<void> {
    this.#stopPromise ??= this.#closeGateway().then(() => this.#deps.node.stop());
    return this.#stopPromise;
  }

  async #waitForShutdownAction(): Promise<ShutdownDecision> {
    const { scope, log } = this.#deps;
    for (let loggedReason = ''; ; await scope.wait(LEAVE_POLL_MS)) {
      const decision = await this.#chooseShutdownAction();
      if (decision.kind !== 'wait' || scope.isStopped) return decision;
      if (decision.reason !== loggedReason) log.warn('Delaying the shutdown', { reason: decision.reason });
      loggedReason = decision.reason;
    }
  }

  #chooseShutdownAction(): Promise<ShutdownDecision> {
    const { node, installation } = this.#deps;
    const { members, replicas, coding } = node.ring();
    const { nodeId, state } = node.summary();
    const ring = {
      isEveryRangeAvailable: node.hasLiveReplicas(),
      memberCount: members.length,
      downCount: node.listMemberDowntimes().filter(({ downMs }) => downMs !== null).length,
      replicationFactor: replicas,
      isCoded: coding !== undefined,
      isStarting: state === 'starting' || members.some((it) => it.nodeId === nodeId && it.state === 'joining'),
    };
    if (installation !== null) return installation.decideShutdownAction(ring);
    const desired = { kind: 'unknown', detail: 'not running in a StatefulSet' } as const;
    const pod = { ordinal: null, hasOtherOwner: false, retainsVolumes: true, previous: null };
    return Promise.resolve(decideShutdown({ ...ring, ...pod, policy: this.#settings.leavePolicy, desired }));
  }

  async #executeShutdownAction({ kind, reason }: ShutdownDecision): Promise<void> {
    this.#deps.log.info('Shutdown action chosen', { decision: kind, reason });
    if (kind === 'leave' && (await this.#startLeave())) await this.#waitForLeave();
    else await this.stop();
  }

  /** A completed leave ends the process by itself. */
  async #waitForLeave(): Promise<void> {
    const { scope, log } = this.#deps;
    await this.#closeGateway();
    for (; !scope.isStopped; await scope.wait(LEAVE_POLL_MS)) {
      const detail = await this.#explainAbandonedLeave();
      if (detail === null) continue;
      log.warn('Stopping before the leave has completed', { detail });
      return await this.stop();
    }
  }

  /** Returns why the leave will never complete, or null. Another member's leave can cancel it. */
  async #explainAbandonedLeave(): Promise<string | null> {
    const { node, installation } = this.#deps;
    if (node.summary().state === 'serving') return 'too few members would remain';
    if (installation === null) return null;
    const cluster = await node.fetchStopSafety();
    const { host: podName, machine } = this.#settings;
    this.#stalledPolls = cluster !== null && awaitsOwnHost(cluster, { podName, machine }) ? this.#stalledPolls + 1 : 0;
    return this.#stalledPolls < MAX_STALLED_POLLS
      ? null
      : 'the other hosts have all data, and this one is being drained';
  }

  /** A scale-down is forced, because the pod will not return: staying would turn it into a down member. */
  async #startLeave(): Promise<boolean> {
    const { log, node } = this.#deps;
    const outcome = await (this.#settings.leavePolicy === 'auto' ? node.leave() : node.remove());
    if (outcome.kind === 'failed') log.warn('Stopping without leaving the cluster', { detail: outcome.detail });
    return outcome.kind === 'leaving';
  }

  async #closeGateway(): Promise<void> {
    const { gateway, website } = this.#deps;
    const graceMs = this.#settings.httpDrain * 1000;
    await Promise.all([gateway.close(graceMs), website?.close(graceMs)]);
  }
}
