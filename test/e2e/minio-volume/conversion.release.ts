/** Replaces each real release in MINIO_RELEASES_DIR with `dht server` on the same drives, and goes back. */
import * as fs from 'node:fs';
import path from 'node:path';
import { ConvertingServer, snapshotMinioFiles } from '../../support/converting-server.ts';
import { FIXTURE_KMS_KEY, type BucketState } from '../../support/minio-volume-state.ts';
import { directory, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { HIDDEN_KEYS, populate, USER_KEY } from './populate.ts';
import { RealMinio, ROOT_KEY, RootClient } from './real-minio.ts';
import { readServedBuckets } from './served-state.ts';

useTestDirectory();

const RELEASES_DIRECTORY = process.env['MINIO_RELEASES_DIR'] ?? '';
const CASES = fs.readdirSync(RELEASES_DIRECTORY).flatMap((release) => [1, 4].map((count) => ({ release, count })));
const VARIABLES = {
  MINIO_ROOT_USER: ROOT_KEY.accessKeyId,
  MINIO_ROOT_PASSWORD: ROOT_KEY.secretAccessKey,
  MINIO_KMS_SECRET_KEY: `key:${FIXTURE_KMS_KEY.toString('base64')}`,
  MINIO_NOTIFY_WEBHOOK_ENABLE: 'on',
  MINIO_NOTIFY_WEBHOOK_ENDPOINT: 'http://127.0.0.1:9/',
};
/** Includes the wait for an old release, which leaves no sign of its shutdown. */
const START_TIMEOUT_MS = 120_000;

test.each(CASES)(
  'MinIO $release on $count drives',
  async ({ release, count }) => {
    const drives = Array.from({ length: count }, (_, i) => path.join(directory, `d${i}`));
    const program = path.join(RELEASES_DIRECTORY, release, 'bin/minio');
    const startMinio = (): Promise<RealMinio> => RealMinio.start(program, drives, directory, VARIABLES);
    const port = await reservePortRange(3);
    const startDht = (variables = {}): ConvertingServer =>
      new ConvertingServer(port, drives, { ...VARIABLES, ...variables });
    let served: readonly BucketState[];
    {
      await using minio = await startMinio();
      await populate(minio);
      await minio.mc('admin user add m carol carol-secret');
      await minio.mc('admin policy attach m consoleAdmin --user carol');
      await minio.mc('event add m/empty arn:minio:sqs::_:webhook');
      served = await readServedBuckets(minio);
    }
    const minioFiles = snapshotMinioFiles(drives);

    const server = startDht({ MINIO_KMS_AUTO_ENCRYPTION: 'on' });
    await server.waitUntilReady(START_TIMEOUT_MS);
    const client = new RootClient(port);
    expect(normalize(await readServedBuckets(client))).toEqual(normalize(served));
    expect((await client.send('HEAD', 'plain/a')).headers['x-amz-server-side-encryption']).toBeUndefined();
    const rootKey = { id: ROOT_KEY.accessKeyId, secret: ROOT_KEY.secretAccessKey };
    expect(await server.read('/empty?notification=', rootKey)).toContain('arn:minio:sqs::_:webhook');
    await expectApplicationKeys(server, port);
    await client.send('PUT', 'plain/from-dht', { body: 'dht' });
    expect(await server.stop('SIGTERM')).toBe(0);
    expect(snapshotMinioFiles(drives)).toEqual(minioFiles);

    // minio-volume.release.ts also checks this after a scan and a heal.
    const dhtFiles = snapshotMinioFiles(drives, 'inside');
    {
      await using minio = await startMinio();
      expect(await readServedBuckets(minio)).toEqual(served);
    }
    expect(snapshotMinioFiles(drives, 'inside')).toEqual(dhtFiles);

    const restarted = startDht();
    await restarted.waitUntilReady(START_TIMEOUT_MS);
    {
      await using minio = await startMinio();
      await minio.send('DELETE', 'plain/described', { query: { tagging: '' } });
    }
    expect(await restarted.program.exit).toBe(1);
    const refusing = startDht();
    expect(await refusing.program.exit).toBe(1);
    expect(refusing.program.stderr).toContain('has changed since the conversion (objects of plain)');
  },
  600_000,
);

async function expectApplicationKeys(server: ConvertingServer, port: number): Promise<void> {
  const getStatus = async (id: string, secret: string, target: string): Promise<number> =>
    (await server.send(`GET ${target}`, { id, secret })).status;
  expect({
    user: await getStatus(USER_KEY.accessKeyId, USER_KEY.secretAccessKey, '/versioned/history'),
    deniedByGroup: await getStatus(USER_KEY.accessKeyId, USER_KEY.secretAccessKey, '/locked/later'),
    disabled: await getStatus('bob', 'bob-secret', '/versioned/history'),
    limited: await getStatus('limited', 'limited-secret', '/versioned/history'),
    ofRoot: await getStatus('of-root', 'of-root-secret', '/locked/later'),
    admin: await getStatus('carol', 'carol-secret', '/locked/later'),
    anonymous: (await fetch(`http://127.0.0.1:${port}/plain/a`)).status,
  }).toEqual({ user: 200, deniedByGroup: 403, disabled: 403, limited: 403, ofRoot: 200, admin: 200, anonymous: 200 });
}

/** Omits notifications, the actions that a Deny gains, the order of XML elements, and the times that MinIO hides. */
function normalize(buckets: readonly BucketState[]): unknown {
  return buckets.map(({ name, settings: { notification: _, policy, lifecycle, ...settings }, versions }) => ({
    name,
    settings,
    hasPolicy: policy !== undefined,
    lifecycle: JSON.stringify(lifecycle ?? '')
      .split('<')
      .sort(),
    versions: versions.map(({ key, versionId, modifiedMs, object }) => ({
      ...{ key, versionId, modifiedMs: HIDDEN_KEYS.includes(key) ? 0 : modifiedMs },
      // Older releases store the checksum of a multipart upload, but do not return it.
      object: object && {
        ...object,
        legalHold: object.legalHold === 'ON',
        ...(key === 'composite' && { checksums: {} }),
      },
    })),
  }));
}
