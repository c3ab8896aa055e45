import { describe, expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../src/common/domain/bodies/body-limits.ts';
import { scaled } from '../../support/long-run.ts';
import { addRun, NO_TOTALS, findCoverageGaps } from '../harness/swarm-summary.ts';
import type { FullNodeRunResult } from '../harness/full-node-run.ts';
import { FullNodeRun } from '../harness/full-node-run.ts';
import { drawRunScript, type OperationOptions } from '../harness/run-script.ts';
import type { InjectedBug } from './fake-node.ts';
import { MAX_INLINE_BYTES, FakeCluster } from './fake-node.ts';

const OPERATIONS: OperationOptions = {
  clients: 4,
  operationsPerClient: 30,
  thinkMsMax: 1400,
  bodies: { ...BODY_LIMITS, inlineBytesMax: MAX_INLINE_BYTES, chunkBytes: 8192, lagBytesMax: 16_384 },
  code: null,
};

function run(seed: number, bug: InjectedBug): Promise<FullNodeRunResult> {
  const cluster = new FakeCluster(bug);
  const faults = {
    removesLostNodes: false,
    initialNodesMin: 3,
    initialNodesMax: 5,
    durationMs: 20_000,
    extraFaultsMax: 8,
    // Liveness mode heals a majority of the nodes and requires that majority (the core) to make progress.
    livenessModeShare: bug === 'stuck layout' ? 1 : 0.2,
    disasterShare: 0,
  };
  return new FullNodeRun(cluster.startInstance, {
    simulation: { seed, linesMax: 0, durationMsMax: 600_000, eventsMax: 1_000_000 },
    disk: { capacityBytes: 2 ** 30, syncLatency: { minMs: 0.2, maxMs: 3 }, otherLatency: { minMs: 0, maxMs: 0 } },
    script: drawRunScript(seed, faults, OPERATIONS),
    workload: { durationMsMax: 60_000, attemptsMax: 6, inlineBytesMax: MAX_INLINE_BYTES, isCoded: false },
    bootMsMax: 30_000,
    quiesceMsMax: 60_000,
    convergeMsMax: 30_000,
    tombstoneGcTimeoutMs: null,
  }).run();
}

async function findFirstViolation(bug: InjectedBug, seedsMax: number): Promise<string> {
  for (let seed = 1; seed <= seedsMax; seed++) {
    const { violations } = await run(seed, bug);
    if (violations[0] !== undefined) return violations[0];
  }
  return `none in ${seedsMax} seeds`;
}

describe('FullNodeRun with fake nodes', () => {
  test('reports no violations for a correct store and injects every fault kind', async () => {
    let totals = NO_TOTALS;
    for (let seed = 1; seed <= scaled(30, 80); seed++) {
      const result = await run(seed, 'none');
      expect({ seed, violations: result.violations }).toEqual({ seed, violations: [] });
      totals = addRun(totals, result);
    }
    // These faults do not apply, because fake nodes have no frames, data files, rebalancing or automatic removal.
    expect(
      findCoverageGaps(totals).filter(
        (name) =>
          !name.startsWith('index ') &&
          ![
            'repeat',
            'body-corruption',
            'log-corruption',
            'log-crash',
            'log-kill',
            'wipe-during-rebalance',
            'loss',
          ].includes(name),
      ),
    ).toEqual([]);
  });

  test('produces the same trace digest for the same seed', async () => {
    const first = await run(3, 'none');
    expect(await run(3, 'none')).toEqual(first);
    expect((await run(4, 'none')).digest).not.toBe(first.digest);
  });

  test.each([
    ['stale read', /not linearizable|holds/],
    ['lost write', /at the end|not linearizable|did not list/],
    ['leaked timer', /leaked resources on shutdown: 1 x timer/],
    ['wrong pointer', /reports predecessor/],
    ['two layouts', /two layouts of epoch/],
    ['mixed versions', /reading \d+ bytes .* returned different bytes/],
    ['partial upload stored', /aborted upload .* ended as stored|that was never written/],
    ['unlisted key', /did not list "a\/file 1"/],
    ['listed twice', /out of order|does not terminate/],
    ['listed by UTF-16', /out of order/],
    ['stuck layout', /the core made no progress within 60000 ms: node:\d+ is not a member/],
  ] as const)('detects an injected bug: %s', async (bug, message) => {
    expect(await findFirstViolation(bug, 30)).toMatch(message);
  });
});
