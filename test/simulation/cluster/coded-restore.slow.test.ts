/** A restore of erasure-coded clusters from snapshots (erasure-coding.md#snapshot-restore). */
import { describe, expect, test } from '@jest/globals';
import { SALVAGE_PREFIX } from '../../../src/common/domain/restore.ts';
import { scanRecords } from '../../../src/model/records/scan.ts';
import { readAllBytes } from '../../../src/model/uploads/upload-data.ts';
import type { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { buildPut } from '../../support/builders.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { createObjectService } from '../../support/conditional-writes.ts';
import type { DiskSnapshot } from '../harness/sim-disk.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { FAST_SWEEPERS } from '../harness/sim-tuning.ts';

const EMPTY_VOLUME: DiskSnapshot = { directories: [], files: [] };
const RETENTION_MS = 2_000;
const POSSIBLE_LOSS = /error: Rolled back a write that may have been acknowledged/;

/** Its requests bypass the linearizability check, because a restore undoes writes. */
class Backup {
  readonly scenario: CodedScenario;
  readonly nodes: readonly SimNode[];
  readonly #snapshots = new Map<SimNode, DiskSnapshot>();

  constructor(scenario: CodedScenario, nodes: readonly SimNode[]) {
    this.scenario = scenario;
    this.nodes = nodes;
  }

  getService(index = this.nodes.length - 1): DhtNode {
    return this.scenario.getInstance(this.nodes[index] as SimNode).service as DhtNode;
  }

  async put(name: string, label: string, size?: number): Promise<void> {
    const request = buildPut(name, generateText(label, size));
    expect((await createObjectService(this.getService().objects).put(request)).kind).toBe('stored');
    await this.scenario.sleep(100);
  }

  /** Returns the label of the body, `absent`, or an error code. */
  async read(name: string): Promise<string> {
    const found = await this.getService().objects.get({ name, consistency: 'linearizable', wantBody: false });
    if (found.kind !== 'found') return found.kind;
    const { size } = found.record.body;
    try {
      const text = String(await readAllBytes(found.open({ offset: 0, length: size })));
      const label = text.slice(0, text.indexOf(' '));
      return text === generateText(label, size) ? label : 'wrong bytes';
    } catch (error) {
      return (error as { code: string }).code;
    }
  }

  /** Acknowledged without the first node, which does not learn of the write while `during` runs. */
  async putWithoutFirstNode(name: string, label: string, during: () => Promise<void> | void): Promise<void> {
    const isAboutRecords = (kind: string): boolean => ['accept', 'records-reply'].includes(kind);
    const hold = this.scenario.hold(
      (message, _from, to) =>
        to === this.nodes[0]?.name && isAboutRecords(message.kind) && (!('name' in message) || message.name === name),
    );
    await this.put(name, label, 10);
    await during();
    hold.drop();
  }

  hasLogged(pattern: RegExp): boolean {
    return this.scenario.sim.transcript.lines().some((line) => pattern.test(line));
  }

  takeSnapshots(...indexes: readonly number[]): void {
    for (const [i, node] of this.nodes.entries())
      if (indexes.includes(i)) this.#snapshots.set(node, node.disk.takeSnapshot());
  }

  /** Gives up the nodes without a snapshot, and stops before the reconciliation. */
  async restore(): Promise<void> {
    const without = this.nodes.filter((node) => !this.#snapshots.has(node)).map(({ name }) => name);
    for (const node of this.nodes)
      node.restoreBackup(this.#snapshots.get(node) ?? EMPTY_VOLUME, { id: 'backup', without });
    for (const node of this.#snapshots.keys()) node.start();
    const isServing = (node: SimNode): boolean => node.instance()?.status().state === 'serving';
    expect(await this.scenario.sim.waitUntil(() => this.#snapshots.keys().every(isServing), 30_000, 50)).toBe(true);
  }
}

async function run(code: string, steps: (backup: Backup) => Promise<void>, nodeCount?: number): Promise<void> {
  const shardSweeper = { ...FAST_SWEEPERS.shardSweeper, retentionMs: RETENTION_MS };
  const scenario = new CodedScenario(code, {
    tuning: { shardSweeper, scrub: NODE_TUNING.scrub },
    ...(nodeCount && { nodeCount }),
  });
  expect(await scenario.runOnCluster((nodes) => steps(new Backup(scenario, nodes)))).toEqual([]);
}

test('takes the newest record that has k shards, and sweeps the others only after the restore', () =>
  run('4+2', async (backup) => {
    const { scenario, nodes } = backup;
    for (const name of ['early', 'late']) await backup.put(name, 'old');
    await backup.put('small', 'old', 10);
    backup.takeSnapshots(0, 1);
    await backup.put('early', 'new');
    backup.takeSnapshots(2);
    for (const name of ['late', 'small', 'created']) await backup.put(name, 'new');
    backup.takeSnapshots(3, 4, 5);
    const getEpoch = (node?: SimNode): number => scenario.getSummary(node as SimNode, 'late')?.accepted.epoch ?? 0;
    const undoneEpoch = getEpoch(nodes[5]);
    await backup.restore();
    for (const name of ['early', 'late']) await scenario.waitUntilComplete(name);
    const values = await Promise.all(['early', 'late', 'small', 'created'].map((name) => backup.read(name)));
    expect(values).toEqual(['new', 'old', 'old', 'absent']);
    // A member that is still merging must prefer the rollback to the write that it undoes.
    for (const node of nodes) expect(getEpoch(node)).toBeGreaterThan(undoneEpoch);

    // Only two snapshots have this head. The others contribute their pinned shards.
    const rows = scanRecords(backup.getService().objects, { prefix: `${SALVAGE_PREFIX}early\0`, limit: 10 });
    const salvaged = (await Array.fromAsync(rows)).filter(({ record }) => record.body.size > 0);
    expect(await Promise.all(salvaged.map(({ name }) => backup.read(name)))).toEqual(['old']);

    const countShards = (): number => nodes.flatMap((node) => scenario.listShards(node)).length;
    const shardCount = countShards();
    await scenario.sleep(2 * RETENTION_MS);
    expect(countShards()).toBe(shardCount);
    for (const i of nodes.keys()) await backup.getService(i).finishRestore();
    await scenario.waitUntilSwept();
    expect(countShards()).toBe(3 * nodes.length);
  }));

test('2+1 restores from two snapshots', () =>
  run('2+1', async (backup) => {
    await backup.put('x', 'old');
    backup.takeSnapshots(1);
    await backup.put('x', 'new');
    backup.takeSnapshots(2);
    await backup.restore();
    expect(await backup.read('x')).toBe('old');
    expect([backup.hasLogged(/warn: Rolled back a write/), backup.hasLogged(POSSIBLE_LOSS)]).toEqual([true, false]);
  }));

describe('an acknowledged write that one snapshot has missed, and another has overwritten', () => {
  async function overwriteAndRestore(backup: Backup): Promise<string> {
    await backup.put('x', 'unreadable');
    backup.takeSnapshots(2);
    backup.scenario.cluster.stopChecks();
    for (const node of backup.nodes) node.expectLostBodies();
    await backup.restore();
    return await backup.read('x');
  }

  test.each(['an older value', 'no value'])('is lost, instead of giving way to %s', (fallback) =>
    run('2+1', async (backup) => {
      if (fallback === 'an older value') await backup.put('x', 'old', 10);
      await backup.putWithoutFirstNode('x', 'acknowledged', async () => {
        await backup.scenario.sleep(2_500);
        await backup.put('other', 'later', 10);
        backup.takeSnapshots(0);
      });
      expect(await overwriteAndRestore(backup)).toBe('DHT_ERR_DATA_LOST');
    }),
  );

  test('is reported as a possible loss if it may have followed the first snapshot', () =>
    run('2+1', async (backup) => {
      await backup.put('x', 'old', 10);
      await backup.putWithoutFirstNode('x', 'acknowledged', () => backup.takeSnapshots(0));
      expect(await overwriteAndRestore(backup)).toBe('old');
      expect(backup.hasLogged(POSSIBLE_LOSS)).toBe(true);
    }));
});

test('reports the recent objects as lost if too many snapshots are missing', () =>
  run(
    '2+1',
    async (backup) => {
      const { scenario, nodes } = backup;
      await backup.put('x', 'acknowledged');
      await scenario.sleep(2_500);
      for (let i = 0; i < 20; i++) await backup.put(`other ${i}`, 'later', 10);
      const missing = [...scenario.listReplicas('x')].filter((node) => node !== nodes.at(-1)).slice(0, 2);
      backup.takeSnapshots(...nodes.keys().filter((i) => !missing.includes(nodes[i] as SimNode)));
      scenario.cluster.stopChecks();
      for (const node of nodes) node.expectLostBodies();
      await backup.restore();
      expect(await backup.read('x')).toBe('DHT_ERR_DATA_LOST');
    },
    4,
  ));

test('reports a loss if the snapshots are so far apart that the replaced shards were swept', () =>
  run('2+1', async (backup) => {
    await backup.put('x', 'old');
    backup.takeSnapshots(1);
    await backup.put('x', 'new');
    await backup.scenario.waitUntilSwept();
    backup.takeSnapshots(2);
    backup.scenario.cluster.stopChecks();
    for (const node of backup.nodes) node.expectLostBodies();
    await backup.restore();
    expect(await backup.read('x')).toBe('DHT_ERR_DATA_LOST');
  }));
