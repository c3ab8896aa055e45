/** What files cost a node, counted instead of timed: the same on a slow machine and on a fast one. */
import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { RealRing, type RealNode } from '../support/real-ring.ts';
import type { Counts } from './counting-node.ts';

const FILES = 4;
const BODY = randomBytes(64 * 2 ** 20);
/**
 * For a file, on the node that takes it and on the one that gets a copy. V8 weighs the bytes of buffers as heap: where
 * they aren't freed by hand, both collect all garbage ten times and more.
 */
const COLLECTIONS_MAX = [4, 8];
/** For a file; each node's start counts too. */
const SYNCS_MAX = 40;

const SMALL_FILES = 1000;
/** For all of them, put and got, and the node's start: twice what it takes. */
const SCAVENGES_MAX = 60;

/** What each node of a ring of two counts while the work is done through the first. */
async function countsOf(work: (node: RealNode) => Promise<void>): Promise<readonly Counts[]> {
  const ring = await RealRing.create();
  try {
    const countsFile = (i: number): string => path.join(ring.directory, `counts-${i}`);
    for (let i = 0; i < 2; i++) {
      const node = await ring.add();
      const seeds = ring.nodes.slice(0, i).flatMap((seed) => ['--join', seed.name]);
      ring.start(node, seeds, path.join(import.meta.dirname, 'counting-node.ts'), { COUNTS_FILE: countsFile(i) });
      await ring.untilReady(node);
    }
    await ring.untilStable();
    await work(ring.nodes[0] as RealNode);
    for (const node of ring.nodes) node.kill('SIGTERM');
    await Promise.all(ring.nodes.map((node) => node.exited));
    return await Promise.all(
      ring.nodes.map(async (_, i) => JSON.parse(await readFile(countsFile(i), 'utf8')) as Counts),
    );
  } finally {
    await ring.stop();
  }
}

test('64 MiB cost each node few collections of the whole heap, and few waits for its disk', async () => {
  const counts = await countsOf(async (node) => {
    for (let i = 0; i < FILES; i++)
      expect((await fetch(node.objectUrl(`large-${i}`), { method: 'PUT', body: BODY })).status).toBe(201);
  });
  for (const [i, { collections, syncs }] of counts.entries()) {
    expect(collections / FILES).toBeLessThan(COLLECTIONS_MAX[i] ?? 0);
    expect(syncs / FILES).toBeLessThan(SYNCS_MAX);
    expect(syncs).toBeGreaterThan(0);
  }
}, 60_000);

test('4 KiB cost each node one wait for its disk, and little garbage', async () => {
  const body = BODY.subarray(0, 4096);
  const counts = await countsOf(async (node) => {
    for (let i = 0; i < SMALL_FILES; i++) {
      await (await fetch(node.objectUrl(`small-${i}`), { method: 'PUT', body })).text();
      expect(body.equals(await (await fetch(node.objectUrl(`small-${i}`))).bytes())).toBe(true);
    }
  });
  for (const { scavenges, syncs } of counts) {
    expect(syncs / SMALL_FILES).toBeGreaterThanOrEqual(1);
    expect(syncs / SMALL_FILES).toBeLessThan(1.5);
    expect(scavenges).toBeLessThan(SCAVENGES_MAX);
  }
}, 120_000);
