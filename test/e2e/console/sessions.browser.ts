/** A tab, and everything that it started, belong to one user's session. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import { BROWSER_PATH, ConsoleFixture, ROOT_CREDENTIALS, signIn } from './console-fixture.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const BOB = { id: 'bob-key', secret: 'bob-secret' };

const button = (page: Page, name: string): Locator => page.getByRole('button', { name, exact: true });
const waitForBob = (page: Page): Promise<void> => page.locator('.account').getByText('bob').waitFor();

describeWithBrowser('console sessions', () => {
  let fixture: ConsoleFixture;
  let page: Page;

  function request(method: string, target: string, body: string | null = null): Promise<Response> {
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    return fetch(`${fixture.cluster.nodes[0]?.url ?? ''}/${target}`, { method, headers, body });
  }

  /** Replaces the cookie. The tab cannot find out before `change` settles, even through a background read. */
  async function switchCookieToBob(change: Promise<unknown>): Promise<void> {
    await page.route(/\/session$/, async (route) => {
      if (route.request().method() === 'GET') await change;
      await route.continue();
    });
    const data = { accessKey: BOB.id, secretKey: BOB.secret };
    await page.request.post(`${fixture.url}session`, { headers: { 'x-console': '1' }, data });
  }

  /** Returns a function that delivers the response. */
  async function createKeySlowly(): Promise<() => void> {
    const [applied, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    await page.goto(`${fixture.url}#/people`);
    await page.route(/\/keys$/, async (route) => {
      if (route.request().method() !== 'POST') return await route.continue();
      const response = await route.fetch();
      applied.resolve();
      await released.promise;
      await route.fulfill({ response });
    });
    await button(page, 'Create access key for bob').click();
    await applied.promise;
    return released.resolve;
  }

  beforeAll(async () => {
    fixture = await ConsoleFixture.start(1);
    await request('PUT', 'v1/users/bob', '{"roles":["admin"]}');
    await request('POST', 'v1/users/bob/keys', JSON.stringify({ accessKey: BOB.id, secretKey: BOB.secret }));
    for (const target of ['team', 'team/a.txt']) await request('PUT', target);
  });
  beforeEach(async () => {
    page = await fixture.openSignedIn();
  });
  afterEach(async () => {
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.context().close();
  });
  afterAll(() => fixture.stop());

  test('a change does not run as the user who has signed in since, and the page starts afresh', async () => {
    await page.goto(`${fixture.url}#/files/team/`);
    await button(page, 'Select all').click();
    await button(page, 'Delete').click();
    await button(page, 'Delete permanently').waitFor();
    const deletion = page.waitForResponse(/\?delete/);
    await switchCookieToBob(deletion);
    await button(page, 'Delete permanently').click();
    const response = await deletion;
    expect([response.status(), (await request('HEAD', 'team/a.txt')).status]).toEqual([401, 200]);
    await waitForBob(page);
    expect(await page.locator('dialog, .toast').count()).toBe(0);
  });

  test("Sign out does not end another user's session", async () => {
    const signOut = page.waitForResponse((response) => response.request().method() === 'DELETE');
    await switchCookieToBob(signOut);
    await button(page, 'Sign out').click();
    expect((await signOut).status()).toBe(401);
    await waitForBob(page);
    const session = await page.request.get(`${fixture.url}session`, { headers: { 'x-console': '1' } });
    expect(await session.json()).toMatchObject({ user: { name: 'bob' } });
  });

  test('an idle tab follows a sign-out and a sign-in in another tab', async () => {
    const other = await page.context().newPage();
    await other.goto(fixture.url);
    await button(other, 'Sign out').click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor({ timeout: 10_000 });
    await signIn(other, BOB);
    await waitForBob(page);
  });

  test.each(['a sign-out', 'an expiry'])('a late secret key is not shown to the next user after %s', async (end) => {
    const release = await createKeySlowly();
    if (end === 'a sign-out') await button(page, 'Sign out').click();
    else {
      await page.context().clearCookies();
      await page.getByRole('link', { name: 'Webhooks' }).click();
    }
    await signIn(page, BOB);
    await waitForBob(page);
    release();
    await page.waitForTimeout(1000);
    expect(await page.locator('dialog, .toast').count()).toBe(0);
  });

  test('a late secret key is shown to its user, who has signed in again after an expiry', async () => {
    const release = await createKeySlowly();
    await page.context().clearCookies();
    await page.getByRole('link', { name: 'Webhooks' }).click();
    await signIn(page, ROOT_CREDENTIALS);
    await button(page, 'Sign out').waitFor();
    release();
    await page.getByRole('dialog', { name: 'New access key' }).waitFor();
  });

  test('a sign-out that the node could not store is reported', async () => {
    await page.route(/\/session$/, async (route) => {
      if (route.request().method() !== 'DELETE') return await route.continue();
      await page.context().clearCookies();
      await route.fulfill({ status: 507, json: { code: 'DHT_ERR_NO_SPACE', detail: 'Out of space.' } });
    });
    await button(page, 'Sign out').click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await page.getByText('Out of space.').waitFor();
  });
});
