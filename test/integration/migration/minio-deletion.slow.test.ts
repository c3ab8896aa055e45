/** Deletes MinIO's files with real processes. e2e/minio-volume/deletion.release.ts adds real volumes and many kills. */
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { beforeEach, expect, test } from '@jest/globals';
import {
  createState,
  decodeState,
  encodeState,
  type ConversionState,
} from '../../../src/migration/conversion/conversion-state.ts';
import { SHUTDOWN_FILE } from '../../../src/migration/conversion/deletion/deletion-guard.ts';
import { scanVolume } from '../../../src/migration/conversion/volume-scan.ts';
import { openMinioVolume } from '../../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeReadOnlyFiles } from '../../../src/platform/runtime/conversion/node-read-only-files.ts';
import { ConvertingServer, ROOT, snapshotMinioFiles } from '../../support/converting-server.ts';
import { FsVolumeBuilder } from '../../support/fs-volume-builder.ts';
import { IS_LONG_RUN } from '../../support/long-run.ts';
import { markPastRun, MinioVolumeBuilder } from '../../support/minio-volume-builder.ts';
import { directory, Program, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';

useTestDirectory();

const TIMEOUT_MS = 180_000;
const DELETE = { DHT_MINIO_FILES: 'delete' };
const ANNA = { id: 'anna', secret: 'anna-secret' };
const LARGE = randomBytes(150_000).toString('hex');

let port: number;
let builder: MinioVolumeBuilder;
beforeEach(async () => void (port = await reservePortRange(3)));

function createVolume(driveCount: number, isDamaged: boolean): void {
  builder = new MinioVolumeBuilder(Array.from({ length: driveCount }, (_, i) => path.join(directory, `d${i}`)));
  for (const name of ['photos', 'empty']) builder.putBucket(name);
  builder.putUser('anna', 'anna-secret', ['consoleAdmin']);
  for (const key of ['a', 'a/b', 'z']) builder.putObject('photos', key, LARGE);
  if (isDamaged)
    builder.files.corrupt(builder.files.entries.keys().find((file) => /photos\/z\/.*part/.test(file)) ?? '', -1);
  builder.files.writeToDisk();
}

const start = (variables = {}): ConvertingServer => new ConvertingServer(port, builder.drives, variables);
const list = (name = ''): string[] => fs.readdirSync(path.join(directory, 'd0', name)).sort();

async function runCommand({ adminUrl }: ConvertingServer, ...flags: string[]): Promise<string> {
  const root = { MINIO_ROOT_USER: ROOT.id, MINIO_ROOT_PASSWORD: ROOT.secret };
  const variables = { DHT_ADMIN_URL: adminUrl, DHT_URL: `http://127.0.0.1:${port}`, ...root };
  const program = new Program(['minio-files', 'delete', ...flags], variables);
  return `${await program.exit} ${program.stdout}${program.stderr}`;
}

function editState(fields: Partial<ConversionState>): void {
  const file = path.join(directory, 'd0/.dht/minio-conversion.json');
  const state = decodeState(fs.readFileSync(file, 'utf8')) as ConversionState;
  fs.writeFileSync(file, encodeState({ ...state, ...fields }));
}

/** Returns a function that brings the converted cluster back. */
async function replaceCluster(): Promise<() => void> {
  const empty = new MinioVolumeBuilder([path.join(directory, 'other')]);
  empty.files.writeToDisk();
  const other = new ConvertingServer(port, empty.drives);
  await other.waitUntilReady();
  await other.stop('SIGTERM');
  const [own, foreign] = [path.join(directory, 'd0/.dht'), path.join(directory, 'other/.dht')];
  const aside = path.join(directory, 'aside');
  fs.copyFileSync(path.join(own, 'minio-conversion.json'), path.join(foreign, 'minio-conversion.json'));
  const swap = (): void => {
    fs.renameSync(own, aside);
    fs.renameSync(foreign, own);
    fs.renameSync(aside, foreign);
  };
  swap();
  return swap;
}

const removeShutdownRecord = (): void => fs.rmSync(path.join(directory, 'd0', SHUTDOWN_FILE));

function runMinio(key: string): void {
  const other = new MinioVolumeBuilder(builder.drives);
  other.putObject('photos', key, 'from MinIO', { modifiedMs: Date.UTC(2025, 6) });
  other.files.writeToDisk();
  markPastRun(builder.drives);
}

test(
  'the setting deletes nothing until the list is accepted, and then offers no way back',
  async () => {
    createVolume(1, true);
    const before = snapshotMinioFiles(builder.drives);
    const blocked = start(DELETE);
    expect(await blocked.program.exit).toBe(1);
    expect(snapshotMinioFiles(builder.drives)).toEqual(before);

    const server = start({ ...DELETE, DHT_MINIO_ACCEPT: blocked.getDigest() });
    await server.waitUntilReady();
    expect(await server.read('/photos/a/b')).toBe(LARGE);
    expect([list(), list('photos')]).toEqual([['.dht', '.minio.sys', 'empty', 'photos'], ['z']]);

    fs.writeFileSync(path.join(directory, 'd0/.dht/minio-conversion.json'), 'damaged');
    runMinio('a');
    expect(await server.program.exit).toBe(1);
    expect(server.program.stderr).toContain('Keep .dht');
    expect(server.program.stderr).not.toMatch(/dht-old|back to MinIO/);
  },
  TIMEOUT_MS,
);

test(
  'nothing is deleted after a recent write of MinIO, although no process of it is visible',
  async () => {
    createVolume(1, false);
    fs.mkdirSync(path.join(directory, 'd0/.minio.sys/tmp/upload'));
    const server = start(DELETE);
    await server.waitFor(() => Promise.resolve(server.program.stderr.includes('Stop MinIO')));
    expect(list('photos')).toEqual(['a', 'z']);
  },
  TIMEOUT_MS,
);

test(
  'the setting needs a confirmation if MinIO is silent, but has not shut down',
  async () => {
    createVolume(1, false);
    removeShutdownRecord();
    const refused = start(DELETE);
    expect([await refused.program.exit, list('photos')]).toEqual([1, ['a', 'z']]);
    expect(refused.program.stderr).toContain('set DHT_MINIO_FILES=force-delete');
    await start({ DHT_MINIO_FILES: 'force-delete' }).waitUntilReady();
    expect(list()).toEqual(['.dht']);
  },
  TIMEOUT_MS,
);

test(
  'an interrupted deletion needs no new confirmation, unless MinIO has run since',
  async () => {
    createVolume(1, true);
    removeShutdownRecord();
    const blocked = start();
    await blocked.program.exit;
    editState({ phase: 'copying', deletion: { journal: [], isRemovingSystem: false } });
    const resumed = start(DELETE);
    await resumed.program.exit;
    expect([resumed.getDigest(), list('photos')]).toEqual([blocked.getDigest(), ['z']]);
    runMinio('b');
    removeShutdownRecord();
    const refused = start();
    await refused.program.exit;
    expect(refused.program.stderr).toContain('no record of a shutdown');
  },
  TIMEOUT_MS,
);

test(
  'the command needs a confirmation if MinIO has not shut down',
  async () => {
    createVolume(1, false);
    removeShutdownRecord();
    const server = start();
    await server.waitUntilReady();
    expect([await runCommand(server), list('photos')]).toEqual([expect.stringMatching(/^3 .*--force/s), ['a', 'z']]);
    expect([await runCommand(server, '--force'), list()]).toEqual([expect.stringMatching(/^0 /), ['.dht']]);
  },
  TIMEOUT_MS,
);

test(
  'the command needs no confirmation if the record of the shutdown is lost after the conversion',
  async () => {
    createVolume(1, false);
    const server = start();
    await server.waitUntilReady();
    removeShutdownRecord();
    expect(await runCommand(server)).toMatch(/^0 /);
  },
  TIMEOUT_MS,
);

test(
  "the setting is refused if a bucket holds another MinIO's volume",
  async () => {
    createVolume(1, false);
    new MinioVolumeBuilder([path.join(directory, 'd0/staging')]).files.writeToDisk();
    const refused = start(DELETE);
    expect(await refused.program.exit).toBe(1);
    expect(refused.program.stderr).toContain('d0/staging is the volume of another MinIO');
  },
  TIMEOUT_MS,
);

test(
  'a volume in file system mode keeps its users, and its files go only with the command',
  async () => {
    const volume = new FsVolumeBuilder(path.join(directory, 'd0'));
    volume.putObject('a/b', LARGE);
    await volume.putEncryptedUser(ANNA, ROOT);
    const before = snapshotMinioFiles([volume.root]);
    const server = new ConvertingServer(port, [volume.root], DELETE);
    await server.waitUntilReady();
    expect(server.program.stderr).toContain('DHT_MINIO_FILES has no effect');
    expect(snapshotMinioFiles([volume.root])).toEqual(before);
    expect(await runCommand(server)).toMatch(/^0 /);
    expect([list(), await server.read('/bkt/a/b', ANNA)]).toEqual([['.dht'], LARGE]);
  },
  TIMEOUT_MS,
);

test(
  'a resumed copy deletes nothing for another cluster, not even the keys of its journal',
  async () => {
    createVolume(1, true);
    expect(await start().program.exit).toBe(1);
    const volume = await openMinioVolume(new NodeReadOnlyFiles(), builder.drives);
    const copies = (await volume.readKey('photos', 'a'))?.files.map(({ digest }) => digest) ?? [];
    const deletion = { journal: [{ bucket: 'photos', key: 'a', copies }], isRemovingSystem: false };
    const { fingerprint } = await scanVolume(
      volume,
      undefined,
      () => undefined,
      createState({ phase: 'copying', deletion }),
    );
    editState({ phase: 'copying', deletion, fingerprint });
    await replaceCluster();
    const before = snapshotMinioFiles(builder.drives);
    const refused = start(DELETE);
    expect(await refused.program.exit).toBe(1);
    expect(snapshotMinioFiles(builder.drives)).toEqual(before);
    expect(refused.program.stderr).toMatch(/converted into cluster .*Keep \.dht/);
  },
  TIMEOUT_MS,
);

test(
  "a conversion that starts over keeps another cluster's node directories",
  async () => {
    createVolume(1, true);
    const blocked = start();
    expect(await blocked.program.exit).toBe(1);
    const restoreCluster = await replaceCluster();
    editState({ phase: 'discarding' });
    const listNodeFiles = (): string[] =>
      snapshotMinioFiles(builder.drives, 'inside').filter((line) => /_\d+\//.test(line));
    const before = listNodeFiles();
    const refused = start();
    expect(await refused.program.exit).toBe(1);
    expect(listNodeFiles()).toEqual(before);
    expect(refused.program.stderr).toMatch(/did not create .*\.dht-old/);

    restoreCluster();
    fs.mkdirSync(path.join(directory, 'd0/.dht/saved'));
    const restarted = start();
    await restarted.program.exit;
    expect(restarted.getDigest()).toBe(blocked.getDigest());
    expect(list('.dht')).toContain('saved');
  },
  TIMEOUT_MS,
);

if (IS_LONG_RUN) {
  test.each([
    ['replaces the policies that another release has translated', false, 200],
    ['keeps the policies once a change by MinIO was accepted', true, 403],
  ])(
    'a resumed deletion %s',
    async (_, isChanged, status) => {
      createVolume(1, true);
      const putPolicy = (Action: string): void => {
        builder.putPolicy('own', [{ Effect: 'Allow', Action, Resource: 'arn:aws:s3:::*' }]);
        builder.files.writeToDisk();
      };
      builder.putUser('ben', 'ben-secret', ['own']);
      putPolicy('s3:PutObject');
      const blocked = start();
      expect(await blocked.program.exit).toBe(1);
      putPolicy('s3:GetObject');
      const volume = await openMinioVolume(new NodeReadOnlyFiles(), builder.drives);
      const { fingerprint } = await scanVolume(volume, undefined, () => undefined);
      const deletion = { journal: [], isRemovingSystem: false };
      editState({ phase: 'copying', deletion, ...(!isChanged && { fingerprint }) });
      let server = start({ ...DELETE, DHT_MINIO_ACCEPT: blocked.getDigest() });
      for (let refusals = isChanged ? 2 : 0; refusals > 0; refusals--) {
        expect(await server.program.exit).toBe(1);
        server = start({ ...DELETE, DHT_MINIO_ACCEPT: server.getDigest() });
      }
      await server.waitUntilReady();
      expect((await server.send('HEAD /photos/a', { id: 'ben', secret: 'ben-secret' })).status).toBe(status);
    },
    TIMEOUT_MS,
  );

  test(
    'a conversion that was killed before it recorded its cluster takes only an empty one',
    async () => {
      createVolume(1, true);
      await start().program.exit;
      editState({ phase: 'copying', clusterId: null, nodeIds: [] });
      const refused = start(DELETE);
      await refused.program.exit;
      expect(refused.program.stderr).toContain('has buckets that the conversion did not create');

      await replaceCluster();
      const restarted = start(DELETE);
      await restarted.program.exit;
      expect(restarted.program.stderr).toContain('everything can be converted except');
    },
    TIMEOUT_MS,
  );

  test(
    'a key that has expired since MinIO stopped is listed, and keeps .minio.sys',
    async () => {
      createVolume(1, false);
      const sessionToken = `e30.${Buffer.from('{"sa-policy":"inherited-policy"}').toString('base64url')}.`;
      for (const year of [2024, 2026]) {
        const expiration = `${year}-01-01T00:00:00Z`;
        const credentials = { secretKey: 'app-secret', parentUser: 'anna', sessionToken, expiration };
        builder.putSystemFile(`config/iam/service-accounts/app${year}/identity.json`, { credentials });
      }
      builder.files.writeToDisk();
      fs.utimesSync(path.join(directory, 'd0/.minio.sys/tmp'), new Date('2025-06-01'), new Date('2025-06-01'));
      const blocked = start(DELETE);
      await expect(blocked.waitUntilReady()).rejects.toThrow();
      expect(blocked.listUncarried()).toEqual([expect.stringMatching(/^rejected .*app2026.*clock/)]);
      await start({ ...DELETE, DHT_MINIO_ACCEPT: blocked.getDigest() }).waitUntilReady();
      expect(list()).toContain('.minio.sys');
    },
    TIMEOUT_MS,
  );

  test(
    "the command keeps MinIO's files if dht's copy is in another cluster, or damaged",
    async () => {
      createVolume(1, false);
      const first = start();
      await first.waitUntilReady();
      await first.stop('SIGTERM');
      const restoreCluster = await replaceCluster();
      const foreign = start();
      await foreign.waitUntilReady();
      expect(await foreign.readStatus()).toMatchObject({
        warnings: expect.arrayContaining([expect.stringContaining('converted into cluster')]),
      });
      expect(await runCommand(foreign)).toMatch(/^3 .*converted into cluster/);
      await foreign.stop('SIGTERM');

      restoreCluster();
      const server = start();
      await server.waitUntilReady();
      const bodies = fs.globSync(path.join(directory, 'd0/.dht/*/bodies/**'));
      const body = bodies.find((file) => fs.statSync(file).isFile()) ?? '';
      fs.writeFileSync(body, fs.readFileSync(body).fill(0, 200_000, 200_100));
      const key = /cannot read photos\/([^,]+)/.exec(await runCommand(server))?.[1];
      expect(list(`photos/${key ?? 'none'}`)).toContain('xl.meta');
    },
    TIMEOUT_MS,
  );

  test.each([1, 4])(
    'the command frees %i drives beside the running server',
    async (driveCount) => {
      createVolume(driveCount, false);
      const server = start();
      await server.waitUntilReady();
      await server.waitFor(async () =>
        (await runCommand(server, '--dry-run')).startsWith('0 Would delete the files of 3 keys'),
      );
      expect((await server.send('DELETE /empty')).status).toBe(204);
      expect(await runCommand(server)).toMatch(/^0 Deleted the files of 3 keys .*\nDeleted \.minio\.sys/);
      expect(list()).toEqual(['.dht']);
      await server.waitFor(async () => !('minioFiles' in (await server.readStatus())));
      await server.stop('SIGTERM');

      const restarted = start();
      await restarted.waitUntilReady();
      expect([await restarted.read('/photos/a/b', ROOT), (await restarted.send('HEAD /empty')).status]).toEqual([
        LARGE,
        404,
      ]);
    },
    TIMEOUT_MS,
  );

  test(
    'a blocked conversion can switch to deleting, and the command keeps what MinIO wrote later',
    async () => {
      createVolume(1, true);
      const blocked = start();
      await blocked.program.exit;
      const server = start({ ...DELETE, DHT_MINIO_ACCEPT: blocked.getDigest() });
      await server.waitUntilReady();
      runMinio('a');
      await server.program.exit;
      const accepting = start({ DHT_MINIO_ACCEPT: server.getDigest() });
      await accepting.waitUntilReady();
      expect(await runCommand(accepting)).toMatch(/^0 [^]*may be the only copy:\n {2}photos\/a\n/);
      expect([list('photos'), await accepting.read('/photos/a')]).toEqual([['a', 'z'], LARGE]);
    },
    TIMEOUT_MS,
  );

  test(
    'an unfinished conversion can switch to deleting, survives a run of MinIO, and ends without the setting',
    async () => {
      createVolume(1, false);
      for (let i = 0; i < 1500; i++) builder.putObject('photos', `k${i}`, String(i));
      builder.files.writeToDisk();
      for (const [variables, count] of [
        [{}, 1],
        [DELETE, 1050],
      ] as const) {
        const killed = start(variables);
        await killed.waitForProgress(({ step, versions }) => step === 'copying' && versions >= count, 'SIGKILL');
        await killed.program.exit;
      }
      expect(list('photos')).not.toContain('a');
      runMinio('new');
      const refused = start();
      expect(await refused.program.exit).toBe(1);
      expect(refused.program.stderr).toContain('Keep .dht');
      const server = start({ DHT_MINIO_ACCEPT: refused.getDigest() });
      await server.waitUntilReady();
      expect(await Promise.all(['a', 'new', 'k999'].map((key) => server.read(`/photos/${key}`)))).toEqual([
        LARGE,
        'from MinIO',
        '999',
      ]);
      expect(list('photos')).toContain('z');
    },
    TIMEOUT_MS,
  );
}
