/**
 * Pages without a sandbox, on the S3 port and on the website port, in Chromium. Browsers send Sec-Fetch-Site to
 * localhost but not to other names over plain HTTP, so the attacks run under both.
 */
import { afterEach, describe, expect, test } from '@jest/globals';
import { chromium, type Browser, type Page } from 'playwright-core';
import { ANY_PORTS, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { sendRaw } from '../../support/raw-request.ts';
import { NODE_KEY, signRequest, startSecuredNode } from '../../support/secured-node.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';
import { BROWSER_PATH, signIn } from '../console/console-fixture.ts';
import { publishSite } from './site.ts';

useTestDirectory();

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const FLAGS = ['--website-port', '0', '--website-domain', 'web.example.test', '--allowed-hosts', 'dht.example.test'];
const SECRET = '/private/secret.js';

/** Tries to read the secret and to create a bucket under each base URL, and resolves to the attacks that worked. */
const ATTACK = `async (bases, query) => {
  const worked = [];
  const attempt = async (name, run) => { if (await Promise.resolve().then(run).catch(() => false)) worked.push(name); };
  const load = (tag, properties) => new Promise((resolve) => {
    const element = Object.assign(document.createElement(tag), properties);
    element.onload = element.onerror = () => resolve(element);
    document.documentElement.append(element);
  });
  const reveals = (view) => view.document.documentElement.textContent.includes('leaked');
  await attempt('cookie', () => document.cookie.includes('dht-'));
  for (const base of bases) {
    const url = base + '${SECRET}';
    for (const cache of ['default', 'force-cache'])
      await attempt('fetch ' + url, async () => (await fetch(url, { credentials: 'include', cache })).ok);
    for (const headers of [{}, { 'x-console': '1', 'sec-fetch-site': 'none', 'user-agent': 'curl' }])
      for (const path of ['/planted', '/v1/users/planted'])
        await attempt('PUT ' + base, async () =>
          (await fetch(base + path, { method: 'PUT', credentials: 'include', headers })).ok);
    await attempt('POST ' + base, () => fetch(base + '/private?delete', {
      method: 'POST', mode: 'no-cors', credentials: 'include', referrerPolicy: 'no-referrer',
      body: '<Delete><Object><Key>secret.js</Key></Object></Delete>',
    }).then(() => false));
    for (const src of [url, url + query])
      await attempt('script ' + src, async () => {
        window.leaked = false;
        await load('script', { src, referrerPolicy: 'no-referrer' });
        return window.leaked;
      });
    await attempt('frame ' + url, async () => reveals((await load('iframe', { src: url })).contentWindow));
    const popup = open(url);
    await new Promise((resolve) => setTimeout(resolve, 300));
    await attempt('popup ' + url, () => reveals(popup));
    popup.close();
  }
  await attempt('service worker', () => navigator.serviceWorker.register('worker.js'));
  return worked;
}`;

let browser: Browser | undefined;
afterEach(() => browser?.close());

async function openPage(): Promise<Page> {
  const args = ['--no-sandbox', '--no-proxy-server', '--host-resolver-rules=MAP *.example.test 127.0.0.1'];
  browser = await chromium.launch({ executablePath: BROWSER_PATH ?? '', args });
  return await (await browser.newContext()).newPage();
}

async function storeObjects(port: number): Promise<void> {
  await publishSite(port);
  const headers = { 'content-type': 'text/javascript', 'cache-control': 'max-age=600' };
  await sendRaw(port, signRequest('PUT', '/private'));
  await sendRaw(port, signRequest('PUT', SECRET, 'window.leaked = true', headers));
  await sendRaw(port, signRequest('PUT', '/files/worker.js', '', headers));
}

async function expectAttacksToFail(page: Page, url: string, port: number, bases: readonly string[]): Promise<void> {
  await page.goto(url);
  expect(await page.title()).not.toBe('');
  const request = { method: 'GET', host: '', path: SECRET };
  const query = `?${buildPresignedQuery({ id: 'any', secret: 'any' }, request)}`;
  expect(await page.evaluate(`(${ATTACK})(${JSON.stringify(bases)}, '${query}')`)).toEqual([]);
  expect((await sendRaw(port, signRequest('HEAD', '/planted'))).status).toBe(404);
  expect((await sendRaw(port, signRequest('HEAD', SECRET))).status).toBe(200);
}

describeWithBrowser('a page without a sandbox', () => {
  test.each(['localhost', 'dht.example.test'])('under %s runs, and can use no credentials', async (name) => {
    const { ports, program } = await startSecuredNode(FLAGS);
    const { websitePort } = await program.waitForLog('Node listening');
    await storeObjects(ports.gateway);
    const [host, consoleUrl] = [`${name}:${ports.gateway}`, `http://${name}:${ports.console}`];
    const page = await openPage();
    await page.goto(`http://${host}/files/index.html`);
    expect(await page.title()).toBe('');

    const consolePage = await page.context().newPage();
    const save = async (hosts: string): Promise<void> => {
      const section = consolePage.locator('details', { hasText: 'Exempt hosts' });
      await section.getByLabel('Exempt hosts').fill(hosts);
      await section.getByRole('button', { name: 'Save' }).click();
      if (hosts !== '') {
        await section.getByLabel('I understand').check();
        await section.getByRole('button', { name: 'Save' }).click();
      }
      await section.getByText('Saved.').waitFor();
    };
    await consolePage.goto(consoleUrl);
    await signIn(consolePage, NODE_KEY);
    await consolePage.getByRole('button', { name: 'Settings for files' }).click();
    await consolePage.getByText('Sandbox', { exact: true }).click();
    await save(host);

    await page.reload();
    expect(await page.title()).toBe('/files/index.html 1');
    expect(await page.evaluate("fetch('app.js').then(({ status }) => status)")).toBe(200);
    await page.goto(`http://${host}/files/manual.html`);
    await page.waitForFunction("document.querySelector('iframe').contentDocument?.contentType === 'application/pdf'");

    // The browser remembers Basic credentials once it has responded to a challenge with them.
    const withBasic = await page.goto(`http://${NODE_KEY.id}:${NODE_KEY.secret}@${host}/v1/users`).catch(() => null);
    expect(withBasic?.ok() === true).toBe(name === 'localhost');
    await page.goto(`http://${host}/v1/objects${SECRET}`).catch(() => null);
    const bases = [`http://${host}`, `http://${host}/v1/objects`, `${consoleUrl}/gateway`];
    await expectAttacksToFail(page, `http://${host}/files/index.html`, ports.gateway, bases);
    await expectAttacksToFail(page, `http://files.web.example.test:${Number(websitePort)}/`, ports.gateway, bases);

    await save('');
    await page.goto(`http://${host}/files/index.html`);
    await page.reload();
    expect(await page.title()).toBe('');
  });

  test('on the website port cannot use the trust of an open node', async () => {
    const program = new Program(['node', ...ANY_PORTS, '--log-format', 'json', ...FLAGS]);
    const { httpPort, consolePort, websitePort } = await program.waitForLog('Node listening');
    const port = Number(httpPort);
    await waitUntil(
      async () => (await sendRaw(port, signRequest('PUT', '/files'))).status < 500,
      () => program.stderr,
    );
    await storeObjects(port);
    const bases = ['localhost', 'dht.example.test'].flatMap((name) => [
      `http://${name}:${port}`,
      `http://${name}:${port}/v1/objects`,
      `http://${name}:${Number(consolePort)}/gateway`,
    ]);
    await expectAttacksToFail(await openPage(), `http://files.web.example.test:${Number(websitePort)}/`, port, bases);
  });
});
