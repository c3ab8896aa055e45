/** `npm run test:release -- upgrade`: upgrades a cluster of real processes from the data format of release 0.2. */
import assert from 'node:assert/strict';
import { existsSync, globSync, readFileSync, rmSync, statSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { parseToolArguments } from '../../support/tool-arguments.ts';
import {
  completeUpload,
  connect,
  describeDataset,
  getCustomerKey,
  PART_BYTES,
  ROOT_KEY,
  writeDataset,
  type OpenUpload,
} from './dataset.ts';
import { buildOldRelease } from './old-build.ts';

const USAGE = `Usage: node test/e2e/upgrade/main.ts [--nodes N] [--skip-gc]

Needs "npm run build". --skip-gc omits the check that deleted parts are freed, which takes about ten minutes.`;
const TIMEOUT_MS = 180_000;
const GC_TIMEOUT_MS = 15 * 60_000;
const ROOT_ENVIRONMENT = { DHT_ROOT_ACCESS_KEY: ROOT_KEY.id, DHT_ROOT_SECRET_KEY: ROOT_KEY.secret };

const { values } = parseToolArguments(USAGE, {
  options: { nodes: { type: 'string', default: '3' }, 'skip-gc': { type: 'boolean', default: false } },
});
const oldProgram = buildOldRelease();
const cluster = await RealCluster.create({ usesCompiledBuild: true });
const seed = await cluster.add();
for (let i = 1; i < Number(values.nodes); i++) await cluster.add();
const members = [...cluster.nodes];

function start(node: RealNode, build: 'old' | 'new', hasRootKey = true): void {
  const flags = node === seed ? [] : ['--join', seed.name];
  node.authorization = `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}`;
  cluster.start(node, flags, build === 'old' ? oldProgram : null, hasRootKey ? ROOT_ENVIRONMENT : {});
}

async function stop(nodes: readonly RealNode[], signal: NodeJS.Signals): Promise<void> {
  for (const node of nodes) node.kill(signal);
  await Promise.all(nodes.map((node) => node.exited));
}

function readLog(node: RealNode): string {
  return readFileSync(node.logFile, 'utf8');
}

async function step<T>(description: string, run: () => Promise<T>): Promise<T> {
  const startedAt = performance.now();
  const result = await run();
  console.log(`ok  ${description} (${Math.round((performance.now() - startedAt) / 1000)} s)`);
  return result;
}

async function startOldCluster(): Promise<void> {
  for (const node of members) {
    start(node, 'old');
    await cluster.waitUntilReady(node, TIMEOUT_MS);
  }
  await cluster.waitUntilStable();
}

/** No node has a root key, so only the stored requirement keeps anonymous clients out. */
async function migrateWithCrash(): Promise<void> {
  const newcomer = await cluster.add();
  const nodes = [...members, newcomer];
  const findMigrator = (): RealNode | undefined => members.find((node) => /phase\W+versions/.test(readLog(node)));
  const state = { isDone: false, admitted: [] as string[] };
  const probe = async (): Promise<void> => {
    for (; !state.isDone; await sleep(50))
      for (const node of nodes) {
        const response = await fetch(node.objectUrl('loose'), { method: 'HEAD' }).catch(() => null);
        if (response !== null && ![401, 403, 503].includes(response.status))
          state.admitted.push(`${node.name}: ${response.status}`);
      }
  };
  for (const node of nodes) start(node, 'new', false);
  const probing = probe();
  try {
    await waitUntil(() => Promise.resolve(findMigrator() !== undefined), TIMEOUT_MS, 'the versions are migrated');
    const migrator = findMigrator() ?? seed;
    await stop([migrator], 'SIGKILL');
    assert.ok(!readLog(migrator).includes('Migration complete'), 'the node was killed too late');
    // Another node resumes, and the killed one comes back with old records.
    for (const node of members) if (node !== migrator) await cluster.waitUntilReady(node, TIMEOUT_MS);
    start(migrator, 'new', false);
    for (const node of nodes) await cluster.waitUntilReady(node, TIMEOUT_MS);
  } finally {
    state.isDone = true;
    await probing;
  }
  assert.deepEqual(state.admitted, []);
}

async function compareDataset(expected: ReadonlyMap<string, unknown>): Promise<void> {
  const actual = await describeDataset(members.at(-1) ?? seed);
  const names = [...new Set([...expected.keys(), ...actual.keys()])];
  const changed = names.filter((name) => !isDeepStrictEqual(actual.get(name), expected.get(name)));
  for (const name of changed)
    console.error(`${name}\n  old: ${JSON.stringify(expected.get(name))}\n  new: ${JSON.stringify(actual.get(name))}`);
  assert.deepEqual(changed, []);
}

async function checkWrites(uploads: readonly OpenUpload[]): Promise<void> {
  const s3 = connect(seed);
  for (const upload of uploads) {
    const { Bucket, Key, UploadId } = upload.target;
    // One part comes from each release.
    const Body = upload.data.subarray(-1000);
    const { ETag, ChecksumCRC32 } = await s3.uploadPart({
      Bucket,
      Key,
      UploadId,
      ...getCustomerKey(Key),
      PartNumber: 21,
      Body,
    });
    const parts = [...upload.parts.slice(0, 1), { PartNumber: 21, ETag, ChecksumCRC32 }];
    await completeUpload(s3, Key.startsWith('none') ? upload : { ...upload, parts });
    const object = await s3.getObject({ Bucket, Key, ...getCustomerKey(Key) });
    assert.ok(upload.data.equals((await object.Body?.transformToByteArray()) ?? Buffer.alloc(0)), Key);
  }
  const { Versions = [] } = await s3.listObjectVersions({ Bucket: 'locked' });
  assert.equal(Versions.length, 3);
  for (const { Key, VersionId } of Versions)
    await assert.rejects(s3.deleteObject({ Bucket: 'locked', Key, VersionId }), { name: 'AccessDenied' });
  await s3.putObject({ Bucket: 'encrypted', Key: 'new', Body: 'new' });
  await s3.putObject({
    Bucket: 'plain',
    Key: 'new',
    Body: 'new',
    ServerSideEncryption: 'aws:kms',
    SSEKMSKeyId: 'old-key',
  });
}

/** Deletes the current versions first, which promotes each older one in turn. */
async function deleteBuckets(): Promise<void> {
  const s3 = connect(seed);
  for (const Bucket of ['plain', 'versioned']) {
    const { Versions = [], DeleteMarkers = [] } = await s3.listObjectVersions({ Bucket });
    const Objects = [...Versions, ...DeleteMarkers].map(({ Key, VersionId }) => ({ Key, VersionId }));
    assert.equal((await s3.deleteObjects({ Bucket, Delete: { Objects } })).Errors, undefined);
    await s3.deleteBucket({ Bucket });
  }
}

/** The remaining buckets hold less than one part. */
async function waitUntilFreed(): Promise<void> {
  const isFreed = async (): Promise<boolean> => {
    await sleep(5_000);
    return members.every((node) => measureLargeBodies(node) < PART_BYTES);
  };
  await waitUntil(isFreed, GC_TIMEOUT_MS, 'the parts are freed');
}

function measureLargeBodies(node: RealNode): number {
  return globSync('**/bodies/**', { cwd: cluster.getDataDirectory(node), withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce(
      (bytes, { parentPath, name }) =>
        bytes + (statSync(`${parentPath}/${name}`, { throwIfNoEntry: false })?.size ?? 0),
      0,
    );
}

async function checkOldBuildIsRefused(): Promise<void> {
  const oldNode = await cluster.add();
  start(oldNode, 'old');
  const isRefused = (): Promise<boolean> =>
    Promise.resolve(existsSync(oldNode.logFile) && readLog(oldNode).includes('DHT_ERR_PEER_VERSION'));
  await waitUntil(isRefused, TIMEOUT_MS, 'the old node reports the protocol mismatch');
  assert.ok((await seed.ring()).members.every(({ name }) => name !== oldNode.name));
  await stop(cluster.nodes, 'SIGKILL');
  for (const node of members) {
    rmSync(node.logFile);
    start(node, 'old');
    assert.notEqual(await node.exited, 0);
    await waitUntil(
      () => Promise.resolve(readLog(node).includes('has format version 3')),
      5_000,
      'the old build names the format',
    );
  }
}

try {
  await step('start the old cluster', startOldCluster);
  const uploads = await step('write the data', () => writeDataset(seed));
  const expected = await step('read the data', () => describeDataset(seed));
  await stop(members, 'SIGTERM');
  await step('migrate, with a crash and a new node, and never admit an anonymous client', migrateWithCrash);
  await step(`compare ${expected.size} responses`, () => compareDataset(expected));
  await step('complete the open uploads, and check the locks and KMS keys', () => checkWrites(uploads));
  assert.ok(members.some((node) => measureLargeBodies(node) > PART_BYTES));
  await step('delete the data', deleteBuckets);
  if (!values['skip-gc']) await step('free the parts', waitUntilFreed);
  await step('refuse the old build', checkOldBuildIsRefused);
  await cluster.stop();
} catch (error) {
  await stop(cluster.nodes, 'SIGKILL');
  console.error(`The logs and data are in ${cluster.directory}.`);
  throw error;
}
