/**
 * A node joins a ring of three that has data, while clients read and write small objects at a steady pace: how fast it
 * gets its share, against the disk, and what the clients notice. Then another one joins while there are no clients.
 *
 *   npm run bench -- join --gib 2
 *
 * All nodes and the clients share one disk and the cores of one machine here.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { RealRing, until, type RealNode } from '../support/real-ring.ts';
import { copiedBytes, fill, lack, objectsOf, untilPolled } from './filled-ring.ts';
import { runLoad, type LoadResult } from './http-load.ts';
import { writePlainFiles } from './large-files.ts';
import type { Report } from './report.ts';
import { getRequest, putRequest } from './small-objects.ts';

const MEMBERS = 3;
const GIB = 2 ** 30;
const JOIN_MS_MAX = 3600 * 1000;
const CLIENTS = 8;
const PAUSE_MS = 40;
const QUIET_SECONDS = 8;
const PLAIN_SECONDS = 3;
const PLAIN_COPIES = 3;
/** Nodes give way to clients for 20 s after their last request. */
const CLIENTS_FORGOTTEN_MS = 30_000;
const NAMES = 300;

export async function runJoinBench(report: Report, { gib }: { readonly gib: number }): Promise<void> {
  const ring = await RealRing.create({ isBuilt: true });
  try {
    const founder = await ring.startNew([]);
    for (let i = 1; i < MEMBERS; i++) await ring.startNew([founder]);
    const members = [...ring.nodes];
    await until(async () => (await lack(members, MEMBERS)) === null, 60_000, 'the ring is whole');
    await fill(members, objectsOf(gib * GIB));
    const plain = await writePlainFiles(PLAIN_SECONDS);
    const diskRate = plain.megabytesPerSecond * PLAIN_COPIES;
    report({ what: 'join: the disk, written and synced, MB/s', perSecond: diskRate });

    const targets = members.map(({ httpPort }) => ({ port: httpPort }));
    const get = getRequest(NAMES);
    const clients = (seconds: number): Promise<LoadResult> =>
      runLoad(targets, {
        concurrency: CLIENTS,
        seconds,
        pauseMs: PAUSE_MS,
        request: (i) => (i % 2 === 0 ? putRequest((i / 2) % NAMES) : get(((i - 1) / 2) % NAMES)),
        expectStatus: [200, 201],
      });
    // The first round creates the objects and warms the nodes up.
    await runLoad(targets, { concurrency: 1, seconds: 3, request: (i) => putRequest(i % NAMES), expectStatus: [201] });
    await clients(QUIET_SECONDS / 2);
    const quiet = await clients(QUIET_SECONDS);
    report({ what: 'join: clients before it, a second', ...quiet });

    const rounds: LoadResult[] = [];
    let isWhole = false;
    const served = (async () => {
      while (!isWhole) rounds.push(await clients(1));
    })();
    const rate = await joinRate(ring, founder);
    isWhole = true;
    await served;
    report({ what: 'join: MB/s to the new node', perSecond: rate, ratioToRaw: rate / diskRate });
    const during = slowest(rounds);
    report({ what: 'join: clients in its slowest second', ...during });
    const medians = rounds.map(({ p50Ms }) => p50Ms).sort((a, b) => a - b);
    report({
      what: 'join: median latency of clients, during / before',
      perSecond: (medians[Math.floor(medians.length / 2)] ?? NaN) / quiet.p50Ms,
    });
    await sleep(CLIENTS_FORGOTTEN_MS);
    const alone = await joinRate(ring, founder);
    report({ what: 'join: MB/s to a new node, without clients', perSecond: alone, ratioToRaw: alone / diskRate });
  } finally {
    await ring.stop();
  }
}

/** Starts a node: MB/s of what it copies, from its start until the ring has all copies. */
async function joinRate(ring: RealRing, seed: RealNode): Promise<number> {
  const begunAt = performance.now();
  const joined = await ring.startNew([seed]);
  // Only the new node is asked while it copies: to ask all of them would be more load than the clients are.
  await untilPolled(async () => (await joined.view()).progress === null, JOIN_MS_MAX);
  await untilPolled(async () => (await lack(ring.nodes, ring.nodes.length)) === null, JOIN_MS_MAX);
  const seconds = (performance.now() - begunAt) / 1000;
  return (await copiedBytes([joined])) / 1e6 / seconds;
}

function slowest(rounds: readonly LoadResult[]): LoadResult {
  return rounds.reduce((a, b) => (b.p50Ms > a.p50Ms ? b : a));
}
