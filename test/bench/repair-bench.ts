/**
 * From the loss of a node to full redundancy: a ring of five on loopback is filled, one node is killed for good, its
 * disk too, and the others take it out after OUT_AFTER_SECONDS by themselves. Measured until every arc has all its
 * copies again, which is then checked with a sample of names. What counts in the end is bytes copied a second while
 * copying: the wait before it is a setting.
 *
 *   npm run bench -- repair --gib 10
 *
 * All nodes share one disk and the cores of one machine here, and clients are quiet meanwhile.
 */
import { rm } from 'node:fs/promises';
import path from 'node:path';
import { RealRing, until, type RealNode } from '../support/real-ring.ts';
import { copiedBytes, fill, lack, objectsOf, untilPolled } from './filled-ring.ts';
import type { Report } from './report.ts';

const NODES = 5;
const OUT_AFTER_SECONDS = 5;
const GIB = 2 ** 30;
const SAMPLE = 300;
const REPAIR_MS_MAX = 3 * 3600 * 1000;
export async function runRepairBench(report: Report, { gib }: { readonly gib: number }): Promise<void> {
  const ring = await RealRing.create({ isBuilt: true, flags: ['--out-after', String(OUT_AFTER_SECONDS)] });
  try {
    const founder = await ring.startNew([]);
    for (let i = 1; i < NODES; i++) await ring.startNew([founder]);
    await until(async () => (await lack(ring.nodes, NODES)) === null, 60_000, 'the ring is whole');

    const objects = objectsOf(gib * GIB);
    const filledAt = performance.now();
    const stored = await fill(ring.nodes, objects);
    report({
      what: `repair: filled with ${gib} GiB, ${objects.length} objects, MB/s`,
      perSecond: stored / 1e6 / seconds(filledAt),
    });

    const victim = ring.nodes[NODES - 1] as RealNode;
    const others = ring.nodes.filter((node) => node !== victim);
    const movedBefore = await copiedBytes(others);
    const killedAt = performance.now();
    victim.kill('SIGKILL');
    await victim.exited;
    await rm(path.join(ring.directory, 'data', `localhost_${victim.port}`), { recursive: true });
    await until(
      async () => (await founder.ring()).members.length < NODES || (await founder.ring()).phase === 'moving',
      REPAIR_MS_MAX,
      'the dead node is taken out',
    );
    const begunAt = performance.now();
    const noticeSeconds = seconds(killedAt);
    await untilPolled(async () => (await lack(others, NODES - 1)) === null, REPAIR_MS_MAX);
    const copySeconds = seconds(begunAt);
    const moved = (await copiedBytes(others)) - movedBefore;
    report({
      what: `repair: seconds from the kill until copying begins (out-after ${OUT_AFTER_SECONDS} s)`,
      perSecond: noticeSeconds,
    });
    report({ what: 'repair: seconds from the kill to full redundancy', perSecond: seconds(killedAt) });
    report({ what: 'repair: GiB copied', perSecond: moved / GIB });
    report({ what: 'repair: MB/s while copying', perSecond: moved / 1e6 / copySeconds });
    report({
      what: `repair: names of ${SAMPLE} that lack a copy (has to be 0)`,
      perSecond: await lackingCopies(
        others,
        objects.map(({ name }) => name),
      ),
    });
  } finally {
    await ring.stop();
  }
}

/** How many names of a sample lack a durable copy at one of their replicas. */
async function lackingCopies(nodes: readonly RealNode[], names: readonly string[]): Promise<number> {
  let lacking = 0;
  const step = Math.max(1, Math.floor(names.length / SAMPLE));
  for (let i = 0; i < names.length; i += step) {
    const { preferenceList } = await (nodes[i % nodes.length] as RealNode).explain(names[i] ?? '');
    const versions = new Set(
      preferenceList.map(({ holds }) => (holds?.durable === true && holds.sha256 !== null ? holds.version : null)),
    );
    if (preferenceList.length < 3 || versions.size !== 1 || versions.has(null)) lacking += 1;
  }
  return lacking;
}

const seconds = (since: number): number => (performance.now() - since) / 1000;
