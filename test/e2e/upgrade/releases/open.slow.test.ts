/** The tests that start nodes are in one file, because the peer ports of a fixture are fixed. */
import { hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, test } from '@jest/globals';
import { FORMAT_VERSION, UNGATED_FORMAT_VERSION } from '../../../../src/storage/directory/identity-file.ts';
import { scaled } from '../../../support/long-run.ts';
import { getPartBody, readContents, tryAccess, verifyContents, type Contents, type Upload } from './contents.ts';
import { CURRENT, describeDrives, withFixture } from './current-release.ts';
import { NO_ROOT_KEY, type Deployment, type Host, type Program } from './deployment.ts';
import { findNodeDirectories, listFixtures, loadFixture, readIdentityFile } from './fixture-files.ts';
import { Gateway, getCustomerKey, ROOT_KEY } from './gateway.ts';

const TWENTY_YEARS_MS = 20 * 365 * 86_400_000;
const NEW_BODY = Buffer.alloc(200_000, 'new body\n');
/** One fixture for each kind of migration. The short form crashes only these. */
const MIGRATION_FIXTURES = [
  '0.1.0-cluster', // Objects without buckets, on several nodes
  '0.2.0-single', // Versions, uploads and documents of the earlier object model
  '0.4.0-coded', // An index with shards, and a layout without a protocol version
  '0.5.0-single', // The last index in checkpoint files
  '0.6.0-single', // Only the S3 profile
];

const readIdentities = ({ directory }: Deployment): ReturnType<typeof readIdentityFile>[] =>
  findNodeDirectories(directory).map(readIdentityFile);

async function completeUpload({ s3 }: Gateway, { bucket, key, uploadId, parts }: Upload): Promise<void> {
  const target = { Bucket: bucket, Key: key, ...getCustomerKey(key) };
  const Parts = parts.map(({ PartNumber, ETag }) => ({ PartNumber, ETag }));
  await s3.completeMultipartUpload({ ...target, UploadId: uploadId, MultipartUpload: { Parts } });
  const expected = Buffer.concat(parts.map(({ PartNumber, Size }) => getPartBody(key, PartNumber, Size)));
  const body = await (await s3.getObject(target)).Body?.transformToByteArray();
  expect(hash('sha256', body ?? '')).toBe(hash('sha256', expected));
}

/** Changes old objects and adds new ones. Returns the resulting contents. */
async function write(gateway: Gateway, old: Contents): Promise<Contents> {
  const { s3 } = gateway;
  const sha256 = hash('sha256', NEW_BODY);
  await gateway.request('objects/small', { method: 'PUT', body: NEW_BODY });
  await gateway.request('objects/large', { method: 'DELETE' });
  await s3.createBucket({ Bucket: 'new' });
  const buckets = ['new', ...(old.buckets.length > 0 ? ['versioned', 'encrypted'] : [])];
  for (const Bucket of buckets) await s3.putObject({ Bucket, Key: 'history', Body: NEW_BODY });
  for (const upload of old.uploads) await completeUpload(gateway, upload);

  const objectNames = old.objects.map(({ name }) => name);
  const contents = await readContents(gateway, { hasBuckets: true, objectNames, access: old.access });
  const changes = new Map([
    ['small', { name: 'small', sha256 }],
    ['large', { name: 'large', sha256: null }],
  ]);
  expect(contents).toMatchObject({
    objects: old.objects.map((object) => changes.get(object.name) ?? object),
    deleteMarkers: old.deleteMarkers,
    uploads: [],
    access: old.access,
  });
  expect(contents.versions).toHaveLength(old.versions.length + buckets.length + old.uploads.length);
  expect(contents.versions).toEqual(
    expect.arrayContaining([
      ...old.versions.map((version) => ({ ...version, isLatest: version.isLatest && version.key !== 'history' })),
      ...buckets.map((bucket) => expect.objectContaining({ bucket, key: 'history', isLatest: true, sha256 })),
    ]),
  );
  return contents;
}

/** No check can decrypt SSE-C objects, and repair may not yet have reached the node that missed some writes. */
async function expectCleanFsck(deployment: Deployment, { names }: Contents): Promise<void> {
  const { gateway, adminUrl } = deployment.hosts[0] as Host;
  const variables = { DHT_URL: gateway.url, DHT_ADMIN_URL: adminUrl, DHT_TOKEN: `${ROOT_KEY.id}:${ROOT_KEY.secret}` };
  const fsck = deployment.run(CURRENT, ['fsck', '--deep', '--json'], variables);
  await fsck.exit;
  const report = JSON.parse(fsck.stdout) as { versions: number; findings: { status: string; cause: string }[] };
  expect(report).toMatchObject({ isComplete: true, damaged: 0, unavailable: 0 });
  expect(report.findings.filter(({ status, cause }) => cause !== 'sse-c' && status !== 'under-replicated')).toEqual([]);
  expect(report.versions).toBeGreaterThanOrEqual(names.length);
}

async function writeAndCrash(deployment: Deployment, gateway: Gateway, old: Contents): Promise<void> {
  const contents = await write(gateway, old);
  await deployment.stop('SIGKILL');
  await verifyContents((await deployment.start(CURRENT)).gateway, contents);
  await expectCleanFsck(deployment, contents);
}

for (const fixture of listFixtures()) {
  const isCrashed = scaled(MIGRATION_FIXTURES.includes(fixture.name), true);
  test(`${fixture.name} opens whole${isCrashed ? ', accepts writes and survives a crash' : ''}`, () =>
    withFixture(fixture, async (deployment) => {
      const identities = readIdentities(deployment);
      expect(identities.map(({ format }) => format)).toEqual(deployment.drives.map(() => fixture.format));
      const { gateway } = await deployment.start(CURRENT);
      // The last host is the one that missed some writes.
      await verifyContents((deployment.hosts.at(-1) as Host).gateway, fixture.contents);
      if (isCrashed) await writeAndCrash(deployment, gateway, fixture.contents);
      // A node that took its directory for a corrupt one would have rejoined empty, under a new ID.
      const upgraded = readIdentities(deployment);
      expect(upgraded).toMatchObject(identities.map(({ nodeId }) => ({ nodeId })));
      if (isCrashed)
        for (const { format } of upgraded) expect([UNGATED_FORMAT_VERSION, FORMAT_VERSION]).toContain(format);
    }));
}

test.each(['0.2.0-single', ...scaled([], ['0.7.0-single'])])('%s opens whole twenty years later', (name) => {
  const fixture = loadFixture(name);
  const shiftClock = `const { now } = Date; Date.now = () => now() + ${TWENTY_YEARS_MS};`;
  const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(shiftClock)}`;
  return withFixture(fixture, async (deployment) => {
    const { gateway } = await deployment.start({ ...CURRENT, environment: { ...CURRENT.environment, NODE_OPTIONS } });
    // The SDK would otherwise follow the Date header, which is not shifted.
    Object.defineProperty(gateway.s3.config, 'systemClockOffset', { get: () => TWENTY_YEARS_MS, set: () => undefined });
    await verifyContents(gateway, fixture.contents);
  });
});

test.each(['0.2.0-single', ...scaled([], ['0.2.0-cluster', '0.4.0-coded', '0.5.0-single'])])(
  '--restore restores %s',
  (name) => {
    const fixture = loadFixture(name);
    return withFixture(fixture, async (deployment) => {
      const { gateway } = await deployment.start(CURRENT, ['--restore', 'first']);
      await verifyContents(gateway, fixture.contents);
      expect(deployment.hosts.map(({ run }) => run.stderr).join()).toContain('Restore complete');
    });
  },
);

test.each(['0.1.0-single', '0.5.0-single', ...scaled([], ['0.2.0-single', '0.3.0-single'])])(
  'dht salvage corrects a flipped bit in the log of %s',
  (name) => {
    const fixture = loadFixture(name);
    return withFixture(fixture, async (deployment) => {
      const segment = `${findNodeDirectories(deployment.directory).join()}/log/000001.seg`;
      const bytes = readFileSync(segment);
      // The name of an object that was written after the checkpoint.
      const offset = bytes.lastIndexOf('overwritten');
      bytes.writeUInt8(bytes.readUInt8(offset) ^ 1, offset);
      writeFileSync(segment, bytes);

      const salvage = deployment.run(CURRENT, ['salvage', '--data-dir', 'drive1']);
      expect([await salvage.exit, salvage.stdout, salvage.stderr]).toEqual([
        0,
        expect.stringContaining('corrected'),
        expect.any(String),
      ]);
      await verifyContents((await deployment.start(CURRENT)).gateway, fixture.contents);
    });
  },
);

describe('a cluster that had gateway tokens', () => {
  const fixture = loadFixture('0.3.0-tokens');
  const tokens = fixture.tokens ?? [];
  const revoked = tokens.find(({ isRevoked }) => isRevoked);

  const refusals: [string, NonNullable<Program['environment']>][] = [
    ['without a root key', NO_ROOT_KEY],
    ['with --anonymous', { ...NO_ROOT_KEY, DHT_ANONYMOUS: 'true' }],
    [
      'with its revoked token as the root key',
      { DHT_ROOT_ACCESS_KEY: revoked?.id, DHT_ROOT_SECRET_KEY: revoked?.secret },
    ],
  ];

  test.each(scaled(refusals.slice(-1), refusals))('does not start %s, and stays unchanged', (_, environment) =>
    withFixture(fixture, async (deployment) => {
      const before = describeDrives(deployment);
      await deployment.launch({ ...CURRENT, environment: { ...CURRENT.environment, ...environment } });
      for (const { run } of deployment.hosts) {
        expect(await run.exit).toBeGreaterThan(0);
        expect(run.stderr).toContain('Its clients need new access keys');
      }
      expect(describeDrives(deployment)).toEqual(before);
    }),
  );

  test('accepts none of its tokens', () =>
    withFixture(fixture, async (deployment) => {
      await deployment.start(CURRENT);
      expect(tokens).toHaveLength(3);
      for (const { gateway } of deployment.hosts)
        for (const token of tokens) {
          for (const credential of [token.secret, `${token.id}:${token.secret}`]) {
            const check = { credential, method: 'GET', path: '/v1/objects/small', isAllowed: false };
            expect(await tryAccess(gateway, check)).toEqual(check);
          }
          const listing = new Gateway(gateway.url, token).s3.listBuckets({});
          await expect(listing).rejects.toMatchObject({ name: 'InvalidAccessKeyId' });
        }
    }));
});
