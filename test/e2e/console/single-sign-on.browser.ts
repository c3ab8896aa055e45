/** Signs in through a real OpenID Connect provider, behind a load balancer that alternates between two nodes. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import Provider from 'oidc-provider';
import type { Page } from 'playwright-core';
import { BROWSER_PATH, ConsoleFixture, findA11yViolations, ROOT_CREDENTIALS } from './console-fixture.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const CLIENT = { client_id: 'console', client_secret: 'client-secret' };
/** Several times the size of a cookie. */
const OTHER_GROUPS = Array.from({ length: 500 }, (_, i) => `department-of-example-${i}`);

async function listen(server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return (server.address() as AddressInfo).port;
}

/** The provider's development pages accept any password. Only ann is in "readers", and only eve in "admins". */
function createProvider(issuer: string, consoleUrl: string): Provider {
  return new Provider(issuer, {
    clients: [{ ...CLIENT, redirect_uris: [`${consoleUrl}/oidc/callback`] }],
    claims: { profile: ['groups'], email: ['email'] },
    pkce: { required: () => true },
    findAccount: (_context, sub) => {
      const groups = [...OTHER_GROUPS, ...(sub === 'ann' ? ['readers'] : []), ...(sub === 'eve' ? ['admins'] : [])];
      return { accountId: sub, claims: () => ({ sub, email: `${sub}@example.org`, groups }) };
    },
  });
}

describeWithBrowser('console single sign-on', () => {
  let fixture: ConsoleFixture;
  let directory: string;
  let consoleUrl: string;
  let requestCount = 0;
  const providerServer = createServer();
  const balancer = createServer((req, res) => {
    // The two steps of a sign-in always reach different nodes.
    const node = { '/oidc/start': 0, '/oidc/session': 1 }[req.url ?? ''] ?? requestCount++ % 2;
    const { method, url: path, headers } = req;
    const upstream = request({ port: fixture.ports[node], method, path, headers }, (response) =>
      response.pipe(res.writeHead(response.statusCode ?? 502, response.headers)),
    );
    req.pipe(upstream.on('error', () => res.destroy()));
  });

  async function callGateway(method: string, path: string, body?: object): Promise<void> {
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    const init = { method, headers, body: body === undefined ? null : JSON.stringify(body) };
    expect((await fetch(`${fixture.cluster.nodes[0]?.url}${path}`, init)).status).toBe(200);
  }

  async function signIn(login: string): Promise<Page> {
    const page = await fixture.open();
    await page.route(/fonts\.googleapis\.com/, (route) => route.abort());
    await page.goto(consoleUrl);
    await page.getByRole('button', { name: 'Continue with Example' }).click();
    await page.locator('[name=login]').fill(login);
    await page.locator('[name=password]').fill('any');
    await page.getByRole('button', { name: 'Sign-in' }).click();
    await page.getByRole('button', { name: 'Continue', exact: true }).click();
    return page;
  }

  beforeAll(async () => {
    // The provider warns about its development defaults.
    jest.spyOn(console, 'warn').mockImplementation(() => undefined);
    // Different hosts, so that the redirect back to the console is cross-site.
    const issuer = `http://127.0.0.1:${await listen(providerServer)}`;
    consoleUrl = `http://localhost:${await listen(balancer)}`;
    const handle = createProvider(issuer, consoleUrl).callback();
    providerServer.on('request', (req, res) => void handle(req, res));
    directory = await mkdtemp(`${tmpdir()}/dht-sso-`);
    const [clientSecretFile, providersFile] = [`${directory}/secret`, `${directory}/providers.json`];
    const client = { url: consoleUrl, clientId: CLIENT.client_id, clientSecretFile, label: 'Example' };
    const provider = { name: 'corp', issuer, nameClaim: 'email', groupsClaim: 'groups', console: client };
    await writeFile(clientSecretFile, CLIENT.client_secret);
    await writeFile(providersFile, JSON.stringify([provider]));
    fixture = await ConsoleFixture.start(2, ['--oidc-providers-file', providersFile]);
    await callGateway('PUT', '/photos');
    await callGateway('PUT', '/v1/groups/readers', { policies: ['readwrite'] });
  });

  afterAll(async () => {
    await fixture.stop();
    for (const server of [balancer, providerServer]) server.close().closeAllConnections();
    await rm(directory, { recursive: true });
  });

  test("a user gets their group's policies, and signing out revokes the cookie", async () => {
    const page = await signIn('ann');
    await page.getByRole('link', { name: 'photos' }).waitFor();
    await page.getByText('corp:ann@example.org').waitFor();
    expect([page.url(), await page.getByRole('link', { name: 'Users' }).count()]).toEqual([`${consoleUrl}/`, 0]);
    const cookie = (await page.context().cookies(consoleUrl)).map(({ name, value }) => `${name}=${value}`).join('; ');
    const listBuckets = async (): Promise<number> =>
      (await fetch(`${consoleUrl}/gateway/v1/buckets`, { headers: { cookie } })).status;
    expect([await listBuckets(), await listBuckets()]).toEqual([200, 200]);
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    expect([await listBuckets(), await listBuckets()]).toEqual([401, 401]);
  });

  test('an administrator trusts a subject with an access key, and only views it with single sign-on', async () => {
    await callGateway('PUT', '/v1/groups/admins', { policies: ['consoleAdmin'] });
    await callGateway('PUT', '/v1/users/app', {});
    await callGateway('POST', '/v1/users/app/keys', {});
    const rootPage = await fixture.openSignedIn();
    await rootPage.getByRole('link', { name: 'Users' }).click();
    await rootPage.getByRole('button', { name: 'Edit app' }).click();
    await rootPage.getByText('Trust a web identity').click();
    await rootPage.getByLabel('Provider').fill('corp');
    await rootPage.getByLabel('Subject').fill('build-agent');
    await rootPage.getByRole('button', { name: 'Trust', exact: true }).click();
    await rootPage.getByText('Trusted.').waitFor();
    await rootPage.keyboard.press('Escape');

    const page = await signIn('eve');
    await page.getByRole('link', { name: 'Users' }).click();
    for (const text of ['this page is read-only', 'build-agent', 'never used', 'readers'])
      await page.getByText(text).waitFor();
    expect(new Set(await page.getByRole('main').getByRole('button').allInnerTexts())).toEqual(
      new Set(['View', 'Open']),
    );
    for (const name of ['View app', 'Open group admins']) {
      await page.getByRole('button', { name }).click();
      const dialog = page.getByRole('dialog');
      expect(await dialog.getByRole('textbox', { name: 'Policies' }).isDisabled()).toBe(true);
      expect(await dialog.locator('button:not([aria-label=Close])').count()).toBe(0);
      await page.keyboard.press('Escape');
    }

    await rootPage.getByRole('button', { name: 'Remove web identity build-agent' }).click();
    await rootPage.getByText('Trusted web identity').waitFor({ state: 'detached' });
  });

  test('a user without a matching group is told why', async () => {
    const page = await signIn('bob');
    await page.getByText('None of the groups of "bob@example.org"').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
  });
});
