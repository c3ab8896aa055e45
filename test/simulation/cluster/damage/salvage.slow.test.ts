/** Log damage on any number of replicas, followed by the procedure of docs/operations/salvage.md. */
import { expect, test } from '@jest/globals';
import { SYSTEM_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import type { SalvageFinding } from '../../../../src/common/ports/offline-salvage.ts';
import type { Random } from '../../../../src/common/ports/random.ts';
import { salvageNode } from '../../../../src/kv/offline/salvage.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { IS_LONG_RUN, scaled } from '../../../support/long-run.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { corruptCell } from '../../../support/shard-damage.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestRandom } from '../../../unit/storage/test-disk.ts';
import type { ShardFile } from '../../harness/shard-files.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';

const SEEDS = scaled(1, 40);
const KEY_COUNT = 8;
/** The number of bytes that each kind of damage overwrites. */
const DAMAGE_BYTES = { bit: 0, burst: 6, sector: 512 };
const CLUSTERS = [
  { size: 1, damaged: 1 },
  { size: 2, damaged: 1 },
  { size: 3, damaged: 1 },
  { size: 3, damaged: 3 },
  ...(IS_LONG_RUN ? [{ size: 3, damaged: 2 }] : []),
];
const CASES = CLUSTERS.flatMap((cluster) =>
  (['bit', 'burst', 'sector'] as const).flatMap((kind) =>
    Array.from({ length: SEEDS }, (_, seed) => ({ ...cluster, kind, seed })),
  ),
);

async function writeObjects(scenario: Scenario, node: SimNode, random: Random): Promise<Map<string, string | null>> {
  const values = new Map<string, string | null>();
  for (let i = 0; i < 3 * KEY_COUNT; i++) {
    const name = `key ${random.intBelow(KEY_COUNT)}`;
    const value = random.intBelow(4) === 0 ? null : `value ${i}`;
    await (value === null ? scenario.remove(node, name) : scenario.put(node, name, value));
    values.set(name, value);
  }
  return values;
}

/** Damages the log from the first object on, and salvages it. */
async function damageAndSalvage({ sim }: Scenario, node: SimNode, byteCount: number, random: Random) {
  const [path = '', bytes = Buffer.alloc(0)] = [...node.disk.snapshot()].find(([name]) => name.endsWith('.seg')) ?? [];
  const from = bytes.indexOf('key ');
  const at = from + random.intBelow(bytes.findLastIndex((byte) => byte !== 0) - from);
  const disk = node.disk.boot();
  const damage = byteCount === 0 ? Buffer.of(bytes.readUInt8(at) ^ 4) : Buffer.from(random.hex(byteCount), 'hex');
  // This tells the checkers that the log is corrupt.
  node.disk.flipBit(path, at, 0);
  await (await disk.open(path, 'update')).writeDurably(at, [damage]);
  const findings: SalvageFinding[] = [];
  const deps = { disk, clock: sim.clock, log: silentLog, random };
  const directory = path.slice(0, path.indexOf('/log/'));
  const result = await salvageNode(deps, directory, { isDryRun: false, onFinding: (found) => findings.push(found) });
  node.disk.crash();
  if (result.outcome !== 'corrected') {
    node.expectStateLoss();
    node.expectLostBodies();
  }
  return { ...result, findings, node };
}

test.each(CASES)('$kind damage on $damaged of $size nodes, seed $seed', async ({ size, damaged, kind, seed }) => {
  await runOnNodes(size, async (scenario, nodes) => {
    const random = createTestRandom(`${size} ${damaged} ${kind} ${seed}`);
    const coordinator = nodes.at(-1) as SimNode;
    const expected = await writeObjects(scenario, coordinator, random);
    await scenario.sleep(4_000);
    const oldIds = nodes.map((node) => node.currentId());
    for (const node of nodes) await node.stop();
    const results = [];
    for (const node of nodes.slice(0, damaged))
      results.push(await damageAndSalvage(scenario, node, DAMAGE_BYTES[kind], random));
    const lossy = results.filter(({ outcome }) => outcome === 'rewritten').map(({ node }) => node);
    if (kind === 'bit') expect(results.filter(({ outcome }) => outcome !== 'corrected')).toEqual([]);
    const needsRestore = size > 1 && lossy.length >= size / 2;
    for (const node of nodes) {
      node.expectExits(needsRestore);
      node.start();
    }
    if (needsRestore) {
      await scenario.sleep(15_000);
      expect(lossy.filter((node) => node.instance() !== null)).toEqual([]);
      for (const node of nodes) node.crash();
      for (const node of nodes) node.restoreBackup(node.disk.takeSnapshot(), { id: 'salvage', without: [] });
      for (const node of nodes) node.start();
    }
    await scenario.waitUntilQuiescent();
    if (size > 1 && !needsRestore) for (const node of lossy) expect(oldIds).not.toContain(node.currentId());
    const findings = results.flatMap((result) => result.findings);
    const hasGap = findings.some((finding) => finding.status === 'skipped' && finding.isGap);
    for (const [name, value] of expected) {
      const { objects } = scenario.getInstance(coordinator).service;
      const read = await objects.get({ name, wantBody: true });
      const actual = read.kind === 'found' ? String(read.body) : read.kind === 'absent' ? null : read.kind;
      const isNamed = findings.some((finding) => 'name' in finding && finding.name === name);
      const isExcused = damaged === size && (isNamed || (actual === null ? hasGap : actual === 'unavailable'));
      // A request that changed nothing looks like a lost write if a gap follows its promise.
      const isPresumedLost = needsRestore && isNamed && actual === 'unavailable';
      if (!isExcused && !isPresumedLost) expect([name, actual]).toEqual([name, value]);
    }
    expect(await scenario.put(coordinator, 'new key', 'new value')).toBe('stored');
  });
});

const CODED_CASES = [
  { code: '2+1', damaged: 1 },
  ...(IS_LONG_RUN ? ['4+1', '4+2'].map((code) => ({ code, damaged: 2 })) : []),
].flatMap((cluster) => Array.from({ length: SEEDS }, (_, seed) => ({ ...cluster, seed })));

test.each(CODED_CASES)('$damaged of $code rejoin with shards that are needed, seed $seed', async (parameters) => {
  const { code, damaged, seed } = parameters;
  const scenario = new CodedScenario(code);
  const names = Array.from({ length: 4 }, (_, i) => `key ${i}`);
  const violations = await scenario.runOnCluster(async (nodes) => {
    const random = createTestRandom(`${code} ${seed}`);
    const last = nodes.at(-1) as SimNode;
    for (const name of names) await scenario.put(last, name, generateText(name));
    for (const name of names) await scenario.waitUntilComplete(name);
    await scenario.sleep(4_000);
    const shards = names.map((name) => scenario.findShard(last, name) as ShardFile);
    const salvaged = nodes.slice(0, damaged);
    const oldIds = salvaged.map((node) => node.currentId());
    for (const node of salvaged) {
      await node.stop();
      expect(await damageAndSalvage(scenario, node, DAMAGE_BYTES.sector, random)).toMatchObject({ needsPeers: true });
    }
    last.expectLostBodies();
    for (const shard of shards) corruptCell(last, shard, 0);
    for (const node of salvaged) node.start();
    await scenario.waitUntilQuiescent();
    for (const node of salvaged) expect(oldIds).not.toContain(node.currentId());
    for (const name of names) expect(await scenario.get(last, name)).toBe(generateText(name));
    for (const name of names) await scenario.waitUntilComplete(name);
    await scenario.waitUntilSwept();
  });
  expect(violations).toEqual([]);
});

test('a salvaged node whose log ends before its peers joined is rebuilt from them', async () => {
  await runOnNodes(1, async (scenario, nodes) => {
    const node = nodes[0] as SimNode;
    await scenario.put(node, 'key', 'old value');
    const [path = '', bytes = Buffer.alloc(0)] =
      [...node.disk.snapshot()].find(([name]) => name.endsWith('.seg')) ?? [];
    const length = bytes.findLastIndex((byte) => byte !== 0);
    for (const name of ['node:2', 'node:3']) scenario.addNode(name, [node.name], 1);
    await scenario.waitUntilQuiescent();
    await scenario.put(node, 'key', 'new value');
    const oldId = node.currentId();
    await node.stop();
    const disk = node.disk.boot();
    // This tells the checkers that the log is corrupt.
    node.disk.flipBit(path, length, 0);
    const file = await disk.open(path, 'update');
    await file.truncate(length).then(() => file.sync());
    const deps = { disk, clock: scenario.sim.clock, log: silentLog, random: createTestRandom('truncated') };
    const options = { isDryRun: false, onFinding: () => undefined };
    await salvageNode(deps, path.slice(0, path.indexOf('/log/')), options);
    node.disk.crash();
    node.expectStateLoss();
    node.start();
    await scenario.waitUntilQuiescent();
    expect(node.currentId()).not.toBe(oldId);
    const { objects } = scenario.getInstance(node).service;
    const read = await objects.get({ name: 'key', wantBody: true });
    expect(read.kind === 'found' && String(read.body)).toBe('new value');
  });
});

test('a single node copies each new system record within a second', async () => {
  await runOnNodes(1, async (scenario, nodes) => {
    const node = nodes[0] as SimNode;
    for (const value of ['first value', 'second value', 'third value']) {
      await scenario.put(node, `${SYSTEM_PREFIX}record`, value);
      await scenario.sleep(700);
      const [, copy] = [...node.disk.snapshot()].find(([path]) => path.endsWith('/system-copy')) ?? [];
      expect(copy?.includes(value)).toBe(true);
    }
  });
});
