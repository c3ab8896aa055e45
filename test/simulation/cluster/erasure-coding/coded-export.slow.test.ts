/** `dht export` and `dht salvage` on the disks of an erasure-coded cluster. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { SalvageFinding } from '../../../../src/common/ports/offline-salvage.ts';
import { salvageNode } from '../../../../src/kv/offline/salvage.ts';
import { ReadOnlyStore } from '../../../../src/storage/read-only-store.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { listSubsets } from '../../../support/reference-shards.ts';
import { KEY_BITS } from '../../../support/scenario.ts';
import { corruptCell, displaceShard, forgeShard } from '../../../support/shard-damage.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestRandom } from '../../../unit/storage/test-disk.ts';
import { exportCopy } from '../../harness/offline-copy.ts';
import type { ShardFile } from '../../harness/shard-files.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

const { chunkBytes } = SIM_BODIES;
/** Three stripes with 2+1. */
const TEXT = generateText('first', 5 * chunkBytes + 7);
const NEWER = generateText('second', 5 * chunkBytes + 7);

interface Cluster {
  readonly scenario: CodedScenario;
  /** By shard number. */
  readonly nodes: readonly SimNode[];
  readonly get: (index: number) => readonly [SimNode, ShardFile];
  /** Returns `first` or `second` for an exact export of that text, or else the reason for the failure. */
  readonly exportFrom: (nodes?: readonly SimNode[]) => Promise<string>;
}

/** Runs the steps once every replica has its shard of "x". */
async function runWithObject(code: string, steps: (cluster: Cluster) => Promise<void>): Promise<void> {
  const scenario = new CodedScenario(code);
  const violations = await scenario.runOnCluster(async ([coordinator]) => {
    await scenario.put(assertDefined(coordinator, 'a node'), 'x', TEXT);
    await scenario.waitUntilComplete('x');
    await scenario.sleep(100);
    const nodes = scenario.listReplicas('x');
    const shards = nodes.map((node) => [node, assertDefined(scenario.findShard(node, 'x'), 'a shard')] as const);
    const exportFrom = async (sources: readonly SimNode[] = nodes): Promise<string> => {
      const { bodies, reasons } = await exportCopy(scenario.sim, sources, 'x', chunkBytes);
      const text = String(bodies.get('x'));
      return text === TEXT ? 'first' : text === NEWER ? 'second' : (reasons.get('x') ?? 'wrong bytes');
    };
    await steps({ scenario, nodes, get: (index) => assertDefined(shards[index], 'a shard'), exportFrom });
  });
  expect(violations).toEqual([]);
}

/** Also keeps repair from interfering. */
function crashAll(nodes: readonly SimNode[]): void {
  for (const node of nodes) node.crash();
}

test.each(['2+1', '4+2'])('%s exports from every k directories, and says what fewer of them lack', (code) =>
  runWithObject(code, async ({ scenario, nodes, exportFrom }) => {
    const k = scenario.code.dataShards;
    crashAll(nodes);
    for (const subset of listSubsets(nodes, k)) expect(await exportFrom(subset)).toBe('first');

    const reason = await exportFrom(nodes.slice(0, k - 1));

    const [counts, names] = reason.split('; add directories from ');
    expect(counts).toBe(`its data needs 1 more shard (${k - 1} of ${k} found intact)`);
    expect(new Set(names?.split(', '))).toEqual(new Set(nodes.slice(k - 1).map(({ name }) => name)));
  }),
);

test('exports an object whose files are all damaged, until one stripe has fewer than k cells', () =>
  runWithObject('2+1', async ({ nodes, get, exportFrom }) => {
    crashAll(nodes);
    for (const index of [0, 1, 2]) corruptCell(...get(index), index);
    expect(await exportFrom()).toBe('first');

    corruptCell(...get(0), 1);

    expect(await exportFrom()).toBe(`its data at offset ${2 * chunkBytes} needs 1 more shard (1 of 2 found intact)`);
  }));

test('uses a shard without its footer, and one that has lost all its checksums', () =>
  runWithObject('2+1', async ({ nodes, get, exportFrom }) => {
    crashAll(nodes);
    const [[second, footerless], [third, truncated]] = [get(1), get(2)];
    second.disk.truncateFile(footerless.path, footerless.file.size - 80);
    third.disk.truncateFile(truncated.path, truncated.length);
    expect(await exportFrom([second, third])).toBe('first');

    corruptCell(third, truncated, 0);

    expect(await exportFrom([second, third])).toBe('its data does not match its digest');
  }));

test('uses the other cells of two files that lack checksums and are wrong in different stripes', () =>
  runWithObject('2+1', async ({ nodes, get, exportFrom }) => {
    crashAll(nodes);
    for (const index of [0, 1]) {
      const [node, shard] = get(index);
      node.disk.truncateFile(shard.path, shard.length);
      corruptCell(node, shard, index);
    }
    expect(await exportFrom()).toBe('first');
  }));

test('uses a displaced shard, even without its footer', () =>
  runWithObject('2+1', async ({ nodes, get, exportFrom }) => {
    crashAll(nodes);
    const [node, shard] = get(1);
    node.disk.truncateFile(shard.path, shard.file.size - 80);
    await displaceShard(node, shard);
    expect(await exportFrom(nodes.slice(1))).toBe('first');
  }));

test('identifies a file by its footer, not by the directory that it is in', () =>
  runWithObject('2+1', async ({ nodes, get, exportFrom }) => {
    crashAll(nodes);
    const [[first, target], [, source]] = [get(0), get(2)];
    first.disk.flipBit(target.path, 0, 0);
    const file = await first.disk.boot().open(target.path, 'update');
    await file.writeDurably(0, [source.file.read(0, source.file.size)]);

    expect(await exportFrom(nodes.slice(0, 2))).toBe('first');
    expect(await exportFrom([first, get(2)[0]])).toMatch('needs 1 more shard');
  }));

test('avoids a shard that is wrong despite its checksums, and fails if it has no spare', () =>
  runWithObject('2+1', async ({ nodes, get, exportFrom }) => {
    crashAll(nodes);
    forgeShard(...get(0), chunkBytes);

    expect(await exportFrom()).toBe('first');
    expect(await exportFrom(nodes.slice(0, 2))).toBe('its data does not match its digest');
  }));

/** Writes the second text to "x", such that only these replicas get their shard, and only those accept the record. */
async function overwrite({ scenario, nodes, get }: Cluster, staging: readonly number[], accepting: readonly number[]) {
  const isAmong = (indexes: readonly number[], name: string): boolean => indexes.some((i) => get(i)[0].name === name);
  scenario.hold(({ kind }, _, to) => kind === 'accept' && !isAmong(accepting, to));
  const [coordinator, { bodyId }] = get(0);
  void scenario.put(coordinator, 'x', NEWER);
  const isAccepted = (i: number): boolean => scenario.getSummary(get(i)[0], 'x')?.bodyId !== bodyId;
  await scenario.waitUntil(() => accepting.every(isAccepted), 'the record is accepted');
  await scenario.sleep(20);
  const newId = scenario.getSummary(coordinator, 'x')?.bodyId;
  crashAll(nodes);
  for (const node of nodes.filter(({ name }) => !isAmong(staging, name)))
    for (const shard of scenario.listShards(node)) if (shard.bodyId === newId) node.disk.loseFile(shard.path);
}

test('exports the previous version if the newest write cannot have been acknowledged', () =>
  runWithObject('2+1', async (cluster) => {
    const { nodes, exportFrom } = cluster;
    await overwrite(cluster, [0], [0]);

    expect(await exportFrom()).toBe('first');
    // The third replica might have accepted it.
    expect(await exportFrom(nodes.slice(0, 2))).toMatch('needs 1 more shard');
  }));

test('never exports the previous version in place of a write that may have been acknowledged', () =>
  runWithObject('2+1', async (cluster) => {
    await overwrite(cluster, [0], [0, 1]);
    expect(await cluster.exportFrom()).toBe('its data needs 1 more shard (1 of 2 found intact)');
  }));

test('uses the pinned shards of replicas that have not accepted the record', () =>
  runWithObject('2+1', async (cluster) => {
    await overwrite(cluster, [0, 1, 2], [0]);
    expect(await cluster.exportFrom(cluster.nodes.slice(0, 2))).toBe('second');
  }));

test('salvage keeps shards, pins and the data format', () =>
  runWithObject('2+1', async (cluster) => {
    const { scenario, get } = cluster;
    const [node, replaced] = get(0);
    await scenario.put(node, 'damaged record', 'small');
    await overwrite(cluster, [0, 1, 2], [0]);
    const [path = '', log = Buffer.alloc(0)] = [...node.disk.snapshot()].find(([name]) => name.endsWith('.seg')) ?? [];
    for (const bit of [0, 3, 5]) node.disk.flipBit(path, log.lastIndexOf('damaged record') + bit, bit);
    const directory = path.slice(0, path.indexOf('/log/'));
    node.disk.loseFile(`${directory}/node.json`);
    const deps = { disk: node.disk.boot(), clock: scenario.sim.clock, log: silentLog, random: createTestRandom('id') };
    const findings: SalvageFinding[] = [];

    const result = await salvageNode(deps, directory, { isDryRun: false, onFinding: (found) => findings.push(found) });

    expect([result.outcome, findings.filter(({ status }) => status === 'set-aside')]).toEqual(['rewritten', []]);
    const opened = await ReadOnlyStore.open(deps, directory);
    const { state, identity } = assertDefined(opened.kind === 'opened' ? opened.store : null, 'the store');
    expect(identity.isCoded).toBe(true);
    expect(state.snapshotPins()).toMatchObject([{ name: 'x', bodyId: replaced.bodyId, shard: { index: 0 } }]);
    expect(state.getTotals()).toMatchObject({ missingShards: 0 });
    const key = objectKey('x', KEY_BITS);
    expect(await state.index.hold(key, () => state.index.find(key)?.shard)).toEqual({ dataShards: 2, index: 0 });
    expect(await cluster.exportFrom(cluster.nodes.slice(0, 2))).toBe('second');
  }));
