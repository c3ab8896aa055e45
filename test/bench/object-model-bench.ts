/**
 * Times S3 requests whose cost must not depend on the size of a key's history or body, and requests under contention,
 * on a local three-node cluster. Each ratio compares a row with the one above it.
 */
import { randomBytes } from 'node:crypto';
import pMap from 'p-map';
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import { RealCluster } from '../support/real-cluster.ts';
import { median } from './median.ts';
import type { Report, Row } from './report.ts';

/** The number of versions of one key, and of delete markers. Writing 100,000 takes several minutes. */
const MANY = Number(process.env['BENCH_VERSIONS'] ?? 10_000);
const FEW = 100;
const SAMPLES = 21;
const WRITERS = 64;
const LISTINGS = 256;
const SETUP_CONCURRENCY = 16;
const MIB = 2 ** 20;

type Send = (method: string, target: string, init?: RequestInit) => Promise<void>;
/** A request, which is given the number of its sample. */
type Case = readonly [label: string, request: (i: number) => Promise<void>];

export async function runObjectModelBench(report: Report): Promise<void> {
  const cluster = await RealCluster.create({ usesCompiledBuild: true });
  try {
    await cluster.startStable(3);
    const send = createSender(cluster);
    await send('PUT', '/plain');
    await send('PUT', '/versioned');
    await setVersioning(send, 'Enabled');
    await benchSelfCopy(report, send);
    await benchWriters(report, send);
    await benchDeleteMarkers(report, send);
    await benchVersions(report, send);
  } finally {
    await cluster.stop();
  }
}

/** Returns a client that uses the nodes in turn, does not retry, and rejects any error response. */
function createSender({ nodes }: RealCluster): Send {
  let count = 0;
  return async (method, target, init) => {
    const response = await fetch(assertDefined(nodes[count++ % nodes.length], 'a node').url + target, {
      method,
      ...init,
    });
    const text = await response.text();
    if (!response.ok || text.includes('<Error>')) throw new Error(`${method} ${target}: ${text}`);
  };
}

function setVersioning(send: Send, status: string): Promise<void> {
  const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
  return send('PUT', '/versioned?versioning', { body });
}

async function benchSelfCopy(report: Report, send: Send): Promise<void> {
  const prepare = async (sizeMiB: number): Promise<Case> => {
    const target = `/versioned/${sizeMiB}-mib`;
    await send('PUT', target, { body: randomBytes(sizeMiB * MIB) });
    const headers = { 'x-amz-copy-source': target, 'x-amz-metadata-directive': 'REPLACE' };
    return [`self-copy of ${sizeMiB} MiB`, () => send('PUT', target, { headers })];
  };
  await compare(report, await prepare(2), await prepare(64));
}

async function benchWriters(report: Report, send: Send): Promise<void> {
  for (const bucket of ['plain', 'versioned']) {
    const put = (key: string): Promise<void> => send('PUT', `/${bucket}/${key}`, { body: 'x' });
    const baseline = await measureLoad([`${bucket} PUT, one key each`, (i) => put(`cold/${i}`)], WRITERS, 8 * WRITERS);
    reportPair(
      report,
      baseline,
      await measureLoad([`${bucket} PUT, same key`, () => put('hot')], WRITERS, 8 * WRITERS),
    );
  }
}

async function benchDeleteMarkers(report: Report, send: Send): Promise<void> {
  await repeat(MANY, SETUP_CONCURRENCY, (i) => send('DELETE', `/versioned/logs/${i}`));
  await send('PUT', '/versioned/logs/last', { body: 'x' });
  const list = (limit: number): Case => [
    `max-keys=${limit} behind ${MANY} delete markers`,
    () => send('GET', `/versioned?list-type=2&prefix=logs/&max-keys=${limit}`),
  ];
  await compare(report, list(1000), list(1));
  const page: Case = [`page of ${FEW} keys`, () => send('GET', `/plain?list-type=2&max-keys=${FEW}`)];
  reportPair(report, await measureLoad(page, 4, LISTINGS), await measureLoad(page, LISTINGS, LISTINGS));
}

async function benchVersions(report: Report, send: Send): Promise<void> {
  const put = (count: number): Promise<void> => send('PUT', `/versioned/history/${count}/a`, { body: 'x' });
  for (const count of [FEW, MANY]) await repeat(count, SETUP_CONCURRENCY, () => put(count));
  const list = (count: number): Case => [
    `page of 50 out of ${count} versions`,
    () => send('GET', `/versioned?versions&prefix=history/${count}/&max-keys=50`),
  ];
  await compare(report, list(FEW), list(MANY));
  await setVersioning(send, 'Suspended');
  const overwrite = (count: number): Case => [`suspended PUT over ${count} versions`, () => put(count)];
  await compare(report, overwrite(FEW), overwrite(MANY));
}

/** Alternates between the cases, so that warm-up and background work favor neither. */
async function compare(report: Report, baseline: Case, other: Case): Promise<void> {
  const samples: [number[], number[]] = [[], []];
  for (let i = 0; i < SAMPLES; i++) {
    samples[0].push(await time(() => baseline[1](i)));
    samples[1].push(await time(() => other[1](i)));
  }
  const toRow = ([label]: Case, timesMs: number[]): Row => ({ label: `${label}, ms`, value: median(timesMs) });
  reportPair(report, toRow(baseline, samples[0]), toRow(other, samples[1]));
}

async function measureLoad([label, request]: Case, concurrency: number, count: number): Promise<Row> {
  let failures = 0;
  const countFailure = (): void => void failures++;
  const elapsedMs = await time(() => repeat(count, concurrency, (i) => request(i).catch(countFailure)));
  return { label: `${label}, ops/s`, concurrency, value: (1000 * count) / elapsedMs, failures };
}

function reportPair(report: Report, baseline: Row, other: Row): void {
  report(baseline);
  report({ ...other, ratioToBaseline: other.value / baseline.value });
}

async function repeat(count: number, concurrency: number, request: Case[1]): Promise<void> {
  await pMap(Array(count).keys(), request, { concurrency });
}

async function time(work: () => Promise<void>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}
