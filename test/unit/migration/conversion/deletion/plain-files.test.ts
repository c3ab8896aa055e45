import * as fs from 'node:fs';
import path from 'node:path';
import { createState, type ConversionState } from '../../../../../src/migration/conversion/conversion-state.ts';
import { createComparison } from '../../../../../src/migration/conversion/deletion/delete-command.ts';
import { reclaim, type ReclaimDeps } from '../../../../../src/migration/conversion/deletion/reclaim.ts';
import { scanVolume } from '../../../../../src/migration/conversion/volume-scan.ts';
import { Endpoint } from '../../../../../src/migration/copy/endpoint.ts';
import type { MinioFilesReport } from '../../../../../src/migration/minio-files.ts';
import { openMinioRemains } from '../../../../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeFileRemover } from '../../../../../src/platform/runtime/conversion/node-file-remover.ts';
import { NodeReadOnlyFiles } from '../../../../../src/platform/runtime/conversion/node-read-only-files.ts';
import { NodeHttpClient } from '../../../../../src/platform/runtime/http/node-http-client.ts';
import { NodeClock } from '../../../../../src/platform/runtime/node-clock.ts';
import { FsVolumeBuilder } from '../../../../support/fs-volume-builder.ts';
import { ROOT_KEY, S3Gateway } from '../../../../support/s3-gateway.ts';
import { importBuiltVolume } from '../../../../support/volume-importer.ts';

let builder: FsVolumeBuilder;
let gateway: S3Gateway;
let state: ConversionState;

beforeEach(async () => {
  builder = new FsVolumeBuilder();
  gateway = await S3Gateway.start();
  fs.linkSync(builder.putObject('dir/stale', 'data', { etag: 'a'.repeat(32) }), `${builder.root}/bkt/dir/hard-link`);
  builder.putObject('dir/hard-link', 'data');
  builder.write('bkt/dir/deep/folder/', '');
  builder.write('.minio.sys/backend-encrypted', 'encrypted');
  for (const key of ['a', 'b']) fs.utimesSync(builder.putObject(key, 'data'), 1, 1);
});
afterEach(async () => {
  await gateway.stop();
  builder.remove();
});

async function convert(): Promise<void> {
  expect((await importBuiltVolume(gateway, builder)).uncarried).toEqual([]);
  const { fingerprint, minioBytes } = await scanVolume(await builder.open(), undefined, () => undefined);
  state = createState({ phase: 'converted', clusterId: 'own', convertedUntilMs: Date.now(), fingerprint, minioBytes });
}

async function run(overrides: Partial<ReclaimDeps> = {}, isDryRun = false): Promise<MinioFilesReport> {
  const [clock, files, drives] = [new NodeClock(), new NodeReadOnlyFiles(), [builder.root]];
  const http = new NodeHttpClient({ bytesMax: 2 ** 20 });
  const target = new Endpoint({ clock, http }, 'dht', [`http://${gateway.host}`], {
    key: ROOT_KEY,
    region: 'us-east-1',
  });
  const deps: ReclaimDeps = {
    ...{ files, drives, remover: new NodeFileRemover(), cluster: { id: 'own', isSalvaged: false } },
    volume: await openMinioRemains(files, drives, state.fingerprint.format),
    saveState: (next) => Promise.resolve((state = next)),
    requireSafety: () => Promise.resolve(),
    readUncarried: () => [],
    compare: createComparison(clock, target, () => undefined),
    isUntouchedSince: () => Promise.resolve(true),
    onProgress: () => undefined,
  };
  return await reclaim({ ...deps, ...overrides }, state, isDryRun);
}

const listBucket = (): string[] =>
  fs.readdirSync(path.join(builder.root, 'bkt'), { recursive: true, encoding: 'utf8' }).sort();

test("everything goes if dht has each file's bytes, as a dry run predicts, even if its time was lost", async () => {
  await convert();
  fs.utimesSync(`${builder.root}/bkt/a`, 2, 2);
  const predicted = await run({}, true);
  expect(predicted).toMatchObject({ deleted: { keys: 5 }, kept: [], system: 'deleted' });
  expect(await run()).toMatchObject({ deleted: { keys: 5 }, kept: [], system: 'deleted' });
  expect(fs.readdirSync(builder.root)).toEqual([]);
});

test.each<[string, () => unknown]>([
  ['has other bytes, but its size and time', () => fs.utimesSync(builder.write('bkt/b', 'DATA'), 1, 1)],
  ['was deleted in dht', () => gateway.send('DELETE', '/bkt/b')],
  ['was replaced in dht', () => gateway.send('PUT', '/bkt/b', { body: 'other' })],
  [
    'has become a link to a converted file',
    () => {
      fs.rmSync(`${builder.root}/bkt/b`);
      fs.symlinkSync('a', `${builder.root}/bkt/b`);
    },
  ],
])('a file is kept if it %s', async (_case, change) => {
  await convert();
  await change();
  expect(await run()).toMatchObject({ kept: [{ examples: ['bkt/b'] }], system: 'kept' });
  expect(listBucket()).toEqual(['b']);
});

test('a file is kept if it was added later, even with an old time, or changes after its comparison', async () => {
  await convert();
  fs.utimesSync(builder.write('bkt/dir/added', 'data'), 1, 1);
  const report = await run({ requireSafety: () => Promise.resolve(void builder.write('bkt/b', 'DATA')) });
  expect([report.system, listBucket()]).toEqual(['kept', ['b', 'dir', 'dir/added']]);
});

test('a file is kept if its bytes, but not its size and time, have changed since an interrupted run', async () => {
  await convert();
  const saveState = (next: ConversionState): Promise<never> => {
    state = next;
    return Promise.reject(new Error('power cut'));
  };
  await expect(run({ saveState })).rejects.toThrow('power cut');
  fs.utimesSync(builder.write('bkt/b', 'DATA'), 1, 1);
  expect(await run()).toMatchObject({ deleted: { keys: 4 }, kept: [{ examples: ['bkt/b'] }], system: 'kept' });
  expect(listBucket()).toEqual(['b']);
});

test('a file is kept if such an edit follows its first comparison', async () => {
  await convert();
  const saveState = (next: ConversionState): Promise<ConversionState> => {
    if (next.deletion?.journal.some(({ key }) => key === 'b')) fs.utimesSync(builder.write('bkt/b', 'DATA'), 1, 1);
    return Promise.resolve((state = next));
  };
  await run({ saveState });
  expect(listBucket()).toEqual(['b']);
});

test('a file without an fs.json is converted but kept, because another program may own it', async () => {
  builder.write('bkt/shared.txt', 'data');
  await convert();
  expect(await run()).toMatchObject({ kept: [{ reason: 'foreign', examples: ['bkt/shared.txt'] }], system: 'kept' });
  expect([(await gateway.send('GET', '/bkt/shared.txt')).text, listBucket()]).toEqual(['data', ['shared.txt']]);
});

test('system entries are converted but kept', async () => {
  builder.write('bkt/.DS_Store', 'data');
  builder.write('bkt/.stfolder/', '');
  await convert();
  expect(await run()).toMatchObject({ deleted: { keys: 5 } });
  expect([(await gateway.send('GET', '/bkt/.DS_Store')).text, listBucket()]).toEqual([
    'data',
    ['.DS_Store', '.stfolder'],
  ]);
});
