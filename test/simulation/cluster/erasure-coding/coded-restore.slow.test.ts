/** A restore of erasure-coded clusters from snapshots (erasure-coding/recovery.md#snapshot-restore). */
import { describe, expect, test } from '@jest/globals';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import type { Version } from '../../../../src/model/records/object-version.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import {
  AUTHZ,
  listVersions,
  putCoded,
  putMultipart,
  putSmall,
  readNullVersion,
  restoreVersions,
} from '../../../support/backup-objects.ts';
import { RETENTION_MS, runWithBackup as run, type Backup } from '../../../support/coded-backup.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, buildPut as buildObject } from '../../../support/store-fixture.ts';
import type { SimNode } from '../../harness/sim-node.ts';

const POSSIBLE_LOSS = /error: Rolled back a write that may have been acknowledged/;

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
  /** Only the last snapshot has the overwrite, so it has too few shards. */
  async function overwriteBetweenSnapshots(backup: Backup, model: ObjectModel, put = putMultipart): Promise<void> {
    await backup.scenario.sleep(100);
    backup.takeSnapshots(0, 1);
    await put(model, 'incomplete');
    await backup.scenario.sleep(100);
    backup.takeSnapshots(2);
  }

  test('does not give way to a null version that was deleted', () =>
    run('2+1', async (backup) => {
      const model = backup.createModel();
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
      const model = backup.createModel();
      await model.buckets.create(BUCKET, { owner: 'anna' }, false);
      await putMultipart(model, 'kept');
      await overwriteBetweenSnapshots(backup, model, async () => {
        await putCoded(model, 'incomplete');
        await backup.collectUploads(model);
      });
      await restoreVersions(backup);
      expect(await readNullVersion(backup)).toBe('kept');
    }));

  test('gives way to the previous value again if the backup follows a restore', () =>
    run('2+1', async (backup) => {
      const model = backup.createModel();
      await model.buckets.create(BUCKET, { owner: 'anna' }, false);
      await putCoded(model, 'kept');
      await overwriteBetweenSnapshots(backup, model);
      // The undone write is no longer recent at the second backup, but the first restore has just pinned its head.
      for (const node of backup.nodes) node.crash();
      await backup.scenario.sleep(330_000);
      await restoreVersions(backup);
      for (const i of backup.nodes.keys()) await backup.getService(i).finishRestore();
      await overwriteBetweenSnapshots(backup, backup.createModel(2));
      await restoreVersions(backup);
      expect(await readNullVersion(backup)).toBe('kept');
    }));

  describe.each([
    ['one part', putCoded],
    ['a multipart upload', putMultipart],
  ])('of %s, in a suspended bucket', (_kind, put) => {
    async function createNoncurrentNull(backup: Backup, putNull = put): Promise<ObjectModel> {
      const model = backup.createModel();
      await model.buckets.create(BUCKET, { owner: 'anna' }, false);
      await putNull(model, 'null');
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

    test('gives way to one whose row the only earlier snapshot has missed', () =>
      run('2+1', async (backup) => {
        await backup.withoutFirstNode(null, async () => {
          const model = await createNoncurrentNull(backup, putSmall);
          backup.takeSnapshots(0);
          await put(model, 'incomplete');
          backup.takeSnapshots(2);
        });
        await restoreVersions(backup);
        expect(await readNullVersion(backup)).toBe('null');
      }));

    test('gives way to the previous value although a later version follows it', () =>
      run('2+1', async (backup) => {
        const model = await createNoncurrentNull(backup);
        await put(model, 'kept');
        await overwriteBetweenSnapshots(backup, model, async () => {
          await put(model, 'incomplete');
          await model.buckets.update(BUCKET, () => ({ versioning: 'enabled' }));
          await putSmall(model, 'later');
        });
        expect((await restoreVersions(backup)).map(({ id }) => id === 'null')).toEqual([false, true, false]);
        expect(await readNullVersion(backup)).toBe('kept');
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

  test('a pinned head does not bring back a null version whose deletion no other record shows', () =>
    run('2+1', async (backup) => {
      const model = backup.createModel();
      const options = { bypassesGovernance: false };
      await model.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, false);
      await putCoded(model, 'kept');
      await model.buckets.update(BUCKET, () => ({ versioning: 'suspended' }));
      await putSmall(model, 'deleted');
      await model.objects.deleteVersion(AUTHZ, 'null', options);
      await model.buckets.update(BUCKET, () => ({ versioning: 'enabled' }));
      for (const text of ['deleted too', 'current']) await putSmall(model, text);
      await model.objects.deleteVersion(AUTHZ, (await listVersions(backup))[1]?.id ?? '', options);
      const expected = await listVersions(backup);
      backup.takeSnapshots(0, 1, 2);
      expect(await restoreVersions(backup)).toEqual(expected);
    }));

  test('names a key whose previous version only the missing snapshot had', () =>
    run('2+1', async (backup) => {
      const model = backup.createModel(1);
      await model.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, false);
      await backup.withoutFirstNode(null, async () => {
        await putSmall(model, 'lost');
        backup.takeSnapshots(0);
      });
      const hold = backup.scenario.hold(
        (message, _from, to) =>
          to === backup.nodes[2]?.name &&
          (message.kind === 'records-reply' || (message.kind === 'accept' && message.name !== AUTHZ.name)),
      );
      await putSmall(model, 'current');
      await backup.scenario.sleep(100);
      backup.takeSnapshots(2);
      hold.drop();
      const errors: unknown[] = [];
      const versions = await restoreVersions(backup, { ...silentLog, error: (_, fields) => void errors.push(fields) });
      expect([versions.length, errors]).toEqual([1, [{ key: AUTHZ.name }]]);
    }));

  test('leaves no later change of the previous version behind', () =>
    run('2+1', async (backup) => {
      const model = backup.createModel();
      await model.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, false);
      await putCoded(model, 'kept');
      const [{ id }] = (await listVersions(backup)) as [Version];
      await overwriteBetweenSnapshots(backup, model, async () => {
        await putCoded(model, 'incomplete');
        const change = () => ({ tags: [['a', 'b']] }) as const;
        await model.objects.updateProtection(AUTHZ, id, { event: 'ObjectTagging:Put', change });
      });
      const restored = await restoreVersions(backup);
      await backup.createModel().objects.put(AUTHZ, buildObject('next'));
      expect((await listVersions(backup)).slice(1)).toEqual(restored);
    }));

  test('gives way to the previous value with its last tags, which a replica has missed', () =>
    run('2+1', async (backup) => {
      const model = backup.createModel();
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
    for (const node of nodes) (scenario.getInstance(node).store as LocalStore).maintenance.requestCheckpoint();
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
