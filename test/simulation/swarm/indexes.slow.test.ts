import { expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { INDEX_EVENTS } from '../harness/checkers/indexes.ts';
import { runComponent, type ComponentRun } from '../harness/component-swarm.ts';
import { INDEX_FAULTS } from '../harness/index-damage.ts';
import { createCaseRun, seedToCase } from '../harness/swarm-run.ts';
import { grow, ServerRun } from '../servers/server-run.ts';

/** Has index faults. */
const SEED = 2;
const WITH_FAULTS = [...INDEX_EVENTS, ...INDEX_FAULTS];

async function runSwarm(): Promise<ComponentRun> {
  const runCase = seedToCase(SEED, []);
  const setup = { ...runCase.setup, hasIndexFaults: true };
  const { violations, counts } = await createCaseRun({ ...runCase, setup }, 0).run();
  return { violation: violations[0] ?? null, counts: Object.fromEntries(counts) };
}

async function runServers(): Promise<ComponentRun> {
  const run = new ServerRun(SEED);
  return { violation: await run.run(grow), counts: run.indexes.counts };
}

const WORKLOADS: [string, () => Promise<ComponentRun>, readonly string[]][] = [
  ['swarm', runSwarm, WITH_FAULTS],
  ['damage', () => runComponent('damage', SEED), [...WITH_FAULTS, 'index repairedBlocks']],
  ['s3-ring', () => runComponent('s3-ring', SEED), WITH_FAULTS],
  ['restore', () => runComponent('restore', SEED), WITH_FAULTS],
  ['hosts', () => runComponent('hosts', SEED), INDEX_EVENTS],
  ['sessions', () => runComponent('sessions', SEED), INDEX_EVENTS],
  ['servers', runServers, INDEX_EVENTS],
];

test.each(WORKLOADS.slice(0, scaled(3, Infinity)))(
  'the %s workload flushes, merges and evicts',
  async (_, run, events) => {
    const { violation, counts } = await run();
    expect(violation).toBeNull();
    expect(events.filter((event) => (counts[event] ?? 0) === 0)).toEqual([]);
  },
  120_000,
);
