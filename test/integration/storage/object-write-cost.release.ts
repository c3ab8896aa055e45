/**
 * Measures V8 garbage collections and fsyncs per object. Uses counts, not timings, so machine speed does not matter.
 */
import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { RealCluster, type RealNode } from '../../support/real-cluster.ts';
import type { GcAndSyncCounts } from './instrumented-node.ts';

const LARGE_OBJECT_COUNT = 4;
const BODY = randomBytes(64 * 2 ** 20);
/**
 * Limit on major GCs per large object, as [coordinator, replica]. V8 counts buffer memory toward GC pressure, so each
 * node would run ten or more if buffers were not freed explicitly.
 */
const MAX_MAJOR_GCS = [4, 8];
/** Limit on fsyncs per large object, including those of node startup. */
const MAX_SYNCS = 40;

const SMALL_OBJECT_COUNT = 1000;
/**
 * Limit on minor GCs for startup plus a PUT and GET of every small object. Three times the count on an idle
 * machine, because a loaded one needs twice as many.
 */
const MAX_MINOR_GCS = 120;

/** Runs `work` against the first node of a two-node cluster and returns the GC and fsync counts of both nodes. */
async function measureCounts(work: (node: RealNode) => Promise<void>): Promise<readonly GcAndSyncCounts[]> {
  const cluster = await RealCluster.create();
  try {
    const countsFile = (i: number): string => path.join(cluster.directory, `counts-${i}`);
    for (let i = 0; i < 2; i++) {
      const node = await cluster.add();
      const seeds = cluster.nodes.slice(0, i).flatMap((seed) => ['--join', seed.name]);
      cluster.start(node, seeds, path.join(import.meta.dirname, 'instrumented-node.ts'), {
        COUNTS_FILE: countsFile(i),
      });
      await cluster.waitUntilReady(node);
    }
    await cluster.waitUntilStable();
    await work(cluster.nodes[0] as RealNode);
    for (const node of cluster.nodes) node.kill('SIGTERM');
    await Promise.all(cluster.nodes.map((node) => node.exited));
    return await Promise.all(
      cluster.nodes.map(async (_, i) => JSON.parse(await readFile(countsFile(i), 'utf8')) as GcAndSyncCounts),
    );
  } finally {
    await cluster.stop();
  }
}

test('a 64 MiB PUT causes few major GCs and fsyncs on each node', async () => {
  const counts = await measureCounts(async (node) => {
    for (let i = 0; i < LARGE_OBJECT_COUNT; i++)
      expect((await fetch(node.objectUrl(`large-${i}`), { method: 'PUT', body: BODY })).status).toBe(201);
  });
  for (const [i, { majorGcs, syncs }] of counts.entries()) {
    expect(majorGcs / LARGE_OBJECT_COUNT).toBeLessThan(MAX_MAJOR_GCS[i] ?? 0);
    expect(syncs / LARGE_OBJECT_COUNT).toBeLessThan(MAX_SYNCS);
    expect(syncs).toBeGreaterThan(0);
  }
}, 60_000);

test('a 4 KiB PUT causes one fsync and few allocations on each node', async () => {
  const body = BODY.subarray(0, 4096);
  const counts = await measureCounts(async (node) => {
    for (let i = 0; i < SMALL_OBJECT_COUNT; i++) {
      await (await fetch(node.objectUrl(`small-${i}`), { method: 'PUT', body })).text();
      expect(body.equals(await (await fetch(node.objectUrl(`small-${i}`))).bytes())).toBe(true);
    }
  });
  for (const { minorGcs, syncs } of counts) {
    expect(syncs / SMALL_OBJECT_COUNT).toBeGreaterThanOrEqual(1);
    expect(syncs / SMALL_OBJECT_COUNT).toBeLessThan(1.5);
    expect(minorGcs).toBeLessThan(MAX_MINOR_GCS);
  }
}, 120_000);
