/** The project owns no account named `dht`, so its own address comes only from `repository` in package.json. */
import { expect, test } from '@jest/globals';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import {
  LINKED_FILES,
  parseRepository,
  updateChartLinks,
  updateRunbookLinks,
} from '../../scripts/generate/repository-links.ts';

const ROOT = path.resolve(import.meta.dirname, '../..');
const PUBLISHED_FILES = [
  '{Dockerfile,package.json,*.md,*.yaml}',
  '{.github,bin,charts,console,docs,k8s,loadtest,packaging,scripts,src}/**/' +
    '*.{css,env,html,js,json,md,mjs,service,sh,tpl,ts,tsx,txt,yaml,yml}',
];
const FOREIGN_ACCOUNT =
  /(?:(?:github|githubusercontent|gitlab)\.com|(?:ghcr|docker|quay)\.io)[/:]dht\/|\bdht\.github\.io/i;
const REPOSITORY = 'https://example.org/team/dht';

const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');

test.each([
  ['https://github.com/dht/dht', true],
  ['git@github.com:dht/dht.git', true],
  ['oci://ghcr.io/dht/charts', true],
  ['https://dht.github.io/charts', true],
  ['ghcr.io/OWNER/dht:VERSION', false],
])('whether %s is under an account named dht: %s', (text, isForeign) => {
  expect(FOREIGN_ACCOUNT.test(text)).toBe(isForeign);
});

test('no published file links to an account named dht', () => {
  const files = globSync(PUBLISHED_FILES, { cwd: ROOT });
  expect(files).toEqual(expect.arrayContaining(['Dockerfile', 'charts/dht/values.yaml', 'src/app/main.ts']));
  expect(files.filter((file) => FOREIGN_ACCOUNT.test(read(file)))).toEqual([]);
});

test.each(Object.entries(LINKED_FILES))('%s is current; otherwise run npm run generate -- links', (file, update) => {
  expect(read(file)).toBe(update(read(file), parseRepository(read('package.json'))));
});

test.each(Object.entries(LINKED_FILES))('%s loses its links once the repository is unset', (file, update) => {
  expect(update(update(read(file), REPOSITORY), undefined)).not.toContain('https://');
});

test('the chart links to the repository', () => {
  const chart: unknown = parse(updateChartLinks(read('charts/dht/Chart.yaml'), REPOSITORY));
  expect(chart).toMatchObject({ home: REPOSITORY, sources: [REPOSITORY] });
});

test('every alert links to its runbook in the repository', () => {
  const { groups } = parse(updateRunbookLinks(read('charts/dht/files/rules.yaml'), REPOSITORY)) as {
    groups: { rules: { alert?: string; annotations?: Record<string, string> }[] }[];
  };
  const alerts = groups.flatMap(({ rules }) => rules).filter(({ alert }) => alert !== undefined);
  expect(alerts.map(({ annotations }) => annotations?.['runbook_url'])).toEqual(
    alerts.map(({ annotations }) => `${REPOSITORY}/blob/main/${annotations?.['runbook'] ?? ''}`),
  );
});

test.each([
  [undefined, undefined],
  ['', undefined],
  [`${REPOSITORY}/`, REPOSITORY],
  [{ type: 'git', url: `git+${REPOSITORY}.git` }, REPOSITORY],
])('the repository %j has the address %s', (repository, address) => {
  expect(parseRepository(JSON.stringify({ repository }))).toBe(address);
});

test.each(['team/dht', 'https://user:token@example.org/team/dht'])('the repository %s is rejected', (repository) => {
  expect(() => parseRepository(JSON.stringify({ repository }))).toThrow('must be a URL');
});
