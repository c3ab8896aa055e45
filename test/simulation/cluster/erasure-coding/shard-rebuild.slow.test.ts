/** Reading and rebuilding coded bodies on complete nodes. Source: docs/internals/erasure-coding/reads.md#rebuild. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { CodedScenario, generateText, type CodedScenarioOptions } from '../../../support/coded-scenario.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { KEY_BITS } from '../../../support/scenario.ts';
import { BUCKET, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { watchCounter } from '../../harness/sim-meter.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';
import { Fixture, toCode } from '../model-fixture.ts';

const CHUNK = SIM_BODIES.chunkBytes;
/** With 2+1, three full stripes and a padded one. */
const TEXT = generateText('data', 6 * CHUNK + 101);
const NAME = `${BUCKET}/a`;
const DATA_LOST = 'DHT_ERR_DATA_LOST';

const at = <T>(items: readonly T[], index: number): T => assertDefined(items.at(index), `item ${index}`);

async function run(
  code: string,
  script: (scenario: CodedScenario, nodes: readonly SimNode[]) => Promise<void>,
  options?: CodedScenarioOptions,
): Promise<void> {
  const scenario = new CodedScenario(code, options);
  expect(await scenario.runOnCluster((nodes) => script(scenario, nodes))).toEqual([]);
}

/** Stores `TEXT` as the object "a", and returns its version ID. */
async function store(scenario: CodedScenario, node: SimNode): Promise<{ fixture: Fixture; versionId: string }> {
  const fixture = await new Fixture(scenario, node).createBucket('enabled');
  const versionId = await fixture.put('a', TEXT);
  await scenario.waitUntilComplete(NAME);
  return { fixture, versionId };
}

/** Flips one bit in each of these shards' cells. */
function flipBits(scenario: CodedScenario, cells: readonly (readonly [slot: number, stripe: number])[]): void {
  const replicas = scenario.listReplicas(NAME);
  const flips = cells.map(([slot, stripe]) => {
    const { disk } = at(replicas, slot);
    const { path } = assertDefined(scenario.findShard(at(replicas, slot), NAME), 'a shard');
    return () => disk.flipBit(path, stripe * CHUNK + 9, 0);
  });
  for (const node of scenario.cluster.nodes()) node.expectLostBodies();
  for (const flip of flips) flip();
}

/** Like `flipBits`, and the nodes notice. */
async function corrupt(...args: Parameters<typeof flipBits>): Promise<void> {
  flipBits(...args);
  await detectDamage(args[0]);
}

async function detectDamage(scenario: CodedScenario): Promise<void> {
  for (const node of scenario.listReplicas(NAME)) {
    const bodyId = assertDefined(scenario.getSummary(node, NAME)?.bodyId, 'a body');
    await scenario.getInstance(node).store.bodies.readBody(objectKey(NAME, KEY_BITS), bodyId, 0, TEXT.length);
  }
}

async function replaceDisk(scenario: CodedScenario, node: SimNode): Promise<void> {
  node.wipe(scenario.cluster.nodes().flatMap(({ name }) => (name === node.name ? [] : name)));
  node.start();
  await scenario.waitUntilQuiescent();
}

/** A body that was written while a node was down may have full copies. */
function isFullyStored(scenario: CodedScenario, name: string): boolean {
  return scenario
    .listReplicas(name)
    .every(
      (node, slot) =>
        scenario.getSummary(node, name)?.dataShards === 1 || scenario.findShard(node, name)?.index === slot,
    );
}

async function waitForLostCount(scenario: CodedScenario, fixture: Fixture, count: number): Promise<void> {
  const getCount = (): number => fixture.countLost().reduce((sum, lost) => sum + lost);
  for (let i = 0; i < 200 && getCount() !== count; i++) await scenario.sleep(250);
  expect(getCount()).toBe(count);
}

test.each(['2+1', '4+2'])('%s: after every disk is replaced under load, any m nodes may stop', (code) =>
  run(code, async (scenario, nodes) => {
    const texts = new Map<string, string>();
    const put = async (node: SimNode): Promise<void> => {
      const name = `object ${texts.size}`;
      const text = generateText(name, 2 * CHUNK + 100 * texts.size);
      expect(await scenario.put(node, name, text)).toBe('stored');
      texts.set(name, text);
    };
    await put(at(nodes, 0));
    for (const [i, node] of nodes.entries()) {
      const gateway = at(nodes, i - 1);
      const load = async (): Promise<void> => {
        for (const delayMs of [0, 20, 100, 1_000]) await scenario.sleep(delayMs).then(() => put(gateway));
      };
      await Promise.all([replaceDisk(scenario, node), load()]);
      // Like an operator, rely on the status alone before the next replacement.
      await scenario.waitUntilHealthy(gateway);
      expect([...texts.keys()].filter((name) => !isFullyStored(scenario, name))).toEqual([]);
    }
    for (const i of nodes.keys()) {
      const stopped = [at(nodes, i - 1), at(nodes, i - 3)].slice(0, scenario.code.parityShards);
      for (const node of stopped) node.crash();
      for (const [name, text] of texts) expect((await scenario.get(at(nodes, i), name)) === text).toBe(true);
      for (const node of stopped) node.start();
      await scenario.waitUntilQuiescent();
    }
  }),
);

test('a joining node receives only its own shards, and versions still share them', async () => {
  const scenario = new CodedScenario('2+1');
  let receivedBytes = 0;
  const violations = await scenario.runOnCluster(async (nodes) => {
    const fixture = await new Fixture(scenario, nodes[0]).createBucket('enabled');
    for (const key of 'abcdefgh') {
      // A smaller object is copied, not linked.
      await fixture.put(key, generateText(key, MAX_INLINE_BODY_BYTES + 1));
      const source = await fixture.open(key);
      const options = { ...PLAIN_OBJECT, checksumAlgorithm: null };
      await fixture.model.objects.copy(authorizeOwner(BUCKET, key), source, options);
    }
    await scenario.waitUntilSwept();
    scenario.createMeter = () => watchCounter('dht_rebalance_transferred_bytes_total', (n) => (receivedBytes += n));
    const newcomer = scenario.join('node:4');
    await scenario.waitUntilQuiescent();
    const shards = scenario.listShards(newcomer);
    const files = new Set(shards.map(({ path }) => newcomer.disk.getFileId(path)));
    expect(files.size).toBeGreaterThan(0);
    expect(shards.length).toBeGreaterThanOrEqual(2 * files.size);
    expect(receivedBytes / (files.size * at(shards, 0).length)).toBeCloseTo(1, 1);
  });
  expect(violations).toEqual([]);
});

test('a body whose shards are all damaged, in different stripes, is readable and is repaired', () =>
  run('2+1', async (scenario, nodes) => {
    const { fixture } = await store(scenario, at(nodes, 0));
    flipBits(scenario, [
      [0, 0],
      [1, 3],
      [2, 1],
    ]);
    for (const node of nodes) expect((await new Fixture(scenario, node).read('a')) === TEXT).toBe(true);
    await scenario.waitUntilComplete(NAME);
    expect(fixture.countLost()).toEqual([0, 0, 0]);
  }));

test('a body whose footers are all cut off is repaired', () =>
  run('2+1', async (scenario, nodes) => {
    const { fixture } = await store(scenario, at(nodes, 0));
    for (const node of nodes) {
      const { path, length } = assertDefined(scenario.findShard(node, NAME), 'a shard');
      node.expectLostBodies();
      node.disk.truncateFile(path, length);
    }
    await scenario.restartAll(nodes);
    await detectDamage(scenario);
    await scenario.waitUntilComplete(NAME);
    expect((await fixture.read('a')) === TEXT).toBe(true);
  }));

describe('a stripe with fewer than k cells', () => {
  test('fails only its own reads, survives new versions, and clears when a cell returns', () =>
    run('2+1', async (scenario, nodes) => {
      const { fixture, versionId } = await store(scenario, at(nodes, 0));
      const damaged = at(scenario.listReplicas(NAME), 2);
      await corrupt(scenario, [
        [0, 1],
        [2, 1],
      ]);
      await waitForLostCount(scenario, fixture, 2);
      expect(await fixture.open('a').catch(toCode)).toBe(DATA_LOST);
      const { open } = await fixture.open('a', null, true, true);
      const readCell = (cell: number): Promise<string> =>
        readAllBytes(open({ offset: cell * CHUNK, length: 50 })).then(String, toCode);
      expect([await readCell(2), await readCell(3)]).toEqual([DATA_LOST, TEXT.slice(3 * CHUNK, 3 * CHUNK + 50)]);

      await fixture.put('a', 'newer');
      await scenario.sleep(10_000);
      expect([await fixture.read('a'), await fixture.read('a', versionId)]).toEqual(['newer', DATA_LOST]);
      await waitForLostCount(scenario, fixture, 2);
      flipInEveryFile(damaged, CHUNK + 9);
      await waitForLostCount(scenario, fixture, 0);
      expect((await fixture.read('a', versionId)) === TEXT).toBe(true);
    }));

  test('is no loss while a replica is down', () =>
    run('4+2', async (scenario, nodes) => {
      await store(scenario, at(nodes, 0));
      const replicas = scenario.listReplicas(NAME);
      const fixture = new Fixture(scenario, at(replicas, 0));
      await corrupt(scenario, [
        [0, 0],
        [1, 0],
      ]);
      at(replicas, 5).crash();
      await scenario.sleep(20_000);
      expect([await fixture.read('a'), ...fixture.countLost()]).toEqual(['DHT_ERR_NO_QUORUM', 0, 0, 0, 0, 0]);
      at(replicas, 5).start();
      await scenario.waitUntilComplete(NAME);
    }));

  test.each([
    ['2+1', [0, 2]],
    ['6+2', [0, 1, 7]],
  ] as const)('%s: keeps its cells when their nodes leave', (code, slots) =>
    run(
      code,
      async (scenario, nodes) => {
        await store(scenario, at(nodes, 0));
        const replicas = scenario.listReplicas(NAME);
        const fixture = new Fixture(scenario, at(replicas, -2));
        await corrupt(
          scenario,
          slots.map((slot) => [slot, 0]),
        );
        await waitForLostCount(scenario, fixture, slots.length);
        const leaver = at(replicas, 0);
        await scenario.getInstance(leaver).service.leave();
        await scenario.waitUntil(() => leaver.instance()?.status().state === 'left', 'the node has left');
        await leaver.stopIfLeft();
        await waitForLostCount(scenario, fixture, slots.length);
        flipInEveryFile(at(scenario.listReplicas(NAME), 0), 9);
        await waitForLostCount(scenario, fixture, 0);
        expect((await fixture.read('a')) === TEXT).toBe(true);
      },
      { nodeCount: code === '2+1' ? 4 : 9 },
    ),
  );

  test('does not take the other stripes with it when disks are replaced', () =>
    run('2+1', async (scenario, nodes) => {
      const { fixture } = await store(scenario, at(nodes, 0));
      await corrupt(scenario, [
        [0, 0],
        [1, 0],
      ]);
      await waitForLostCount(scenario, fixture, 2);
      for (const node of nodes) await replaceDisk(scenario, node);
      const { open } = await fixture.open('a', null, true, true);
      const rest = await readAllBytes(open({ offset: 2 * CHUNK, length: TEXT.length - 2 * CHUNK }));
      expect(String(rest) === TEXT.slice(2 * CHUNK)).toBe(true);
    }));
});

test('after a recovery leaves fewer than k shards, the body is lost and nodes can join', () =>
  run('2+1', async (scenario, nodes) => {
    const survivor = at(nodes, 0);
    const { fixture } = await store(scenario, survivor);
    for (const node of nodes) node.expectLostBodies();
    for (const node of nodes.slice(1)) node.destroyPermanently();
    await scenario.sleep(15_000);
    expect(await scenario.getInstance(survivor).service.recover(true)).toMatchObject({ kind: 'recovered' });
    await scenario.waitUntilQuiescent();
    expect(await fixture.read('a')).toBe(DATA_LOST);
    await waitForLostCount(scenario, fixture, 1);
    for (const name of ['node:4', 'node:5']) {
      scenario.addNode(name, [survivor.name], 1).expectLostBodies();
      await scenario.waitUntilQuiescent();
    }
    expect(await fixture.read('a')).toBe(DATA_LOST);
    expect(fixture.countLost().slice(1)).toEqual([1, 1]);
    expect(scenario.listShards(survivor)).toHaveLength(1);
    await fixture.put('a', TEXT);
    expect((await fixture.read('a')) === TEXT).toBe(true);
  }));

test('a reader continues on a new body with the same data, but not on another', () =>
  run('2+1', async (scenario, nodes) => {
    const node = at(nodes, 0);
    const original = generateText('data', 24 * CHUNK);
    for (const text of [original, original.replace('data', 'DATA')]) {
      await scenario.put(node, 'x', original);
      const request = { name: 'x', wantBody: true } as const;
      const found = await scenario.getInstance(node).service.objects.get(request);
      if (found.kind !== 'found') throw new Error(found.kind);
      const reader = found.open({ offset: 7, length: original.length - 7 });
      const first = String(await reader.next());
      await scenario.put(node, 'x', text);
      await scenario.waitUntilSwept();
      await scenario.restartAll(nodes.slice(1));
      const result = await readAllBytes(reader).then((rest) => first + String(rest) === original.slice(7), toCode);
      expect(result).toBe(text === original ? true : 'DHT_ERR_BODY_GONE');
    }
  }));

/** Flips a bit in each of the node's body files, but only once for all links. */
function flipInEveryFile({ disk }: SimNode, offset: number): void {
  const paths = disk.files().flatMap(([path, bytes]) => (path.includes('/bodies/') && bytes > offset ? path : []));
  for (const path of new Map(paths.map((path) => [disk.getFileId(path), path])).values()) disk.flipBit(path, offset, 0);
}

test('two swapped shard files are rebuilt, and stay readable while the body needs both', async () => {
  const scenario = new CodedScenario('2+1');
  const violations = await scenario.runOnCluster(async () => {
    const [a, b, c] = scenario.listReplicas(NAME) as [SimNode, SimNode, SimNode];
    await scenario.put(a, NAME, TEXT);
    await scenario.waitUntilComplete(NAME);
    c.crash();
    await scenario.sleep(12_000);
    const files = [a, b].map((node) => assertDefined(scenario.findShard(node, NAME), 'a shard').file);
    const contents = files.map((file) => Buffer.from(file.read(0, file.size)));
    for (const [i, node] of [a, b].entries()) {
      node.expectLostBodies();
      node.disk.write(at(files, i), 0, at(contents, 1 - i));
    }
    for (let round = 0; round < 2; round++) {
      expect(await scenario.get(a, NAME)).toBe(TEXT);
      await scenario.sleep(5_000);
    }
    c.start();
    await scenario.waitUntilComplete(NAME);
    expect(await scenario.get(c, NAME)).toBe(TEXT);
  });
  expect(violations).toEqual([]);
});
