/** Backups of a store that overwrites more than it can keep pinned (I42), and the cost of their restore. */
import { describe, expect, jest, test } from '@jest/globals';
import { SALVAGE_PREFIX } from '../../../../src/common/domain/cluster/restore.ts';
import { KMS_KEY_PREFIX } from '../../../../src/documents/reserved-names.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { encodeRow } from '../../../../src/model/records/record-codec.ts';
import { scanRecords } from '../../../../src/model/records/scan.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { AUTHZ, listVersions, putCoded, putMultipart, readNullVersion } from '../../../support/backup-objects.ts';
import { runWithBackup, type Backup } from '../../../support/coded-backup.ts';
import { BUCKET } from '../../../support/store-fixture.ts';
import { FAST_SWEEPERS, SMALL_CACHES } from '../../harness/sim-tuning.ts';

const HOUR_MS = 3_600_000;
const PINS_MAX = 30;
const ALL = [0, 1, 2, 3];
const STORE = {
  ...NODE_TUNING.store,
  ...SMALL_CACHES,
  segmentBytes: 2 ** 20,
  space: { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 },
};

function runOnFourDrives(steps: (backup: Backup) => Promise<void>, stagedBodiesMax = PINS_MAX): Promise<void> {
  const shardSweeper = { ...FAST_SWEEPERS.shardSweeper, retentionMs: NODE_TUNING.shardSweeper.retentionMs };
  const tuning = { shardSweeper, bodies: NODE_TUNING.bodies, store: { ...STORE, stagedBodiesMax } };
  // A restore would find released shards that have files, because the backup retains those.
  return runWithBackup('3+1', steps, { tuning, hasInlineShards: true });
}

const begin = async (backup: Backup): Promise<string> => (await backup.getService().backups.begin(HOUR_MS, true)).id;
const end = (backup: Backup) => backup.getService().backups.end(null, true);

/** Overwrites the document, and then an empty object until the sweepers run short of pins. */
async function overwriteInBurst(backup: Backup, count = PINS_MAX / 2 + 2): Promise<void> {
  await backup.put('document', 'new');
  for (let i = 0; i < count; i++) await backup.put('marker', '', 0);
  await backup.scenario.sleep(2_000);
}

/** The first two members write their labels only after `action`. */
async function beginWithLateLabels(backup: Backup, action: () => Promise<void>): Promise<void> {
  const hold = backup.scenario.hold(
    (message, _from, to) =>
      ['node:1', 'node:2'].includes(to) && message.kind === 'backup' && message.action === 'begin',
  );
  const beginning = begin(backup);
  await backup.scenario.sleep(500);
  await action();
  hold.release();
  await beginning;
}

async function restoreDocument(backup: Backup): Promise<string> {
  expect(await end(backup)).toMatchObject({ problems: [], isRestorable: 'yes' });
  await backup.restore();
  return await backup.read('document');
}

describe('a complete backup restores an object whose replaced shards are released early (I42)', () => {
  test('between the copies of its drives', () =>
    runOnFourDrives(async (backup) => {
      await backup.put('document', 'old');
      await begin(backup);
      backup.takeSnapshots(0, 1);
      await overwriteInBurst(backup);
      backup.takeSnapshots(2, 3);
      expect(await restoreDocument(backup)).toBe('old');
    }));

  test('between the labels of its drives', () =>
    runOnFourDrives(async (backup) => {
      await backup.put('document', 'old');
      await beginWithLateLabels(backup, () => overwriteInBurst(backup));
      await backup.scenario.sleep(2_000);
      backup.takeSnapshots(...ALL);
      expect(await restoreDocument(backup)).toBe('old');
    }));
});

test('a backup fails if a member has had no space for a pin before its label', () =>
  runOnFourDrives(async (backup) => {
    await beginWithLateLabels(backup, () => overwriteInBurst(backup, PINS_MAX + 2));
    const problems = [expect.stringContaining('too many objects are being overwritten')];
    expect(await end(backup)).toMatchObject({ problems, isRestorable: 'no' });
  }));

test('a backup fails if the parts of a deleted object are freed early for a full drive', () =>
  runOnFourDrives(async (backup) => {
    const probe = () =>
      backup.getService().confirmNoDownloads({ name: AUTHZ.name, id: 'a', isSpread: false, isOverwritten: true });
    await begin(backup);
    expect(await probe()).toBe(false);
    const store = backup.scenario.getInstance(backup.scenario.getNode('node:1')).store as LocalStore;
    store.space.recordRejection('a large upload did not fit');
    await backup.scenario.sleep(5_000);
    expect(await probe()).toBe(false);
    backup.nodes[0]?.disk.setUsedFraction(0.999);
    await backup.scenario.sleep(20_000);
    expect((await backup.getService().backups.fetchStatus()).running).not.toBeNull();
    expect(await probe()).toBe(true);
    expect(await end(backup)).toMatchObject({ isRestorable: 'no' });
  }));

test('copies are rewound if an encryption key was created between them', () =>
  runOnFourDrives(async (backup) => {
    await backup.put('document', 'old');
    await begin(backup);
    backup.takeSnapshots(0);
    const request = { name: `${KMS_KEY_PREFIX}a`, opId: null, isIdempotent: true, change: () => encodeRow({}) };
    await backup.getService().objects.update(request);
    await backup.put('document', 'new');
    backup.takeSnapshots(1, 2, 3);
    expect(await restoreDocument(backup)).toBe('old');
  }));

test('volume snapshots that all follow a burst restore their latest state', () =>
  runOnFourDrives(async (backup) => {
    await backup.put('document', 'old');
    await begin(backup);
    await overwriteInBurst(backup);
    await backup.scenario.sleep(95_000);
    backup.takeSnapshots(...ALL);
    expect(await restoreDocument(backup)).toBe('new');
  }));

describe('a restore does not repeat the earlier overwrites', () => {
  const WRITES = 8;

  async function putAndDelete(model: ObjectModel, text: string): Promise<void> {
    const request = { prefix: '', delimiter: null, limit: 10, after: null };
    const { versions } = await model.listings.listVersions(AUTHZ, request);
    await putCoded(model, text);
    for (const { version } of versions)
      await model.objects.deleteVersion(AUTHZ, version.id, { bypassesGovernance: false });
  }

  test.each([
    { subject: 'an object', put: putCoded, isVersioned: false, firstCopyAt: WRITES, maxRows: 0 },
    { subject: 'an object between the copies', put: putCoded, isVersioned: false, firstCopyAt: 1, maxRows: 2 },
    { subject: 'a versioned object', put: putCoded, isVersioned: true, firstCopyAt: WRITES, maxRows: 1 },
    { subject: 'deleted versions', put: putAndDelete, isVersioned: true, firstCopyAt: WRITES, maxRows: 2 },
    { subject: 'a multipart object', put: putMultipart, isVersioned: false, firstCopyAt: WRITES, maxRows: 1 },
  ])('of $subject', ({ put, isVersioned, firstCopyAt, maxRows }) =>
    runOnFourDrives(async (backup) => {
      const model = backup.createModel();
      await model.buckets.create(BUCKET, { owner: 'anna' }, false);
      if (isVersioned) await model.buckets.update(BUCKET, () => ({ versioning: 'enabled' }));
      for (let i = 1; i <= WRITES; i++) {
        await put(model, `v${i}`);
        await backup.scenario.sleep(100);
        if (i === firstCopyAt) backup.takeSnapshots(0);
      }
      backup.takeSnapshots(1, 2, 3);
      await backup.restore();
      const rows = scanRecords(backup.getService().objects, { prefix: SALVAGE_PREFIX, limit: 100 });
      expect((await Array.fromAsync(rows)).length).toBeLessThanOrEqual(maxRows);
      await backup.reconcile();
      if (isVersioned) expect(await listVersions(backup)).toHaveLength(put === putAndDelete ? 1 : WRITES);
      else expect(await readNullVersion(backup)).toBe(`v${WRITES}`);
    }, 1_000),
  );

  test('of multipart uploads whose parts await their deletion', () =>
    runOnFourDrives(async (backup) => {
      const model = backup.createModel();
      await model.buckets.create(BUCKET, { owner: 'anna' }, false);
      for (let i = 1; i <= WRITES; i++) {
        await putMultipart(model, `v${i}`);
        for (const table of ['part', 'manifest'] as const) await backup.collectUploads(model, table);
      }
      backup.takeSnapshots(...ALL);
      await backup.restore();
      const update = jest.spyOn(backup.getService().objects, 'update');
      await backup.reconcile();
      expect(update.mock.calls.length).toBeLessThan(WRITES);
      expect(await readNullVersion(backup)).toBe(`v${WRITES}`);
    }, 1_000));
});

test('the automatic removal of a member waits for the running backup', () =>
  runWithBackup(
    '2+1',
    async (backup) => {
      const countMembers = (): number | undefined => backup.scenario.cluster.newestLayout()?.members.length;
      await backup.put('document', 'old');
      await begin(backup);
      backup.nodes[0]?.crash();
      await backup.scenario.sleep(40_000);
      expect(countMembers()).toBe(4);
      expect(await end(backup)).toMatchObject({ isRestorable: 'yes', restoreWithout: ['node:1'] });
      await backup.scenario.waitUntil(() => countMembers() === 3, 'the member is removed');
    },
    { nodeCount: 4, isReplicated: true, outAfterMs: 10_000 },
  ));
