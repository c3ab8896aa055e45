/** A lost version gets a new body ID when it becomes noncurrent (protocol#lost-bodies). */
import { expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { authorizeOwner } from '../../support/object-model-factory.ts';
import { Scenario } from '../../support/scenario.ts';
import { BUCKET } from '../../support/store-fixture.ts';
import { Fixture } from '../cluster/model-fixture.ts';
import { findGarbage } from '../harness/checkers/orphaned-files.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { FAST_SWEEPERS, SIM_BODIES } from '../harness/sim-tuning.ts';

const MARKER = 'the bytes that get damaged';
const TEXTS = { shards: generateText('x'), copies: generateText('x') + MARKER, 'inline copies': MARKER };
const DATA_LOST = 'DHT_ERR_DATA_LOST';
const TUNING = { ...FAST_SWEEPERS, bodies: { ...SIM_BODIES, lingerMs: 1_000 } };

type Kind = keyof typeof TEXTS;

async function waitUntilStable({ sim }: Scenario, members: readonly SimNode[]): Promise<void> {
  const isStable = (node: SimNode): boolean => {
    const layout = node.instance()?.layout();
    return layout?.phase === 'stable' && layout.members.length === members.length;
  };
  expect(await sim.waitUntil(() => members.every(isStable), 240_000, 50)).toBe(true);
}

async function damageCopy(scenario: Scenario, node: SimNode): Promise<void> {
  node.expectLostBodies();
  for (const [path, bytes] of node.disk.snapshot())
    for (let at = bytes.indexOf(MARKER); at >= 0; at = bytes.indexOf(MARKER, at + 1)) node.disk.flipBit(path, at, 0);
  // The caches would repair it.
  node.crash();
  node.start();
  await scenario.sleep(2_000);
}

/**
 * Loses the versions in a forced recovery, overwrites them, and starts a node that can complete them. It rejoins as a
 * replica of some of the keys. Returns the versions that are still unreadable.
 */
async function returnAfterOverwrite(kind: Kind, rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario =
    kind === 'shards'
      ? new CodedScenario('2+1', { rules, tuning: TUNING })
      : new Scenario({ ...ALL_RULES, ...rules }, TUNING);
  const unreadable: string[] = [];
  const violations = await scenario.run(async () => {
    const nodes = await scenario.bootstrap(['node:1', 'node:2', 'node:3']);
    const [survivor, returning, lost] = nodes as [SimNode, SimNode, SimNode];
    const fixture = await new Fixture(scenario, survivor).createBucket('enabled');
    const versions = new Map<string, string>();
    for (const key of 'abcdef') versions.set(key, await fixture.put(key, TEXTS[kind]));
    await fixture.put('last', 'so that the damage is not in the last batch of the log');
    await scenario.sleep(1_000);
    returning.crash();
    lost.destroyPermanently();
    await scenario.sleep(12_000);
    await scenario.getInstance(survivor).service.recover(true);
    await waitUntilStable(scenario, [survivor]);
    if (kind !== 'shards') await damageCopy(scenario, survivor);
    const members = [survivor, ...['node:4', 'node:5'].map((name) => scenario.addNode(name, [survivor.name], 1))];
    for (const node of members) node.expectLostBodies();
    await waitUntilStable(scenario, members);
    for (const [key, version] of versions) {
      await fixture.put(key, 'newer');
      expect(await fixture.read(key, version)).toBe(DATA_LOST);
    }
    await scenario.sleep(3_000);

    returning.start();
    await waitUntilStable(scenario, [...members, returning]);
    const isReplica = (key: string): boolean =>
      scenario.findReplicas(`${BUCKET}/${key}`, survivor).includes(returning.name);
    expect(new Set([...versions.keys()].map(isReplica)).size).toBe(2);
    await scenario.sleep(30_000);
    for (const [key, version] of versions) if ((await fixture.read(key, version)) !== TEXTS[kind]) unreadable.push(key);
    if (unreadable.length === 0) expect(findGarbage(scenario.cluster.nodes())).toEqual([]);
  });
  expect(violations.filter((violation) => !violation.startsWith('I33'))).toEqual([]);
  return unreadable;
}

test.each(Object.keys(TEXTS) as Kind[])('a returning node completes lost noncurrent versions (%s)', async (kind) => {
  expect(await returnAfterOverwrite(kind, {})).toEqual([]);
});

test('without keepLinked, it deletes their shards instead', async () => {
  expect(await returnAfterOverwrite('shards', { keepLinked: false })).not.toEqual([]);
});

test('a lost version does not delay a leave, although another record of its key has changed', async () => {
  const scenario = new CodedScenario('2+1', { tuning: TUNING });
  const violations = await scenario.run(async () => {
    const nodes = await scenario.bootstrap(['node:1', 'node:2', 'node:3', 'node:4']);
    const name = `${BUCKET}/a`;
    const [first, second, leaving] = scenario.listReplicas(name) as [SimNode, SimNode, SimNode];
    const fixture = await new Fixture(scenario, first).createBucket('enabled');
    const version = await fixture.put('a', generateText('lost'));
    await fixture.put('a', generateText('intact'));
    await scenario.waitUntilSwept();
    for (const node of nodes) node.expectLostBodies();
    for (const node of [first, second]) {
      const { bodyId } = scenario.getSummary(node, name) ?? {};
      for (const shard of scenario.listShards(node)) if (shard.bodyId !== bodyId) node.disk.flipBit(shard.path, 0, 0);
    }
    expect(await fixture.read('a', version)).toBe(DATA_LOST);

    const hold = scenario.hold(({ kind }, from) => kind === 'receipts' && from === leaving.name);
    const leave = scenario.getInstance(leaving).service.leave();
    await waitUntilStable(
      scenario,
      nodes.filter((node) => node !== leaving),
    );
    const update = { event: 'ObjectTagging:Put', change: () => ({ tags: [['a', 'b']] }) as const } as const;
    await fixture.model.objects.updateProtection(authorizeOwner(BUCKET, 'a'), null, update);
    hold.drop();
    expect(await leave).toEqual({ kind: 'leaving' });
    expect(await scenario.sim.waitUntil(() => leaving.instance() === null, 30_000, 100)).toBe(true);
  });
  expect(violations.filter((violation) => !violation.startsWith('I33'))).toEqual([]);
});
