/** Every replica returns the space of deleted objects without further writes, and then stops writing (I40). */
import { expect, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { scaled } from '../../../support/long-run.ts';
import { KEY_BITS, Scenario } from '../../../support/scenario.ts';
import { tombstone } from '../../../unit/storage/store-fixture.ts';
import { findUnsettledLogs } from '../../harness/checkers/log-space.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { pick, SimRandom } from '../../harness/sim-random.ts';
import { SMALL_CACHES } from '../../harness/sim-tuning.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

const BODY_BYTES = 8_000;
const SEGMENT_BYTES = 2 ** 16;
const RETENTION_MS = 20_000;
const NAMES = Array.from({ length: 200 }, (_, n) => `file ${n}`);

const makeBody = (name: string): string => name.padEnd(BODY_BYTES, '.');

function createScenario(): Scenario {
  const { store, shardSweeper } = NODE_TUNING;
  // A round takes seconds, so that crashes interrupt it.
  const maintenance = {
    ...store.maintenance,
    checkpointBytes: 4 * SEGMENT_BYTES,
    bytesPerSecond: 2 ** 20,
    settleMs: 100,
  };
  const space = { ...store.space, ballastBytes: 0 };
  return new Scenario(ALL_RULES, {
    store: { ...store, ...SMALL_CACHES, segmentBytes: SEGMENT_BYTES, maintenance, space },
    shardSweeper: { ...shardSweeper, retentionMs: RETENTION_MS },
  });
}

/** Returns a function that gives the fewest bytes that any node has freed since. */
async function fill(scenario: Scenario, nodes: readonly SimNode[]): Promise<() => number> {
  for (const name of NAMES) await scenario.put(assertDefined(nodes[0], 'node'), name, makeBody(name));
  await scenario.sleep(1_000);
  const samples = nodes.map(({ disk }) => ({ disk, usedBytes: disk.usedBytes() }));
  return () => Math.min(...samples.map(({ disk, usedBytes }) => usedBytes - disk.usedBytes()));
}

test.each(scaled([1, 2], [1, 2, 3, 4, 5, 6]))('deleted bytes return despite crashes (seed %i)', (seed) => {
  const random = new SimRandom(`seed ${seed}`);
  const steps: Parameters<typeof runOnNodes>[1] = async (scenario, nodes) => {
    const measureFreedBytes = await fill(scenario, nodes);
    const deleted = NAMES.filter(() => random.intBelow(4 * seed) > 0 || seed === 1);
    for (const name of deleted) await scenario.remove(pick(random, nodes), name);
    for (let crashes = 0; crashes < 4; crashes++) {
      await scenario.sleep(random.intBelow(1_500));
      const victim = pick(random, nodes);
      victim.crash();
      victim.start();
      await scenario.waitUntilQuiescent();
    }
    await scenario.sleep(10_000);
    expect(measureFreedBytes()).toBeGreaterThan(0.9 * deleted.length * BODY_BYTES - SEGMENT_BYTES);
    expect(findUnsettledLogs(nodes)).toEqual([]);
    for (const name of NAMES)
      expect(await scenario.get(pick(random, nodes), name)).toBe(deleted.includes(name) ? null : makeBody(name));
  };
  return runOnNodes(seed % 2 === 0 ? 1 : 3, steps, createScenario());
});

test('bytes that a snapshot restore may need return when their pins end, and not before', () =>
  runOnThreeNodes(async (scenario, nodes) => {
    const measureFreedBytes = await fill(scenario, nodes);
    const emptied = NAMES.filter((_, n) => n % 3 !== 0);
    for (const name of emptied) await scenario.put(nodes[0], name, '');
    await scenario.sleep(RETENTION_MS / 2);
    expect(measureFreedBytes()).toBeLessThanOrEqual(0);
    await scenario.sleep(RETENTION_MS);
    expect(measureFreedBytes()).toBeGreaterThan(0.9 * emptied.length * BODY_BYTES - SEGMENT_BYTES);
    expect(findUnsettledLogs(nodes)).toEqual([]);
  }, createScenario()));

test('tombstone GC purges 5,000 keys per second', () => {
  const count = 20_000;
  const tombstoneGc = { ...NODE_TUNING.tombstoneGc, ageMs: 0, minSinceAcceptMs: 0, passDurationMs: 100 };
  return runOnThreeNodes(
    async (scenario, nodes) => {
      const stores = nodes.map((node) => scenario.getInstance(node).store);
      await scenario.put(nodes[0], 'file', 'x');
      await scenario.sleep(100);
      const { accepted } = assertDefined(peek(stores[0])?.getSummary(objectKey('file', KEY_BITS)), 'record');
      // The register checker samples only the first keys, and would miss this one among the tombstones.
      await scenario.remove(nodes[0], 'file');
      await scenario.sleep(3_000);
      for (const store of stores)
        for (let n = 0; n < count; n++)
          void store.registers.accept(objectKey(`${n}`, KEY_BITS), `${n}`, accepted, tombstone(accepted));
      await scenario.sleep(count / 5);
      expect(stores.map((store) => store.totals().tombstones)).toEqual([0, 0, 0]);
    },
    new Scenario(ALL_RULES, { tombstoneGc }),
  );
});
