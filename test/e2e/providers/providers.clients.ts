/**
 * Replication, verification, restore and import with every target, across a slow link on which requests fail. The short
 * form uses each target in only some of the tests.
 */
import { hash } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { addTarget, parseFailures, replicate, runCli, type CliResult } from './cli.ts';
import { omitHeaders, type Listener } from './http.ts';
import { startLink, type Link } from './link.ts';
import { AWS, B2, GOOGLE, R2 } from './providers.ts';
import { callS3, sendS3, type Endpoint } from './s3.ts';
import * as samples from './samples.ts';
import { describeBucket, describeSample, putSample, REDIRECT, SSE, TAGS, type Sample } from './samples.ts';
import { startDht, startGarage, startMinio, startSeaweedFs, type Server } from './servers.ts';
import { startStandIn, type StandIn } from './stand-in.ts';
import { TARGETS, type TargetName } from './targets.ts';

const NAMES = Object.keys(TARGETS) as TargetName[];
const ALL_SAMPLES = [
  ...samples.PORTABLE_SAMPLES,
  ...samples.NEIGHBOR_SAMPLES,
  ...Object.values(samples.LIMITED_SAMPLES),
];
const VERSIONING = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
const FAILURE_RATE = 0.05;
const CONVERGENCE_TIMEOUT_MS = 300_000;
const BACKLOG_TIMEOUT_MS = scaled(300_000, 1_800_000);

const listeners: Listener[] = [];
let servers: Record<'source' | 'fresh' | 'backend' | 'Garage' | 'SeaweedFS' | 'MinIO', Server>;

beforeAll(async () => {
  const starts = [
    track(startDht()),
    track(startDht()),
    track(startDht()),
    track(startGarage()),
    track(startSeaweedFs()),
    track(startMinio()),
  ] as const;
  // If one fails, the others must still be stopped.
  await Promise.allSettled(starts);
  const [source, fresh, backend, Garage, SeaweedFS, MinIO] = await Promise.all(starts);
  servers = { source, fresh, backend, Garage, SeaweedFS, MinIO };
});

afterAll(async () => {
  await Promise.all(listeners.splice(0).map((listener) => listener.stop()));
});

async function track<T extends Listener>(start: Promise<T>): Promise<T> {
  const listener = await start;
  listeners.push(listener);
  return listener;
}

/** Creates a bucket at the target. `direct` is for the test itself, and `remote` is for dht. */
async function connect(
  name: TargetName,
  bucket: string,
  bitsPerSecond = 40e6,
): Promise<{ direct: Server | StandIn; remote: Endpoint; link: Link }> {
  const direct =
    name === 'Garage' || name === 'SeaweedFS' || name === 'MinIO'
      ? servers[name]
      : await track(startStandIn({ AWS, B2, R2, Google: GOOGLE }[name], servers.backend));
  await callS3(direct, { method: 'PUT', bucket });
  const seed = hash('sha256', bucket, 'buffer').readUInt32BE();
  const link = await track(startLink(direct.url, { seed, failureRate: FAILURE_RATE, bitsPerSecond }));
  return { direct, remote: { ...direct, url: link.url }, link };
}

async function putAll(endpoint: Endpoint, bucket: string, list: readonly Sample[]): Promise<void> {
  for (const sample of list)
    expect([sample.key, await putSample(endpoint, bucket, sample)]).toEqual([sample.key, true]);
}

function describeSamples(list: readonly Sample[]): Record<string, samples.Description> {
  return Object.fromEntries(list.map((sample) => [sample.key, describeSample(sample)]));
}

/** Repeats the verification until it names exactly these keys, or the time is up. Returns the last result. */
async function verifyUntil(bucket: string, link: Link, keys: readonly string[]): Promise<CliResult> {
  const deadline = performance.now() + CONVERGENCE_TIMEOUT_MS;
  for (;;) {
    // A verification is expensive, so wait for a pause in the uploads.
    const { uploadedBytes } = link.counts;
    await setTimeout(1000);
    const isLate = performance.now() > deadline;
    if (link.counts.uploadedBytes - uploadedBytes > 4096 && !isLate) continue;
    const result = await runCli(servers.source, ['replication', 'verify', bucket, '--deep', '--json']);
    if (isLate || isDeepStrictEqual(Object.keys(parseFailures(result)).sort(), keys)) return result;
  }
}

/** Restores into an empty bucket of a cluster that has never seen the source. */
async function restore(bucket: string, remote: Endpoint): Promise<CliResult> {
  await callS3(servers.fresh, { method: 'PUT', bucket });
  await addTarget(servers.fresh, bucket, remote);
  return await runCli(servers.fresh, ['replication', 'restore', bucket, '--from', `${bucket}/${bucket}`, '--json']);
}

test.concurrent(
  'four drives drain a backlog at 2 Mbit/s with 5% failures, and send at most 1.3 times its bytes',
  async () => {
    const bucket = 'backlog';
    const sizes = scaled(Array<number>(80).fill(2 ** 15), [
      40 * 2 ** 20,
      ...Array<number>(8).fill(10 * 2 ** 20),
      ...Array<number>(160).fill(2 ** 17),
    ]);
    const backlog = sizes.map((size, index) =>
      samples.createSample(`${index}`, {}, samples.generateBytes(`${index}`, size)),
    );
    const server = await track(startDht(4));
    const { direct, remote, link } = await connect('B2', bucket, 2e6);
    await callS3(server, { method: 'PUT', bucket });
    await addTarget(server, bucket, remote);
    await replicate(server, bucket);
    await putAll(server, bucket, backlog);

    const deadline = performance.now() + BACKLOG_TIMEOUT_MS;
    const countCopies = async (): Promise<number> =>
      (await samples.listKeys(direct, bucket)).filter((key) => /^\d+$/.test(key)).length;
    while ((await countCopies()) < backlog.length && performance.now() < deadline) await setTimeout(500);
    expect(await countCopies()).toBe(backlog.length);
    link.conditions.bitsPerSecond = Infinity;
    expect(parseFailures(await runCli(server, ['replication', 'verify', bucket, '--deep', '--json']))).toEqual({});
    expect(link.counts.failures).toBeGreaterThan(0);
    expect(link.counts.uploadedBytes / sizes.reduce((sum, size) => sum + size)).toBeLessThanOrEqual(1.3);
  },
  2 * BACKLOG_TIMEOUT_MS,
);

const DESTINATIONS = [
  ...scaled<readonly TargetName[]>(['Google'], NAMES).map((name) => [name, 'unversioned'] as const),
  ...scaled<readonly TargetName[]>(['SeaweedFS'], ['SeaweedFS', 'MinIO', 'AWS']).map(
    (name) => [name, 'versioned'] as const,
  ),
];

test.concurrent.each(DESTINATIONS)(
  '%s, %s: each object is restored exactly, or is named by the verification',
  async (name, mode) => {
    const bucket = `${mode}-${name.toLowerCase()}`;
    const { limits, losses } = TARGETS[name];
    const named = limits.map((limit) => samples.LIMITED_SAMPLES[limit].key).sort();
    const { direct, remote, link } = await connect(name, bucket);
    if (mode === 'versioned')
      await callS3(direct, { method: 'PUT', bucket, query: { versioning: '' }, body: VERSIONING });
    await callS3(servers.source, { method: 'PUT', bucket });
    await addTarget(servers.source, bucket, remote);
    // The backfill copies one half, and the delivery of changes the other.
    await putAll(
      servers.source,
      bucket,
      ALL_SAMPLES.filter((_, index) => index % 2 === 0),
    );
    await replicate(servers.source, bucket);
    await putAll(
      servers.source,
      bucket,
      ALL_SAMPLES.filter((_, index) => index % 2 === 1),
    );

    const verification = await verifyUntil(bucket, link, named);
    expect(Object.keys(parseFailures(verification)).sort()).toEqual(named);
    expect(/does not preserve: (.*?)\. [A-Z]/.exec(verification.stderr)?.[1]?.split('; ').sort() ?? []).toEqual(
      losses.map(String).sort(),
    );

    const result = await restore(bucket, remote);
    const isNamed = ([key]: readonly [string, unknown]): boolean => named.includes(key);
    const omitNamed = (objects: object): object =>
      Object.fromEntries(Object.entries(objects).filter((entry) => !isNamed(entry)));
    expect(omitNamed(await describeBucket(servers.fresh, bucket))).toEqual(omitNamed(describeSamples(ALL_SAMPLES)));
    expect(omitNamed(parseFailures(result))).toEqual({});
    expect(result.exitCode).toBe(1);
    if (!named.includes('encrypted')) {
      const { headers } = await callS3(servers.fresh, { method: 'HEAD', bucket, key: 'encrypted' });
      expect(headers[SSE]).toBe('AES256');
    }
    expect(link.counts.failures).toBeGreaterThan(0);
    expect(link.userAgents).not.toContain('');
  },
);

/** The stand-ins list through dht, so only the real servers have an order of their own. */
test.concurrent.each(scaled(['SeaweedFS'] as const, ['Garage', 'SeaweedFS', 'MinIO'] as const))(
  '%s: listings of several pages are restored',
  async (name) => {
    const bucket = `pages-${name.toLowerCase()}`;
    const count = scaled(205, 1_005);
    // In the order of directories, "photos/" precedes "photos-2024/".
    const keys = ['photos', 'photos-2024'].flatMap((folder) =>
      Array.from({ length: count }, (_, i) => `${folder}/${i}`),
    );
    const { remote, link } = await connect(name, bucket);
    await callS3(servers.source, { method: 'PUT', bucket });
    await addTarget(servers.source, bucket, remote);
    await putAll(
      servers.source,
      bucket,
      [...keys, 'photos.txt'].map((key) => samples.createSample(key)),
    );
    await replicate(servers.source, bucket);
    expect(parseFailures(await verifyUntil(bucket, link, []))).toEqual({});
    expect((await restore(bucket, remote)).stdout).toContain(`"restored":${keys.length + 1}`);
  },
);

/** Uploads what the target accepts, if necessary without tags and redirect. Returns the samples as they were sent. */
async function putAccepted(target: Endpoint, bucket: string, list: readonly Sample[]): Promise<Sample[]> {
  const accepted: Sample[] = [];
  for (const sample of list) {
    const reduced = { ...sample, headers: omitHeaders(sample.headers, (name) => [TAGS, REDIRECT].includes(name)) };
    if (await putSample(target, bucket, sample)) accepted.push(sample);
    else if (await putSample(target, bucket, reduced)) accepted.push(reduced);
  }
  expect(accepted.map(({ key }) => key)).toEqual(expect.arrayContaining(['plain', 'gzip/plain', 'multipart']));
  return accepted;
}

test.concurrent.each(scaled<readonly TargetName[]>(['MinIO', 'AWS', 'Garage'], NAMES))(
  '%s: an import copies what the server stores',
  async (name) => {
    const bucket = `import-${name.toLowerCase()}`;
    const { direct, remote, link } = await connect(name, bucket);
    const accepted = await putAccepted(direct, bucket, samples.PORTABLE_SAMPLES);
    const isStandIn = 'temporaryKey' in direct;
    const { id, secret, sessionToken } = isStandIn && name === 'AWS' ? direct.temporaryKey : direct.key;
    // A stand-in lists only its own buckets.
    const args = [
      'import',
      '--from',
      remote.url,
      '--from-region',
      remote.region,
      ...(isStandIn ? [] : ['--bucket', bucket]),
    ];
    const DHT_IMPORT_KEY = [id, secret, sessionToken ?? []].flat().join(':');
    const { exitCode, stdout, stderr } = await runCli(servers.fresh, args, { DHT_IMPORT_KEY });
    expect(exitCode === 0 ? '' : stdout + stderr).toBe('');

    const [served, imported] = [await describeBucket(direct, bucket), await describeBucket(servers.fresh, bucket)];
    expect(Object.keys(imported).sort()).toEqual(accepted.map(({ key }) => key).sort());
    // Where the server returns something other than what was uploaded, either value is correct.
    const errors = Object.entries(describeSamples(accepted)).flatMap(([key, sent]) =>
      Object.keys({ ...sent, ...imported[key] })
        .map((field) => ({
          key,
          field,
          sent: sent[field],
          served: served[key]?.[field],
          imported: imported[key]?.[field],
        }))
        .filter((values) => values.imported !== values.sent && values.imported !== values.served),
    );
    expect(errors).toEqual([]);
    if (name === 'AWS') {
      const { headers } = await callS3(servers.fresh, { method: 'PUT', bucket, key: 'new' });
      expect(headers[SSE]).toBe('AES256');
    }
    expect(link.counts.failures).toBeGreaterThan(0);
    expect(link.userAgents).not.toContain('');
  },
);

test.concurrent('SeaweedFS: an import does not trust a version listing of several pages', async () => {
  const bucket = 'skipped';
  const { direct } = await connect('SeaweedFS', bucket);
  await callS3(direct, { method: 'PUT', bucket, query: { versioning: '' }, body: VERSIONING });
  // Delete markers fill the first page cheaply.
  for (let i = 0; i < 1_001; i++) await callS3(direct, { method: 'DELETE', bucket, key: `photos/${i % 20}` });
  const DHT_IMPORT_KEY = `${direct.key.id}:${direct.key.secret}`;
  const args = ['import', '--from', direct.url, '--bucket', bucket];
  const { exitCode, stdout, stderr } = await runCli(servers.fresh, args, { DHT_IMPORT_KEY });
  expect([exitCode, stdout + stderr]).toEqual([1, expect.stringContaining('SeaweedFS skips entries')]);
  expect((await sendS3(servers.fresh, { method: 'HEAD', bucket })).status).toBe(404);
});

/** Returns the copy as 0.7.0 uploaded it: every field in its own header, and two of them repeated as metadata. */
function toNativeCopy(sample: Sample): Sample {
  const { [TAGS]: tags, [REDIRECT]: redirect, expires } = sample.headers;
  const tagDigest = hash('sha256', JSON.stringify([...new URLSearchParams(tags)])).slice(0, 16);
  const headers = {
    ...sample.headers,
    ...(redirect !== undefined && { 'x-amz-meta-dht-redirect': redirect }),
    ...(expires !== undefined && { 'x-amz-meta-dht-expires': expires }),
    'x-amz-meta-dht-source': `0123456789abcdef-00000001068ba675e6b800-${tagDigest}`,
  };
  return { ...sample, headers };
}

test.concurrent.each(scaled(['R2'] as const, ['Garage', 'Google', 'R2'] as const))(
  '%s: the copies that 0.7.0 made are restored',
  async (name) => {
    const bucket = `native-${name.toLowerCase()}`;
    const keys = [
      'plain',
      'empty',
      'headers/all',
      'headers/redirect',
      'metadata/plain',
      'tags/plain',
      'gzip/plain',
      'multipart',
    ];
    // R2 rejected every copy with tags or a redirect.
    const originals = samples.PORTABLE_SAMPLES.filter(({ key }) => keys.includes(key)).map((sample) => ({
      ...sample,
      headers: omitHeaders(sample.headers, (header) => name === 'R2' && [TAGS, REDIRECT].includes(header)),
    }));
    const { direct, remote } = await connect(name, bucket);
    await putAll(direct, bucket, originals.map(toNativeCopy));

    const result = await restore(bucket, remote);
    expect(parseFailures(result)).toEqual({});
    // The tags never reached the target. Nothing tells Google's default for Cache-Control from an object's own value.
    const added = name === 'Google' ? { 'cache-control': 'private, max-age=0' } : {};
    const expected = originals.map((sample) => ({
      ...sample,
      headers: { ...added, ...omitHeaders(sample.headers, (header) => header === TAGS) },
    }));
    expect(await describeBucket(servers.fresh, bucket)).toEqual(describeSamples(expected));
    for (const { key } of originals.filter(({ headers }) => TAGS in headers)) expect(result.stderr).toContain(key);
  },
);
