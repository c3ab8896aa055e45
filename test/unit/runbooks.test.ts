/** Every alert and health cause must lead to one runbook, and the runbooks must be usable on every platform. */
import { expect, test } from '@jest/globals';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { HEALTH_CAUSE_CODES } from '../../src/common/domain/http/cluster-types.ts';

interface Rule {
  readonly alert?: string;
  readonly labels?: { readonly severity?: string };
  readonly annotations?: { readonly runbook?: string };
}

const PAGE = 'docs/operations/runbooks.md';
const read = (file: string): string => readFileSync(path.resolve(import.meta.dirname, '../..', file), 'utf8');

const text = read(PAGE);
const [commonShell = '', ...platformShells] = text.match(/^```sh\n.*?^```/gms) ?? [];
const entries = text
  .split(/^## /m)
  .flatMap((section) =>
    section
      .split(/^### /m)
      .slice(1)
      .map((body) => ({ body, section: readTitle(section) })),
  )
  .map(({ body, section }) => ({
    body,
    section,
    anchor: readTitle(body)
      .toLowerCase()
      .replaceAll(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
    alerts: readList(body, 'Alerts'),
    causes: readList(body, 'Health causes'),
  }));

function readTitle(section: string): string {
  return section.slice(0, section.indexOf('\n'));
}

function readList(body: string, label: string): string[] {
  return new RegExp(`^- ${label}: (.*)$`, 'm').exec(body)?.[1]?.replaceAll('`', '').split(', ') ?? [];
}

test('every alert has exactly one entry, which gives its severity and which its annotation names', () => {
  const { groups } = parse(read('charts/dht/files/rules.yaml')) as { groups: { rules: Rule[] }[] };
  const expected = groups
    .flatMap(({ rules }) => rules)
    .flatMap(({ alert, labels, annotations }) => {
      const severity = labels?.severity === 'critical' ? ' (critical)' : '';
      return alert === undefined ? [] : `${alert}${severity} ${annotations?.runbook ?? ''}`;
    });
  const listed = entries.flatMap(({ alerts, anchor }) => alerts.map((alert) => `${alert} ${PAGE}#${anchor}`));
  expect(listed.toSorted()).toEqual(expected.toSorted());
});

test('every health cause has exactly one entry', () => {
  expect(entries.flatMap(({ causes }) => causes).toSorted()).toEqual(HEALTH_CAUSE_CODES.toSorted());
});

test('every entry has its own anchor, and an alert or a health cause', () => {
  expect(new Set(entries.map(({ anchor }) => anchor)).size).toBe(entries.length);
  expect(entries.filter(({ alerts, causes }) => alerts.length + causes.length === 0)).toEqual([]);
});

test('the runbooks use no terms of the implementation', () => {
  expect(text.match(/\b(?:ballots?|Paxos|watermarks?|memtables?|sorted runs?|write-backs?)\b/gi)).toBeNull();
});

test('only the entries for Kubernetes need kubectl', () => {
  expect(entries.filter(({ body, section }) => body.includes('kubectl') && section !== 'Kubernetes')).toEqual([]);
});

test.each(['journalctl', 'docker logs', 'kubectl'])('the shell with %s has every function of the runbooks', (tool) => {
  const shell = commonShell + (platformShells.find((block) => block.includes(tool)) ?? '');
  const used = new Set(entries.flatMap(({ body }) => body.match(/\bshow_\w+/g) ?? []));
  expect(new Set(shell.match(/^show_\w+(?=\(\))/gm))).toEqual(used);
});

// The commands do not find a server behind a forwarded port.
test('the shell with kubectl sets both URLs', () => {
  expect(platformShells.find((block) => block.includes('kubectl'))).toMatch(/DHT_URL=.*DHT_ADMIN_URL=/);
});
