/** A restore of erasure-coded clusters from snapshots (erasure-coding.md#snapshot-restore). */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/assert.ts';
import { formatSalvageName } from '../../../src/common/domain/restore.ts';
import { reconcileSnapshots } from '../../../src/maintenance/restore/reconciliation.ts';
import type { ObjectModel } from '../../../src/model/object-model.ts';
import type { Version } from '../../../src/model/records/object-version.ts';
import { getTablePrefix } from '../../../src/model/records/row-names.ts';
import { scanRecords } from '../../../src/model/records/scan.ts';
import { UploadCollector } from '../../../src/model/uploads/upload-collector.ts';
import { readAllBytes, UploadData } from '../../../src/model/uploads/upload-data.ts';
import type { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { buildPut } from '../../support/builders.ts';
import { CodedScenario, generateText, type CodedScenarioOptions } from '../../support/coded-scenario.ts';
import { createObjectService } from '../../support/conditional-writes.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../support/object-model-factory.ts';
import { silentLog } from '../../support/silent-log.ts';
import { BUCKET, buildPut as buildObject, PLAIN_OBJECT } from '../../support/store-fixture.ts';
import { createTestScope } from '../../support/test-scope.ts';
import type { DiskSnapshot } from '../harness/sim-disk.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { FAST_SWEEPERS } from '../harness/sim-tuning.ts';

const EMPTY_VOLUME: DiskSnapshot = { directories: [], files: [] };
const RETENTION_MS = 4_000;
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
      return toLabel(await readAllBytes(found.open({ offset: 0, length: size })));
    } catch (error) {
      return (error as { code: string }).code;
    }
  }

  async delete(name: string): Promise<void> {
    const request = { name, opId: null, isIdempotent: true, change: () => ({ kind: 'delete' }) as const };
    expect((await this.getService().objects.update(request)).kind).toBe('written');
    await this.scenario.sleep(100);
  }

  /** The first node accepts no record of the key, or of any key, while `during` runs. */
  async withoutFirstNode(name: string | null, during: () => Promise<void>): Promise<void> {
    const isAboutRecords = (kind: string): boolean => ['accept', 'records-reply'].includes(kind);
    const hold = this.scenario.hold(
      (message, _from, to) =>
        to === this.nodes[0]?.name &&
        isAboutRecords(message.kind) &&
        (!('name' in message) || message.name === (name ?? message.name)),
    );
    await during();
    hold.drop();
  }

  expectLoss(): void {
    this.scenario.cluster.stopChecks();
    for (const node of this.nodes) node.expectLostBodies();
  }

  async readSalvagedHeads(name: string): Promise<string[]> {
    const prefix = formatSalvageName(name, '');
    const rows = await Array.fromAsync(scanRecords(this.getService().objects, { prefix, limit: 10 }));
    return await Promise.all(rows.filter((row) => row.name !== prefix).map((row) => this.read(row.name)));
  }

  hasLogged(pattern: RegExp): boolean {
    return this.scenario.sim.transcript.lines().some((line) => pattern.test(line));
  }

  takeSnapshots(...indexes: readonly number[]): void {
    for (const [i, node] of this.nodes.entries())
      if (indexes.includes(i)) this.#snapshots.set(node, node.disk.takeSnapshot());
  }

  /** Gives up the nodes without a snapshot, and stops before the reconciliation. */
  async restore(damageDisks?: () => void): Promise<void> {
    const without = this.nodes.filter((node) => !this.#snapshots.has(node)).map(({ name }) => name);
    for (const node of this.nodes)
      node.restoreBackup(this.#snapshots.get(node) ?? EMPTY_VOLUME, { id: 'backup', without });
    damageDisks?.();
    for (const node of this.#snapshots.keys()) node.start();
    const isServing = (node: SimNode): boolean => node.instance()?.status().state === 'serving';
    expect(await this.scenario.sim.waitUntil(() => this.#snapshots.keys().every(isServing), 30_000, 50)).toBe(true);
  }
}

function toLabel(body: Buffer): string {
  const text = String(body);
  const label = text.slice(0, text.indexOf(' '));
  return text === generateText(label, body.length) ? label : 'wrong bytes';
}

async function run(
  code: string,
  steps: (backup: Backup) => Promise<void>,
  options?: CodedScenarioOptions,
): Promise<void> {
  const shardSweeper = { ...FAST_SWEEPERS.shardSweeper, retentionMs: RETENTION_MS };
  const scenario = new CodedScenario(code, {
    tuning: { shardSweeper, scrub: NODE_TUNING.scrub },
    ...options,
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
    expect(await backup.readSalvagedHeads('early')).toEqual(['old']);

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

describe('an acknowledged write that one snapshot has missed, and the only other one has overwritten', () => {
  async function overwriteAndRestore(backup: Backup, delayMs = 0): Promise<string> {
    for (const label of ['unreadable', 'unreadable too']) await backup.put('x', label);
    await backup.scenario.sleep(delayMs);
    backup.takeSnapshots(2);
    await backup.restore();
    return await backup.read('x');
  }

  async function missWrite(backup: Backup, write: () => Promise<void>): Promise<void> {
    await backup.withoutFirstNode('x', async () => {
      await write();
      backup.takeSnapshots(0);
    });
  }

  test.each([
    ['small', 'acknowledged', (backup: Backup) => backup.put('x', 'acknowledged', 20)],
    ['coded', 'acknowledged', (backup: Backup) => backup.put('x', 'acknowledged')],
    ['a delete', 'absent', (backup: Backup) => backup.delete('x')],
  ])('is restored if it is %s', (_kind, expected, write) =>
    run('2+1', async (backup) => {
      await backup.put('x', 'old', 10);
      await missWrite(backup, () => write(backup));
      expect([await overwriteAndRestore(backup), backup.hasLogged(POSSIBLE_LOSS)]).toEqual([expected, false]);
    }),
  );

  test.each([
    ['a value', ['acknowledged']],
    ['a delete', ['']],
  ])('is salvaged if it is %s, and the overwrite may lack its parts', (kind, expected) =>
    run('2+1', async (backup) => {
      await backup.put('x', 'old', 10);
      await missWrite(backup, () => (kind === 'a delete' ? backup.delete('x') : backup.put('x', 'acknowledged')));
      for (let i = 0; i < 2; i++) await backup.put('x', '', 0);
      backup.takeSnapshots(2);
      await backup.restore();
      // The rows are sorted by version. An empty one stands for the tombstone, or for the first overwrite.
      expect(await backup.readSalvagedHeads('x')).toEqual(['old', ...expected, '']);
    }),
  );

  test('is restored if it created the key', () =>
    run('2+1', async (backup) => {
      await missWrite(backup, () => backup.put('x', 'acknowledged'));
      expect(await overwriteAndRestore(backup)).toBe('acknowledged');
    }));

  test.each([
    ['its pin has ended', {}, 2 * RETENTION_MS],
    ['retainRecord is disabled (must fail)', { retainRecord: false }, 0],
  ])('is lost, and logged, if %s', (_cause, rules, delayMs) =>
    run(
      '2+1',
      async (backup) => {
        await backup.put('x', 'old', 10);
        await missWrite(backup, () => backup.put('x', 'acknowledged', 20));
        expect([await overwriteAndRestore(backup, delayMs), backup.hasLogged(POSSIBLE_LOSS)]).toEqual(['old', true]);
      },
      { rules },
    ),
  );
});

describe('an overwrite that lacks its data', () => {
  const AUTHZ = authorizeOwner(BUCKET, 'x');
  const createModel = (backup: Backup): ObjectModel => {
    const { objects: registers, localReplica } = backup.getService();
    return createTestObjectStore(new MemoryObjects(), 'model', backup.scenario.sim.clock, { registers, localReplica });
  };

  async function putMultipart({ uploads }: ObjectModel, text: string): Promise<void> {
    const upload = await uploads.create(AUTHZ, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
    const body = { data: Buffer.from(generateText(text)), checksumAlgorithm: null };
    await uploads.putPart(upload, 1, { body, customerKey: null });
    await uploads.complete(AUTHZ, upload.id, { parts: [{ number: 1, etag: null, checksum: null }] });
  }

  async function putCoded({ objects }: ObjectModel, text: string): Promise<void> {
    await objects.put(AUTHZ, buildObject(generateText(text)));
  }

  /** Only the last snapshot has the overwrite, so it has too few shards. */
  async function overwriteBetweenSnapshots(backup: Backup, model: ObjectModel, put = putMultipart): Promise<void> {
    await backup.scenario.sleep(100);
    backup.takeSnapshots(0, 1);
    await put(model, 'incomplete');
    await backup.scenario.sleep(100);
    backup.takeSnapshots(2);
  }

  async function restoreVersions(backup: Backup): Promise<readonly Version[]> {
    await backup.restore();
    const { objects: registers, unfinishedRestore } = backup.getService();
    const { clock } = backup.scenario.sim;
    const deps = { registers, clock, log: silentLog, isResponsible: () => true, onProgress: () => undefined };
    const restore = assertDefined(unfinishedRestore, 'restore');
    await reconcileSnapshots({ ...deps, restore, scope: createTestScope(clock) });
    return await listVersions(backup);
  }

  /** Returns the label of the body, or `absent`. */
  async function readNullVersion(backup: Backup): Promise<string> {
    const options = { consistency: 'linearizable', wantBody: false, versionId: 'null', customerKey: null } as const;
    const { buckets, reader } = createModel(backup);
    const authz = Object.assign(authorizeOwner(BUCKET, 'x'), { bucketId: (await buckets.get(BUCKET)).id });
    const found = await reader.get(authz, options);
    if (found.kind === 'absent') return 'absent';
    return toLabel(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
  }

  async function listVersions(backup: Backup): Promise<readonly Version[]> {
    const request = { prefix: '', delimiter: null, limit: 10, after: null };
    const { versions } = await createModel(backup).listings.listVersions(AUTHZ, request);
    return versions.map(({ version }) => version);
  }

  test('does not give way to a null version that was deleted', () =>
    run('2+1', async (backup) => {
      const model = createModel(backup);
      await model.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, false);
      await putMultipart(model, 'kept');
      await model.buckets.update(BUCKET, () => ({ versioning: 'suspended' }));
      await model.objects.put(AUTHZ, buildObject('deleted'));
      await model.objects.deleteVersion(AUTHZ, 'null', { bypassesGovernance: false });
      await overwriteBetweenSnapshots(backup, model);
      expect((await restoreVersions(backup)).map(({ id }) => id === 'null')).toEqual([false]);
    }));

  test('gives way to a multipart object although the collector has run', () =>
    run('2+1', async (backup) => {
      const model = createModel(backup);
      await model.buckets.create(BUCKET, { owner: 'anna' }, false);
      await putMultipart(model, 'kept');
      await overwriteBetweenSnapshots(backup, model, async () => {
        await putCoded(model, 'incomplete');
        const { objects: registers, confirmNoDownloads, clusterTime } = backup.getService();
        const deps = { registers, clusterTime, confirmNoDownloads, buckets: model.buckets };
        const uploadData = new UploadData({ registers, clock: backup.scenario.sim.clock, log: silentLog });
        const collector = new UploadCollector({ ...deps, uploadData });
        for await (const { name } of scanRecords(registers, { prefix: getTablePrefix('upload'), limit: 10 }))
          await collector.collect(name);
      });
      await restoreVersions(backup);
      expect(await readNullVersion(backup)).toBe('kept');
    }));

  describe.each([
    ['one part', putCoded],
    ['a multipart upload', putMultipart],
  ])('of %s, in a suspended bucket', (_kind, put) => {
    async function createNoncurrentNull(backup: Backup): Promise<ObjectModel> {
      const model = createModel(backup);
      await model.buckets.create(BUCKET, { owner: 'anna' }, false);
      await put(model, 'null');
      await model.buckets.update(BUCKET, () => ({ versioning: 'enabled' }));
      await putCoded(model, 'current');
      await model.buckets.update(BUCKET, () => ({ versioning: 'suspended' }));
      return model;
    }

    test('gives way to the noncurrent null version that it has replaced', () =>
      run('2+1', async (backup) => {
        const model = await createNoncurrentNull(backup);
        await overwriteBetweenSnapshots(backup, model, put);
        expect((await restoreVersions(backup)).map(({ id }) => id === 'null')).toEqual([false, true]);
        expect(await readNullVersion(backup)).toBe('null');
      }));

    test('does not give way to one whose deletion a replica has missed', () =>
      run('2+1', async (backup) => {
        const model = await createNoncurrentNull(backup);
        await backup.withoutFirstNode(null, async () => {
          await model.objects.deleteVersion(AUTHZ, 'null', { bypassesGovernance: false });
          await overwriteBetweenSnapshots(backup, model, put);
        });
        expect((await restoreVersions(backup)).map(({ id }) => id === 'null')).toEqual([false]);
      }));
  });

  test('leaves no later change of the previous version behind', () =>
    run('2+1', async (backup) => {
      const model = createModel(backup);
      await model.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, false);
      await putCoded(model, 'kept');
      const [{ id }] = (await listVersions(backup)) as [Version];
      await overwriteBetweenSnapshots(backup, model, async () => {
        await putCoded(model, 'incomplete');
        const change = () => ({ tags: [['a', 'b']] }) as const;
        await model.objects.updateProtection(AUTHZ, id, { event: 'ObjectTagging:Put', change });
      });
      const restored = await restoreVersions(backup);
      await createModel(backup).objects.put(AUTHZ, buildObject('next'));
      expect((await listVersions(backup)).slice(1)).toEqual(restored);
    }));

  test('gives way to the previous value with its last tags, which a replica has missed', () =>
    run('2+1', async (backup) => {
      const model = createModel(backup);
      await model.buckets.create(BUCKET, { owner: 'anna' }, false);
      await putMultipart(model, 'kept');
      const protection = { tags: [['a', 'b']] } as const;
      await backup.withoutFirstNode(AUTHZ.name, async () => {
        await model.objects.updateProtection(AUTHZ, null, { event: 'ObjectTagging:Put', change: () => protection });
        await overwriteBetweenSnapshots(backup, model);
      });
      expect(await restoreVersions(backup)).toMatchObject([{ protection }]);
    }));
});

test.each([
  [true, 'acknowledged'],
  [false, 'DHT_ERR_DATA_LOST'],
])('a later snapshot has the shard of a write that it missed (retainMissedShard: %s)', (retainMissedShard, expected) =>
  run(
    '2+1',
    async (backup) => {
      await backup.withoutFirstNode('x', () => backup.put('x', 'acknowledged'));
      backup.takeSnapshots(2);
      await backup.put('x', 'unreadable');
      await backup.scenario.sleep(RETENTION_MS - 500);
      backup.takeSnapshots(0);
      if (!retainMissedShard) backup.expectLoss();
      await backup.restore();
      expect(await backup.read('x')).toBe(expected);
    },
    { rules: { retainMissedShard } },
  ),
);

test.each([
  ['a replaced small body', 10, [0], 'new'],
  ['one shard', undefined, [0], 'damaged'],
  ['two shards', undefined, [0, 1], 'DHT_ERR_DATA_LOST'],
])('a bad sector in %s does not block the restore', (_item, size, damagedNodes, expected) =>
  run('2+1', async (backup) => {
    const { scenario, nodes } = backup;
    await backup.put('x', 'damaged', size);
    await backup.put('y', 'intact');
    // Otherwise the startup would read the small body.
    for (const node of nodes) (scenario.getInstance(node).store as LocalStore).requestCheckpoint();
    await scenario.sleep(200);
    const shardPaths = nodes.map((node) => scenario.findShard(node, 'x')?.path);
    backup.takeSnapshots(0, 1);
    await backup.put('x', 'new', size);
    backup.takeSnapshots(2);
    backup.expectLoss();
    await backup.restore(() => {
      for (const i of damagedNodes) {
        const { disk } = nodes[i] as SimNode;
        for (const [path, bytes] of disk.snapshot()) {
          if (path === shardPaths[i]) for (const at of [0, bytes.length - 1]) disk.addBadSector(path, at);
          else if (size !== undefined && bytes.includes('damaged 0'))
            disk.addBadSector(path, bytes.indexOf('damaged 0'));
        }
      }
    });
    expect([await backup.read('x'), await backup.read('y')]).toEqual([expected, 'intact']);
  }),
);

test('reports the recent objects as lost if too many snapshots are missing', () =>
  run(
    '2+1',
    async (backup) => {
      const { scenario, nodes } = backup;
      await backup.put('x', 'acknowledged');
      const missing = [...scenario.listReplicas('x')].filter((node) => node !== nodes.at(-1)).slice(0, 2);
      backup.takeSnapshots(...nodes.keys().filter((i) => !missing.includes(nodes[i] as SimNode)));
      backup.expectLoss();
      await backup.restore();
      expect(await backup.read('x')).toBe('DHT_ERR_DATA_LOST');
    },
    { nodeCount: 4 },
  ));

test('reports a loss if the snapshots are so far apart that the replaced shards were swept', () =>
  run('2+1', async (backup) => {
    await backup.put('x', 'old');
    backup.takeSnapshots(1);
    await backup.put('x', 'new');
    await backup.scenario.waitUntilSwept();
    backup.takeSnapshots(2);
    backup.expectLoss();
    await backup.restore();
    expect(await backup.read('x')).toBe('DHT_ERR_DATA_LOST');
  }));
