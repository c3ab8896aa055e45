/**
 * If the disk stalls at any operation during startup, startup must time out with an error that names the data
 * directory.
 */
import { expect, test } from '@jest/globals';
import type { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { SimDisk } from '../harness/sim-disk.ts';
import { buildPut } from '../../support/builders.ts';
import { MachineCluster } from './machine-cluster.ts';
import { put } from '../../support/conditional-writes.ts';

interface StartupResult {
  /** Null if startup succeeded. */
  readonly error: string | null;
  readonly elapsedMs: number;
  /** Status details reported to the readiness probe during startup. */
  readonly readinessDetails: readonly (string | null)[];
  readonly log: string;
}

/** Writes an object, shuts down cleanly, and restarts on a disk that stalls from operation number `stallAt` onward. */
async function restartOnStalledDisk(stallAt: number): Promise<StartupResult> {
  const cluster = new MachineCluster();
  const { sim } = cluster;
  const latency = { minMs: 0, maxMs: 0 };
  let diskOperationCount = 0;
  const disk = new SimDisk(
    {
      clock: sim.clock,
      random: sim.random.fork('disk'),
      onOperation: () => {
        if (++diskOperationCount >= stallAt) Object.assign(latency, { minMs: 10 ** 9, maxMs: 10 ** 9 });
      },
    },
    { capacityBytes: 2 ** 30, syncLatency: latency, otherLatency: latency },
  );
  const readinessDetails: (string | null)[] = [];
  const start = (): Promise<DhtNode> =>
    cluster.start({ host: 'localhost', port: 7400, disk }, [], (detail) => void readinessDetails.push(detail));
  const outcome: { error: string | null; elapsedMs: number } = { error: null, elapsedMs: 0 };
  await sim.run(async () => {
    diskOperationCount = -(10 ** 9);
    const firstNode = await start();
    await sim.waitUntil(() => firstNode.readiness().isOk, 10_000, 20);
    await put(firstNode.objects, buildPut('file', 'text'));
    await firstNode.stop();
    diskOperationCount = 0;
    const startMs = sim.clock.monotonicNow();
    outcome.error = await start()
      .then((node) => node.stop())
      .then(() => null, String);
    outcome.elapsedMs = sim.clock.monotonicNow() - startMs;
  });
  return { ...outcome, readinessDetails, log: cluster.logLines.join('\n') };
}

test('startup fails and names the data directory, whichever disk operation stalls', async () => {
  let stallAt = 1;
  for (; stallAt < 200; stallAt++) {
    const { error, elapsedMs, readinessDetails, log } = await restartOnStalledDisk(stallAt);
    if (error === null) break;
    expect(error).toMatch(
      /^DhtError: data directory \/data\/localhost_7400 is no longer usable: (disk I\/O stalled|fsync timed out)/,
    );
    expect(elapsedMs).toBeLessThan(70_000);
    if (elapsedMs > 30_000) {
      expect(readinessDetails.at(-1)).toBe('I/O on data directory /data/localhost_7400 is stalled; check its volume');
      expect(log).toContain('warn: Data directory I/O is stalled; check its volume');
    }
  }
  expect(stallAt).toBeGreaterThan(15);
  expect(stallAt).toBeLessThan(200);
});
