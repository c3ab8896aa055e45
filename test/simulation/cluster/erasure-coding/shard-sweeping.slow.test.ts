/** The space of replaced and abandoned shards returns on complete nodes. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { HLC_STEPS_PER_MS } from '../../../../src/common/domain/registers/ballot.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { KEEP } from '../../../../src/common/domain/registers/register-update.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { KEY_BITS } from '../../../support/scenario.ts';
import { stageText } from '../../../support/staged-writes.ts';
import type { SimNode } from '../../harness/sim-node.ts';

type Nodes = readonly [SimNode, SimNode, SimNode];

test('a deleted object is swept while a replica is down, and on that replica after its restart', async () => {
  const s = new CodedScenario('2+1');
  const violations = await s.runOnCluster(async (nodes) => {
    const [a, b, c] = nodes as Nodes;
    await s.put(a, 'x', generateText('v1'));
    await s.waitUntilComplete('x');
    c.crash();
    expect(await s.remove(a, 'x')).toBe('deleted');
    expect([a, b].map((node) => s.listShards(node).length)).toEqual([1, 1]);
    await s.waitUntilSwept();
    c.start();
    await s.waitUntil(() => s.listShards(c).length === 0, 'the last shard is swept');
  });
  expect(violations).toEqual([]);
});

test('the shards of a write whose condition fails are swept, and the object is unchanged', async () => {
  const s = new CodedScenario('2+1');
  const violations = await s.runOnCluster(async (nodes) => {
    const [a, b] = nodes as Nodes;
    await s.put(a, 'x', generateText('v1'));
    expect(await s.put(b, 'x', generateText('v2'), { kind: 'absent' })).not.toBe('stored');
    await s.waitUntilSwept();
    expect(nodes.map((node) => s.listShards(node).length)).toEqual([1, 1, 1]);
    expect(await s.get(b, 'x')).toBe(generateText('v1'));
  });
  expect(violations).toEqual([]);
});

test('a pin outlasts a write-back below its promise, which a clock that is far ahead has raised', async () => {
  const s = new CodedScenario('2+1');
  const violations = await s.runOnCluster(async () => {
    const [a, b] = s.listReplicas('x') as [SimNode, SimNode];
    const { store, service } = s.getInstance(a);
    const staged = await service.objects.stage('x', Buffer.from(generateText('v1')));
    if (staged.kind !== 'staged') throw new Error(staged.detail);
    const [key, { bodyId }] = [objectKey('x', KEY_BITS), staged.body.descriptor];
    await s.put(a, 'x', 'small');
    const { accepted } = assertDefined(s.getSummary(a, 'x'), 'a record');
    const ahead = { ...accepted, hlc: accepted.hlc + 3_600_000 * HLC_STEPS_PER_MS };
    // The first round of the write-back is lost.
    const round = s.hold((message) => message.kind === 'prepare' && message.ballot.hlc === ahead.hlc + 1);
    await Promise.all([store.registers.promise(key, 'x', ahead, null), store.pins.pinShard(key, 'x', bodyId)]);
    await s.waitUntil(() => store.pins.getPin(bodyId) === null, 'the pin is released');
    expect(round.messages).toHaveLength(2);
    expect(s.getSummary(b, 'x')?.accepted.hlc).toBeGreaterThan(ahead.hlc);
  });
  expect(violations).toEqual([]);
});

test('the shards of a discarded body are swept while a member is down', async () => {
  const s = new CodedScenario('2+1', { nodeCount: 4 });
  const violations = await s.runOnCluster(async (nodes) => {
    const replicas = s.listReplicas('x');
    for (const node of nodes) if (!replicas.includes(node)) node.crash();
    const registers = s.getInstance(replicas[0] as SimNode).service.objects;
    const body = await stageText(registers, 'x', generateText('refused'));
    expect((await registers.update({ name: 'x', opId: null, body, change: () => KEEP })).kind).toBe('kept');
    await s.sleep(100);
    registers.discardBody(body);
    await s.sleep(100);
    expect(replicas.flatMap((node) => s.listShards(node))).toHaveLength(3);
    await s.sleep(5_000);
    expect(replicas.flatMap((node) => s.listShards(node))).toHaveLength(0);
  });
  expect(violations).toEqual([]);
});

test('with the default delays, a replaced shard is kept until the disk is full, where deletes still work', async () => {
  const s = new CodedScenario('2+1', { tuning: { shardSweeper: NODE_TUNING.shardSweeper } });
  const violations = await s.runOnCluster(async (nodes) => {
    const [a] = nodes as Nodes;
    for (const version of ['v1', 'v2']) await s.put(a, 'x', generateText(version));
    await s.sleep(20_000);
    expect(nodes.map((node) => s.listShards(node).length)).toEqual([2, 2, 2]);
    for (const { disk } of nodes) {
      disk.write(disk.open('/data/filler', 'create'), 0, Buffer.alloc(16 * 2 ** 20));
      disk.setUsedFraction(0.99);
    }
    await s.sleep(5_000);
    expect(nodes.map((node) => s.listShards(node).length)).toEqual([1, 1, 1]);
    expect([await s.put(a, 'y', generateText('v1')), await s.remove(a, 'x')]).toEqual(['not-applied', 'deleted']);
    await s.sleep(10_000);
    expect(nodes.flatMap((node) => s.listShards(node))).toEqual([]);
  });
  expect(violations).toEqual([]);
});

test('with the default delays, only the shards of a deleted part are freed at once', async () => {
  const s = new CodedScenario('2+1', { tuning: { shardSweeper: NODE_TUNING.shardSweeper } });
  const violations = await s.runOnCluster(async (nodes) => {
    const [a] = nodes as Nodes;
    const part = `${getTablePrefix('part')}upload\0a`;
    for (const name of ['x', part, part]) await s.put(a, name, generateText('v1'));
    await s.remove(a, 'x');
    await s.sleep(15_000);
    expect(nodes.map((node) => s.listShards(node).length)).toEqual([3, 3, 3]);
    await s.remove(a, part);
    await s.sleep(15_000);
    expect(nodes.map((node) => s.listShards(node).length)).toEqual([1, 1, 1]);
  });
  expect(violations).toEqual([]);
});
