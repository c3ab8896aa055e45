/** What an operator sees of each bucket on a host with two drives: the metrics, the console's figures and `dht du`. */
import { expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { parse } from 'yaml';
import { CHART, readText } from '../../deploy/chart/chart-files.ts';
import { formatSeries, parseExposition } from '../../deploy/observability/exposition.ts';
import { extractSeriesNames } from '../../deploy/observability/series-names.ts';
import { runCli } from '../../e2e/providers/cli.ts';
import { directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';

useTestDirectory();

const KEY = { id: 'root', secret: 'a-secret-of-the-tests' };
const ROOT = `${KEY.id}:${KEY.secret}`;
const TOKEN = 'the-metrics-token-of-the-tests-0123456789';
const HAS_PROMTOOL = spawnSync('promtool', ['--version']).status === 0;
const { groups } = parse(readText(path.join(CHART, 'files/rules.yaml'))) as {
  groups: { rules: { alert?: string; expr: string }[] }[];
};
const RULES = groups.flatMap(({ rules }) => rules);

/** Returns the bucket metrics that the rules query and that have a sample. Only those depend on credentials. */
function listAlertInputs(text: string): string[] {
  const queried = RULES.flatMap(({ expr }) => extractSeriesNames(expr));
  return parseExposition(text)
    .filter(({ name, series }) => queried.includes(name) && series.some(({ labels }) => 'bucket' in labels))
    .map(({ name }) => name);
}

/** Asserts that the chart's alert fires if every scrape returns this text. */
function expectAlert(name: string, text: string): void {
  const series = parseExposition(text)
    .filter((family) => family.name.startsWith('dht_bucket_'))
    .flatMap((family) => family.series)
    .map((it) => ({ series: formatSeries({ ...it, labels: { ...it.labels, job: 'dht' } }), values: `${it.value}x10` }));
  const expr = `count(ALERTS{alertname="${name}",alertstate="firing"})`;
  const check = { expr, eval_time: '10m', exp_samples: [{ labels: '{}', value: 1 }] };
  const files = {
    'rules.json': { groups: [{ name, rules: RULES.filter(({ alert }) => alert === name) }] },
    'test.json': {
      rule_files: ['rules.json'],
      tests: [{ interval: '1m', input_series: series, promql_expr_test: [check] }],
    },
  };
  for (const [file, value] of Object.entries(files))
    fs.writeFileSync(path.join(directory, file), JSON.stringify(value));
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', 'test.json'], {
    cwd: directory,
    encoding: 'utf8',
  });
  expect({ status, output: stdout + stderr }).toMatchObject({ status: 0, output: expect.stringContaining('SUCCESS') });
}

test('credentials reveal the figures of each bucket, and the metrics token nothing else', async () => {
  const drives = ['a', 'b'].map((name) => path.join(directory, name));
  for (const drive of drives) fs.mkdirSync(drive);
  const [keyFile, tokenFile] = [path.join(directory, 'key'), path.join(directory, 'token')];
  fs.writeFileSync(keyFile, ROOT, { mode: 0o600 });
  const host = new Program([
    ...['node', '--port', String(await reservePortRange(drives.length)), '--http-port', '0', '--admin-port', '0'],
    ...['--data-dir', drives.join(), '--root-key-file', keyFile, '--metrics-token-file', tokenFile],
  ]);
  const { httpPort, adminPort } = await host.waitForLog('Supervisor listening');
  const [url, adminUrl] = [`http://127.0.0.1:${String(httpPort)}`, `http://127.0.0.1:${String(adminPort)}`];
  const send = async (method: string, target: string, body: string | null = null, token = ROOT) => {
    const response = await fetch(target, { method, body, headers: token ? { authorization: `Bearer ${token}` } : {} });
    return { status: response.status, text: await response.text() };
  };
  const scrape = async (token: string): Promise<string> => (await send('GET', `${adminUrl}/metrics`, null, token)).text;
  const waitFor = (condition: () => Promise<boolean>): Promise<void> => waitUntil(condition, () => host.stderr);
  await waitFor(async () => (await send('GET', `${adminUrl}/readyz`)).text.includes('2 of 2 drives'));
  // As on Kubernetes, the token may arrive after the start.
  fs.writeFileSync(tokenFile, `${TOKEN}\n`, { mode: 0o600 });

  await waitFor(async () => (await send('PUT', `${url}/payroll`)).status === 200);
  const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  await send('PUT', `${url}/payroll?versioning`, versioning);
  for (const [key, size] of [['may/a', 100] as const, ['may/a', 20] as const, ['june/b', 3] as const])
    await send('PUT', `${url}/payroll/${key}`, 'x'.repeat(size));
  await send('DELETE', `${url}/payroll/june/b`);
  const [, uploadId] =
    /<UploadId>(.*?)</.exec((await send('POST', `${url}/payroll/may%2F..%2Fc%20%2B?uploads`)).text) ?? [];
  await send('PUT', `${url}/payroll/may%2F..%2Fc%20%2B?partNumber=1&uploadId=${uploadId ?? ''}`, 'x'.repeat(4000));
  await send('GET', `${url}/payroll/may/a`);
  await send('GET', `${url}/v1/objects/payroll/may/a`);
  await send('GET', `${url}/payroll/missing`);
  await send('GET', `${url}/no-such-bucket/a`);
  await send('PUT', `${url}/v1/buckets/payroll/quota`, '{"bytes":4500}');

  const activity = JSON.parse((await send('GET', `${adminUrl}/v1/activity/buckets`)).text) as unknown;
  expect(activity).toMatchObject({
    buckets: [{ name: 'payroll', quota: { bytes: 4500 }, clientErrors: 1, sentBytes: 40 }],
    missingNodes: [],
  });

  const sum = (text: string, metric: string): number =>
    (parseExposition(text).find(({ name }) => name === metric)?.series ?? [])
      .filter(({ labels }) => labels['bucket'] === 'payroll')
      .reduce((total, { value }) => total + value, 0);
  // No scrape with credentials has read the quotas yet.
  let anonymous = '';
  await waitFor(async () => /^dht_bucket_quota_used_ratio\S+ 0\.91/m.test((anonymous = await scrape(''))));
  let named = '';
  await waitFor(async () => {
    named = await scrape(TOKEN);
    return sum(named, 'dht_bucket_quota_bytes') === 4500 && sum(named, 'dht_bucket_sent_bytes_total') === 40;
  });
  expect(sum(named, 'dht_bucket_errors_total')).toBe(1);
  expect(listAlertInputs(anonymous)).toEqual(listAlertInputs(named));
  if (HAS_PROMTOOL) for (const text of [anonymous, named]) expectAlert('DhtBucketNearQuota', text);
  const headers = { authorization: `Bearer ${ROOT}` };
  const archive = await (await fetch(`${url}/v1/buckets/payroll/archive`, { headers })).bytes();
  await send('GET', `${url}/v1/buckets/payroll/archive?prefix=missing`);
  const afterArchive = JSON.parse((await send('GET', `${adminUrl}/v1/activity/buckets`)).text) as unknown;
  expect(afterArchive).toMatchObject({ buckets: [{ clientErrors: 2, sentBytes: 40 + archive.length }] });
  expect(sum(named, 'dht_bucket_received_bytes_total')).toBeGreaterThanOrEqual(4123);
  expect(named).not.toContain('no-such-bucket');
  expect(await scrape(ROOT)).toContain('payroll');
  for (const token of ['', `${TOKEN}x`]) {
    const text = await scrape(token);
    expect(text).toContain('dht_bucket_requests_total{drive=');
    expect(text).not.toContain('payroll');
  }
  for (const target of [`${adminUrl}/v1/ring`, `${adminUrl}/v1/activity/buckets`, `${url}/v1/buckets`])
    expect([target, (await send('GET', target, null, TOKEN)).status]).toEqual([target, 401]);

  const du = (...args: string[]) => runCli({ url, key: KEY, region: 'us-east-1' }, ['du', ...args]);
  expect((await du('s3://payroll')).stdout).toBe(
    [
      'KIND                          SIZE     COUNT',
      'current objects               20 B     1',
      'noncurrent versions           103 B    2',
      'delete markers                -        1',
      'incomplete multipart uploads  3.9 KiB  1',
      'total                         4.0 KiB\n',
    ].join('\n'),
  );
  expect(JSON.parse((await du('s3://payroll/june/', '--json')).stdout)).toEqual({
    ...{ bytes: 3, current: { count: 0, bytes: 0 }, noncurrent: { count: 1, bytes: 3 } },
    ...{ deleteMarkers: 1, uploads: { count: 0, bytes: 0 } },
  });
  expect(await du('s3://no-such-bucket')).toMatchObject({ exitCode: 4, stdout: '' });
}, 120_000);
