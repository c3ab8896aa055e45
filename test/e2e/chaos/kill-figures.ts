/**
 * Figures of processes killed one after the other, as the other pods see it: how long until they count the member as
 * suspect and as down, what a client without patience is refused meanwhile, and how long it takes from the pod's return
 * until no object lacks a copy.
 */
import { until } from '../../deploy/kube/kube-client.ts';
import type { KillMethod } from './cluster-kill.ts';
import type { ClusterRing } from './cluster-ring.ts';
import { detectionOf, type Detection } from './detection.ts';
import type { Target } from '../histories/target.ts';
import { Probe, quantile, type Availability } from './probe.ts';

const LACKING = 'dht_replication_under_replicated_objects';
/** Kubernetes waits longer before each restart of the same container. */
const BACK_MS_MAX = 300_000;
/**
 * What is refused is counted over at least this long after a kill: one in a minute is more often than any ring is hit.
 */
const OBSERVED_MS = 60_000;
const PROBES_PER_SECOND = 50;
const LIGHT_PROBES_PER_SECOND = 10;
const AFTER_MS = 5_000;
const WHOLE_MS_MAX = 60_000;

export interface KillFigures {
  readonly victim: string;
  readonly method: KillMethod;
  readonly detection: Detection;
  readonly availability: Availability;
  /** From the kill until the pod was ready again, and from then until nothing lacked a copy. */
  readonly backMs: number;
  readonly wholeMs: number;
  readonly underReplicatedMax: number;
}

/**
 * Kills a pod's process, confirms its death and waits for full replication.
 *
 * @param isMeasured - False if no limit applies to the figures: probes at a lower rate and returns sooner.
 */
export async function killOne(
  ring: ClusterRing,
  target: Target,
  ordinal: number,
  isMeasured: boolean,
): Promise<KillFigures> {
  const detection = detectionOf(ring, ordinal, BACK_MS_MAX);
  const probe = await Probe.begin(ring.serviceUrl, target, isMeasured ? PROBES_PER_SECOND : LIGHT_PROBES_PER_SECOND);
  const startedAt = performance.now();
  let isOver = false;
  let underReplicatedMax = 0;
  const counts = (async () => {
    while (!isOver) {
      for (const node of ring.nodes)
        if (node.ordinal !== ordinal)
          underReplicatedMax = Math.max(underReplicatedMax, (await node.metric(LACKING).catch(() => null)) ?? 0);
      await pause(500);
    }
  })();
  let recovery: Pick<KillFigures, 'method' | 'backMs' | 'wholeMs'>;
  let observed: [Detection, Availability, unknown];
  try {
    await pause(1_000);
    const kill = await ring.sendKill(ordinal);
    detection.begin();
    const [backMs] = await Promise.all([ring.untilReady([ordinal], BACK_MS_MAX), kill.confirm()]);
    const isRepaired = async (): Promise<boolean> => (await isComplete(ring)) && (await ring.lack()) === null;
    const wholeMs = await until(isRepaired, isMeasured ? WHOLE_MS_MAX : BACK_MS_MAX, 'no object lacks a copy');
    recovery = { method: kill.method, backMs, wholeMs };
    await detection.end();
    await pause(Math.max(AFTER_MS, isMeasured ? OBSERVED_MS - (performance.now() - startedAt) : 0));
  } finally {
    isOver = true;
    observed = await Promise.all([detection.end(), probe.end(), counts]);
  }
  const [found, availability] = observed;
  return { victim: ring.podName(ordinal), ...recovery, detection: found, availability, underReplicatedMax };
}

async function isComplete(ring: ClusterRing): Promise<boolean> {
  const lacking = await Promise.all(ring.nodes.map((node) => node.metric(LACKING)));
  return lacking.every((objects) => objects === 0);
}

export function killFiguresText(kills: readonly KillFigures[]): readonly string[] {
  const sorted = (values: readonly number[]): number[] => [...values].sort((a, b) => a - b);
  const suspect = sorted(kills.flatMap(({ detection }) => detection.suspectMs));
  const down = sorted(kills.flatMap(({ detection }) => detection.downMs));
  const requests = kills.reduce((sum, { availability }) => sum + availability.requests, 0);
  const failed = kills.reduce((sum, { availability }) => sum + availability.failed, 0);
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(2)} s`;
  const worst = Math.max(0, ...kills.map(({ availability }) => (100 * availability.failed) / availability.requests));
  return [
    `${kills.length} kills; counted as suspect after ${seconds(quantile(suspect, 0.5))} (median), ` +
      `${seconds(quantile(suspect, 0.99))} (p99) of ${suspect.length}; as down after ` +
      `${seconds(quantile(down, 0.5))}, ${seconds(quantile(down, 0.99))} of ${down.length}`,
    `${failed} of ${requests} requests not answered (${((100 * failed) / requests).toFixed(2)} %; worst kill ` +
      `${worst.toFixed(2)} %); longest gap ` +
      `${seconds(Math.max(0, ...kills.map(({ availability }) => availability.longestGapMs)))}`,
    `back after ${seconds(quantile(sorted(kills.map(({ backMs }) => backMs)), 0.5))} (median), ` +
      `${seconds(Math.max(0, ...kills.map(({ backMs }) => backMs)))} (longest); nothing lacks a copy ` +
      `${seconds(quantile(sorted(kills.map(({ wholeMs }) => wholeMs)), 0.5))} (median), ` +
      `${seconds(Math.max(0, ...kills.map(({ wholeMs }) => wholeMs)))} (longest) after that; most under-replicated ` +
      `objects ${Math.max(0, ...kills.map(({ underReplicatedMax }) => underReplicatedMax))}`,
  ];
}

const pause = (ms: number): Promise<void> =>
  new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
