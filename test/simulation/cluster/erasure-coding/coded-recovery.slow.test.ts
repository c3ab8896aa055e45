/** `dht recover` on erasure-coded clusters (erasure-coding/recovery.md#forced-recovery). */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { commitBody, copyToRow, requireStaged } from '../../../support/staged-writes.ts';
import { findMissingShards } from '../../harness/checkers/shards.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

/** Time for every node to declare a failed peer down. */
const FAILURE_DETECTION_MS = 12_000;
const NAMES = ['a', 'b', 'c', 'd'];

/** Stores the objects, crashes all nodes but the first `survivorCount`, and runs the steps. */
async function run(
  code: string,
  survivorCount: number,
  steps: (scenario: CodedScenario, survivors: [SimNode, ...SimNode[]], lost: SimNode[]) => Promise<void>,
  { names = NAMES, checksShardCount = true } = {},
): Promise<void> {
  // A deleted file stays open for as long as a node takes to rejoin.
  const scenario = new CodedScenario(code, { tuning: { bodies: { ...SIM_BODIES, lingerMs: 10_000 } } });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [survivors, lost] = [nodes.slice(0, survivorCount) as [SimNode], nodes.slice(survivorCount)];
    await scenario.put(survivors[0], 'small', 'small');
    for (const name of names) await scenario.put(survivors[0], name, generateText(name));
    for (const name of names) await scenario.waitUntilComplete(name);
    for (const node of lost) node.crash();
    await scenario.sleep(FAILURE_DETECTION_MS);
    await steps(scenario, survivors, lost);
  });
  expect(violations.filter((violation) => checksShardCount || !violation.startsWith('I33'))).toEqual([]);
}

/** Returns the preview. */
async function recover(scenario: CodedScenario, survivors: readonly [SimNode, ...SimNode[]]): Promise<string> {
  const { service } = scenario.getInstance(survivors[0]);
  const preview = await service.recover(false);
  expect(await service.recover(true)).toMatchObject({ kind: 'recovered' });
  await waitUntilStable(scenario, survivors);
  return preview.kind === 'failed' ? preview.detail : '';
}

async function waitUntilStable({ sim }: CodedScenario, members: readonly SimNode[]): Promise<void> {
  const isStable = (node: SimNode): boolean => {
    const layout = node.instance()?.layout();
    return layout?.phase === 'stable' && layout.members.length === members.length;
  };
  expect(await sim.waitUntil(() => members.every(isStable), 240_000, 50)).toBe(true);
}

async function expectReadable(scenario: CodedScenario, node: SimNode): Promise<void> {
  for (const name of NAMES) expect(await scenario.get(node, name)).toBe(generateText(name));
}

async function expectLost(scenario: CodedScenario, node: SimNode): Promise<void> {
  expect(await scenario.get(node, 'small')).toBe('small');
  for (const name of NAMES) await expect(scenario.get(node, name)).rejects.toThrow('missing or corrupt');
}

test('2+2 recovers from two nodes, which keep their slots, and new nodes get the other shards', () =>
  run('2+2', 2, async (scenario, survivors, lost) => {
    const listShards = (): unknown[] => survivors.flatMap((node) => scenario.listShards(node).map(({ file }) => file));
    const shards = listShards();
    for (const node of lost) node.destroyPermanently();
    expect(await recover(scenario, survivors)).not.toContain('Too few shards');
    await expectReadable(scenario, survivors[0]);
    const members = [...survivors, scenario.join('node:5'), scenario.join('node:6')];
    await waitUntilStable(scenario, members);
    for (const name of NAMES) await scenario.waitUntilComplete(name);
    expect(listShards().every((file) => shards.includes(file))).toBe(true);
  }));

test('2+1 loses its large objects with one survivor, until a lost disk returns', () =>
  run('2+1', 1, async (scenario, survivors, [returning, lost]) => {
    const [survivor] = survivors;
    lost?.destroyPermanently();
    expect(await recover(scenario, survivors)).toMatch(/Too few shards survive for 100.0 %.*from 32 KiB/);
    await expectLost(scenario, survivor);
    const members = [survivor, scenario.join('node:4'), scenario.join('node:5')];
    await waitUntilStable(scenario, members);
    await scenario.sleep(5_000);
    await expectLost(scenario, survivor);
    expect(scenario.listShards(survivor)).toHaveLength(NAMES.length);

    returning?.start();
    await waitUntilStable(scenario, scenario.cluster.nodes());
    for (const name of NAMES) await scenario.waitUntilComplete(name);
    await expectReadable(scenario, survivor);
  }));

test('4+1 keeps a majority without two nodes, but gives up their shards only in a recovery', () =>
  run('4+1', 3, async (scenario, survivors) => {
    const [survivor] = survivors;
    await expect(scenario.get(survivor, 'a')).rejects.toThrow('too few replicas');
    expect(await recover(scenario, survivors)).toContain('Too few shards survive for 100.0 %');
    await expectLost(scenario, survivor);
    for (const node of survivors) expect(scenario.listShards(node)).toHaveLength(NAMES.length);
    expect(await scenario.put(survivor, 'a', generateText('new'))).toBe('stored');
    expect(await scenario.get(survivor, 'a')).toBe(generateText('new'));
  }));

test('4+2 completes its objects from two lost nodes that return one after the other', () =>
  run('4+2', 2, async (scenario, survivors, lost) => {
    await recover(scenario, survivors);
    const members = [...survivors];
    for (const node of lost.slice(2)) {
      node.start();
      members.push(node);
      await waitUntilStable(scenario, members);
    }
    // For one object, each of them now has the slot of the other's shard.
    await scenario.sleep(20_000);
    await expectReadable(scenario, survivors[0]);
    expect(findMissingShards(members)).toEqual([]);
  }));

test.each(['intact', 'damaged'])('a returning node does not take an old shard for its new one (%s footer)', (footer) =>
  run('4+2', 2, async (scenario, survivors, lost) => {
    await recover(scenario, survivors);
    const members = [...survivors, scenario.join('node:7')];
    await waitUntilStable(scenario, members);
    const returning = assertDefined(lost.at(-1), 'a lost node');
    const listShards = (node: SimNode): string[] =>
      scenario.listShards(node).map(({ bodyId, index }) => `${bodyId} ${index}`);
    const shards = [...survivors, returning].flatMap(listShards);
    if (footer === 'damaged')
      for (const { path, file } of scenario.listShards(returning))
        for (const bit of [0, 1]) returning.disk.flipBit(path, file.size - 1, bit);
    const countFiles = (): number => returning.disk.files().filter(([path]) => path.includes('/bodies/')).length;
    const joins = scenario.hold(({ kind }) => kind === 'join');
    returning.start();
    expect(await scenario.sim.waitUntil(() => countFiles() < NAMES.length, 240_000, 50)).toBe(true);
    joins.release();
    await waitUntilStable(scenario, [...members, returning]);
    await scenario.sleep(5_000);
    // Three shards of each object are too few to compute a fourth.
    const remaining = [...members, returning].flatMap(listShards);
    expect(remaining.filter((shard) => !shards.includes(shard))).toEqual([]);
    // `listShards` omits the damaged files that the node has kept.
    if (footer === 'intact') expect(new Set(remaining)).toEqual(new Set(shards));
  }),
);

test.each(['copy', 'link'])('a returning node does not replace a needed shard with a %s of another', (method) =>
  run(
    '2+1',
    1,
    async (scenario, survivors, lost) => {
      await recover(scenario, survivors);
      const members = [...survivors, scenario.join('node:4'), scenario.join('node:5')];
      await waitUntilStable(scenario, members);
      if (method === 'link') {
        const registers = scenario.getInstance(survivors[0]).service.objects;
        const link = requireStaged(await copyToRow(registers, 'y'));
        expect(await commitBody(registers, link)).toMatchObject({ kind: 'written' });
      }
      const returning = assertDefined(lost[0], 'a lost node');
      // With many objects, the node rejoins and reaches a key before the others have used its shard.
      const hold = scenario.hold(
        ({ kind }, _, to) => kind === 'body-handover' || (kind === 'chunk-fetch' && to === returning.name),
      );
      returning.start();
      const isMember = (): boolean => scenario.cluster.newestLayout()?.members.length === members.length + 1;
      expect(await scenario.sim.waitUntil(isMember, 240_000, 50)).toBe(true);
      await scenario.sleep(method === 'link' ? 40_000 : 5_000);
      expect(scenario.listReplicas('y').includes(survivors[0])).toBe(false);
      hold.drop();
      await waitUntilStable(scenario, [...members, returning]);
      await scenario.waitUntilComplete('y');
      expect(await scenario.get(survivors[0], 'y')).toBe(generateText('y'));
    },
    // Until the handover, one shard is on a previous replica.
    { names: ['y'], checksShardCount: false },
  ),
);

/** Two returning nodes succeed both survivors in one rebalance, and fetch before any other replica can. */
async function returnTogether(
  scenario: CodedScenario,
  survivors: [SimNode, ...SimNode[]],
  lost: SimNode[],
): Promise<void> {
  await recover(scenario, survivors);
  const members = [...survivors, scenario.join('node:6'), scenario.join('node:7')];
  await waitUntilStable(scenario, members);
  const returning = lost.slice(0, 2);
  const isReturning = (name: string): boolean => returning.some((node) => node.name === name);
  const others = scenario.hold(
    ({ kind }, from, to) => isReturning(to) && !isReturning(from) && ['body-handover', 'chunk-fetch'].includes(kind),
  );
  const records = scenario.hold(({ kind }, from) => kind === 'page' && isReturning(from));
  const joins = scenario.hold(({ kind }, from) => kind === 'join' && isReturning(from));
  for (const node of returning) node.start();
  await scenario.sleep(15_000);
  // Both joins queue behind this one.
  const pages = scenario.hold(({ kind }, from) => kind === 'page' && from === 'node:8');
  members.push(scenario.join('node:8'));
  await scenario.waitUntil(() => pages.messages.length > 0, 'a rebalance');
  joins.release();
  await scenario.sleep(4_000);
  pages.release();
  const areMembers = (): boolean => scenario.cluster.newestLayout()?.members.length === members.length + 2;
  expect(await scenario.sim.waitUntil(areMembers, 30_000, 50)).toBe(true);
  expect(scenario.listReplicas('k15').filter((node) => survivors.includes(node))).toHaveLength(0);
  // Neither replaces its file until both have computed their new shard.
  const { promise: bothFinishing, resolve } = Promise.withResolvers<undefined>();
  let finishingCount = 0;
  for (const { store } of returning.map((node) => scenario.getInstance(node))) {
    const openBody = store.bodies.openBody.bind(store.bodies);
    store.bodies.openBody = async (...args) => {
      const writer = await openBody(...args);
      if (writer === 'busy') return writer;
      const finish = writer.finish.bind(writer);
      writer.finish = (content) => {
        if (++finishingCount === 2) resolve(undefined);
        return bothFinishing.then(() => finish(content));
      };
      return writer;
    };
  }
  records.release();
  expect(await scenario.sim.waitUntil(() => finishingCount >= 2, 240_000, 50)).toBe(true);
  await scenario.sleep(5_000);
  others.drop();
  await waitUntilStable(scenario, [...members, ...returning]);
  expect(await scenario.get(survivors[0], 'k15')).toBe(generateText('k15'));
  await scenario.waitUntilComplete('k15');
  await scenario.waitUntilSwept();
}

test('two returning nodes that rebuild at once keep their old shards until those are spare', () =>
  run('3+2', 2, returnTogether, { names: ['k15'], checksShardCount: false }));
