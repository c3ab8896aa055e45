/** The rules, dashboards and scrape configuration of the release archive. */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { writeMonitoringFiles } from '../../../scripts/monitoring-files.ts';
import { readDashboardTexts, type DashboardFile } from './dashboard-files.ts';

const directory = fs.mkdtempSync(path.join(tmpdir(), 'dht-monitoring-'));
writeMonitoringFiles(directory);
const read = (name: string): string => fs.readFileSync(path.join(directory, name), 'utf8');
const dashboards = [...readDashboardTexts().keys()].map((name) => read(`dashboards/${name}`));

function runPromtool(args: string, files: Readonly<Record<string, object>> = {}): string {
  for (const [name, value] of Object.entries(files))
    fs.writeFileSync(path.join(directory, name), JSON.stringify(value));
  return execFileSync('promtool', args.split(' '), { cwd: directory, encoding: 'utf8' });
}

afterAll(() => fs.rmSync(directory, { recursive: true }));

test('promtool accepts the example configuration and all rules', () => {
  expect(runPromtool('check config prometheus.yml')).toMatch(/SUCCESS: \d\d+ rules found/);
});

test('without Kubernetes, only the alert of a host that is down fires', () => {
  const series = [1, 1, 0].map((up, i) => ({ series: `up{job="dht",instance="dht${i}"}`, values: `${up}x12` }));
  const alerts = {
    expr: 'count by (alertname, instance) (ALERTS)',
    eval_time: '10m',
    exp_samples: [{ labels: '{alertname="DhtTargetDown",instance="dht2"}', value: 1 }],
  };
  const tests = [{ interval: '1m', input_series: series, promql_expr_test: [alerts] }];
  expect(runPromtool('test rules test.json', { 'test.json': { rule_files: ['rules.yaml'], tests } })).toContain(
    'SUCCESS',
  );
});

test('no dashboard needs a label or a series of Kubernetes', () => {
  expect(dashboards.join().match(/.{40}(?:\$\{?namespace|\bkube(?:let)?_|\bcontainer_)/g)).toBeNull();
});

test('promtool parses every query of the dashboards', () => {
  const targets = dashboards.flatMap((text) =>
    (JSON.parse(text) as DashboardFile).panels.flatMap((p) => p.targets ?? []),
  );
  const rules = targets.map(({ expr }, i) => ({ record: `query${i}`, expr: expr.replace(/\$__\w+/g, '5m') }));
  const output = runPromtool('check rules queries.json', { 'queries.json': { groups: [{ name: 'queries', rules }] } });
  expect(output).toMatch(/SUCCESS: \d{3} rules found/);
});
