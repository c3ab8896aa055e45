/** Measures failure detection: the time until each peer marks a member as suspect, and then as down. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ChaosCluster } from './chaos-cluster.ts';
import { quantile } from './probe.ts';

const POLL_INTERVAL_MS = 40;

export interface Detection {
  readonly suspectMs: readonly number[];
  readonly downMs: readonly number[];
}

export interface DetectionWatch {
  /** Starts the timer. */
  start(): void;
  stop(): Promise<Detection>;
}

export function watchDetection(cluster: ChaosCluster, victimOrdinal: number, timeoutMs: number): DetectionWatch {
  const suspectMs: number[] = [];
  const downMs: number[] = [];
  const name = cluster.nodes[victimOrdinal]?.name ?? '';
  let isStopped = false;
  let pollers: readonly Promise<void>[] = [];
  return {
    start: () => {
      const startedAt = performance.now();
      pollers = cluster.nodes
        .filter(({ ordinal }) => ordinal !== victimOrdinal)
        .map(async (node) => {
          let isSuspected = false;
          while (!isStopped && performance.now() - startedAt < timeoutMs) {
            const view = await node.ring().catch(() => null);
            const liveness = view?.members.find((member) => member.name === name)?.liveness;
            if (!isSuspected && (liveness === 'suspect' || liveness === 'down')) {
              isSuspected = true;
              suspectMs.push(performance.now() - startedAt);
            }
            if (liveness === 'down') {
              downMs.push(performance.now() - startedAt);
              return;
            }
            await sleep(POLL_INTERVAL_MS);
          }
        });
    },
    stop: async () => {
      isStopped = true;
      await Promise.all(pollers);
      return { suspectMs, downMs };
    },
  };
}

export function formatDetection({ suspectMs, downMs }: Detection): string {
  const formatTimes = (values: readonly number[]): string => {
    const sorted = [...values].sort((a, b) => a - b);
    return sorted.length === 0
      ? 'never'
      : `after ${(quantile(sorted, 0.5) / 1000).toFixed(2)} s (median), ` +
          `${(quantile(sorted, 0.99) / 1000).toFixed(2)} s (p99) across ${sorted.length} peers`;
  };
  return `marked suspect ${formatTimes(suspectMs)}; marked down ${formatTimes(downMs)}`;
}
