import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import {
  decideAttempt,
  decideChange,
  decideStart,
  findClusterRefusal,
  findResumeRefusal,
} from '../../../../../src/migration/conversion/conversion-rules.ts';
import { createState, type ConversionState } from '../../../../../src/migration/conversion/conversion-state.ts';
import { MAX_BATCHED_VERSION_BYTES } from '../../../../../src/migration/copy/version-batches.ts';
import { createComparison } from '../../../../../src/migration/conversion/deletion/delete-command.ts';
import { KeyDeletion } from '../../../../../src/migration/conversion/deletion/key-deletion.ts';
import { Progress } from '../../../../../src/migration/conversion/progress.ts';
import {
  reclaim,
  type KeyComparison,
  type ReclaimDeps,
} from '../../../../../src/migration/conversion/deletion/reclaim.ts';
import { SpacePlan } from '../../../../../src/migration/conversion/preflight/space-plan.ts';
import { createMinioFilesReader, StateFiles } from '../../../../../src/migration/conversion/state-files.ts';
import {
  isRemovingSystem,
  markSystemRemoval,
  removeSystemFiles,
} from '../../../../../src/migration/conversion/deletion/system-removal.ts';
import {
  describeRefusal,
  readRecordedList,
  type UncarriedEntry,
} from '../../../../../src/migration/conversion/uncarried-list.ts';
import { VolumeImport } from '../../../../../src/migration/conversion/volume-import.ts';
import { scanVolume } from '../../../../../src/migration/conversion/volume-scan.ts';
import { Endpoint } from '../../../../../src/migration/copy/endpoint.ts';
import type { RingJson } from '../../../../../src/common/domain/http/cluster-types.ts';
import { findRisk, type MinioFilesReport } from '../../../../../src/migration/minio-files.ts';
import type { Message } from '../../../../../src/common/s3-client/s3-client.ts';
import { S3ClientError } from '../../../../../src/common/s3-client/s3-error.ts';
import type { MinioKey } from '../../../../../src/migration/sources/minio-volume/minio-volume.ts';
import { openMinioRemains, openMinioVolume } from '../../../../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeClock } from '../../../../../src/platform/runtime/node-clock.ts';
import { isUntouchedSince } from '../../../../../src/platform/runtime/conversion/minio-activity.ts';
import { NodeFileRemover } from '../../../../../src/platform/runtime/conversion/node-file-remover.ts';
import { NodeHttpClient } from '../../../../../src/platform/runtime/http/node-http-client.ts';
import { getDeclaredSize } from '../../../../../src/model/transaction/body-pipeline.ts';
import { ModelError } from '../../../../../src/common/domain/errors/model-error.ts';
import { CrashingDrives, KilledError } from '../../../../support/crashing-drives.ts';
import { MinioVolumeBuilder, type VersionOptions } from '../../../../support/minio-volume-builder.ts';
import { ROOT_KEY, S3Gateway } from '../../../../support/s3-gateway.ts';

const FOUR = ['/d0', '/d1', '/d2', '/d3'];
const IN_FILES = { isInline: false };

const CONVERTED_MS = Date.UTC(2025, 5);

type Edit = (builder: MinioVolumeBuilder) => unknown;
/** dht has the key "a". */
const comparing = (others: KeyComparison): Pick<ReclaimDeps, 'compare'> => ({
  compare: (_bucket, { key }) => Promise.resolve(key === 'a' ? 'stored' : others),
});
const TOUCHED = { isUntouchedSince: () => Promise.resolve(false) };

/** A converted volume with the keys "a" and "b". A client has deleted all but "a". */
async function convert(edit: Edit = () => undefined, roots = ['/d0'], editLater: Edit = () => undefined) {
  const builder = new MinioVolumeBuilder(roots);
  builder.putBucket('bucket');
  for (const key of ['a', 'b']) builder.putObject('bucket', key, key, IN_FILES);
  edit(builder);
  const original = await builder.open();
  const scan = await scanVolume(original, undefined, () => undefined);
  const { fingerprint, minioBytes } = scan;
  const state = createState({ phase: 'converted', clusterId: 'own', convertedUntilMs: CONVERTED_MS });
  editLater(builder);
  const drives = new CrashingDrives({ ...state, fingerprint, minioBytes }, builder.files);
  // Only the command works without a quorum.
  const volume = await openMinioVolume(drives, roots).catch(() => original);
  const deps = {
    ...{ volume, files: drives, remover: drives, drives: roots, saveState: drives.saveState },
    ...{ requireSafety: () => Promise.resolve(), onProgress: () => undefined, readUncarried: () => [] },
    ...comparing('superseded'),
    isUntouchedSince: () => Promise.resolve(true),
    cluster: { id: 'own', isSalvaged: false },
  };
  const run = async (
    overrides: Partial<ReclaimDeps> = {},
    fields: Partial<ConversionState> = {},
    isDryRun = false,
  ): Promise<MinioFilesReport> => {
    const remains = await openMinioRemains(drives, overrides.drives ?? roots);
    return await reclaim({ ...deps, volume: remains, ...overrides }, { ...drives.state, ...fields }, isDryRun);
  };
  const listKeys = (): string[] =>
    drives.listFiles().flatMap((path) => /^\/d0\/bucket\/(.*)\/xl\.meta$/.exec(path)?.[1] ?? []);
  return { builder, drives, volume, scan, deps, run, listKeys };
}

const listing = (entry: Partial<UncarriedEntry>): Partial<ReclaimDeps> => ({
  readUncarried: () => [{ kind: 'rejected', reason: '', ...entry }],
});

async function readStatus(state: ConversionState): Promise<RingJson['minioFiles']> {
  const root = fs.mkdtempSync(`${tmpdir()}/dht-status-`);
  try {
    fs.mkdirSync(`${root}/.dht`);
    await new StateFiles([root], new NodeClock()).write(state);
    return await createMinioFilesReader(`${root}/.dht`, new NodeClock())();
  } finally {
    fs.rmSync(root, { recursive: true });
  }
}

describe('the command', () => {
  test('a dry run predicts the result, and changes nothing', async () => {
    const { drives, run } = await convert();
    const [files, { minioBytes }] = [drives.listFiles(), drives.state];
    const predicted = await run({}, {}, true);
    expect(drives.listFiles()).toEqual(files);
    expect(predicted).toMatchObject({ deleted: { keys: 2, bytes: minioBytes }, system: 'deleted' });
    expect(await run()).toEqual({ ...predicted, isDryRun: false });
    expect([...drives.entries.keys()]).toEqual(['/', '/d0']);
  });

  test.each<[string, Partial<ReclaimDeps>, Partial<ConversionState>]>([
    ['not complete', {}, { phase: 'blocked' }],
    ['into cluster own', { cluster: { id: 'other', isSalvaged: false } }, {}],
    ['degraded', { requireSafety: () => Promise.reject(new Error('degraded')) }, {}],
  ])('refuses: %s', async (message, overrides, fields) => {
    const { drives, run } = await convert();
    const files = drives.listFiles();
    await expect(run(overrides, fields)).rejects.toThrow(message);
    expect(drives.listFiles()).toEqual(files);
  });

  test.each<[string, Partial<ReclaimDeps>, Partial<ConversionState>, string[]]>([
    ['an uncarried key', listing({ bucket: 'bucket', key: 'b' }), {}, ['b']],
    ['an uncarried bucket', listing({ bucket: 'bucket' }), {}, ['a', 'b']],
    ['an uncarried policy', listing({ bucket: 'bucket', setting: 'policy' }), {}, []],
    [
      'a lost list',
      { readUncarried: () => readRecordedList([], { digest: 'lost', counts: {}, findings: '' }) },
      {},
      ['b'],
    ],
    ['an ignored change of a key', TOUCHED, { hasDiverged: true }, ['b']],
    ['an unreadable copy', comparing('unreadable'), {}, ['b']],
    ['another version in its place', comparing('different'), {}, ['b']],
    ['a key that a salvage has lost', { cluster: { id: 'own', isSalvaged: true } }, {}, ['b']],
    ['a salvage that has changed the ID', { cluster: { id: 'other', isSalvaged: true } }, {}, ['b']],
    ['any salvage', { cluster: { id: 'own', isSalvaged: true }, ...comparing('stored') }, {}, []],
    ['an unknown cluster', {}, { clusterId: null }, ['b']],
    ['any ignored change', {}, { hasDiverged: true }, []],
  ])('%s keeps .minio.sys', async (_name, overrides, fields, keys) => {
    const { drives, run, listKeys } = await convert();
    expect((await run(overrides, fields)).system).toBe('kept');
    expect([listKeys(), drives.entries.has('/d0/.minio.sys/format.json')]).toEqual([keys, true]);
  });

  test.each([
    '/d0/bucket/a/notes.txt',
    '/d0/_other/file',
    '/d0/.minio.sys/notes.txt',
    '/d0/.minio.sys/.env',
    '/d0/.minio.sys/config/iam.tar.gz',
    '/d0/.minio.sys/config.old/config.json/xl.meta',
  ])('%s stays, and is named', async (path) => {
    const { drives, run } = await convert((builder) => builder.files.entries.set(path, Buffer.of(1)));
    expect((await run()).systemReasons).toEqual([expect.stringContaining(`(1, such as ${path})`)]);
    expect(drives.entries.has(path)).toBe(true);
  });

  test('a file that is added to .minio.sys after the decision to remove it stays', async () => {
    const { deps, drives } = await convert();
    drives.add('/d0/.minio.sys/backup/notes.txt', Buffer.of(1));
    await removeSystemFiles(deps, markSystemRemoval(drives.state));
    expect(drives.listFiles().filter((path) => path.includes('.minio.sys'))).toEqual([
      '/d0/.minio.sys/backup/notes.txt',
    ]);
  });

  test.each(['/d0/bucket', '/d0/bucket/old/data'])("refuses if %s is another MinIO's volume", async (root) => {
    const { drives, run } = await convert(({ files }) => new MinioVolumeBuilder([root], { files }));
    const files = drives.listFiles();
    await expect(run()).rejects.toThrow(`${root} is the volume of another MinIO`);
    expect(drives.listFiles()).toEqual(files);
  });

  test('deletes the objects that a client has uploaded from a .minio.sys', async () => {
    const { run } = await convert((builder) => builder.putObject('bucket', '.minio.sys/format.json', '{}'));
    expect(await run()).toMatchObject({ deleted: { keys: 3 }, system: 'deleted' });
  });

  test('the report names a key that cannot be read back, and a later run deletes it', async () => {
    const { drives, run } = await convert();
    const { kept } = await run(comparing('unreadable'));
    expect(kept).toMatchObject([{ reason: 'unreadable', examples: ['bucket/b'] }]);
    expect(drives.state.keptBytes).toBe(0);
    expect((await run()).system).toBe('deleted');
  });

  test('the status stops advising it once only files that it keeps are left', async () => {
    const { drives, run } = await convert();
    expect(await readStatus(drives.state)).toHaveProperty('command');
    const { kept } = await run(listing({ bucket: 'bucket', key: 'b' }));
    expect(await readStatus(drives.state)).toEqual({ bytes: kept[0]?.bytes });
  });

  test('the report, the status and a later scan count the files that cannot be deleted', async () => {
    const { drives, volume, run } = await convert();
    const bytes = drives.state.minioBytes;
    for (const path of drives.listFiles()) drives.immutable.add(path);
    expect(await run()).toMatchObject({ deleted: { bytes: 0 }, kept: [{ reason: 'undeletable', keys: 2, bytes }] });
    expect(await readStatus(drives.state)).toMatchObject({ bytes, isDeletionIncomplete: true });
    expect((await scanVolume(volume, undefined, () => undefined, drives.state)).minioBytes).toBe(bytes);
  });

  test('the status reports a .minio.sys that cannot be deleted', async () => {
    const { drives, run } = await convert();
    drives.immutable.add('/d0/.minio.sys/format.json');
    await expect(run()).rejects.toThrow('EPERM');
    expect(await readStatus(drives.state)).toMatchObject({ isDeletionIncomplete: true });
    drives.immutable.clear();
    await run();
    expect(await readStatus(drives.state)).toBeUndefined();
  });

  test('a key on a minority of the drives stays', async () => {
    const { run, listKeys } = await convert(
      (builder) => builder.putObject('bucket', 'c', 'c', { drives: ['/d0'] }),
      FOUR,
    );
    expect((await run()).kept).toMatchObject([{ reason: 'unverified', examples: ['bucket/c'] }]);
    expect(listKeys()).toEqual(['c']);
  });

  const removing =
    (...paths: string[]): Edit =>
    ({ files }) =>
      paths.forEach((path) => files.remove(path));
  const onAll = (path: string): string[] => FOUR.map((root) => `${root}/${path}`);

  test.each<[string, Edit]>([
    ['one drive is replaced', removing('/d1')],
    ['two drives are replaced', removing('/d1', '/d2')],
    ['three drives are replaced', removing('/d1', '/d2', '/d3')],
    ['three drives have lost the bucket', removing(...onAll('bucket').slice(1))],
    ['.minio.sys is half deleted', removing(...onAll('.minio.sys/format.json'), '/d0/.minio.sys')],
    ['.minio.sys is gone', removing(...onAll('.minio.sys'))],
  ])('deletes everything, even from a copied volume, if %s', async (_name, damage) => {
    const { drives, run } = await convert(undefined, FOUR, damage);
    expect(await run(TOUCHED)).toMatchObject({ deleted: { keys: 2 }, kept: [] });
    expect(drives.listFiles()).toEqual([]);
  });

  test('leaves a failed drive alone, and frees it of what dht has when it returns', async () => {
    const { drives, run, listKeys } = await convert(undefined, FOUR);
    expect((await run({ drives: FOUR.slice(1) })).system).toBe('deleted');
    expect(drives.listFiles().filter((path) => !path.startsWith('/d0'))).toEqual([]);
    await run(TOUCHED);
    expect(listKeys()).toEqual(['b']);
  });

  const putC =
    (options = {}): Edit =>
    (builder) =>
      builder.putObject('bucket', 'c', 'c', options);
  const corruptC: Edit = ({ files }) => files.corrupt('/d0/bucket/c/xl.meta', 40);
  const onlyC = { isUntouchedSince: (_root: string, path: string) => Promise.resolve(path !== 'c/xl.meta') };

  test.each<[string, Edit | undefined, Edit, Partial<ReclaimDeps>, string[], string[]]>([
    ['deleted by hand', putC(), removing('/d0/bucket/c'), {}, [], []],
    ['corrupted', putC(), corruptC, {}, ['c'], ['damaged']],
    ['written by MinIO', undefined, putC({ modifiedMs: CONVERTED_MS + 1 }), {}, ['c'], ['unverified']],
    ['moved in with an old time', undefined, putC(), onlyC, ['c'], ['unverified']],
    ['added to a copied volume', undefined, putC(), TOUCHED, ['b', 'c'], ['unverified']],
  ])('decides each key after one was %s', async (_name, edit, editLater, overrides, keys, reasons) => {
    const { run, listKeys } = await convert(edit, undefined, editLater);
    const { kept } = await run(overrides);
    expect([listKeys(), kept.map(({ reason }) => reason)]).toEqual([keys, reasons]);
  });

  test('a drive that has missed an overwrite does not keep the key', async () => {
    const overwrite: Edit = (builder) => builder.putObject('bucket', 'b', 'new', { drives: FOUR.slice(1) });
    expect((await (await convert(overwrite, FOUR)).run(TOUCHED)).kept).toEqual([]);
  });

  const corruptTwoCopies: Edit = ({ files }) =>
    ['/d2', '/d3'].forEach((root) => files.corrupt(`${root}/bucket/a/xl.meta`, 40));

  test('corrupt copies of an xl.meta stay with their parts', async () => {
    const { drives, run } = await convert(corruptTwoCopies, FOUR);
    await run();
    expect((await run()).kept).toMatchObject([{ reason: 'damaged', keys: 1 }]);
    expect(drives.listFiles().filter((path) => /^\/d.\/bucket/.test(path))).toHaveLength(4);
  });

  test('during a conversion they stay in the journal, so that they do not look like a change', async () => {
    const { deps, drives, volume } = await convert(corruptTwoCopies, FOUR);
    const deletion = await KeyDeletion.open(deps, { ...drives.state, phase: 'copying' });
    await deletion.offer('bucket', (await volume.readKey('bucket', 'a')) as MinioKey, 0, () => Promise.resolve(true));
    expect((await deletion.finish()).deletion?.journal).toHaveLength(1);
  });

  test('a part that cannot be deleted keeps its xl.meta until a later run', async () => {
    const { drives, run, listKeys } = await convert();
    drives.immutable.add(drives.listFiles().find((path) => path.endsWith('part.1')) ?? '');
    expect([(await run()).system, listKeys()]).toEqual(['kept', ['a']]);
    drives.immutable.clear();
    expect((await run()).system).toBe('deleted');
  });

  test('an xl.meta stays until the deletion of its parts is durable', async () => {
    const { drives, run, listKeys } = await convert();
    drives.syncDirectory = () => Promise.reject(new Error('EIO'));
    await run();
    expect(listKeys()).toEqual(['a', 'b']);
  });

  test('a journal that was never synced is made durable before it is replayed', async () => {
    const { drives, run } = await convert();
    for (const steps of [1, 3]) {
      drives.stepsLeft = steps;
      await expect(run()).rejects.toThrow(KilledError);
    }
    drives.cutPower(() => true);
    expect(drives.state.deletion?.journal).toHaveLength(2);
  });

  test('a key that is rewritten after its verification stays', async () => {
    const { builder, drives, run, listKeys } = await convert();
    const rewrite = (): void => {
      builder.putObject('bucket', 'a', 'new');
      drives.load(builder.files);
    };
    await run({ requireSafety: () => Promise.try(rewrite) });
    expect(listKeys()).toEqual(['a']);
  });

  test('an unfinished removal of .minio.sys does not continue after an accepted change', async () => {
    const { drives, run } = await convert();
    const state = { ...markSystemRemoval(drives.state), hasDiverged: true };
    expect(isRemovingSystem(state)).toBe(false);
    await run({}, state);
    expect(drives.entries.has('/d0/.minio.sys/format.json')).toBe(true);
  });

  test.each<[string[], object, boolean]>([
    [[], {}, true],
    [['writes-rejected', 'node-full'], {}, true],
    [['node-down'], {}, true],
    [['node-full', 'node-down', 'shards-missing'], {}, false],
    [[], { causes: [{ dependency: 'vault', summary: 'Unavailable' }] }, false],
    [[], { causes: [{ dependency: 'kms-key', summary: 'Unavailable' }] }, false],
    [[], { causes: [{ dependency: 'openid-provider', summary: 'Unavailable' }] }, true],
    [[], { lostItems: 1 }, false],
    [[], { hosts: [{ drives: [{}, { inventoryProgress: 0 }] }] }, false],
    [[], { recoveries: [{ lostShare: 0.1 }] }, false],
  ])('a cluster with the causes %j and %j permits it: %s', (codes, fields, isPermitted) => {
    const health = { isSafe: codes.length === 0, causes: codes.map((code) => ({ code })), safety: 'Degraded' };
    expect(
      findRisk({ ...health, lostItems: 0, recoveries: [], hosts: [], ...fields } as unknown as RingJson) === null,
    ).toBe(isPermitted);
  });
});

test('no symbolic link is followed', async () => {
  const root = fs.mkdtempSync(`${tmpdir()}/dht-remover-`);
  try {
    fs.mkdirSync(`${root}/other/key/empty`, { recursive: true });
    fs.writeFileSync(`${root}/other/key/xl.meta`, '');
    fs.symlinkSync('other', `${root}/bucket`);
    const remover = new NodeFileRemover();
    await expect(remover.removeFile(root, 'bucket/key/xl.meta')).rejects.toThrow('symbolic link');
    await expect(remover.removeEmptyDirectory(root, 'bucket/key/empty')).rejects.toThrow('symbolic link');
    expect(await remover.removeEmptyDirectory(root, 'bucket')).toBe(false);
    await remover.removeFile(root, 'bucket');
    expect(fs.readdirSync(root, { recursive: true })).toHaveLength(4);
  } finally {
    fs.rmSync(root, { recursive: true });
  }
});

test('a file is untouched unless it, or a directory above it, was written or moved later', async () => {
  const root = fs.mkdtempSync(`${tmpdir()}/dht-untouched-`);
  try {
    const keys = ['kept/key', 'written/key', 'outside/key'];
    for (const key of keys) fs.mkdirSync(`${root}/${key}`, { recursive: true });
    for (const key of keys) fs.writeFileSync(`${root}/${key}/xl.meta`, '');
    const sinceMs = Date.now() + 10;
    await sleep(50);
    fs.mkdirSync(`${root}/kept/sibling`);
    fs.writeFileSync(`${root}/written/key/xl.meta`, 'new');
    fs.renameSync(`${root}/outside`, `${root}/moved`);
    const check = (name: string): Promise<boolean> => isUntouchedSince(root, `${name}/key/xl.meta`, sinceMs);
    expect(await Promise.all(['kept', 'written', 'moved', 'missing'].map(check))).toEqual([true, false, false, false]);
  } finally {
    fs.rmSync(root, { recursive: true });
  }
});

test('an emptied node directory does not pass for the converted cluster', async () => {
  const root = fs.mkdtempSync(`${tmpdir()}/dht-emptied-`);
  try {
    fs.mkdirSync(`${root}/.dht/localhost_9000`, { recursive: true });
    const files = new StateFiles([root], new NodeClock());
    await files.write(createState({ phase: 'converted' }));
    expect(decideStart(await files.inspect(), null)).toMatchObject({ message: expect.stringContaining('no data') });
  } finally {
    fs.rmSync(root, { recursive: true });
  }
});

describe('once files are deleted', () => {
  const fingerprint = { identities: 'i', buckets: [] };
  const changed = { identities: 'other', buckets: [] };
  const state = createState({ phase: 'copying', fingerprint, deletion: { journal: [], isRemovingSystem: false } });
  const converted = { ...state, phase: 'converted' } as const;
  const drive = { directory: '/d0', failure: null, hasMinioFiles: true, hasNode: true, state };

  test('the copy is never discarded', () =>
    expect(decideAttempt({ ...state, hasObjects: false }, changed)).toBe('resume'));

  test('objects that a lost drive has damaged can still be healed', () =>
    expect(describeRefusal({ digest: 'd', counts: { damaged: 9 } }, 'list', state)).toMatch(
      /heal it in MinIO.*start dht again/,
    ));

  test('a change blocks the conversion until it is accepted', () => {
    const digest = /ACCEPT=(\w+)/.exec(findResumeRefusal(state, changed, null) ?? '')?.[1];
    expect([digest?.length, findResumeRefusal(state, changed, digest ?? '')]).toEqual([12, null]);
  });

  test.each([
    decideStart([{ ...drive, hasNode: false }], null),
    decideStart([{ ...drive, hasNode: false, state: converted }], null),
    decideStart([{ ...drive, hasMinioFiles: false }], null),
    { kind: 'refuse', message: findClusterRefusal({ ...state, clusterId: 'own' }, 'other') },
    decideChange(
      converted,
      { traces: ['t'], contents: { fingerprint: changed, minioBytes: 0, isPartial: false } },
      null,
    ),
  ])('refusal %# offers no way back', (decision) => {
    expect(decision).toEqual({ kind: 'refuse', message: expect.not.stringMatching(/dht-old|back to MinIO|anew/) });
  });
});

test('the time that the nodes take to start does not count toward the estimate', () => {
  let nowMs = 0;
  const progress = new Progress({ monotonicNow: () => nowMs as ReturnType<NodeClock['monotonicNow']> });
  progress.begin('copying', { versions: 1001, bytes: 0 });
  const estimates = [0, 1, 500].map((versions) => {
    nowMs += 5000;
    progress.add(versions, 0);
    const { secondsLeft } = progress.toJson();
    progress.sample();
    return secondsLeft;
  });
  expect(estimates).toEqual([null, null, 5]);
});

describe('space', () => {
  const GIB = 2 ** 30;
  const plan = (
    freeGib: number,
    keys: readonly (readonly [gib: number, isKept?: boolean])[],
    minioDevice = 1,
  ): SpacePlan => {
    const space = { totalBytes: 1000 * GIB, freeBytes: freeGib * GIB, totalInodes: 0, freeInodes: 0 };
    const drive = { ...space, directory: '/d0', device: 1, minioDevice };
    const result = new SpacePlan({ dataShards: 1, parityShards: 0 }, [drive]);
    for (const [gib, isKept] of keys) {
      const versions = [{ problem: null, parts: [{ size: gib * GIB }] }, ...(isKept ? [{ problem: {} }] : [])];
      result.addKey({
        key: 'k',
        versions,
        files: [{ drive: '/d0', allocatedBytes: gib * GIB }],
      } as unknown as MinioKey);
    }
    return result;
  };

  test('a volume that is 90% full fits', () =>
    expect(
      plan(
        100,
        Array.from({ length: 18 }, () => [50]),
      ).findShortages(),
    ).toEqual([]));

  test("files on another file system than dht's free no space", () =>
    expect(plan(100, [[50], [50], [50]], 2).findShortages()).toEqual([
      expect.stringContaining('100.0 GiB for growth'),
    ]));

  test('a key that is too large does not', () =>
    expect(plan(80, [[80]]).findShortages()).toEqual([expect.stringContaining('80.0 GiB for its largest key')]));

  test('keys that keep their files are growth', () =>
    expect(plan(26, [[25, true]]).findShortages()).toEqual([expect.stringContaining('25.0 GiB for growth')]));

  test('a key is not copied until the deletions have made room', async () => {
    const { deps, drives, volume, listKeys } = await convert();
    const deletion = await KeyDeletion.open(deps, drives.state, 3);
    const seen: string[][] = [];
    const verify = (): Promise<boolean> => Promise.resolve(seen.push(listKeys()) > 0);
    await Promise.all(
      (await Array.fromAsync(volume.walk('bucket'))).map((key) => deletion.offer('bucket', key, 2, verify)),
    );
    expect(seen).toEqual([['a', 'b'], ['b']]);
  });
});

describe('with the import', () => {
  const clock = new NodeClock();
  /** Shortens the pauses between retries. */
  const fastClock = new NodeClock();
  fastClock.after = (_delayMs, callback) => clock.after(0, callback);
  const withGateway = async (use: (target: Endpoint, gateway: S3Gateway) => Promise<void>): Promise<void> => {
    const gateway = await S3Gateway.start();
    const deps = { clock, http: new NodeHttpClient({ bytesMax: 2 ** 20 }) };
    const target = new Endpoint(deps, 'dht', [`http://${gateway.host}`], { key: ROOT_KEY, region: 'us-east-1' });
    // This gateway cannot import identities.
    const send = target.send.bind(target);
    const noIdentities = {
      status: 200,
      headers: new Map(),
      body: Buffer.from('{"entries":[],"total":0,"offset":null}'),
    };
    target.send = (method, message) =>
      message.path.includes('iam') ? Promise.resolve(noIdentities) : send(method, message);
    await use(target, gateway).finally(() => gateway.stop());
  };
  const run = async (
    target: Endpoint,
    { deps, drives, volume, scan }: Awaited<ReturnType<typeof convert>>,
    mode: 'check' | 'keep' | 'delete',
    format = ({ kind, key }: UncarriedEntry): string => `${kind} ${key ?? ''}`,
  ): Promise<string[]> => {
    const entries: string[] = [];
    const deletion = await KeyDeletion.open(deps, drives.state);
    const onUncarried = (entry: UncarriedEntry): void => void entries.push(format(entry));
    const volumeImport = new VolumeImport(
      {
        ...{ clock: fastClock, volume, target, progress: new Progress(clock), minioStoppedMs: 0, isSingleNode: true },
        ...{ onDifference: () => undefined, onUncarried },
      },
      {
        scan,
        rootUser: '',
        checksOnly: mode === 'check',
        ...(mode === 'delete' && { reclaim: { deletion, measure: () => 1 } }),
      },
    );
    await volumeImport.importIdentities();
    await volumeImport.importSettings();
    await volumeImport.importObjects();
    await deletion.finish();
    return entries.sort();
  };

  test('the check finds what the copy cannot carry, and those keys keep their files', () =>
    withGateway(async (target) => {
      const volume = await convert((builder) => {
        builder.putObject('bucket', 'wrong-etag', 'x', { metadata: { etag: '0'.repeat(32) } });
        builder.files.corrupt(builder.files.entries.keys().find((path) => path.endsWith('part.1')) ?? '', -1);
      });
      expect(await run(target, volume, 'check')).toEqual(['damaged a', 'rejected wrong-etag']);
      expect(await run(target, volume, 'delete')).toEqual(['damaged a', 'rejected wrong-etag']);
      expect(volume.listKeys()).toEqual(['a', 'wrong-etag']);
    }));

  test.each([
    ['user metadata', { metadata: { 'X-Amz-Meta-Long': 'x'.repeat(3000) } }],
    ['content type', { metadata: { 'content-type': 'x'.repeat(5000) } }],
    ['tag', { metadata: { 'X-Amz-Tagging': `a=${'x'.repeat(300)}` } }],
    ['ETag', { metadata: { etag: 'a b' } }],
    ['time', { modifiedMs: Date.UTC(2200, 0) }],
  ])('the check finds the %s that a write rejects', (_name, options) =>
    withGateway(async (target) => {
      const volume = await convert((builder) => builder.putObject('bucket', 'c', 'c', options));
      const found = await run(target, volume, 'check');
      expect([found, await run(target, volume, 'delete')]).toEqual([['rejected c'], ['rejected c']]);
    }),
  );

  test('a version from the future points to the clock', () =>
    withGateway(async (target) => {
      const volume = await convert((builder) =>
        builder.putObject('bucket', 'c', 'c', { modifiedMs: Date.UTC(2200, 0) }),
      );
      expect(await run(target, volume, 'keep', ({ reason }) => reason)).toEqual([
        expect.stringContaining("2200-01-01T00:00:00.000Z, is ahead of this host's clock"),
      ]);
    }));

  const rejectUploads = (target: Endpoint, count: number): void => {
    const upload = target.upload.bind(target);
    let remaining = count;
    target.upload = (...args) =>
      remaining-- > 0 ? Promise.reject(new S3ClientError('full', { status: 507 })) : upload(...args);
  };

  test('the copy waits for the space that an interrupted run still takes', () =>
    withGateway(async (target) => {
      const volume = await convert();
      rejectUploads(target, 20);
      await run(target, volume, 'delete');
      expect(volume.listKeys()).toEqual([]);
    }));

  test('a drive that stays full ends the copy, and puts nothing on the list', () =>
    withGateway(async (target) => {
      rejectUploads(target, Infinity);
      await expect(run(target, await convert(), 'delete')).rejects.toThrow('start again to resume');
    }));

  test('an earlier copy is read back before its files are deleted', () =>
    withGateway(async (target, { store: { objects } }) => {
      const volume = await convert();
      const put = objects.put.bind(objects);
      objects.put = (authz, request) => {
        const body = { data: Buffer.alloc(getDeclaredSize(request.body) ?? 0), checksumAlgorithm: null };
        return put(authz, authz.key === 'a' ? { ...request, body } : request);
      };
      // As after a kill, the bad copy is not rolled back.
      objects.deleteVersion = () => Promise.reject(new ModelError('ObjectLocked', 'Kept.'));
      await run(target, volume, 'keep');
      objects.put = put;
      await run(target, volume, 'delete');
      expect(volume.listKeys()).toEqual(['a']);
    }));

  describe('reading back', () => {
    const readBack = async (target: Endpoint, { drives }: Awaited<ReturnType<typeof convert>>): Promise<string[]> => {
      const compare = createComparison(fastClock, target, () => undefined);
      const keys = await Array.fromAsync((await openMinioRemains(drives, ['/d0'])).walk('bucket'));
      return await Promise.all(keys.map((key) => compare('bucket', key)));
    };
    const cutOff = (target: Endpoint, isDamaged: (message: Message) => boolean): void => {
      const download = target.download.bind(target);
      const body = {
        next: () => Promise.reject(new S3ClientError('cut off', { status: 500 })),
        cancel: () => undefined,
      };
      target.download = (message) =>
        isDamaged(message) ? Promise.resolve({ status: 200, headers: new Map(), body }) : download(message);
    };

    test('finds damage in a noncurrent version that a client has tagged', () =>
      withGateway(async (target) => {
        let versionId = '';
        const volume = await convert((builder) => {
          versionId = builder.putObject('bucket', 'c', 'old', { versionId: 'new' });
          builder.putObject('bucket', 'c', 'new', { versionId: 'new' });
          builder.putDeleteMarker('bucket', 'c');
        });
        await run(target, volume, 'keep');
        expect(await readBack(target, volume)).toEqual(['stored', 'stored', 'stored']);
        const body = Buffer.from('<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>');
        await target.send('PUT', { path: 'bucket/c', query: { tagging: '', versionId }, body });
        cutOff(target, ({ query }) => query?.['versionId'] === versionId);
        expect(await readBack(target, volume)).toEqual(['stored', 'stored', 'unreadable']);
      }));

    test('needs nothing of what clients have deleted or replaced', () =>
      withGateway(async (target) => {
        const volume = await convert();
        await run(target, volume, 'keep');
        await target.send('DELETE', { path: 'bucket/a' });
        await target.send('PUT', { path: 'bucket/b', body: Buffer.from('new') });
        cutOff(target, ({ path }) => path === 'bucket/b');
        expect(await readBack(target, volume)).toEqual(['superseded', 'superseded']);
        for (const path of ['bucket/b', 'bucket']) await target.send('DELETE', { path });
        expect(await readBack(target, volume)).toEqual(['superseded', 'superseded']);
      }));

    test.each<[string, string, VersionOptions, KeyComparison]>([
      ['nothing', 'c', {}, 'stored'],
      ['its data', 'x', {}, 'different'],
      ['its time', 'c', { modifiedMs: CONVERTED_MS }, 'different'],
      ['its tags', 'c', { metadata: { 'X-Amz-Tagging': 'a=b' } }, 'superseded'],
      ['its metadata', 'c', { metadata: { 'X-Amz-Meta-A': 'b' } }, 'superseded'],
    ])('compares a version of which MinIO has changed %s', (_name, data, options, result) =>
      withGateway(async (target) => {
        await run(target, await convert((builder) => builder.putObject('bucket', 'c', 'c')), 'keep');
        const changed = await convert((builder) => builder.putObject('bucket', 'c', data, options));
        expect((await readBack(target, changed))[2]).toBe(result);
      }),
    );

    test('includes a copy that an earlier run has verified', () =>
      withGateway(async (target) => {
        // A batch compares smaller objects without a download.
        const data = 'x'.repeat(MAX_BATCHED_VERSION_BYTES + 1);
        const volume = await convert((builder) => builder.putObject('bucket', 'large', data, IN_FILES));
        await run(target, volume, 'keep');
        cutOff(target, ({ path }) => path === 'bucket/large');
        await run(target, volume, 'delete');
        expect(volume.listKeys()).toEqual(['large']);
      }));

    test('does not take a denial for a deletion', () =>
      withGateway(async (target) => {
        target.send = () => Promise.reject(new S3ClientError('denied', { status: 403 }));
        expect(await readBack(target, await convert())).toEqual(['unreadable', 'unreadable']);
      }));
  });

  test('what MinIO has overwritten replaces nothing', () =>
    withGateway(async (target) => {
      await run(target, await convert(), 'delete');
      const changed = await convert((builder) => builder.putObject('bucket', 'a', 'new'));
      expect(await run(target, changed, 'delete')).toEqual(['rejected a']);
    }));
});
