import { describe, expect, test } from '@jest/globals';
import { scanForChanges } from '../../../../src/migration/conversion/change-scan.ts';
import { listChanges } from '../../../../src/migration/conversion/conversion-rules.ts';
import { createState } from '../../../../src/migration/conversion/conversion-state.ts';
import { hasMinioRun, type DriveTrace } from '../../../../src/migration/conversion/run-evidence.ts';
import { scanVolume, type VolumeScan } from '../../../../src/migration/conversion/volume-scan.ts';
import type { MinioVolume } from '../../../../src/migration/sources/minio-volume/minio-volume.ts';
import { MinioVolumeBuilder } from '../../../support/minio-volume-builder.ts';

const FORMATTED = Date.UTC(2024, 0) + 123;
const STOPPED = Date.UTC(2025, 5) + 456;
const COPIED = Date.UTC(2026, 0) + 789;
const HOUR = 3_600_000;

type Time = number | 'missing' | 'unreadable';
/** @param createdMs - Of format.json and tmp. It also serves as the inode, which a copy changes. */
const trace = (times: readonly Time[], createdMs = [FORMATTED, FORMATTED]): DriveTrace => ({
  text: times.map((ms) => (typeof ms === 'number' ? `${createdMs[0] ?? 0}:${ms}000000:4096` : ms)).join(),
  formatCreatedMs: createdMs[0] ?? 0,
  tmpCreatedMs: createdMs[1] ?? 0,
  isTrashEmpty: false,
  isFileSystemMode: false,
});
const copy = (times: readonly Time[], tmpCreatedMs = COPIED): DriveTrace => trace(times, [COPIED, tmpCreatedMs]);
const RECORDED = trace([FORMATTED, STOPPED, STOPPED - 9]);
const RESTARTED = trace([FORMATTED, STOPPED + HOUR, STOPPED + HOUR], [FORMATTED, STOPPED + HOUR]);

describe('evidence that MinIO has run', () => {
  test.each<[string, DriveTrace[]]>([
    ['a start', [RESTARTED]],
    ['an upload', [trace([FORMATTED, STOPPED + 1, STOPPED - 9])]],
    ['a deletion', [trace([FORMATTED, STOPPED, STOPPED + 1])]],
    ['a start with a clock that is behind', [trace([FORMATTED, STOPPED - HOUR, STOPPED - HOUR])]],
    ['a write to one of two erasure sets', [RESTARTED, RESTARTED, RECORDED, RECORDED, RECORDED]],
    ['a start after a copy', [copy([COPIED, COPIED + HOUR, COPIED + HOUR], COPIED + HOUR)]],
    ['an upload right after a copy', [copy([COPIED, COPIED + 500, COPIED + 300], COPIED + 300)]],
    ['a run right before a copy that keeps times', [copy([FORMATTED, COPIED - 200, COPIED - 200])]],
  ])('is left by %s', (_name, traces) => expect(hasMinioRun([RECORDED.text], traces)).toBe(true));

  test.each<[string, DriveTrace[]]>([
    ['nothing', [RECORDED]],
    ['lost drives', []],
    ['a copy that keeps times', [copy([FORMATTED, STOPPED, STOPPED - 9])]],
    ['an archive that rounds them', [copy([FORMATTED - 123, STOPPED - 456, STOPPED + 544])]],
    ['a copy that keeps only those of files', [copy([FORMATTED, COPIED + 20, COPIED + 20])]],
    ['a copy that keeps none', [copy([COPIED, COPIED - 20, COPIED - 20], COPIED - 20)]],
    ['the same without creation times', [trace([COPIED, COPIED + 20, COPIED + 20], [0, 0])]],
    ['an I/O error', [trace([FORMATTED, 'unreadable', 'unreadable'])]],
    ['a changed permission', [trace([FORMATTED, STOPPED, 'unreadable'])]],
    ['an emptied trash', [{ ...trace([FORMATTED, STOPPED, STOPPED + HOUR]), isTrashEmpty: true }]],
    ['a deleted trash', [trace([FORMATTED, STOPPED + HOUR, 'missing'])]],
    ['an accident on one drive', [RESTARTED, RECORDED]],
  ])('is not left by %s', (_name, traces) => expect(hasMinioRun([RECORDED.text], traces)).toBe(false));

  test('is left by a release without a trash', () => {
    const [before, after] = [trace([FORMATTED, STOPPED, 'missing']), trace([FORMATTED, STOPPED + HOUR, 'missing'])];
    expect([before, after].map((found) => hasMinioRun([before.text], [found]))).toEqual([false, true]);
  });

  test.each<[string, DriveTrace, boolean]>([
    ['a slow copy', copy([COPIED, COPIED + HOUR, 'missing'], COPIED + HOUR), false],
    ['a run after it', copy([COPIED, COPIED + 2 * HOUR, 'missing'], COPIED + HOUR), true],
    ['a run that creates tmp again', trace([FORMATTED, COPIED, 'missing'], [FORMATTED, COPIED]), true],
  ])('in file system mode, after %s', (_name, found, isRun) => {
    const recorded = [trace([FORMATTED, STOPPED, 'missing']).text];
    const modes = [true, false].map((isFileSystemMode) => hasMinioRun(recorded, [{ ...found, isFileSystemMode }]));
    expect(modes).toEqual([isRun, true]);
  });
});

describe('the scan after a run', () => {
  type Edit = (builder: MinioVolumeBuilder) => unknown;
  const DRIVES = ['/d0', '/d1', '/d2', '/d3'];
  const LATER = { modifiedMs: STOPPED + HOUR };
  const scan = (volume: MinioVolume): Promise<VolumeScan> => scanVolume(volume, undefined, () => undefined);
  const corrupt: Edit = ({ files }) => DRIVES.forEach((drive) => files.corrupt(`${drive}/photos/a/xl.meta`, 40));
  const deleteObject: Edit = ({ files }) => DRIVES.forEach((drive) => files.remove(`${drive}/photos/b`));
  /** Parity would make up for the drive. */
  const failDrive: Edit = ({ files }) => {
    files.remove('/d0');
    for (const file of files.entries.keys()) if (/^\/d[23]\/.*xl\.meta$/.test(file)) files.corrupt(file, -1);
  };
  const putObject: Edit = (builder) => builder.putObject('photos', 'c', 'c', LATER);
  const putSystemFile =
    (name: string): Edit =>
    (builder) =>
      builder.putObject('.minio.sys', name, '{}', { ...LATER, drives: DRIVES.slice(1) });

  async function findChanges(edits: readonly Edit[], accepted?: Edit): Promise<[string, boolean]> {
    const builder = new MinioVolumeBuilder(DRIVES);
    builder.putBucket('photos', { TaggingConfigXML: '<Tagging><TagSet/></Tagging>' });
    builder.putUser('anna', 'anna-secret');
    for (const key of ['a', 'b']) builder.putObject('photos', key, key);
    accepted?.(builder);
    const { fingerprint } = await scan(await builder.open());
    for (const edit of edits) edit(builder);
    const deps = { volume: await builder.open(), scan, isListed: () => accepted !== undefined };
    const found = await scanForChanges(deps, createState({ phase: 'converted', fingerprint, traces: [RECORDED.text] }));
    return [listChanges(fingerprint, found.fingerprint), found.isPartial];
  }

  test.each<[string, Edit[], string, boolean]>([
    ['no change', [], '', false],
    ['a deletion', [deleteObject], 'objects of photos', false],
    ['a corrupt key', [corrupt], '', true],
    ['a corrupt key and an upload', [corrupt, putObject], 'objects of photos', false],
    ['a lost drive', [failDrive], '', true],
    ['a lost drive and a deletion', [failDrive, deleteObject], 'objects of photos', true],
    [
      'a lost drive and a setting',
      [putSystemFile('buckets/photos/.metadata.bin'), failDrive],
      'settings of photos',
      true,
    ],
    [
      'a lost drive and a user',
      [putSystemFile('config/iam/users/ben/identity.json'), failDrive],
      'users, keys or policies',
      true,
    ],
  ])('with %s', async (_name, edits, changes, isPartial) => {
    expect(await findChanges(edits)).toEqual([changes, isPartial]);
  });

  test('finds a deletion beside damage that was accepted', async () => {
    expect(await findChanges([deleteObject], corrupt)).toEqual(['objects of photos', false]);
  });
});
