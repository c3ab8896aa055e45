/**
 * Restores the host tolerance and an even spread after a drain has moved a pod, with its volume, onto the host of
 * another. One pod of the crowded host evicts itself, so that the scheduler places it again.
 * Source: protocol#disruptions.
 *
 * Without cluster-wide permissions, the nodes see neither the hosts nor the kind of their volumes. They therefore act
 * only after a volume has been seen to move, and back off while the attempts do not help.
 */
import { elapsedMs } from '../../common/domain/instant.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ClusterInfo } from '../../common/ports/cluster-info.ts';
import type { Log } from '../../common/ports/log.ts';
import { getHostName } from '../../node/status/drive-names.ts';
import { createPodEvent, type PodControl } from './pod-control.ts';

export interface PodMoverDeps {
  readonly info: Pick<ClusterInfo, 'readRecord' | 'updateRecord'>;
  readonly pods: Pick<PodControl, 'evictPod' | 'listPods' | 'createEvent'>;
  readonly node: {
    readonly clusterId: string | null;
    /** Whether this node has started on another host than before, with its volume. */
    readonly hasChangedHost: boolean;
    /** Returns the sorted names of the members on the host that has too many, if one does. */
    listCrowdedMembers(): readonly string[];
  };
  readonly isUndisturbed: () => boolean;
  readonly scope: TaskScope;
  readonly log: Log;
}

/** The Secret's `podMoves` entry. It exists once a volume has moved. */
interface MoveHistory {
  /** Evictions since a pod last moved for another reason. */
  readonly attempts: number;
  /** Unix time. */
  readonly nextAttemptMs: number;
  /** The pod of the last attempt, until it has started again. */
  readonly evictedPod: string | null;
}

interface StoredHistory {
  readonly history: MoveHistory | null;
  readonly write: (history: MoveHistory) => Promise<boolean>;
}

const CHECK_INTERVAL_MS = 2_000;
const REREAD_INTERVAL_MS = 10_000;
/** How long the cluster must be undisturbed, so that a round of drains can continue first. */
const QUIET_MS = 15_000;
const FIRST_BACKOFF_MS = 120_000;
/** Without a limit, because a cluster that has lost a host permanently must not restart a pod at regular intervals. */
const BACKOFF_FACTOR = 4;

/** Runs until the scope stops. */
export function restoreHostTolerance(deps: PodMoverDeps, podName: string): void {
  const { node, scope } = deps;
  let hasRecordedStart = false;
  let uncrowdedAt = scope.clock.monotonicNow();
  scope.every(CHECK_INTERVAL_MS, 'pod-mover', async () => {
    hasRecordedStart ||= await recordStart(deps, podName);
    const crowded = deps.isUndisturbed() ? node.listCrowdedMembers().map((name) => getHostName({ name })) : [];
    const now = scope.clock.monotonicNow();
    if (!hasRecordedStart || !crowded.includes(podName)) uncrowdedAt = now;
    if (elapsedMs(uncrowdedAt, now) < QUIET_MS) return CHECK_INTERVAL_MS;
    await evictIfDue(deps, podName, crowded);
    return REREAD_INTERVAL_MS;
  });
}

/** Returns whether the history is up to date. */
async function recordStart(deps: PodMoverDeps, podName: string): Promise<boolean> {
  const stored = await readHistory(deps);
  if (stored === null) return false;
  const { history, write } = stored;
  if (history?.evictedPod === podName) return await write({ ...history, evictedPod: null });
  return !deps.node.hasChangedHost || (await write({ attempts: 0, nextAttemptMs: 0, evictedPod: null }));
}

async function evictIfDue(deps: PodMoverDeps, podName: string, crowded: readonly string[]): Promise<void> {
  const { pods, scope, log } = deps;
  const stored = await readHistory(deps);
  if (!stored?.history) return;
  const { attempts, nextAttemptMs } = stored.history;
  const nowMs = scope.clock.wallNow();
  // The pods take turns, because the volume of one may be bound to a zone without another host.
  if (nowMs < nextAttemptMs || crowded.at(-1 - (attempts % crowded.length)) !== podName) return;
  if ((await pods.evictPod(podName, { isDryRun: true })).kind !== 'ok') return;
  const backoffMs = FIRST_BACKOFF_MS * BACKOFF_FACTOR ** attempts;
  const next = { attempts: attempts + 1, nextAttemptMs: nowMs + backoffMs, evictedPod: podName };
  // The attempt is recorded first, because this process may not outlive the eviction.
  if (!(await stored.write(next))) return;
  log.info('Evicting this pod to restore the host tolerance', { attempt: next.attempts, backoffMs });
  await createPodEvent(pods, podName, 'MovingPod', 'The pod evicts itself, because its host holds too many replicas.');
  await pods.evictPod(podName, { isDryRun: false });
}

/**
 * Returns null if the Secret cannot be read. `write` fails if the Secret has changed since. The Secret outlives a
 * cluster, so the entry has the form CLUSTER_ID:ATTEMPTS:NEXT_ATTEMPT_MS:EVICTED_POD.
 */
async function readHistory({ info, node }: PodMoverDeps): Promise<StoredHistory | null> {
  const result = await info.readRecord();
  if (result.kind !== 'record') return null;
  const write = async ({ attempts, nextAttemptMs, evictedPod }: MoveHistory): Promise<boolean> => {
    const podMoves = [node.clusterId, attempts, Math.round(nextAttemptMs), evictedPod].join(':');
    return (await info.updateRecord({ podMoves }, result.version)).kind === 'updated';
  };
  const [, clusterId, attempts, nextAttemptMs, evictedPod] =
    /^(.+):(\d+):(\d+):(.*)$/.exec(result.record.podMoves ?? '') ?? [];
  if (clusterId !== node.clusterId) return { history: null, write };
  const history = { attempts: Number(attempts), nextAttemptMs: Number(nextAttemptMs), evictedPod: evictedPod || null };
  return { history, write };
}
