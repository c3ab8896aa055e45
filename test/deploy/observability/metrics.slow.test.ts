/** Checks the metrics of a running node: initial series, label cardinality and the generated reference. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { parseExposition, formatSeries, type Family } from './exposition.ts';
import { mergeFamilies, MetricsCluster, TOKEN } from './exported-metrics.ts';
import { METRICS_REFERENCE_PATH, renderMetricsReference } from '../../../scripts/generate/metrics-reference.ts';

/** A distinctive object key that the tests search for in the metrics output. */
const OBJECT_KEY = 'conspicuous-name';
/**
 * Allowed labels, all of low cardinality. `node_id` has one value per node and `peer` and `bucket` are opt-in.
 * User names are excluded because the metrics endpoint is unauthenticated.
 */
const ALLOWED_LABELS = new Set([
  'bucket',
  'cause',
  'cluster_id',
  'code',
  'dependency',
  'direction',
  'domain',
  'drive',
  'kind',
  'mechanism',
  'method',
  'node_id',
  'node_version',
  'op',
  'reason',
  'resource',
  'result',
  'revision',
  'route',
  'stage',
  'state',
  'status',
  'transfer',
  'type',
  'verb',
  'version',
  'zone',
  'change',
  'peer',
  'host',
  'path',
]);

let cluster: MetricsCluster;
let initialScrape = '';
let finalScrape = '';

beforeAll(async () => {
  cluster = await MetricsCluster.start();
  initialScrape = await cluster.scrape();
  await cluster.addNode();
  await sendRequests(cluster.node.url);
  finalScrape = await cluster.scrape();
}, 90_000);
afterAll(() => cluster.stop());

/** Sends requests that cover each method and a range of status codes. */
async function sendRequests(url: string): Promise<void> {
  const statuses: number[] = [];
  const send = async (
    method: string,
    path: string,
    body: RequestInit['body'] = null,
    headers: Record<string, string> = {},
  ): Promise<void> => {
    const response = await fetch(`${url}/v1/objects${path}`, {
      method,
      headers: { authorization: `Bearer ${TOKEN}`, ...headers },
      body: body ?? null,
    });
    await response.arrayBuffer();
    statuses.push(response.status);
  };
  const form = new FormData();
  form.append('file', new Blob(['form content']), `${OBJECT_KEY}-form`);
  await send('PUT', `/${OBJECT_KEY}`, Buffer.alloc(1000));
  await send('PUT', `/${OBJECT_KEY}`, Buffer.alloc(1_000_000));
  await send('GET', `/${OBJECT_KEY}`);
  await send('GET', `/${OBJECT_KEY}`, null, { range: 'bytes=0-9' });
  await send('HEAD', `/${OBJECT_KEY}`);
  await send('GET', `/${OBJECT_KEY}-missing`);
  await send('GET', `/${OBJECT_KEY}`, null, { authorization: 'Bearer unknown-token-of-valid-length' });
  await send('PATCH', `/${OBJECT_KEY}`);
  await send('POST', '', form);
  await send('GET', `?prefix=${OBJECT_KEY}`);
  await send('DELETE', `/${OBJECT_KEY}`);
  expect(statuses).toEqual([201, 200, 200, 206, 200, 404, 401, 405, 200, 200, 204]);
}

const filterDhtFamilies = (families: readonly Family[]): readonly Family[] =>
  families.filter(({ name }) => name.startsWith('dht_'));
const isCumulative = ({ type }: Family): boolean => type === 'counter' || type === 'histogram';

test('counters and histograms start at 0, except peer request durations', async () => {
  const initialSeries = new Set(parseExposition(initialScrape).flatMap(({ series }) => series.map(formatSeries)));
  const finalSeries = filterDhtFamilies(parseExposition(finalScrape))
    .filter(isCumulative)
    .filter(({ name }) => name !== 'dht_peer_request_duration_seconds')
    .flatMap(({ series }) => series.map(formatSeries));
  expect(finalSeries.length).toBeGreaterThan(500);
  expect(finalSeries.filter((series) => !initialSeries.has(series))).toEqual([]);
  const requestCounts =
    parseExposition(initialScrape).find(({ name }) => name === 'dht_gateway_requests_total')?.series ?? [];
  expect(requestCounts.length).toBeGreaterThan(20);
  expect(requestCounts.filter(({ value }) => value !== 0)).toEqual([]);
});

test('labels contain no object keys and have low cardinality', async () => {
  expect(finalScrape).not.toContain(OBJECT_KEY);
  for (const { name, labelNames } of filterDhtFamilies(await mergeFamilies(finalScrape)))
    expect([name, labelNames.filter((label) => !ALLOWED_LABELS.has(label))]).toEqual([name, []]);
});

test('every metric has a type, help text and no NaN values', async () => {
  for (const { name, type, help, series } of await mergeFamilies(finalScrape)) {
    expect([name, type]).toEqual([name, expect.stringMatching(/^(counter|gauge|histogram)$/)]);
    expect(help.length).toBeGreaterThan(10);
    expect([name, series.filter(({ value }) => Number.isNaN(value)).map(formatSeries)]).toEqual([name, []]);
  }
});

test('docs/reference/metrics.md matches the exported metrics', async () => {
  expect(readFileSync(METRICS_REFERENCE_PATH, 'utf8')).toBe(renderMetricsReference(await mergeFamilies(finalScrape)));
});

const testIfPromtool = spawnSync('promtool', ['--version']).status === 0 ? test : test.skip;

testIfPromtool('promtool check metrics reports no problems', () => {
  const { status, stdout, stderr } = spawnSync('promtool', ['check', 'metrics'], {
    input: finalScrape,
    encoding: 'utf8',
  });
  expect(`${stdout}${stderr}`).toBe('');
  expect(status).toBe(0);
});
