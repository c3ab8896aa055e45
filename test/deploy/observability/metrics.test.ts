/** Checks the metrics of a running node: initial series, label cardinality and the generated reference. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { parseExposition, formatSeries, type Family } from './exposition.ts';
import { scrapeCanary, mergeFamilies, MetricsCluster, TOKEN } from './exported-metrics.ts';
import { METRICS_REFERENCE_PATH, renderMetricsReference } from '../../../scripts/generate/metrics-reference.ts';

/** A distinctive object key, to detect leaks into metrics. */
const NAME = 'conspicuous-name';
/**
 * Allowed labels, all of low cardinality. `node_id` has one value per node and `peer` is opt-in. User names are
 * excluded because the metrics endpoint is unauthenticated.
 */
const LABELS = new Set([
  'cause',
  'cluster_id',
  'code',
  'direction',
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
]);

let cluster: MetricsCluster;
let before = '';
let after = '';

beforeAll(async () => {
  cluster = await MetricsCluster.start();
  before = await cluster.scrape();
  await cluster.addNode();
  await sendRequests(cluster.node.url);
  after = await cluster.scrape();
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
  form.append('file', new Blob(['form content']), `${NAME}-form`);
  await send('PUT', `/${NAME}`, Buffer.alloc(1000));
  await send('PUT', `/${NAME}`, Buffer.alloc(1_000_000));
  await send('GET', `/${NAME}`);
  await send('GET', `/${NAME}`, null, { range: 'bytes=0-9' });
  await send('HEAD', `/${NAME}`);
  await send('GET', `/${NAME}-missing`);
  await send('GET', `/${NAME}`, null, { authorization: 'Bearer unknown-token-of-valid-length' });
  await send('PATCH', `/${NAME}`);
  await send('POST', '', form);
  await send('GET', `?prefix=${NAME}`);
  await send('DELETE', `/${NAME}`);
  expect(statuses).toEqual([201, 200, 200, 206, 200, 404, 401, 405, 200, 200, 204]);
}

const filterDhtFamilies = (families: readonly Family[]): readonly Family[] =>
  families.filter(({ name }) => name.startsWith('dht_'));
const isCumulative = ({ type }: Family): boolean => type === 'counter' || type === 'histogram';

test('every counter and histogram series is initialized to 0 before the first request', async () => {
  const initialSeries = new Set(parseExposition(before).flatMap(({ series }) => series.map(formatSeries)));
  const finalSeries = filterDhtFamilies(parseExposition(after))
    .filter(isCumulative)
    .flatMap(({ series }) => series.map(formatSeries));
  expect(finalSeries.length).toBeGreaterThan(500);
  expect(finalSeries.filter((series) => !initialSeries.has(series))).toEqual([]);
  expect(
    filterDhtFamilies(parseExposition(await scrapeCanary())).filter(
      (family) => isCumulative(family) && family.series.length === 0,
    ),
  ).toEqual([]);
  const requestCounts = parseExposition(before).find(({ name }) => name === 'dht_gateway_requests_total')?.series ?? [];
  expect(requestCounts.length).toBeGreaterThan(20);
  expect(requestCounts.filter(({ value }) => value !== 0)).toEqual([]);
});

test('labels contain no object keys and have low cardinality', async () => {
  expect(after).not.toContain(NAME);
  for (const { name, labelNames } of filterDhtFamilies(await mergeFamilies(after)))
    expect([name, labelNames.filter((label) => !LABELS.has(label))]).toEqual([name, []]);
});

test('every metric has a type, help text and no NaN values', async () => {
  for (const { name, type, help, series } of await mergeFamilies(after)) {
    expect([name, type]).toEqual([name, expect.stringMatching(/^(counter|gauge|histogram)$/)]);
    expect(help.length).toBeGreaterThan(10);
    expect([name, series.filter(({ value }) => Number.isNaN(value)).map(formatSeries)]).toEqual([name, []]);
  }
});

test('docs/reference/metrics.md matches the exported metrics', async () => {
  expect(readFileSync(METRICS_REFERENCE_PATH, 'utf8')).toBe(renderMetricsReference(await mergeFamilies(after)));
});

const withPromtool = spawnSync('promtool', ['--version']).status === 0 ? test : test.skip;

withPromtool('promtool check metrics reports no problems', async () => {
  for (const text of [after, await scrapeCanary()]) {
    const { status, stdout, stderr } = spawnSync('promtool', ['check', 'metrics'], { input: text, encoding: 'utf8' });
    expect(`${stdout}${stderr}`).toBe('');
    expect(status).toBe(0);
  }
});
