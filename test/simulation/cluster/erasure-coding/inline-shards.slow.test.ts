/** A new cluster stores small shards in its logs. Source: docs/internals/erasure-coding/writes.md#small-bodies. */
import { expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { LOGGED_STRIPES_VERSION } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { CHUNK_BYTES, MAX_INLINE_BODY_BYTES, MIN_CODED_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import type { Registers } from '../../../../src/common/domain/registers/register-update.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText, type CodedScenarioOptions } from '../../../support/coded-scenario.ts';
import {
  commitBody,
  copyToRow,
  getRowName,
  readRegister,
  readText,
  requireStaged,
  stageText,
} from '../../../support/staged-writes.ts';
import { KEY_BITS } from '../../../support/scenario.ts';
import { findInlineShard } from '../../harness/inline-shards.ts';
import { exportCopy } from '../../harness/offline-copy.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { FAST_RECODER } from '../../harness/sim-tuning.ts';

const TEXT = generateText('thumbnail', MIN_CODED_BODY_BYTES + 1);
/** Without a cache, damage takes effect at once. */
const STORE = {
  ...NODE_TUNING.store,
  bodyCacheBytes: 0,
  segmentBytes: 2 ** 20,
  space: { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 },
};

interface Cast {
  readonly scenario: CodedScenario;
  readonly nodes: readonly SimNode[];
  readonly registers: Registers;
  readonly countFiles: () => number;
}

function simulate(
  code: string,
  script: (cast: Cast) => Promise<void>,
  options?: CodedScenarioOptions,
): Promise<readonly string[]> {
  const tuning = { bodies: BODY_LIMITS, store: STORE, ...FAST_RECODER };
  const scenario = new CodedScenario(code, { hasInlineShards: true, ...options, tuning });
  const countFiles = (): number => scenario.cluster.nodes().flatMap((node) => scenario.listShards(node)).length;
  return scenario.runOnCluster((nodes) =>
    script({ scenario, nodes, registers: scenario.getInstance(nodes[0] as SimNode).service.objects, countFiles }),
  );
}

async function run(...args: Parameters<typeof simulate>): Promise<void> {
  expect(await simulate(...args)).toEqual([]);
}

async function write(registers: Registers, name: string, text = TEXT): Promise<void> {
  expect((await commitBody(registers, await stageText(registers, name, text))).kind).toBe('written');
}

function corruptShard({ disk }: SimNode, bodyId: BodyId): void {
  const { path, offset } = assertDefined(findInlineShard(disk, bodyId), 'an inline shard');
  disk.flipBit(path, offset + 100, 0);
}

async function restartAll({ scenario, nodes }: Pick<Cast, 'scenario' | 'nodes'>): Promise<Registers> {
  for (const node of nodes) node.crash();
  for (const node of nodes) node.start();
  await scenario.sleep(10_000);
  return scenario.getInstance(nodes[0] as SimNode).service.objects;
}

test('a shard is inline if it is at most one chunk', () =>
  run('2+2', async ({ scenario, registers, countFiles }) => {
    const counts = [];
    for (const size of [MIN_CODED_BODY_BYTES, MAX_INLINE_BODY_BYTES + 1, 2 * CHUNK_BYTES, 2 * CHUNK_BYTES + 1]) {
      const text = generateText('body', size);
      await write(registers, `${size}`, text);
      await scenario.waitUntilComplete(`${size}`);
      expect(await readText(registers, `${size}`)).toEqual({ text, dataShards: 2 });
      counts.push(countFiles());
    }
    expect(counts).toEqual([0, 0, 0, 4]);
    expect(scenario.cluster.newestLayout()).toMatchObject({ epoch: 1, minVersion: LOGGED_STRIPES_VERSION });
  }));

test('the largest inline shards of a wide code survive a power failure', () =>
  run('6+2', async ({ scenario, nodes, registers, countFiles }) => {
    const text = generateText('raw photo', 6 * CHUNK_BYTES);
    await write(registers, 'x', text);
    await commitBody(registers, requireStaged(await copyToRow(registers, 'x')));
    await scenario.waitUntilComplete('x');
    const restarted = await restartAll({ scenario, nodes });
    for (const name of ['x', getRowName('x')]) expect(await readText(restarted, name)).toEqual({ text, dataShards: 6 });
    expect(countFiles()).toBe(0);
  }));

test('the shards of a stripe are files until every member can have them in its log', async () => {
  const scenario = new CodedScenario('2+2', { hasInlineShards: true, tuning: { bodies: BODY_LIMITS, store: STORE } });
  for (const i of [1, 2, 3, 4]) scenario.protocolMax.set(`node:${i}`, LOGGED_STRIPES_VERSION - 1);
  const text = generateText('photo', 400_000);
  const violations = await scenario.runOnCluster(async (nodes) => {
    const getRegisters = (): Registers => scenario.getInstance(nodes[0] as SimNode).service.objects;
    const listFormats = (): string[] =>
      nodes.flatMap(({ disk }) => /"format":(\d+)/.exec([...disk.snapshot('node.json').values()].join())?.[1] ?? []);
    const upgradeAndWrite = async (upgraded: readonly SimNode[], name: string): Promise<unknown> => {
      for (const node of upgraded) scenario.protocolMax.delete(node.name);
      await scenario.restartAll(upgraded);
      await scenario.sleep(10_000);
      await write(getRegisters(), name, text);
      await scenario.waitUntilComplete(name);
      return [nodes.flatMap((node) => scenario.listShards(node)).length, listFormats()];
    };
    expect(await upgradeAndWrite(nodes.slice(0, 3), 'before')).toEqual([4, ['13', '13', '13', '13']]);
    expect(await upgradeAndWrite(nodes.slice(3), 'after')).toEqual([4, ['14', '14', '14', '14']]);
    for (const name of ['before', 'after']) {
      await commitBody(getRegisters(), requireStaged(await copyToRow(getRegisters(), name)));
      expect(await readText(getRegisters(), getRowName(name))).toEqual({ text, dataShards: 2 });
    }
  });
  expect(violations).toEqual([]);
});

test('a shard of a whole chunk serves ranges, and is rebuilt into the log', () =>
  run('2+2', async ({ scenario, nodes, registers, countFiles }) => {
    const text = generateText('photo', 2 * CHUNK_BYTES);
    await write(registers, 'x', text);
    await scenario.waitUntilComplete('x');
    const found = await registers.get({ name: 'x', wantBody: true });
    if (found.kind !== 'found') throw new Error(found.kind);
    corruptShard(scenario.listReplicas('x')[1] as SimNode, found.record.body.bodyId);
    for (const offset of [0, 99, CHUNK_BYTES + 7, 2 * CHUNK_BYTES - 4096])
      expect(String(await found.open({ offset, length: 4096 }).next())).toBe(text.slice(offset, offset + 4096));
    await scenario.waitUntilComplete('x');
    expect([await readText(await restartAll({ scenario, nodes }), 'x'), countFiles()]).toEqual([
      { text, dataShards: 2 },
      0,
    ]);
  }));

test('an upload, a link and an overwrite need no file, survive a power failure, and are swept', () =>
  run('2+2', async ({ scenario, nodes, registers, countFiles }) => {
    // A body for a busy key is uploaded ahead of its PREPARE.
    await commitBody(registers, await registers.serialize('x', () => stageText(registers, 'x', TEXT)));
    await commitBody(registers, requireStaged(await copyToRow(registers, 'x')));
    await write(registers, 'x', `${TEXT}!`);
    const restarted = await restartAll({ scenario, nodes });
    await scenario.waitUntilSwept();
    expect(await readText(restarted, getRowName('x'))).toEqual({ text: TEXT, dataShards: 2 });
    expect([await readText(restarted, 'x'), countFiles()]).toEqual([{ text: `${TEXT}!`, dataShards: 2 }, 0]);
  }));

test('a link travels with PREPARE, and is rewritten if a replica fails before it', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    const kinds = new Set<string>();
    scenario.hold(({ kind }) => kinds.add(kind) && false);
    for (const name of ['x', 'y']) await write(registers, name);
    await commitBody(registers, requireStaged(await copyToRow(registers, 'x')));
    expect([kinds.has('prepare-link'), kinds.has('link')]).toEqual([true, false]);
    const link = requireStaged(await copyToRow(registers, 'y'));
    nodes[1]?.crash();
    expect((await commitBody(registers, link)).kind).toBe('written');
    expect(await readText(registers, getRowName('x'))).toEqual({ text: TEXT, dataShards: 2 });
    expect(await readText(registers, getRowName('y'))).toEqual({ text: TEXT, dataShards: 1 });
  }));

test('a link fails if its source is swept first, and leaves nothing behind', () =>
  run('2+1', async ({ scenario, registers }) => {
    await write(registers, 'x');
    const link = requireStaged(await copyToRow(registers, 'x'));
    await write(registers, 'x', 'replaced');
    await scenario.waitUntilSwept();
    expect(await commitBody(registers, link)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
    registers.discardBody(link);
    await scenario.waitUntilSwept();
  }));

test('a lost body can still be linked, so that its key accepts new versions', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    await write(registers, 'x');
    await scenario.waitUntilComplete('x');
    const { record: source } = await readRegister(registers, 'x');
    for (const node of nodes) node.expectLostBodies();
    for (const node of nodes.slice(1)) corruptShard(node, source.body.bodyId);
    const link = requireStaged(await copyToRow(registers, 'x', { source }));
    expect((await commitBody(registers, link)).kind).toBe('written');
    await expect(readText(registers, getRowName('x'))).rejects.toThrow();
    expect(nodes[0]?.findShard(link.descriptor.bodyId, objectKey(getRowName('x'), KEY_BITS))).not.toBeNull();
  }));

test.each([true, false])(
  'a record that one replica has accepted is readable after a power failure (C1: %s)',
  async (durablePromise) => {
    let outcome = '';
    const script = async ({ scenario, nodes, registers }: Cast): Promise<void> => {
      await write(registers, 'x', 'old');
      for (const node of nodes.slice(1)) node.setDiskLatency(200);
      const held = scenario.hold(({ kind }) => kind === 'accept');
      write(registers, 'x').catch(() => undefined);
      await scenario.waitUntil(
        () => scenario.getSummary(nodes[0] as SimNode, 'x')?.dataShards === 2,
        'one has accepted',
      );
      await scenario.sleep(10);
      for (const node of nodes) node.crash();
      held.release();
      outcome = await readText(await restartAll({ scenario, nodes }), 'x').then(({ text }) => text, String);
    };
    const violations = await simulate('2+1', script, { rules: { durablePromise } });
    expect(violations.length === 0 && [TEXT, 'old'].includes(outcome)).toBe(durablePromise);
  },
);

test('a replica that has missed a write, and a new member, store their shards inline', () =>
  run('2+2', async ({ scenario, nodes, registers, countFiles }) => {
    const names = Array.from({ length: 8 }, (_, i) => `${i}`);
    const held = scenario.hold((_, __, to) => to === 'node:4');
    for (const name of names) await write(registers, name);
    held.release();
    const joined = scenario.join('node:5');
    await scenario.waitUntil(
      () => scenario.cluster.isQuiescent() && joined.instance()?.layout()?.members.length === 5,
      'the join',
    );
    await scenario.waitUntilHealthy(nodes[0] as SimNode);
    for (const name of names) await scenario.waitUntilComplete(name);
    await scenario.waitUntilSwept();
    expect([names.some((name) => scenario.getSummary(joined, name) !== null), countFiles()]).toEqual([true, 0]);
  }));

test('a corrupt shard is decoded around, exported around and rebuilt', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    await write(registers, 'x');
    await scenario.waitUntilComplete('x');
    const [victim, , parity] = scenario.listReplicas('x') as [SimNode, SimNode, SimNode];
    const bodyId = assertDefined(scenario.getSummary(victim, 'x')?.bodyId, 'a body');
    corruptShard(victim, bodyId);
    expect((await exportCopy(scenario.sim, nodes, '')).bodies.get('x')?.toString()).toBe(TEXT);
    expect((await readText(registers, 'x')).text).toBe(TEXT);
    await scenario.waitUntilComplete('x');
    parity.crash();
    expect((await readText(scenario.getInstance(victim).service.objects, 'x')).text).toBe(TEXT);
  }));

test('a change of the code rewrites inline shards, and so does the return to copies', () =>
  run('2+2', async ({ scenario, nodes, registers, countFiles }) => {
    await write(registers, 'x');
    const { service } = scenario.getInstance(nodes[0] as SimNode);
    for (const [code, dataShards] of [
      ['3+1', 3],
      ['none', 1],
    ] as const) {
      await scenario.waitUntilHealthy(nodes[0] as SimNode);
      await service.changeTopology({ code, acceptFewerReplicas: true });
      const isRecoded = (node: SimNode): boolean => scenario.getSummary(node, 'x')?.dataShards === dataShards;
      await scenario.waitUntil(() => scenario.listReplicas('x').every(isRecoded), `the body has k = ${dataShards}`);
      await scenario.waitUntilSwept();
      expect([await readText(registers, 'x'), countFiles()]).toEqual([{ text: TEXT, dataShards }, 0]);
    }
  }));
