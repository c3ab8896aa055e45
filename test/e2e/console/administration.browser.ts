/** Tests buckets, their settings, users and webhooks with bad input, and slow, failing and hanging responses. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { BrowserContext, Locator, Page, Route } from 'playwright-core';
import { waitUntil } from '../../support/real-cluster.ts';
import { BROWSER_PATH, ConsoleFixture, findA11yViolations, ROOT_CREDENTIALS } from './console-fixture.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const DESKTOP = { width: 1200, height: 760 };
const PHONE = { width: 390, height: 800 };
const ADMIN_KEY = { id: 'boss-key', secret: 'secret-of-the-boss' };
const DECLARATION = {
  revision: 1,
  users: [{ name: 'gallery', grants: [{ resource: 'photos/*', permissions: ['read'] }] }],
};
const READ_DEADLINE_MS = 20_000;
const WRITE_DEADLINE_MS = 60_000;

const fail = (route: Route): Promise<void> => route.fulfill({ status: 503, json: { detail: 'No quorum.' } });
const hang = (): void => undefined;

describeWithBrowser('console administration', () => {
  let fixture: ConsoleFixture;
  let page: Page;
  let directory: string;
  let storageState: Awaited<ReturnType<BrowserContext['storageState']>>;

  const getUrl = (path: string): string => `${fixture.cluster.nodes[0]?.url ?? ''}${path}`;
  const request = async (method: string, path: string, body?: object): Promise<string> => {
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    return await (await fetch(getUrl(path), { method, headers, body: body ? JSON.stringify(body) : null })).text();
  };
  const read = async (path: string): Promise<unknown> => JSON.parse(await request('GET', path)) as unknown;
  const button = (name: string): Locator => page.getByRole('button', { name, exact: true });
  const see = (text: string | RegExp): Promise<void> => page.getByText(text).first().waitFor();
  const open = async (view: string): Promise<void> => {
    await page.goto('about:blank');
    await page.goto(`${fixture.url}#/${view}`);
  };
  const openSettings = async (bucket: string, section: string): Promise<Locator> => {
    await open('files');
    await button(`Settings for ${bucket}`).click();
    const summary = page.locator('summary', { hasText: section });
    await summary.click();
    return page.locator('details', { has: summary });
  };
  /** Delays the matching requests until the returned function is called. */
  const hold = async (url: RegExp, method: string): Promise<() => void> => {
    const { promise, resolve } = Promise.withResolvers<void>();
    await page.route(url, async (route) => {
      if (route.request().method() === method) await promise;
      await route.fallback();
    });
    return resolve;
  };
  const checkLayout = async (): Promise<void> => {
    expect(await findA11yViolations(page)).toEqual([]);
    expect(await page.evaluate('document.documentElement.scrollWidth <= innerWidth')).toBe(true);
  };

  beforeAll(async () => {
    directory = await mkdtemp(`${tmpdir()}/dht-console-`);
    await writeFile(`${directory}/declaration.json`, JSON.stringify(DECLARATION));
    fixture = await ConsoleFixture.start(1, ['--declaration-file', `${directory}/declaration.json`]);
    await request('PUT', '/photos');
    await request('PUT', '/v1/users/boss', { roles: ['admin'] });
    await request('POST', '/v1/users/boss/keys', { accessKey: ADMIN_KEY.id, secretKey: ADMIN_KEY.secret });
    const context = (await fixture.openSignedIn({}, ADMIN_KEY)).context();
    storageState = await context.storageState();
    await context.close();
    await waitUntil(
      async () => (await request('GET', '/v1/users/gallery')).includes('photos/*'),
      60_000,
      'the declaration',
    );
  });

  afterAll(async () => {
    await fixture.stop();
    await rm(directory, { recursive: true });
  });

  beforeEach(async () => {
    page = await fixture.browser.newPage({ viewport: DESKTOP, storageState });
  });

  afterEach(() => page.context().close());

  describe.each([
    ['desktop', DESKTOP],
    ['phone', PHONE],
  ])('at %s width', (name, viewport) => {
    beforeEach(() => page.setViewportSize(viewport));

    test('a user whose key creation fails stays in the form, and the retry creates only the key', async () => {
      await open('people');
      await button('Create user').click();
      await page.getByLabel('User name').fill(name);
      await page.route(/\/keys$/, fail, { times: 1 });
      await button('Create user and access key').click();
      await see(`User ${name} was created, but creating the access key failed. No quorum.`);
      await checkLayout();
      await button('Create access key').click();
      await page.getByRole('textbox', { name: 'Secret key' }).waitFor();
      expect(await read(`/v1/users/${name}`)).toMatchObject({ mayCreateBuckets: false });
      expect(await read(`/v1/keys?user=${name}`)).toMatchObject({ keys: [{ user: name }] });
    });

    test('a folder is made public, and private again', async () => {
      await request('PUT', `/${name}`);
      const keys = ['docs/a', 'docs-internal/a', 'q?$/a', 'qx$/a'];
      const paths = keys.map((key) => `/${name}/${key.replace('?', '%3F')}`);
      for (const path of paths) await request('PUT', path);
      const getStatuses = (): Promise<number[]> =>
        Promise.all(paths.map(async (path) => (await fetch(getUrl(path), { method: 'HEAD' })).status));
      const section = await openSettings(name, 'Public folders');
      for (const folder of ['docs', 'q?$']) {
        await section.getByLabel('Folder').fill(folder);
        await button('Make folder public').click();
        await see(`every object under “${folder}/”`);
        await section.getByLabel('I understand').check();
        await button('Make folder public').click();
        await button(`Make private: ${folder}/`).waitFor();
      }
      await checkLayout();
      expect(await getStatuses()).toEqual([200, 403, 200, 403]);

      await openSettings(name, 'Public folders (2)');
      await page.route(/\?policy$/, fail, { times: 1 });
      await button('Make private: docs/').click();
      await see('No quorum.');
      const release = await hold(/\?policy$/, 'PUT');
      await button('Make private: docs/').click();
      await button('Make private: q?$/').click();
      await see('another change of this setting is still running');
      release();
      await see('Public folders (1)');
      expect(await getStatuses()).toEqual([403, 403, 200, 403]);
      await button('Make private: q?$/').click();
      await see('Public folders (0)');
      expect(await request('GET', `/${name}?policy`)).toContain('NoSuchBucketPolicy');
    });

    test('a list that hangs says so, and recovers by itself', async () => {
      await page.clock.install();
      for (const [view, url, loaded] of [
        ['files', /\/v1\/buckets$/, 'Settings for photos'],
        ['people', /\/v1\/users\?/, 'Edit boss'],
      ] as const) {
        await page.route(url, hang);
        const sent = page.waitForRequest(url);
        await open(view);
        await sent;
        await see('Loading…');
        await page.clock.fastForward(READ_DEADLINE_MS);
        await see('The node did not respond in time.');
        await page.unroute(url);
        await page.clock.fastForward(5_000);
        await button(loaded).waitFor();
        await checkLayout();
      }
    });
  });

  test('repeated clicks create one key, and no secret is lost to stray input or to another key', async () => {
    for (const user of ['ann', 'ben']) await request('PUT', `/v1/users/${user}`, {});
    await open('people');
    const release = await hold(/\/keys$/, 'POST');
    await button('Create access key for ann').dblclick();
    await button('Create access key for ann').click();
    await button('Create access key for ben').click();
    release();
    const dialog = page.getByRole('dialog', { name: 'New access key' });
    const shown = [];
    for (let i = 0; i < 2; i++) {
      await dialog.waitFor();
      await page.mouse.click(2, 2);
      for (let presses = 0; presses < 2; presses++) await page.keyboard.press('Escape');
      const accessKey = await dialog.getByLabel('Access key').inputValue();
      shown.push(accessKey);
      await dialog.getByRole('button', { name: 'Close' }).click();
      await button(`Disable access key ${accessKey}`).waitFor();
    }
    for (const user of ['ann', 'ben']) {
      const { keys } = (await read(`/v1/keys?user=${user}`)) as { keys: { accessKey: string }[] };
      expect(keys).toHaveLength(1);
      expect(shown).toContain(keys[0]?.accessKey);
    }
  });

  test('a reload asks before it loses a secret', async () => {
    await request('PUT', '/v1/users/dora', {});
    await open('people');
    await button('Create access key for dora').click();
    await page.getByRole('textbox', { name: 'Secret key' }).click();
    const asked = page.waitForEvent('dialog').then((question) => question.dismiss());
    await Promise.all([asked, page.evaluate('location.reload()')]);
  });

  test('a step whose response is lost is not called a failure, and its result appears', async () => {
    await open('people');
    await button('Create user').click();
    await page.getByLabel('User name').fill('emil');
    await page.route(/\/emil\/keys$/, (route) => route.fetch().then(() => route.abort()));
    await button('Create user and access key').click();
    const message = await page.getByRole('alert').innerText();
    expect(message).toMatch(/^User emil was created.*The outcome is unknown/);
    expect(message).not.toContain('failed');
  });

  test('a setting whose save hangs is reloaded, and a continuing outage keeps the drafts', async () => {
    await request('PUT', '/hanging');
    await page.clock.install();
    const section = await openSettings('hanging', 'Public folders');
    await page.locator('summary', { hasText: 'Sandbox' }).click();
    await page.getByLabel('Exempt hosts').fill('draft.example');
    const makePublic = async (folder: string): Promise<void> => {
      await section.getByLabel('Folder').fill(folder);
      await button('Make folder public').click();
      await section.getByLabel('I understand').check();
      await button('Make folder public').click();
    };
    await makePublic('a');
    await see('Public folders (1)');
    const applied = Promise.withResolvers<unknown>();
    await page.route(/\?policy$/, (route) =>
      route.request().method() === 'PUT' ? route.fetch().then(applied.resolve) : route.fallback(),
    );
    await page.route(/\/sandbox$/, fail);
    await makePublic('b');
    await applied.promise;
    await page.clock.fastForward(WRITE_DEADLINE_MS);
    await see('The outcome is unknown');
    await see('Public folders (2)');
    await see('No quorum.');
    expect(await page.getByLabel('Exempt hosts').inputValue()).toBe('draft.example');
  });

  test('a bucket that is created slowly does not take the user away from another view', async () => {
    await open('files');
    await button('Create bucket').click();
    await page.getByLabel('Bucket name').fill('slow');
    await page.getByLabel('Enable versioning').uncheck();
    const release = await hold(/\/gateway\/slow$/, 'PUT');
    await button('Create').click();
    await button('Close').click();
    await page.getByRole('link', { name: 'Users' }).click();
    release();
    await page.getByRole('progressbar', { name: 'Applying a change' }).waitFor({ state: 'detached' });
    expect(page.url()).toMatch(/people$/);
  });

  test('an administrator cannot disable the key of the session, and is asked before disabling their user', async () => {
    await open('people');
    await see('This session');
    expect(await page.getByRole('button', { name: `access key ${ADMIN_KEY.id}` }).count()).toBe(0);
    await button('Edit boss').click();
    await page.getByLabel('Disabled: reject').check();
    await button('Save').click();
    await see('You are signed in as this user');
    expect(await read('/v1/users/boss')).toMatchObject({ isDisabled: false });
  });

  test('the user form suggests corrections for grants, and adds Viewer to Operator', async () => {
    await page.setViewportSize(PHONE);
    await open('people');
    await button('Create user').click();
    await page.getByLabel('User name').fill('cleo');
    await page.getByLabel('Operator:').check();
    await button('Add grant').click();
    const resource = page.getByLabel('Bucket or prefix');
    await resource.fill('photso');
    await see('Bucket “photso” does not exist.');
    await resource.fill('photos/*');
    await button('Create user and access key').click();
    await see('Nothing was saved. The grant on "photos/*" has no effect.');
    await checkLayout();
    for (const text of ['photos/*', 'photos ', 'Photos', 's3://photos', 'arn:aws:s3:::photos']) {
      await resource.fill(text);
      await page.getByRole('button', { name: 'Use “photos' }).click();
      expect(await resource.inputValue()).toMatch(/^photos\/?$/);
    }
    await button('Create user and access key').click();
    await page.getByRole('textbox', { name: 'Secret key' }).waitFor();
    expect(await read('/v1/users/cleo')).toMatchObject({
      grants: [{ resource: 'photos/' }],
      roles: ['viewer', 'operator'],
    });
  });

  test('a stored grant without effect is reported, survives other edits, and can be removed', async () => {
    await open('people');
    await see('Grant without effect');
    await button('Edit gallery').click();
    await page.getByLabel('Viewer:').check();
    await button('Save').click();
    await see('photos/*, cluster access');
    await button('Edit gallery').click();
    await button('Remove').click();
    await button('Save').click();
    await page.getByText('Grant without effect').waitFor({ state: 'detached' });
    expect(await read('/v1/users/gallery')).toMatchObject({ grants: [], roles: ['viewer'] });
  });

  test('a search finds users on later pages, by name or by bucket', async () => {
    await request('PUT', '/v1/users/zoe', { grants: [{ resource: 'invoices/', permissions: ['read'] }] });
    await page.route(/\/v1\/users\?/, (route) =>
      route.continue({
        url: route
          .request()
          .url()
          .replace(/limit=\d+/, 'limit=1'),
      }),
    );
    await open('people');
    await button('Next page').waitFor();
    for (const text of ['ZO', 'invoices']) {
      await page.getByLabel('Search users').fill(text);
      await button('Edit zoe').waitFor();
      expect(await page.getByRole('button', { name: /^Edit / }).count()).toBe(1);
      await page.getByLabel('Search users').fill('nobody');
      await see('No matching users.');
    }
  });

  test('an identity policy with the placeholder, or with a Deny that names no objects, is not saved', async () => {
    await open('people');
    await button('Create policy').click();
    await page.getByLabel('Name').fill('no-reads');
    await button('Save').click();
    await see('Replace the placeholder BUCKET');
    const save = async (Resource: string): Promise<void> => {
      const Statement = { Effect: 'Deny', Action: 's3:GetObject', Resource };
      await page.getByLabel('Policy JSON').fill(JSON.stringify({ Statement }));
      await button('Save').click();
    };
    await save('arn:aws:s3:::photos');
    await see('Add “arn:aws:s3:::photos/*”');
    expect(await read('/v1/policies/no-reads')).toMatchObject({ status: 404 });
    await save('arn:aws:s3:::photos/*');
    await button('Open policy no-reads').waitFor();
  });

  test('a rule that expires the whole bucket asks first, and CORS origins may be separated by commas', async () => {
    const lifecycle = await openSettings('photos', 'Lifecycle rules');
    await lifecycle.getByRole('button', { name: 'Add rule' }).click();
    await lifecycle.getByLabel('Expire current versions').fill('1');
    await lifecycle.getByRole('button', { name: 'Save' }).click();
    await see('every object in this bucket expires at the age of 1 day');
    const cors = await openSettings('photos', 'Cross-origin');
    await cors.getByRole('button', { name: 'Add rule' }).click();
    await cors.getByLabel('Allowed origins').fill('https://a.example, https://b.example,');
    await cors.getByRole('button', { name: 'Save' }).click();
    await see('Saved.');
    expect(await request('GET', '/photos?cors')).toContain(
      '>https://a.example</AllowedOrigin><AllowedOrigin>https://b.example<',
    );
    expect(await request('GET', '/photos?lifecycle')).toContain('NoSuchLifecycleConfiguration');
  });

  test('a bucket name is refused with the rule that it breaks, and a half-created bucket is reported', async () => {
    await open('files');
    await button('Create bucket').click();
    await page.route(/\?versioning$/, fail);
    for (const [name, message] of [
      ['a..b', 'a dot next to another dot'],
      ['192.168.1.1', 'the form of an IP address'],
      ['half', 'The bucket was created, but enabling versioning failed. No quorum.'],
    ] as const) {
      await page.getByLabel('Bucket name').fill(name);
      await button('Create').click();
      await see(message);
    }
    expect(await request('GET', '/')).toContain('<Name>half</Name>');
  });

  test('a cached size shows its age, which grows while the node fails', async () => {
    await request('PUT', '/v1/buckets/photos/quota', { bytes: 2 ** 20, objects: null });
    await page.clock.install();
    const quota = await openSettings('photos', 'Quota');
    await quota.getByText(/counted (?:\d+ s|\d min) ago/).waitFor();
    const card = page.locator('.card', { hasText: 'photos' });
    await card.getByText(/counted (?:\d+ s|\d min) ago/).waitFor();
    await quota.getByLabel('Number of objects').fill('7');
    await page.route(/\/(?:quota|usage)$/, fail);
    await page.clock.fastForward('10:00');
    await quota.getByText('No quorum.').waitFor();
    for (const place of [quota, card]) await place.getByText(/counted 1\d min ago/).waitFor();
    expect(await quota.getByLabel('Number of objects').inputValue()).toBe('7');
    await checkLayout();
  });

  test("a webhook's backlog is unknown while the node hangs", async () => {
    await request('PUT', '/v1/webhooks/hook', { endpoint: getUrl('/') });
    await page.clock.install();
    await open('webhooks');
    await see('No events waiting');
    await page.route(/activity\/webhooks/, hang);
    await page.clock.fastForward(11_000);
    await see('Backlog unknown');
    expect(await page.getByText('No events waiting').count()).toBe(0);
    await page.unroute(/activity\/webhooks/);
    await page.clock.runFor(READ_DEADLINE_MS);
    await see('No events waiting');
  });
});
