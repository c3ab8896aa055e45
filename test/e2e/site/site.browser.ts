/** Builds the documentation site as its workflow does, and uses it in Chromium. */
import { once } from 'node:events';
import * as fs from 'node:fs';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import express from 'express';
import { chromium, type Browser, type Page } from 'playwright-core';
import { run } from '../clients/installed.ts';
import { BROWSER_PATH } from '../console/console-fixture.ts';

const ROOT = path.resolve(import.meta.dirname, '../../..');
const SITE = path.join(ROOT, 'site');
const BASE = '/dht/';
const REPOSITORY = 'https://example.org/team/dht';
const BUILD_TIMEOUT_MS = 420_000;
const DESKTOP = { width: 1440, height: 900 };
const PHONE = { width: 390, height: 844 };
const MAINTAINER_PAGE = new RegExp(`^${BASE}(?:ARCHITECTURE|CONTRIBUTING|(?:docs/internals|scripts|src|test)/)`);

/** Jest sets NODE_ENV to `test`, which would select a development build. */
const env = { ...process.env, NODE_ENV: undefined, SITE_BASE: BASE, SITE_REPOSITORY: REPOSITORY };

let server: Server;
let browser: Browser;
let siteUrl: string;

beforeAll(async () => {
  await run('npm', ['run', 'site'], { cwd: ROOT, env });
  server = express()
    .use(BASE, express.static(path.join(SITE, 'dist')))
    .listen(0, '127.0.0.1');
  await once(server, 'listening');
  siteUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}`;
  browser = await chromium.launch({ executablePath: BROWSER_PATH ?? '' });
}, BUILD_TIMEOUT_MS);

afterAll(async () => {
  await browser.close();
  server.close();
});

/** @param file - The path of the HTML file within the site. */
async function openPage(file: string, viewport = DESKTOP): Promise<Page> {
  const page = await browser.newPage({ viewport });
  await page.goto(siteUrl + file, { waitUntil: 'networkidle' });
  return page;
}

test.each([
  ['desktop', DESKTOP],
  ['phone', PHONE],
])('a search on a %s finds a page and opens it', async (_, viewport) => {
  const page = await openPage('', viewport);
  await page.getByRole('button', { name: 'Search' }).click();
  await page.getByRole('searchbox').fill('replicas and shards');
  await page.getByRole('link', { name: 'Concepts > Replicas and shards' }).click();
  await page.waitForURL(`${siteUrl}docs/concepts.html#replicas-and-shards`);
  await page.getByRole('heading', { name: 'Replicas and shards' }).waitFor();
  expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(viewport.width);
});

test.each([
  ['how do I replace a drive', 'docs/operations/drives.html'],
  ['undo a scale-down', 'docs/operations/kubernetes-scaling.html'],
  ['tombstone', 'docs/glossary.html'],
])('the first result for "%s" is %s', async (query, file) => {
  const page = await openPage('');
  await page.getByRole('button', { name: 'Search' }).click();
  await page.getByRole('searchbox').fill(query);
  expect(await page.getByRole('listbox').getByRole('link').first().getAttribute('href')).toContain(BASE + file);
});

test('the sidebar opens a page in a collapsed group', async () => {
  const page = await openPage('');
  const sidebar = page.getByRole('complementary');
  await sidebar.getByText('Buckets and objects').click();
  await sidebar.getByRole('link', { name: 'Object Lock' }).click();
  await page.waitForURL(`${siteUrl}docs/guides/object-lock.html`);
  await page.getByRole('heading', { level: 1, name: 'Object Lock' }).waitFor();
});

test("the manual's sidebar has no page for maintainers", async () => {
  const page = await openPage('docs/concepts.html');
  const links = await page.locator('.VPSidebar a').all();
  const targets = await Promise.all(links.map(async (link) => (await link.getAttribute('href')) ?? ''));
  expect(targets).toContain(`${BASE}docs/glossary.html`);
  expect(targets.filter((target) => MAINTAINER_PAGE.test(target))).toEqual([]);
});

// The dialog shows only the best results, so this reads the whole index.
test('the search index has no page for maintainers', async () => {
  const [chunk = ''] = fs.globSync('dist/assets/chunks/@localSearchIndexroot.*.js', { cwd: SITE });
  const page = await openPage('');
  const index = await page.evaluate<string>(
    `import('${siteUrl}${path.relative('dist', chunk)}').then((module) => module.default)`,
  );
  const sections = Object.values((JSON.parse(index) as { documentIds: Record<string, string> }).documentIds);
  expect(sections).toContain(`${BASE}docs/concepts.html#replicas-and-shards`);
  expect(sections.filter((section) => MAINTAINER_PAGE.test(section))).toEqual([]);
});

test.each(['docs/internals/README.html', 'ARCHITECTURE.html', 'CONTRIBUTING.html', 'src/README.html'])(
  '%s has the sidebar of the internals',
  async (file) => {
    const page = await openPage(file);
    await page.getByRole('complementary').getByRole('link', { name: 'Registers' }).click();
    await page.waitForURL(`${siteUrl}docs/internals/protocol/registers.html`);
  },
);

test('a link to a file that is not a page leads to the repository', async () => {
  const page = await openPage('CONTRIBUTING.html');
  expect(await page.getByRole('link', { name: 'site workflow' }).getAttribute('href')).toBe(
    `${REPOSITORY}/blob/main/.github/workflows/site.yml`,
  );
});

test('every diagram is drawn', async () => {
  const countDiagrams = (file: string): number =>
    fs.readFileSync(path.join(SITE, 'dist', file), 'utf8').split('class="diagram"').length - 1;
  const files = fs.globSync('**/*.html', { cwd: path.join(SITE, 'dist') }).filter((file) => countDiagrams(file) > 0);
  expect(files).toContain('docs/internals/protocol/registers.html');
  for (const file of files) {
    const page = await openPage(file);
    await page
      .locator('.diagram > svg')
      .nth(countDiagrams(file) - 1)
      .waitFor();
    await page.close();
  }
});

test.each([
  ['a page', 'missing.md'],
  ['a heading', 'docs/README.md#missing'],
])(
  'a link to %s that does not exist fails the build',
  async (_, target) => {
    const root = fs.mkdtempSync(path.join(tmpdir(), 'dht-site-'));
    try {
      for (const file of ['package.json', 'site/package.json', 'site/.vitepress'])
        fs.cpSync(path.join(ROOT, file), path.join(root, file), { recursive: true });
      // The default theme builds faster, because it has no Mermaid.
      fs.rmSync(path.join(root, 'site/.vitepress/theme'), { recursive: true });
      fs.symlinkSync(path.join(SITE, 'node_modules'), path.join(root, 'site/node_modules'));
      fs.mkdirSync(path.join(root, 'docs/internals'), { recursive: true });
      fs.writeFileSync(path.join(root, 'docs/internals/README.md'), '# Internals\n');
      fs.writeFileSync(path.join(root, 'docs/README.md'), '# Documentation\n');
      fs.writeFileSync(path.join(root, 'README.md'), `# dht\n\n[A link](${target})\n`);
      await expect(run('npm', ['run', 'build'], { cwd: path.join(root, 'site'), env })).rejects.toThrow(
        /Broken link in \S+: \S*missing/,
      );
    } finally {
      fs.rmSync(root, { recursive: true, force: true });
    }
  },
  BUILD_TIMEOUT_MS,
);
