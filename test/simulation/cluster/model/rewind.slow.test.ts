/**
 * Rewinds on full nodes, with concurrent writers, skewed clocks, and crashes after which the rewind is resumed through
 * another node. Invariants: a write that was sent after the start stays current, every other key returns to its earlier
 * state with one added version, and no version disappears.
 */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { runRewind } from '../../../support/rewind.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { BUCKET, buildPut } from '../../../support/store-fixture.ts';
import { ProcessClock } from '../../harness/process-clock.ts';
import { ProcessGate } from '../../harness/process-gate.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SimRandom } from '../../harness/sim-random.ts';
import { Fixture } from '../model-fixture.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const KEYS = Array.from({ length: 12 }, (_, i) => `key${i}`);
const YEAR_MS = 365 * 86_400_000;
/** Long enough for every node to compare its clock. */
const ROUND_MS = 12_000;

const getGoodBody = (key: string): string => (key === 'key0' ? 'large'.repeat(30_000) : `good ${key}`);

/** Returns a function that returns the model of a node's current process, with the cache that it has built up. */
function connect(scenario: Scenario): (node: SimNode) => ObjectModel {
  const models = new Map<object, ObjectModel>();
  return (node) => {
    const { objects: registers, clusterTime } = scenario.getInstance(node).service as DhtNode;
    const clock = new ProcessClock(scenario.sim.clock, new ProcessGate(scenario.sim.clock), node.skew);
    const model =
      models.get(registers) ?? createTestObjectStore(new MemoryObjects(), node.name, clock, { registers, clusterTime });
    models.set(registers, model);
    return model;
  };
}

function ignoreOutage(error: unknown): null {
  if (error instanceof DhtError) return null;
  throw error;
}

test.each([
  [1, [900, 0, -900]],
  [2, [YEAR_MS, 0, -500]],
  [3, [0, 800, -YEAR_MS]],
])('seed %i, with clocks that are off by %j ms', async (seed, skews) => {
  await runOnThreeNodes(async (scenario, nodes) => {
    const random = new SimRandom(`rewind ${seed}`);
    const getModel = connect(scenario);
    const pickNode = (): SimNode => {
      const running = nodes.filter((node) => node.instance() !== null);
      return assertDefined(running[random.intBelow(running.length)], 'a node');
    };
    const put = (key: string, body: string, node = pickNode()): Promise<unknown> =>
      getModel(node).objects.put(authorizeOwner(BUCKET, key), buildPut(body));
    const listVersions = async (): Promise<string[]> => {
      const page = { prefix: '', delimiter: null, limit: 1000, after: null };
      const { versions } = await getModel(nodes[0]).listings.listVersions(authorizeOwner(BUCKET, ''), page);
      return versions.map(({ key, version }) => `${key} ${version.id}`);
    };
    nodes.forEach((node, i) => (node.skew.skewMs = skews[i] ?? 0));
    await scenario.sleep(ROUND_MS);
    await getModel(nodes[0]).buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true);
    await Promise.all(KEYS.map((key) => put(key, getGoodBody(key))));
    await scenario.sleep(6_000);
    const toMs = scenario.sim.clock.wallNow() - 3_000;
    await Promise.all(KEYS.map((key) => put(key, 'bad')));
    await scenario.sleep(3_000);
    const before = await listVersions();

    const start = await getModel(nodes[0]).rewinds.start(await getModel(nodes[0]).buckets.get(BUCKET));
    /** The bodies that each written key may have in the end. */
    const allowed = new Map<string, string[]>();
    const write = async (key: string, node = pickNode()): Promise<void> => {
      allowed.set(key, ['later', getGoodBody(key)]);
      if ((await put(key, 'later', node).catch(ignoreOutage)) !== null) allowed.set(key, ['later']);
    };
    // A majority of the clocks goes back, so the next writes are dated before the start.
    for (const node of nodes.slice(1)) node.skew.skewMs -= 6_000;
    await write('key1', nodes[2]);

    for (const [round, node] of nodes.entries()) {
      const pace = (): Promise<void> => scenario.sleep(random.intBelow(200));
      // A request to a crashed node never returns.
      void runRewind(getModel(node), { toMs, start, pace }).catch(ignoreOutage);
      for (const key of KEYS.slice(2 + 2 * round, 4 + 2 * round))
        void scenario.sleep(random.intBelow(100)).then(() => write(key));
      await scenario.sleep(40 + random.intBelow(100));
      node.crash();
      await scenario.sleep(3_000);
      node.start();
      await scenario.waitUntilQuiescent();
    }

    const results = await runRewind(getModel(pickNode()), { toMs, start });
    expect(results.filter(({ error }) => error !== undefined)).toEqual([]);
    const fixture = new Fixture(scenario, nodes[1]);
    for (const key of KEYS) expect(allowed.get(key) ?? [getGoodBody(key)]).toContain(await fixture.read(key));
    const after = await listVersions();
    expect(after).toEqual(expect.arrayContaining(before));
    for (const key of KEYS.filter((candidate) => !allowed.has(candidate)))
      expect(after.filter((entry) => entry.startsWith(`${key} `))).toHaveLength(3);
  });
});
