/** `dht backup` on complete nodes, and the restore of its copies (protocol#backup). */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { computeReserveBytes } from '../../../../src/common/domain/drives/space-level.ts';
import { NODE_TUNING, type NodeTuning } from '../../../../src/node/lifecycle/node-tuning.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { Backup, runWithBackup } from '../../../support/coded-backup.ts';
import { SEGMENT_SUFFIX, type DiskSnapshot } from '../../harness/sim-disk.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { drawTinyIndex, SMALL_CACHES } from '../../harness/sim-tuning.ts';

type Steps = (backup: Backup) => Promise<void>;

const HOUR_MS = 3_600_000;
const MIB = 2 ** 20;
/** Longer than volume snapshots may be apart. */
const SLOW_COPY_MS = 400_000;
const LAYOUT_CHANGE = 'the layout of the cluster changed';
const RESTORE = { id: 'restore', without: [] };
const STORE = {
  ...NODE_TUNING.store,
  ...SMALL_CACHES,
  ...drawTinyIndex(1),
  segmentBytes: MIB,
  space: { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 },
};

function runOn(
  kind: 'one node' | 'replicated' | 'coded',
  steps: Steps,
  tuning: Partial<NodeTuning> = {},
): Promise<void> {
  const options = {
    nodeCount: kind === 'one node' ? 1 : 3,
    isReplicated: kind !== 'coded',
    tuning: { store: STORE, ...tuning },
  };
  return runWithBackup(
    '2+1',
    async (backup) => {
      for (const name of ['kept', 'overwritten', 'deleted']) await backup.put(name, 'old');
      await steps(backup);
    },
    options,
  );
}

const getNode = ({ nodes }: Backup, index = 0): SimNode => assertDefined(nodes[index], 'node');
const takeSnapshots = ({ nodes }: Backup): DiskSnapshot[] => nodes.map(({ disk }) => disk.takeSnapshot());
const begin = async (backup: Backup, durationMs = HOUR_MS): Promise<string> =>
  (await backup.getService().backups.begin(durationMs, true)).id;
const end = (backup: Backup, id: string | null = null) => backup.getService().backups.end(id, true);

const AT_START = ['old', 'old', 'old', 'absent'];
const LATEST = ['old', 'new', 'absent', 'new'];

async function changeObjects(backup: Backup): Promise<void> {
  await backup.put('overwritten', 'new');
  await backup.put('created', 'new');
  await backup.delete('deleted');
}

function readObjects(backup: Backup): Promise<string[]> {
  return Promise.all(['kept', 'overwritten', 'deleted', 'created'].map((name) => backup.read(name)));
}

/** Lists the bodies before the objects change, and reads all files after the old bodies have been collected. */
async function copyWhileChanging(backup: Backup): Promise<DiskSnapshot[]> {
  const listed = new Set(backup.nodes.flatMap(({ disk }) => disk.files().map(([path]) => path)));
  await changeObjects(backup);
  await backup.scenario.sleep(8_000);
  return takeSnapshots(backup).map((copy) => omitFiles(copy, (path) => path.includes('/bodies/') && !listed.has(path)));
}

async function takeBackup(backup: Backup): Promise<DiskSnapshot[]> {
  await begin(backup);
  const copies = await copyWhileChanging(backup);
  expect(await end(backup)).toMatchObject({ problems: [], isRestorable: 'yes' });
  return copies;
}

function omitFiles(copy: DiskSnapshot, isOmitted: (path: string) => boolean): DiskSnapshot {
  return { ...copy, files: copy.files.filter(([path]) => !isOmitted(path)) };
}

async function restore(backup: Backup, volumes: readonly (DiskSnapshot | null)[]): Promise<string[]> {
  backup.useVolumes(volumes);
  await backup.restore();
  return await readObjects(backup);
}

/** Starts the nodes from the volumes, and expects the error, no serving node, and no change to any file. */
async function expectRefusal(
  backup: Backup,
  volumes: readonly DiskSnapshot[],
  setting: typeof RESTORE | undefined,
  error: RegExp,
): Promise<void> {
  for (const [i, volume] of volumes.entries()) getNode(backup, i).restoreBackup(volume, setting);
  const dumpFiles = (): string[] =>
    backup.nodes.flatMap(({ disk }) => [...disk.snapshot()].map(([path, bytes]) => `${path} ${bytes.toString('hex')}`));
  const before = dumpFiles();
  for (const node of backup.nodes) {
    node.expectExits(true);
    node.start();
  }
  await backup.scenario.sleep(2_500);
  const after = dumpFiles();
  const changed = [...new Set(before).symmetricDifference(new Set(after))].map((line) => line.split(' ', 1)[0]);
  expect([backup.hasLogged(error), backup.scenario.cluster.programs().length, changed]).toEqual([true, 0, []]);
}

describe('a file copy', () => {
  test.each(['one node', 'replicated', 'coded'] as const)('restores the start of its backup: %s', (kind) =>
    runOn(kind, async (backup) => {
      expect(await restore(backup, await takeBackup(backup))).toEqual(AT_START);
    }),
  );

  test('is rewound if its drives are complete, but were copied too far apart', () =>
    runOn('replicated', async (backup) => {
      await begin(backup);
      await changeObjects(backup);
      const first = getNode(backup).disk.takeSnapshot();
      await backup.scenario.sleep(SLOW_COPY_MS);
      expect(await restore(backup, takeSnapshots(backup).with(0, first))).toEqual(AT_START);
    }));

  test('is rewound if it is restored over the later log of its original', () =>
    runOn('one node', async (backup) => {
      await begin(backup);
      const [copy] = takeSnapshots(backup) as [DiskSnapshot];
      await end(backup);
      await changeObjects(backup);
      const [original] = takeSnapshots(backup) as [DiskSnapshot];
      const copied = omitFiles(copy, (path) => path.endsWith(SEGMENT_SUFFIX)).files;
      const files = [...new Map([...original.files, ...copied])];
      expect(await restore(backup, [{ ...original, files }])).toEqual(AT_START);
    }));

  test('is refused without --restore', () =>
    runOn('one node', async (backup) => {
      await expectRefusal(backup, await takeBackup(backup), undefined, /is a copy from backup .* with --restore/);
    }));

  test('is refused with the ID of an earlier restore', () =>
    runOn('one node', async (backup) => {
      await restore(backup, takeSnapshots(backup));
      await backup.getService().finishRestore();
      const used = { id: 'backup-1', without: [] };
      await expectRefusal(backup, await takeBackup(backup), used, /is a copy from backup .* and a new ID/);
    }));

  test.each([
    ['log', (path: string) => path.endsWith(SEGMENT_SUFFIX)],
    ['index', (path: string) => path.includes('/index')],
  ])('is refused without its %s', (_, isOmitted) =>
    runOn('one node', async (backup) => {
      const copies = (await takeBackup(backup)).map((copy) => omitFiles(copy, isOmitted));
      await expectRefusal(backup, copies, RESTORE, /is an incomplete copy from backup/);
    }),
  );

  test('is refused if its drives are from different backups', () =>
    runOn('replicated', async (backup) => {
      const [earlier] = await takeBackup(backup);
      await begin(backup);
      const mixed = takeSnapshots(backup).with(0, assertDefined(earlier, 'copy'));
      await expectRefusal(backup, mixed, RESTORE, /the drives are from different backups/);
    }));

  test.each(['missing', 'damaged'])('loses only the object whose body is %s', (damage) =>
    runOn('one node', async (backup) => {
      const node = getNode(backup);
      const bodyId = assertDefined(backup.scenario.getSummary(node, 'kept')?.bodyId, 'body');
      const [path] = assertDefined(
        node.disk.files().find(([candidate]) => candidate.endsWith(bodyId)),
        'file',
      );
      backup.useVolumes(await takeBackup(backup));
      backup.expectLoss();
      await backup.restore(() => (damage === 'missing' ? node.disk.loseFile(path) : node.disk.flipBit(path, 5_000, 0)));
      expect(await readObjects(backup)).toEqual([expect.stringMatching(/^DHT_ERR_/), ...AT_START.slice(1)]);
    }),
  );

  test('is restored at new addresses with one shared seed', () =>
    runOn('coded', async (backup) => {
      const { scenario } = backup;
      const copies = await takeBackup(backup);
      for (const node of backup.nodes) node.destroyPermanently();
      const config = {
        host: 'other',
        originalHost: 'node',
        seeds: ['other:1'],
        hasOnlySeeds: true,
        bootstrapExpect: 0,
      };
      const nodes = copies.map((copy, i) => {
        const node = scenario.cluster.add({ ...config, port: i + 1 });
        node.restoreBackup(copy, RESTORE);
        return node;
      });
      for (const node of nodes) node.start();
      const isServing = (node: SimNode): boolean => node.instance()?.status().state === 'serving';
      expect(await scenario.sim.waitUntil(() => nodes.every(isServing), 30_000, 50)).toBe(true);
      expect(await readObjects(new Backup(scenario, nodes))).toEqual(AT_START);
    }));
});

test('a node warns that it ignores a restore ID, but only once that restore has finished', () =>
  runOn('one node', async (backup) => {
    const warning = /Skipping the restore, because its ID has been used before/;
    await restore(backup, takeSnapshots(backup));
    await backup.scenario.restartAll([getNode(backup)]);
    expect(backup.hasLogged(warning)).toBe(false);
    await backup.getService().finishRestore();
    await backup.scenario.restartAll([getNode(backup)]);
    expect(backup.hasLogged(warning)).toBe(true);
  }));

describe('a crash during a backup', () => {
  test.each(['one node', 'replicated'] as const)(
    'rolls nothing back, ends the backup, and frees its space: %s',
    (kind) =>
      runOn(kind, async (backup) => {
        const id = await begin(backup);
        await changeObjects(backup);
        await backup.scenario.restartAll(backup.nodes);
        expect(await readObjects(backup)).toEqual(LATEST);
        await expect(end(backup, id)).rejects.toThrow('the copy is not restorable');
        await backup.scenario.waitUntilSwept();
      }),
  );

  test.each([
    ['', false],
    [', even if a new body has been lost', true],
  ])('rolls nothing back while a used restore ID is still set%s', (_, losesBody) =>
    runOn('one node', async (backup) => {
      const node = getNode(backup);
      await restore(backup, await takeBackup(backup));
      await backup.getService().finishRestore();
      await begin(backup);
      await changeObjects(backup);
      await backup.put('lost', 'new');
      const bodyId = assertDefined(backup.scenario.getSummary(node, 'lost')?.bodyId, 'body');
      for (const [path] of node.disk.files()) if (losesBody && path.endsWith(bodyId)) node.disk.loseFile(path);
      await backup.scenario.restartAll([node]);
      expect(await readObjects(backup)).toEqual(LATEST);
    }),
  );

  test('costs the copy of that member only', () =>
    runOn('coded', async (backup) => {
      const id = await begin(backup);
      await backup.scenario.restartAll([getNode(backup)]);
      const copies = await copyWhileChanging(backup);
      expect(await end(backup, id)).toMatchObject({ isRestorable: 'yes', restoreWithout: ['node:1'] });
      expect(await restore(backup, [null, ...copies.slice(1)])).toEqual(AT_START);
    }));

  test('of two members in three leaves no restorable copy', () =>
    runOn('coded', async (backup) => {
      const id = await begin(backup);
      await backup.scenario.restartAll(backup.nodes.slice(0, 2));
      expect(await end(backup, id)).toMatchObject({ isRestorable: 'no' });
    }));
});

describe('volume snapshots restore their latest state', () => {
  test.each(['one node', 'coded'] as const)('if they are taken during a backup: %s', (kind) =>
    runOn(kind, async (backup) => {
      await begin(backup);
      await changeObjects(backup);
      // The sweepers delete the replaced bodies meanwhile.
      await backup.scenario.sleep(8_000);
      expect(await restore(backup, takeSnapshots(backup))).toEqual(LATEST);
    }),
  );

  test('if a backup begins between them', () =>
    runOn('replicated', async (backup) => {
      const first = getNode(backup).disk.takeSnapshot();
      await begin(backup);
      await changeObjects(backup);
      expect(await restore(backup, takeSnapshots(backup).with(0, first))).toEqual(LATEST);
    }));

  test('if a backup ends between them', () =>
    runOn('replicated', async (backup) => {
      await begin(backup);
      await changeObjects(backup);
      const first = getNode(backup).disk.takeSnapshot();
      await end(backup);
      await backup.put('later', 'new');
      expect(await restore(backup, takeSnapshots(backup).with(0, first))).toEqual(LATEST);
    }));

  test('if a member has left during the backup', () =>
    runOn('replicated', async (backup) => {
      const fourth = backup.scenario.join('node:4');
      await backup.scenario.waitUntilQuiescent();
      await begin(backup);
      await fourth.instance()?.service.leave();
      await backup.scenario.waitUntilQuiescent();
      await changeObjects(backup);
      expect(await restore(backup, takeSnapshots(backup))).toEqual(LATEST);
    }));

  test('if a member has crashed during the backup, and has been down since', () =>
    runOn('replicated', async (backup) => {
      await begin(backup);
      getNode(backup).crash();
      await backup.scenario.sleep(SLOW_COPY_MS);
      await changeObjects(backup);
      expect(await restore(backup, takeSnapshots(backup))).toEqual(LATEST);
    }));
});

describe('the verdict', () => {
  test('rejects a backup that has expired, but not one that is renewed', () =>
    runOn('one node', async (backup) => {
      const id = await begin(backup, 5_000);
      await backup.scenario.sleep(4_000);
      await backup.getService().backups.renew(id, 5_000);
      await backup.scenario.sleep(4_000);
      expect((await backup.getService().backups.fetchStatus()).running?.id).toBe(id);
      await backup.scenario.sleep(2_000);
      expect(await end(backup)).toMatchObject({ problems: ['node:1: expired'], isRestorable: 'no' });
      expect(await backup.getService().backups.fetchStatus()).toEqual({ running: null, lastGoodAgeSeconds: null });
    }));

  test('is unaffected by a second backup, which is refused', () =>
    runOn('replicated', async (backup) => {
      const { id } = await backup.getService().backups.begin(HOUR_MS, false);
      const other = backup.getService(0).backups;
      await expect(other.begin(HOUR_MS, true)).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
      await expect(other.end(null, true)).rejects.toMatchObject({ code: 'DHT_ERR_NOT_FOUND' });
      expect(await end(backup, id)).toMatchObject({ problems: [], isRestorable: 'yes' });
      await expect(end(backup, id)).rejects.toThrow('has already been ended');
    }));

  test('is good for the next backup after two have begun at once', () =>
    runOn('replicated', async (backup) => {
      const outcomes = await Promise.allSettled([0, 1].map((i) => backup.getService(i).backups.begin(HOUR_MS, true)));
      const begun = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? outcome.value.id : []));
      expect(begun.length).toBeLessThan(2);
      expect(await end(backup, begun[0] ?? (await begin(backup)))).toMatchObject({ problems: [] });
    }));

  test('omits a frozen member that writes its label after the copy has begun', () =>
    runOn('replicated', async (backup) => {
      const hold = backup.scenario.hold(
        (message, _from, to) => to === 'node:1' && message.kind === 'backup' && message.action !== 'query',
      );
      const id = await begin(backup);
      hold.release();
      await backup.scenario.sleep(1_000);
      const problems = ['node:1: not ready in time'];
      expect(await end(backup, id)).toMatchObject({ problems, isRestorable: 'yes', restoreWithout: ['node:1'] });
    }));

  test('is good for the next backup if a member has missed the end of this one', () =>
    runOn('replicated', async (backup) => {
      const id = await begin(backup);
      const hold = backup.scenario.hold((message, _from, to) => to === 'node:1' && message.kind === 'backup');
      expect(await end(backup, id)).toMatchObject({ isRestorable: 'yes', restoreWithout: ['node:1'] });
      hold.drop();
      expect(await end(backup, await begin(backup))).toMatchObject({ problems: [] });
    }));

  test.each(['one node', 'replicated'] as const)('is "no" after a join: %s', (kind) =>
    runOn(kind, async (backup) => {
      const id = await begin(backup);
      backup.scenario.join('node:4');
      await backup.scenario.waitUntilQuiescent();
      const problems = [expect.stringContaining(LAYOUT_CHANGE)];
      expect(await end(backup, id)).toMatchObject({ problems, isRestorable: 'no' });
    }),
  );
});

describe('on a drive that is short of space', () => {
  async function leaveSpareBytes(backup: Backup, spareBytes: number): Promise<void> {
    for (const { disk } of backup.nodes) {
      const { totalBytes, freeBytes } = disk.space();
      disk.foreignBytes = Math.floor(freeBytes - computeReserveBytes(totalBytes) - spareBytes);
    }
    await backup.scenario.sleep(20_000);
  }

  test.each(['one node', 'coded'] as const)('a backup gives way, and no upload or delete fails: %s', (kind) =>
    runOn(
      kind,
      async (backup) => {
        await leaveSpareBytes(backup, kind === 'coded' ? 2.5 * MIB : 3 * MIB);
        await begin(backup);
        for (let i = 0; i < 24; i++) {
          await backup.put('large', `v${i}`, MIB / 4);
          await backup.delete('large');
          await backup.scenario.sleep(1_000);
        }
        const problems = [expect.stringContaining('aborted, because the drive ran short of space')];
        expect(await end(backup)).toMatchObject({ problems, isRestorable: 'no' });
      },
      { shardSweeper: NODE_TUNING.shardSweeper },
    ),
  );

  test('an idle store that rejects uploads can still be backed up', () =>
    runOn('one node', async (backup) => {
      await leaveSpareBytes(backup, -MIB);
      expect((backup.getService().store as LocalStore).space.view().level).toBe('full');
      await begin(backup);
      await backup.scenario.sleep(30_000);
      const copies = takeSnapshots(backup);
      expect(await end(backup)).toMatchObject({ problems: [], isRestorable: 'yes' });
      getNode(backup).disk.foreignBytes = 0;
      expect(await restore(backup, copies)).toEqual(AT_START);
    }));
});
