/**
 * The canary continuously writes objects and reads them back to detect data loss. These tests run it against a fake
 * cluster in virtual time. It must detect every injected bug, with no false alarms.
 */
import { describe, expect, test } from '@jest/globals';
import { Canary, type CanaryOptions } from '../../../../src/cli/canary/canary.ts';
import { NO_FINDINGS, getStateKey, type Findings } from '../../../../src/cli/canary/canary-state.ts';
import { cleanUpBucket } from '../../../../src/cli/canary/cleanup.ts';
import { S3Requests } from '../../../../src/cli/canary/s3-requests.ts';
import { PromMeter } from '../../../../src/platform/metrics/prom-meter.ts';
import type { HttpClient } from '../../../../src/common/ports/http-client.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';
import { FakeCanaryCluster, type FakeStoredObject } from './fake-cluster.ts';
import { IS_LONG_RUN } from '../../../support/long-run.ts';

const OPTIONS: CanaryOptions = {
  bucket: 'dht-canary',
  gateways: ['http://a', 'http://b'],
  accessKey: null,
  timeoutMs: 10_000,
  prefix: 'canary/',
  seed: 'abc',
  objects: 12,
  rate: 10,
  sizeMax: 2000,
  partBytes: 2000,
};

interface TestContext {
  readonly simulation: Simulation;
  readonly cluster: FakeCanaryCluster;
  readonly logLines: string[];
  start(options?: Partial<CanaryOptions>, http?: HttpClient): { readonly canary: Canary; readonly meter: PromMeter };
  waitMinutes(count: number): Promise<void>;
}

async function runSimulation(seed: number, scenario: (context: TestContext) => Promise<void>): Promise<void> {
  const simulation = new Simulation({ seed, durationMsMax: 100 * 3_600_000, eventsMax: 10_000_000, linesMax: 100 });
  const cluster = new FakeCanaryCluster(simulation.clock, simulation.random.fork('ring'));
  const logLines: string[] = [];
  let starts = 0;
  let failure: unknown = null;
  const fail = (message: string): never => {
    failure = new Error(message);
    throw failure as Error;
  };
  const { violations } = await simulation.run(async () => {
    try {
      await scenario({
        simulation,
        cluster,
        logLines,
        start: (options = {}, http = cluster) => {
          const meter = new PromMeter({ version: '1', revision: '1', nodeVersion: '1' });
          const random = simulation.random.fork(`canary ${(starts += 1)}`);
          const below = random.intBelow.bind(random);
          // Enforce the same precondition as the production Random.
          random.intBelow = (bound) =>
            Number.isInteger(bound) && bound > 0 ? below(bound) : fail(`Invalid bound ${bound}`);
          const canary = new Canary(
            { clock: simulation.clock, random, http, meter, log: (line) => logLines.push(line) },
            { ...OPTIONS, ...options },
          );
          canary.start();
          return { canary, meter };
        },
        waitMinutes: (count) => simulation.clock.sleep(count * 60_000),
      });
    } catch (error) {
      failure = error;
    }
  });
  if (failure !== null) throw failure as Error;
  expect(violations).toEqual([]);
}

/** Runs for five minutes, injects the bug, and returns the findings after five more minutes. */
async function collectFindings(seed: number, injectBug: (cluster: FakeCanaryCluster) => void): Promise<Findings> {
  let findings = NO_FINDINGS;
  await runSimulation(seed, async ({ cluster, start, waitMinutes }) => {
    const { canary } = start();
    await waitMinutes(5);
    injectBug(cluster);
    await waitMinutes(5);
    findings = canary.findings;
    canary.stop();
  });
  return findings;
}

function pickObject(cluster: FakeCanaryCluster): readonly [string, FakeStoredObject] {
  const entry = [...cluster.objects].find(([name]) => name !== getStateKey('canary/'));
  if (entry === undefined) throw new Error('No objects are stored');
  return entry;
}

describe('a canary', () => {
  test.each(IS_LONG_RUN ? [1, 2, 3, 4] : [1, 3])(
    'reports nothing for rejections, timeouts and delayed writes (seed %d)',
    async (seed) => {
      await runSimulation(seed, async ({ cluster, start, waitMinutes }) => {
        cluster.faultRate = [0, 0.05, 0.2, 0.5][seed % 4] ?? 0;
        const { canary, meter } = start();
        for (let i = 0; i < 3; i++) {
          cluster.faultRate = i % 2 === 0 ? cluster.faultRate : 0.1;
          await waitMinutes(15);
        }
        expect(canary.findings).toEqual(NO_FINDINGS);
        const text = await meter.text();
        expect(/dht_canary_acknowledged_writes_total (\d+)/.exec(text)?.[1]).toMatch(/^\d{3,}$/);
        expect(cluster.objects.size).toBeLessThan(3 * OPTIONS.objects);
        canary.stop();
      });
    },
  );

  test('reports nothing across restarts at random times', async () => {
    await runSimulation(7, async ({ simulation, cluster, start, waitMinutes, logLines }) => {
      cluster.faultRate = 0.1;
      for (let i = 0; i < 25; i++) {
        const { canary } = start();
        await simulation.clock.sleep(1000 + simulation.random.intBelow(90_000));
        expect(canary.findings).toEqual(NO_FINDINGS);
        canary.stop();
        // In-flight requests may still apply after the stop.
        if (i % 3 === 0) await waitMinutes(2);
      }
      expect(logLines.filter((line) => line.startsWith('FOUND'))).toEqual([]);
    });
  });

  test.each([1, 2, 3])('reports nothing when killed right after a write was applied (seed %d)', async (seed) => {
    await runSimulation(seed, async ({ simulation, cluster, start, logLines }) => {
      cluster.faultRate = 0.4;
      for (let i = 0; i < 60; i++) {
        let isKilled = false;
        let writesLeft = 1 + simulation.random.intBelow(30);
        const send: HttpClient['send'] = async (request) => {
          const response = isKilled ? null : await cluster.send(request);
          return isKilled || response === null ? await new Promise<never>(() => undefined) : response;
        };
        cluster.shouldPersist = (name) => {
          if (!name.endsWith('state') && --writesLeft === 0) isKilled = true;
          return true;
        };
        const { canary } = start(
          { objects: 2 },
          { ...cluster, send, upload: cluster.upload, download: cluster.download },
        );
        while (!isKilled) await simulation.clock.sleep(1000);
        canary.stop();
      }
      expect(logLines.filter((line) => line.startsWith('FOUND'))).toEqual([]);
    });
  });

  test('detects a lost acknowledged write', async () => {
    let isDropped = false;
    const findings = await collectFindings(8, (cluster) => {
      cluster.shouldPersist = (name, { method }) => {
        if (isDropped || name.endsWith('state') || method !== 'PUT' || !cluster.objects.has(name)) return true;
        isDropped = true;
        return false;
      };
    });
    expect(findings).toEqual({ ...NO_FINDINGS, lost: 1 });
  });

  test('detects a missing object', async () => {
    const findings = await collectFindings(9, (cluster) => cluster.objects.delete(pickObject(cluster)[0]));
    expect(findings).toEqual({ ...NO_FINDINGS, lost: 1 });
  });

  test('reports transient old reads as stale, not as lost', async () => {
    const previousVersions = new Map<string, FakeStoredObject>();
    let staleCount = 0;
    const findings = await collectFindings(10, (cluster) => {
      const random = { float: () => (((staleCount + previousVersions.size) * 7) % 10) / 10 };
      cluster.shouldPersist = (name) => {
        const stored = cluster.objects.get(name);
        if (stored !== undefined && !name.endsWith('state')) previousVersions.set(name, stored);
        return true;
      };
      cluster.interceptRead = (name, stored) => {
        const previous = previousVersions.get(name);
        const isStale =
          previous !== undefined &&
          stored !== null &&
          previous.etag !== stored.etag &&
          staleCount < 3 &&
          random.float() < 0.5;
        if (isStale) staleCount += 1;
        return isStale ? previous : stored;
      };
    });
    expect(findings).toEqual({ ...NO_FINDINGS, stale: 3 });
  });

  test('detects a bit flip and counts each corrupt version at most once', async () => {
    const corruptEtags = new Set<string>();
    const findings = await collectFindings(11, (cluster) => {
      cluster.interceptRead = (name, stored) => {
        if (stored === null || name !== 'canary/3') return stored;
        const flipped = Buffer.from(stored.body);
        flipped.writeUInt8(flipped.readUInt8(flipped.length >> 1) ^ 4, flipped.length >> 1);
        corruptEtags.add(stored.etag);
        return { ...stored, body: flipped };
      };
    });
    expect(findings).toEqual({ ...NO_FINDINGS, corrupt: findings.corrupt });
    expect(findings.corrupt).toBeGreaterThan(0);
    expect(findings.corrupt).toBeLessThanOrEqual(corruptEtags.size);
  });

  test('detects a resurrected object', async () => {
    let isResurrected = false;
    const findings = await collectFindings(12, (cluster) => {
      cluster.shouldPersist = (_name, { method }) => {
        if (method !== 'DELETE' || isResurrected) return true;
        isResurrected = true;
        return false;
      };
    });
    expect(findings).toEqual({ ...NO_FINDINGS, resurrected: 1 });
  });

  test('detects an object lost while the canary was stopped, and keeps the count across restarts', async () => {
    await runSimulation(13, async ({ simulation, cluster, start, waitMinutes }) => {
      const first = start();
      await waitMinutes(5);
      first.canary.stop();
      await first.canary.whenStopped;
      // Pick an object that exists, because the last write may have been a delete.
      cluster.objects.delete(pickObject(cluster)[0]);
      const second = start();
      await waitMinutes(5);
      expect(second.canary.findings).toEqual({ ...NO_FINDINGS, lost: 1 });
      second.canary.stop();
      await simulation.clock.sleep(60_000);
      const third = start();
      await waitMinutes(1);
      expect(third.canary.findings).toEqual({ ...NO_FINDINGS, lost: 1 });
      expect(await third.meter.text()).toContain('dht_canary_lost_objects_total 1\n');
      third.canary.stop();
    });
  });

  test('stops writing when another canary takes over', async () => {
    await runSimulation(14, async ({ cluster, start, waitMinutes }) => {
      const first = start();
      await waitMinutes(2);
      const second = start();
      await waitMinutes(2);
      expect(await first.canary.whenStopped).toBe('superseded');
      expect([first.canary.findings, second.canary.findings]).toEqual([NO_FINDINGS, NO_FINDINGS]);
      second.canary.stop();
      await second.canary.whenStopped;
      const count = cluster.requests.length;
      await waitMinutes(1);
      expect(cluster.requests.length).toBe(count);
    });
  });

  test('respects its rate and object count, and signs its requests', async () => {
    await runSimulation(15, async ({ cluster, start, waitMinutes }) => {
      const { canary } = start({ rate: 2, objects: 3, accessKey: { id: 'id', secret: 'secret' } });
      await waitMinutes(10);
      canary.stop();
      // The other requests are parts of these operations, or belong to audits.
      const operations = cluster.requests.filter(({ url }) => /\/\d(\?uploads=)?$/.test(url));
      expect(operations.length).toBeGreaterThan(900);
      expect(operations.length).toBeLessThanOrEqual(1200);
      expect(new Set(operations.map(({ url }) => new URL(url).pathname)).size).toBe(3);
      expect(new Set(operations.map(({ url }) => new URL(url).host))).toEqual(new Set(['a', 'b']));
      expect(cluster.requests.every(({ headers }) => headers['authorization']?.includes('Credential=id/'))).toBe(true);
    });
  });

  test('initializes all metrics and label sets at startup', async () => {
    await runSimulation(16, async ({ start }) => {
      const { canary, meter } = start();
      const text = await meter.text();
      for (const line of [
        'dht_canary_lost_objects_total 0',
        'dht_canary_stale_reads_total 0',
        'dht_canary_corrupt_objects_total 0',
        'dht_canary_resurrected_objects_total 0',
        'dht_canary_operations_total{op="put",result="unknown"} 0',
        'dht_canary_operation_duration_seconds_count{op="get"} 0',
      ])
        expect(text).toContain(`${line}\n`);
      canary.stop();
    });
  });

  test('exits when cleanup deletes its state, and cleanup keeps the objects of others', async () => {
    await runSimulation(17, async ({ simulation, cluster, start, waitMinutes }) => {
      const foreign = ['other', 'canary/1.jpg', 'canary/other/0', 'canary/../payroll/a'];
      for (const key of foreign) cluster.objects.set(key, { body: Buffer.from('x'), etag: '"x"' });
      const { canary } = start();
      await waitMinutes(2);
      const deps = { http: cluster, random: simulation.random.fork('clean'), clock: simulation.clock };
      const cleanUp = (bucket: string): Promise<unknown> =>
        cleanUpBucket(new S3Requests(deps, OPTIONS, bucket), 'canary/');
      expect(await cleanUp('dht-canary-state')).toEqual({ kind: 'clean', removed: 1 });
      expect(await canary.whenStopped).toBe('superseded');
      await waitMinutes(1);
      await cleanUp(OPTIONS.bucket);
      expect([...cluster.objects.keys()]).toEqual(foreign);
      expect(canary.findings.lost).toBe(0);
    });
  });
});
