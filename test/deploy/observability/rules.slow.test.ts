/**
 * Checks the alert rules against the exported metrics, and runs the promtool unit tests if promtool is installed.
 */
import { describe, expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { parse } from 'yaml';
import { CHART, HELM, parseManifests, readText, render } from '../chart/chart-files.ts';
import { listMetricNames } from './exported-metrics.ts';
import { toMetricName, extractSeriesNames } from './series-names.ts';
import { IS_LONG_RUN } from '../../support/long-run.ts';

interface Rule {
  readonly alert?: string;
  readonly record?: string;
  readonly expr: string;
  readonly for?: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
}
interface Groups {
  readonly groups: readonly { readonly name: string; readonly rules: readonly Rule[] }[];
}
interface PromtoolTests {
  readonly tests: readonly { readonly promql_expr_test: readonly { readonly expr: string }[] }[];
}

const RULES_FILE = path.join(CHART, 'files/rules.yaml');
const PROMTOOL_TESTS = path.join(import.meta.dirname, 'rules.promtool.yaml');
const rules = (parse(readText(RULES_FILE)) as Groups).groups.flatMap((group) => group.rules);
const alerts = rules.filter((rule) => rule.alert !== undefined);
const alertNames = alerts.map((rule) => rule.alert as string).sort();
/** Series exported by Prometheus and kube-state-metrics. */
const EXTERNAL_SERIES = /^(up|kube_.*)$/;

describe('alert rules', () => {
  test('every alert has a severity, summary, description and runbook', () => {
    for (const { labels, annotations } of alerts) {
      expect(['warning', 'critical']).toContain(labels?.['severity']);
      expect(annotations?.['summary']).toMatch(/\.$/);
      expect(annotations?.['description']).toMatch(/\.$/);
      expect(annotations?.['runbook']).toMatch(/^docs\/operations\/runbooks\.md#/);
    }
  });

  test('every rule queries only exported metrics, scoped to one job', async () => {
    const exportedMetrics = await listMetricNames();
    const recordedSeries = rules.map((rule) => rule.record);
    for (const { expr } of rules) {
      expect(
        extractSeriesNames(expr).filter(
          (series) =>
            !recordedSeries.includes(series) &&
            !EXTERNAL_SERIES.test(series) &&
            !exportedMetrics.has(toMetricName(series, exportedMetrics)),
        ),
      ).toEqual([]);
      const selectors = [...expr.matchAll(/(?<=[a-z0-9])\{[^}]*\}/g)].map(([selector]) => selector);
      expect(selectors.filter((selector) => !/^\{(job="dht"|statefulset="dht")/.test(selector))).toEqual([]);
    }
  });

  test('every alert has a promtool test', () => {
    const testedAlerts = new Set([...readText(PROMTOOL_TESTS).matchAll(/alertname="(\w+)"/g)].map(([, name]) => name));
    expect(alertNames.filter((name) => !testedAlerts.has(name))).toEqual([]);
  });
});

const testWithPromtool = spawnSync('promtool', ['--version']).status === 0 ? test : test.skip;
if (testWithPromtool === test.skip) console.warn('Skipping alert unit tests: promtool is not on the PATH');

/**
 * Writes one test file per case, with the recording rules and only the alerts that the case queries. promtool
 * evaluates every loaded rule at every step, which takes minutes with all of them.
 */
function splitPromtoolTests(directory: string): readonly string[] {
  const suite = parse(readText(PROMTOOL_TESTS)) as PromtoolTests;
  const { groups } = parse(readText(RULES_FILE)) as Groups;
  return suite.tests.map((testCase, i) => {
    const queries = testCase.promql_expr_test.map(({ expr }) => expr).join();
    const isNeeded = ({ alert }: Rule): boolean => alert === undefined || queries.includes(`alertname="${alert}"`);
    const neededGroups = groups.map((group) => ({ ...group, rules: group.rules.filter(isNeeded) }));
    const [rulesFile, testFile] = [path.join(directory, `${i}.rules.yaml`), path.join(directory, `${i}.yaml`)];
    writeFileSync(rulesFile, JSON.stringify({ groups: neededGroups }));
    writeFileSync(testFile, JSON.stringify({ ...suite, rule_files: [rulesFile], tests: [testCase] }));
    return testFile;
  });
}

testWithPromtool(
  'promtool unit tests pass',
  () => {
    const directory = mkdtempSync(path.join(tmpdir(), 'dht-promtool-'));
    const files = IS_LONG_RUN ? [PROMTOOL_TESTS] : splitPromtoolTests(directory);
    const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', ...files], { encoding: 'utf8' });
    rmSync(directory, { recursive: true });
    expect(`${stdout}${stderr}`).toContain('SUCCESS');
    expect(status).toBe(0);
  },
  300_000,
);

const describeWithHelm = HELM === null ? describe.skip : describe;

describeWithHelm('PrometheusRule', () => {
  const renderOrThrow = (args: readonly string[]): string => {
    const outcome = render('one', 'space', ['--set', 'metrics.prometheusRule.enabled=true', ...args]);
    if (outcome.kind === 'failed') throw new Error(outcome.message);
    return outcome.text;
  };
  const renderRules = (args: readonly string[]): readonly Rule[] => {
    const resource = parseManifests(renderOrThrow(args)).find(({ kind }) => kind === 'PrometheusRule');
    return (resource?.['spec'] as Groups).groups.flatMap((group) => group.rules);
  };

  test('scopes rules to the release and preserves Prometheus templates', () => {
    const releaseRules = renderRules([]);
    expect(
      releaseRules
        .map((rule) => rule.alert)
        .filter((name) => name !== undefined)
        .sort(),
    ).toEqual(alertNames);
    expect(releaseRules.filter(({ expr }) => /job="(?!one-dht",namespace="space")/.test(expr))).toEqual([]);
    expect(releaseRules.find(({ alert }) => alert === 'DhtTargetDown')?.annotations?.['description']).toContain(
      '{{ $labels.instance }}',
    );
    expect(renderOrThrow([])).toBe(renderOrThrow([]));
  });

  test('adds no runbook URL by default', () => {
    const getUrl = ({ annotations }: Rule): string | undefined => annotations?.['runbook_url'];
    expect(renderRules([]).map(getUrl)).toEqual(rules.map(getUrl));
  });

  test('links each alert to its entry in a copy of the runbooks', () => {
    const releaseRules = renderRules(['--set', 'metrics.prometheusRule.runbookUrl=https://wiki/dht']);
    expect(releaseRules.map(({ annotations }) => annotations?.['runbook_url'])).toEqual(
      rules.map(({ annotations }) => annotations?.['runbook']?.replace(/^.*#/, 'https://wiki/dht#')),
    );
  });

  test('applies disabled alerts, overrides and extra labels', () => {
    const releaseRules = renderRules([
      '--set',
      [
        'disabled={DhtStorageSlow}',
        'overrides.DhtTargetDown.for=7m',
        'overrides.DhtTargetDown.severity=critical',
        'runbookBaseUrl=https://wiki/',
        'alertLabels.team=a',
      ]
        .map((value) => `metrics.prometheusRule.${value}`)
        .join(','),
    ]);
    expect(releaseRules.some(({ alert }) => alert === 'DhtStorageSlow')).toBe(false);
    expect(releaseRules.find(({ alert }) => alert === 'DhtTargetDown')).toMatchObject({
      for: '7m',
      labels: { severity: 'critical', team: 'a' },
      annotations: { runbook_url: 'https://wiki/DhtTargetDown.md' },
    });
  });

  test('rejects an unknown alert name', () => {
    const outcome = render('one', 'space', [
      '--set',
      'metrics.prometheusRule.enabled=true,metrics.prometheusRule.disabled={DhtNoSuch}',
    ]);
    expect(outcome.kind === 'failed' ? outcome.message : '').toContain('unknown alert DhtNoSuch');
  });
});
