/** Counts the sequential round trips between four nodes with the code 2+2, each behind a delay proxy. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import { reservePorts } from '../../support/real-cluster.ts';
import { waitUntilWritable } from '../compare/measure.ts';
import { S3Client, type S3Request } from '../compare/s3-client.ts';
import { findMinioHost, LOOPBACK, makeDirectory, spawnDht, spawnMinio, waitForHttp } from '../compare/systems.ts';
import { DelayProxy } from './delay-proxy.ts';
import { KIB, MIB, put, type HardwareBench, type Session } from './hardware-bench.ts';

const METRICS = {
  put: { label: 'Round trips: PUT of 1 MiB' },
  get: { label: 'Round trips: GET of 1 MiB', max: 2 },
  range: { label: 'Round trips: GET of a 4 KiB range', max: 2 },
  newVersion: { label: 'Round trips: versioned PUT of 4 KiB, new key', max: 4 },
  overwrite: { label: 'Round trips: versioned PUT of 4 KiB, overwrite', max: 5 },
  create: { label: 'Round trips: CreateMultipartUpload', max: 4 },
  complete: { label: 'Round trips: CompleteMultipartUpload, 1 part', max: 12 },
  completeMany: { label: 'Round trips: CompleteMultipartUpload, 1,000 parts', max: 12 },
  window: { label: 'MiB per round trip, one GET of 64 MiB', min: 6 },
  distant: { label: 'Percent of GETs that wait for one distant node', max: 4.9 },
};
type Id = keyof typeof METRICS;
/** Sends a request, and notes its duration. Returns the response body. */
type Timed = (id: Id, send: () => Promise<{ readonly text: string }>) => Promise<string>;

/** Long enough that the variation in CPU time is small beside it. */
const ROUND_TRIP_MS = 200;
const LONG_ROUND_TRIP_MS = 400;
const DISTANT_MS = 300;
/** The nodes listen here, and their proxies on the same ports of another address. MinIO finds itself by its port. */
const NODE_HOST = '127.0.0.2';
const VERSIONED = 'versioned';
const [SMALL, MEDIUM] = [randomBytes(4 * KIB), randomBytes(MIB)];

export const NETWORK_BENCH: HardwareBench<Id> = { metrics: METRICS, measure };

async function measure(session: Session<Id>): Promise<void> {
  const { sandbox, key, program, record } = session;
  const proxies = [0, 1, 2, 3].map(() => new DelayProxy());
  const setRoundTrip = (ms: number): void => {
    for (const proxy of proxies) proxy.roundTripMs = ms;
  };
  const endpoints = await startNodes(session, proxies);
  const client = new S3Client(endpoints.slice(0, 1), key);
  const nearClient = new S3Client(endpoints.slice(0, -1), key);
  try {
    await waitUntilWritable(nearClient, endpoints.length - 1, sandbox);
    await client.send({ method: 'PUT', bucket: VERSIONED, key: '' });
    const body = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
    await client.send({ method: 'PUT', bucket: VERSIONED, key: '', query: 'versioning=', body });

    const run = (key: string, timed: Timed): Promise<void> => sendOneOfEach(client, key, timed);
    const near = await sample(3, 0, setRoundTrip, run);
    for (const [id, ms] of await sample(4, ROUND_TRIP_MS, setRoundTrip, run))
      record(id, Math.round((ms - (near.get(id) ?? NaN)) / ROUND_TRIP_MS));

    setRoundTrip(0);
    const large = randomBytes(64 * MIB);
    await put(client, { key: 'large', body: large });
    setRoundTrip(ROUND_TRIP_MS);
    const times = [await timeGet(client, 'large', large), await timeGet(client, 'large', large)];
    record('window', ((large.length / MIB) * ROUND_TRIP_MS) / Math.min(...times));

    setRoundTrip(0);
    // Two of MinIO's nodes share one connection, which may bypass the distant one's proxy.
    if (program !== 'dht') return;
    record('distant', await measureDistantNode(nearClient, proxies.at(-1) as DelayProxy));
    setRoundTrip(0);
    const completion = await uploadManyParts(client);
    // The parts take too much space to repeat this without latency. A longer round trip exceeds the CPU time instead.
    setRoundTrip(LONG_ROUND_TRIP_MS);
    const startMs = performance.now();
    await client.send(completion);
    record('completeMany', Math.floor((performance.now() - startMs) / LONG_ROUND_TRIP_MS));
  } finally {
    await Promise.all([client.close(), nearClient.close()]);
  }
}

/** Returns the lowest times in ms, because an expired cache, a new connection or a busy machine only adds to them. */
async function sample(
  count: number,
  roundTripMs: number,
  setRoundTrip: (ms: number) => void,
  run: (key: string, timed: Timed) => Promise<unknown>,
): Promise<Map<Id, number>> {
  const lowestMs = new Map<Id, number>();
  const timed: Timed = async (id, send) => {
    setRoundTrip(roundTripMs);
    const startMs = performance.now();
    const { text } = await send();
    lowestMs.set(id, Math.min(lowestMs.get(id) ?? Infinity, performance.now() - startMs));
    return text;
  };
  for (let i = 0; i < count; i++) await run(`${roundTripMs}-${i}`, timed);
  return lowestMs;
}

/** Returns the S3 endpoints, which bypass the proxies. */
async function startNodes({ sandbox, key, program }: Session<Id>, proxies: readonly DelayProxy[]): Promise<string[]> {
  const proxyHost = program === 'dht' ? LOOPBACK : findMinioHost();
  if (proxyHost === null) throw new Error('In a container, MinIO needs an IPv4 address other than loopback.');
  const ports = await reservePorts(proxies.length);
  for (const [i, proxy] of proxies.entries()) {
    sandbox.defer(() => proxy.close());
    await proxy.listen(proxyHost, NODE_HOST, ports[i] ?? 0);
  }
  const peers = ports.map((port) => `${proxyHost}:${port}`);
  const directories = ports.map((port) => makeDirectory(sandbox, `drive-${port}`));
  if (program === 'minio') {
    const drives = peers.map((peer, i) => `http://${peer}${directories[i]}`);
    const endpoints = ports.map((port) => `${NODE_HOST}:${port}`);
    for (const endpoint of endpoints) spawnMinio(sandbox, key, endpoint, drives);
    for (const endpoint of endpoints)
      await waitForHttp(sandbox, `http://${endpoint}/minio/health/cluster?maintenance=true`);
    return endpoints;
  }
  const environment = { DHT_CLUSTER_SECRET: randomBytes(32).toString('hex') };
  const nodes = await pMap(ports, async (port, i) => {
    const [httpPort, adminPort] = await reservePorts(2);
    const addresses = { host: LOOPBACK, listen: NODE_HOST, port, 'http-port': httpPort, 'admin-port': adminPort };
    const cluster = { join: peers.join(','), 'bootstrap-expect': peers.length, code: '2+2' };
    const flags = Object.entries({ ...addresses, ...cluster, 'data-dir': directories[i] });
    spawnDht(sandbox, key, ['node', ...flags.map(([flag, value]) => `--${flag}=${value}`)], environment);
    return { httpPort, adminPort };
  });
  for (const { adminPort } of nodes) await waitForHttp(sandbox, `http://${LOOPBACK}:${adminPort}/readyz`);
  return nodes.map(({ httpPort }) => `${LOOPBACK}:${httpPort}`);
}

async function sendOneOfEach(client: S3Client, key: string, timed: Timed): Promise<void> {
  await timed('put', () => put(client, { key, body: MEDIUM }));
  await timed('get', () => client.send({ method: 'GET', key, expected: MEDIUM }));
  const range = { headers: { range: 'bytes=600000-604095' }, expected: MEDIUM.subarray(600_000, 604_096) };
  await timed('range', () => client.send({ method: 'GET', key, ...range }));
  for (const id of ['newVersion', 'overwrite'] as const)
    await timed(id, () => put(client, { bucket: VERSIONED, key, body: SMALL }));
  const upload = { method: 'POST', key: `upload-${key}` } as const;
  const uploadId = parseUploadId(await timed('create', () => client.send({ ...upload, query: 'uploads=' })));
  const body = await uploadParts(client, upload.key, uploadId, [MEDIUM]);
  await timed('complete', () => client.send({ ...upload, query: `uploadId=${uploadId}`, body }));
}

/** Returns the request that completes the upload. */
async function uploadManyParts(client: S3Client): Promise<S3Request> {
  const upload = { method: 'POST', key: 'many-parts' } as const;
  const uploadId = parseUploadId((await client.send({ ...upload, query: 'uploads=' })).text);
  const body = await uploadParts(client, upload.key, uploadId, Array<Buffer>(1000).fill(randomBytes(5 * MIB)));
  return { ...upload, query: `uploadId=${uploadId}`, body };
}

/** Returns the document that lists the parts. */
async function uploadParts(client: S3Client, key: string, uploadId: string, parts: readonly Buffer[]): Promise<Buffer> {
  const uploadPart = async (body: Buffer, i: number): Promise<string> => {
    const { etag } = await put(client, { key, query: `partNumber=${i + 1}&uploadId=${uploadId}`, body });
    return `<Part><PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag></Part>`;
  };
  const elements = await pMap(parts, uploadPart, { concurrency: 8 });
  return Buffer.from(`<CompleteMultipartUpload>${elements.join('')}</CompleteMultipartUpload>`);
}

function parseUploadId(document: string): string {
  return encodeURIComponent(/<UploadId>([^<]+)/.exec(document)?.[1] ?? '');
}

/** A GET has waited if it takes half of the distant node's round trip, which includes waiting for a hedge. */
async function measureDistantNode(client: S3Client, proxy: DelayProxy): Promise<number> {
  // Not a multiple of the number of endpoints, so each object is read through each of them.
  const keys = Array.from({ length: 50 }, (_, i) => `distant-${i}`);
  await pMap(keys, (key) => put(client, { key, body: MEDIUM }), { concurrency: 8 });
  await sleep(1000);
  proxy.roundTripMs = DISTANT_MS;
  const times = await pMap([...keys, ...keys, ...keys], (key) => timeGet(client, key, MEDIUM), { concurrency: 1 });
  return (100 * times.filter((ms) => ms > DISTANT_MS / 2).length) / times.length;
}

async function timeGet(client: S3Client, key: string, expected: Buffer): Promise<number> {
  const startMs = performance.now();
  await client.send({ method: 'GET', key, expected });
  return performance.now() - startMs;
}
