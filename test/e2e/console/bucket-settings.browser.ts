/** Changes bucket settings and objects in the console, and verifies the result through the S3 API. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import {
  findA11yViolations,
  BROWSER_PATH,
  ConsoleFixture,
  createBucket,
  ROOT_CREDENTIALS,
  createTextFile,
  upload,
} from './console-fixture.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const TAG_FILTER_RULE =
  '<Rule><ID>by-tag</ID><Status>Enabled</Status><Filter><Tag><Key>state</Key><Value>old</Value></Tag></Filter>' +
  '<Expiration><Days>7</Days></Expiration></Rule>';

describeWithBrowser('console bucket settings', () => {
  let fixture: ConsoleFixture;
  let page: Page;

  beforeAll(async () => {
    fixture = await ConsoleFixture.start(1);
    page = await fixture.openSignedIn({ viewport: { width: 390, height: 800 } });
  });

  afterAll(() => fixture.stop());

  /** Reloads the console, discarding any dialog that a previous test left open. */
  const goHome = async (): Promise<void> => {
    await page.goto('about:blank');
    await page.goto(fixture.url);
    // The console ignores URL hash changes until its first render has completed.
    await page.getByRole('heading', { name: 'Buckets' }).waitFor();
  };
  const openSettings = async (bucket: string, section: string): Promise<Locator> => {
    await goHome();
    await page.getByRole('button', { name: `Settings for ${bucket}` }).click();
    const summary = page.locator('summary', { hasText: section });
    await summary.click();
    return page.locator('details', { has: summary });
  };
  const request = async (path: string, init: RequestInit = {}): Promise<string> => {
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    return await (await fetch(`${fixture.cluster.nodes[0]?.url ?? ''}${path}`, { headers, ...init })).text();
  };
  const requestSubresource = (bucket: string, name: string, body?: string): Promise<string> =>
    request(`/${bucket}?${name}`, body === undefined ? {} : { method: 'PUT', body });
  const save = async (section: Locator): Promise<void> => {
    expect(await findA11yViolations(page)).toEqual([]);
    await section.getByRole('button', { name: 'Save' }).click();
    await section.getByText('Saved.').waitFor();
  };

  test("creates and removes notification rules, and shows the webhook's backlog", async () => {
    await request('/inbox', { method: 'PUT' });
    await request('/v1/webhooks/hook', { method: 'PUT', body: '{"endpoint": "http://127.0.0.1:1"}' });
    const section = await openSettings('inbox', 'Event notifications');
    await section.getByRole('button', { name: 'Add rule' }).click();
    await section.getByLabel('Webhook').fill('hook');
    await section.getByLabel('Key suffix').fill('.jpg');
    await section.getByLabel('Object deleted').check();
    await save(section);
    expect(await requestSubresource('inbox', 'notification')).toMatch(/hook:webhook.*Created.*Removed.*suffix.*\.jpg/);
    await request('/inbox/a.jpg', { method: 'PUT', body: 'a' });
    await goHome();
    // The page refreshes the backlog only every ten seconds.
    const backlogUrl = `${fixture.url}admin/v1/activity/webhooks`;
    while (!(await (await page.request.get(backlogUrl)).text()).includes('"hook"')) await page.waitForTimeout(200);
    await page.getByRole('link', { name: 'Webhooks' }).click();
    await page.getByText('Used by inbox').waitFor();
    await page.getByText('Events of 1 key waiting').waitFor();
    await page.getByRole('button', { name: 'Send test event' }).click();
    await page.getByText('Webhook hook failed the test').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    await openSettings('inbox', 'Event notifications');
    expect(await section.getByLabel('Key suffix').inputValue()).toBe('.jpg');
    await section.getByRole('button', { name: 'Remove' }).click();
    await save(section);
    expect(await requestSubresource('inbox', 'notification')).not.toContain('hook');
  });

  test('creates and removes lifecycle rules, and preserves rules that the form does not support', async () => {
    await goHome();
    await createBucket(page, 'logs');
    await requestSubresource(
      'logs',
      'lifecycle',
      `<LifecycleConfiguration>${TAG_FILTER_RULE}</LifecycleConfiguration>`,
    );
    let section = await openSettings('logs', 'Lifecycle rules');
    await section.getByText('Rule “by-tag” cannot be edited').waitFor();
    await section.getByRole('button', { name: 'Add rule' }).click();
    await section.getByRole('button', { name: 'Save' }).click();
    await section.getByText('Each rule must specify at least one action.').waitFor();
    await section.getByLabel('Prefix').fill('a&b/');
    await section.getByLabel('Expire current versions').fill('30');
    await section.getByLabel('incomplete multipart uploads').fill('2');
    await save(section);
    const storedConfiguration = await requestSubresource('logs', 'lifecycle');
    expect(storedConfiguration).toContain('<Key>state</Key><Value>old</Value>');
    expect(storedConfiguration).toContain('<Prefix>a&amp;b/</Prefix>');
    expect(storedConfiguration).toContain('<Expiration><Days>30</Days></Expiration>');
    expect(storedConfiguration).toContain('<DaysAfterInitiation>2</DaysAfterInitiation>');

    section = await openSettings('logs', 'Lifecycle rules');
    expect(await section.getByLabel('Prefix').inputValue()).toBe('a&b/');
    expect(await section.getByLabel('Expire current versions').inputValue()).toBe('30');
    await section.getByRole('button', { name: 'Remove' }).click();
    await save(section);
    const remainingRules = await requestSubresource('logs', 'lifecycle');
    expect(remainingRules).toContain('by-tag');
    expect(remainingRules).not.toContain('a&amp;b');
  });

  test('a failed DeleteBucket links to deleted objects, which can be restored or permanently deleted', async () => {
    await goHome();
    await createBucket(page, 'archive');
    await request('/archive/a.txt', { method: 'PUT', body: 'a' });
    for (const body of ['old', 'new']) await request('/archive/sub/b.txt', { method: 'PUT', body });
    // Deleting sub/b.txt twice creates two delete markers.
    for (const name of ['a.txt', 'sub/b.txt', 'sub/b.txt']) await request(`/archive/${name}`, { method: 'DELETE' });
    const deleteBucket = async (): Promise<void> => {
      const section = await openSettings('archive', 'Delete this bucket');
      await section.getByRole('button', { name: 'Delete bucket' }).click();
    };
    await deleteBucket();
    await page.getByText('The bucket still contains versions of deleted objects.').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    await page.getByRole('link', { name: 'Show deleted objects' }).click();

    const grid = page.getByRole('grid');
    await grid.getByText('a.txt').waitFor();
    await grid.getByText('sub/b.txt').click();
    expect(await findA11yViolations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Restore' }).click();
    await page.getByText('1 object restored.').waitFor();
    expect(await request('/archive/sub/b.txt')).toBe('new');
    expect(await grid.getByRole('row').allInnerTexts()).toEqual([expect.stringContaining('a.txt')]);

    await page.getByRole('link', { name: 'Back to objects' }).click();
    await grid.getByText('sub', { exact: true }).waitFor();
    await request('/archive/sub/b.txt', { method: 'DELETE' });
    await page.getByRole('link', { name: 'Show deleted objects' }).click();
    await page.getByText('2 deleted objects').waitFor();
    await grid.focus();
    await page.keyboard.press('Control+a');
    await page.keyboard.press('Delete');
    expect(await findA11yViolations(page)).toEqual([]);
    await page.getByRole('dialog').getByRole('button', { name: 'Delete permanently' }).click();
    await page.getByText('2 objects permanently deleted.').waitFor();
    await deleteBucket();
    await page.getByText('Bucket “archive” deleted.').waitFor();
  });

  test('restoring an object does not delete the null version that has replaced its delete marker', async () => {
    await request('/suspended', { method: 'PUT' });
    const setVersioning = (status: string): Promise<string> =>
      requestSubresource(
        'suspended',
        'versioning',
        `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
      );
    await setVersioning('Enabled');
    await request('/suspended/a.txt', { method: 'PUT', body: 'old' });
    await setVersioning('Suspended');
    await request('/suspended/a.txt', { method: 'DELETE' });
    await page.goto(`${fixture.url}#/deleted/suspended/`);
    await page.getByRole('grid').getByText('a.txt').click();
    // The write comes after the page has checked that the object is still deleted.
    const write = (): Promise<string> => request('/suspended/a.txt', { method: 'PUT', body: 'new' });
    await page.route(/\?delete$/, (route) => write().then(() => route.continue()), { times: 1 });
    const deletion = page.waitForResponse(/\?delete$/);
    await page.getByRole('button', { name: 'Restore' }).click();
    await deletion;
    expect(await request('/suspended/a.txt')).toBe('new');
  });

  test('renaming preserves encryption and does not delete a write that arrives after the copy', async () => {
    await request('/moves', { method: 'PUT' });
    const authorization = `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}`;
    const headers = { authorization, 'x-amz-server-side-encryption': 'AES256' };
    await request('/moves/a.txt', { method: 'PUT', body: 'old', headers });
    await page.goto(`${fixture.url}#/files/moves/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.locator('summary', { hasText: 'Rename' }).click();
    await page.getByLabel('New name').fill('b.txt');
    await page.route(
      /\?delete$/,
      async (route) => {
        await request('/moves/a.txt', { method: 'PUT', body: 'new' });
        await route.continue();
      },
      { times: 1 },
    );
    const deletion = page.waitForResponse(/\?delete$/);
    await page.getByRole('button', { name: 'Rename' }).click();
    await deletion;
    expect(await request('/moves/a.txt')).toBe('new');
    const copy = await fetch(`${fixture.cluster.nodes[0]?.url ?? ''}/moves/b.txt`, { headers: { authorization } });
    expect([await copy.text(), copy.headers.get('x-amz-server-side-encryption')]).toEqual(['old', 'AES256']);
  });

  test('sets a quota, shows usage, and rejects an upload that exceeds the quota', async () => {
    await goHome();
    await createBucket(page, 'small');
    await upload(page, [createTextFile('one.txt', 'x'.repeat(600_000))]);
    const section = await openSettings('small', 'Quota');
    await section.getByLabel('Size').fill('1');
    await section.getByLabel('Unit').selectOption('MiB');
    await section.getByLabel('Number of objects').fill('20');
    await save(section);
    await section.getByText('586 KiB of 1.0 MiB').waitFor();
    await section.getByText('1 of 20 objects').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    await page.keyboard.press('Escape');
    await page.getByRole('link', { name: 'small' }).click();
    await page.getByLabel('Files to upload').setInputFiles([createTextFile('two.txt', 'x'.repeat(600_000))]);
    await page.getByText('quota is exceeded (limit 1.0 MiB and 20 objects)').waitFor();
  });

  test.each([
    ['10', 'GiB'],
    ['1500', 'MiB'],
    ['2.5', 'TiB'],
  ])('displays a quota of %s %s as entered', async (size, unit) => {
    const bucket = `large-${unit.toLowerCase()}`;
    await goHome();
    await createBucket(page, bucket);
    let section = await openSettings(bucket, 'Quota');
    expect(await section.getByLabel('Unit').inputValue()).toBe('GiB');
    await section.getByLabel('Size').fill(size);
    await section.getByLabel('Unit').selectOption(unit);
    await save(section);
    section = await openSettings(bucket, 'Quota');
    expect(await section.getByLabel('Size').inputValue()).toBe(size);
    expect(await section.getByLabel('Unit').inputValue()).toBe(unit);
  });

  const acknowledge = async (section: Locator, button: string, warning: string): Promise<void> => {
    await section.getByRole('button', { name: button }).click();
    await section.getByText(warning).waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    await section.getByLabel('I understand').check();
    await section.getByRole('button', { name: button }).click();
    await section.getByText('Saved.').waitFor();
  };

  test('warns of a quota below the usage, and marks the exceeded limit', async () => {
    await request('/overfull', { method: 'PUT' });
    for (const key of ['a', 'b']) await request(`/overfull/${key}`, { method: 'PUT', body: key });
    const section = await openSettings('overfull', 'Quota');
    await section.getByText('2 B, 2 objects').waitFor();
    await section.getByLabel('Number of objects').fill('1');
    await acknowledge(section, 'Save', 'already exceeds this quota');
    await section.locator('.bad', { hasText: '2 of 1 object' }).waitFor();
  });

  test('keeps the draft when another client changes the quota, and replaces that only when asked again', async () => {
    const path = '/v1/buckets/contested/quota';
    await request('/contested', { method: 'PUT' });
    const section = await openSettings('contested', 'Quota');
    await section.getByLabel('Size', { exact: true }).fill('50');
    await request(path, { method: 'PUT', body: JSON.stringify({ bytes: 2 ** 20, objects: 9 }) });
    await section.getByText('0 of 9 objects').waitFor();
    expect(await section.getByRole('spinbutton', { name: 'Size' }).inputValue()).toBe('50');
    await section.getByRole('button', { name: 'Save' }).click();
    await section.getByText('Nothing was saved').waitFor();
    expect(JSON.parse(await request(path))).toMatchObject({ bytes: 2 ** 20, objects: 9 });
    await section.getByRole('button', { name: 'Save' }).click();
    await section.getByText('Saved.', { exact: true }).waitFor();
    expect(JSON.parse(await request(path))).toMatchObject({ bytes: 50 * 2 ** 30, objects: null });
  });

  test('a form cannot be edited while it is being saved, and then has the focus again', async () => {
    await request('/busy', { method: 'PUT' });
    const section = await openSettings('busy', 'Quota');
    const size = section.getByRole('spinbutton', { name: 'Size' });
    const released = Promise.withResolvers<void>();
    await page.route(/\/busy\/quota$/, async (route) => {
      if (route.request().method() !== 'PUT') return await route.continue();
      await released.promise;
      await route.fulfill({ status: 403, json: { code: 'DHT_ERR_FORBIDDEN', detail: 'Refused.' } });
    });
    await size.fill('5');
    await size.press('Enter');
    await section.locator('[aria-busy=true]').waitFor();
    const wasDisabled = await size.isDisabled();
    await section.locator('input:focus').waitFor({ state: 'detached' });
    released.resolve();
    await section.getByText('Refused.').waitFor();
    await section.locator('input:focus').waitFor({ timeout: 5000 });
    expect([wasDisabled, await size.isDisabled()]).toEqual([true, false]);
  });

  test('shows a writer the quota, but no form', async () => {
    await request('/team', { method: 'PUT' });
    await request('/v1/buckets/team/quota', { method: 'PUT', body: JSON.stringify({ bytes: 45 * 2 ** 20 }) });
    const grants = [{ resource: 'team/', permissions: ['list', 'read', 'write', 'delete'] }];
    await request('/v1/users/wanda', { method: 'PUT', body: JSON.stringify({ grants }) });
    const key = await request('/v1/users/wanda/keys', { method: 'POST', body: '{}' });
    const { accessKey, secretKey } = JSON.parse(key) as { accessKey: string; secretKey: string };
    const writerPage = await fixture.openSignedIn({}, { id: accessKey, secret: secretKey });
    const card = writerPage.getByRole('link', { name: 'team' });
    expect(await card.textContent()).toContain('Quota: 45.0 MiB');
    await card.click();
    await writerPage.getByRole('button', { name: 'Settings' }).click();
    await writerPage.getByText('0 B of 45.0 MiB').waitFor();
    expect(await writerPage.getByRole('button', { name: 'Save' }).count()).toBe(0);
    expect(await findA11yViolations(writerPage)).toEqual([]);
  });

  test('sets a policy, Object Lock and encryption after their warnings, and marks the bucket in the list', async () => {
    await request('/vault', { method: 'PUT' });
    await request('/vault/a.txt', { method: 'PUT', body: 'hello' });
    const policy = await openSettings('vault', 'Bucket policy');
    const statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::vault/*' };
    const invalid = JSON.stringify({ Statement: [{ ...statement, Effect: 'Deny', Action: 's3:Fly' }] });
    for (const [text, error] of [
      ['{,', 'Invalid JSON'],
      [invalid, 's3:Fly'],
    ] as const) {
      await policy.getByLabel('Policy JSON').fill(text);
      await policy.getByRole('button', { name: 'Save' }).click();
      await policy.getByRole('alert').getByText(error).waitFor();
    }
    await policy.getByLabel('Policy JSON').fill(JSON.stringify({ Statement: [statement] }));
    await acknowledge(policy, 'Save', 'without signing in');

    const lock = page.locator('details', { hasText: 'Object Lock' });
    await lock.locator('summary').click();
    await page.getByLabel('Enable versioning').click();
    await lock.getByLabel('Default retention').selectOption('COMPLIANCE');
    await lock.getByLabel('Period').fill('2');
    await acknowledge(lock, 'Enable Object Lock', 'can delete a new version for 2 days');
    expect(await requestSubresource('vault', 'object-lock')).toContain('<Mode>COMPLIANCE</Mode><Days>2</Days>');

    const encryption = page.locator('details', { hasText: 'Default encryption' });
    await encryption.locator('summary').click();
    await encryption.getByLabel('Encryption type').selectOption('AES256');
    await save(encryption);
    await page.keyboard.press('Escape');
    await page.getByRole('link', { name: /vault 5 B, 1 object.*Public Locked Versioned Encrypted/ }).waitFor();
  });

  test('adds a replication target and a rule', async () => {
    for (const bucket of ['source', 'copy']) await request(`/${bucket}`, { method: 'PUT' });
    const section = await openSettings('source', 'Replication');
    await section.getByRole('button', { name: 'Add target' }).click();
    await section.getByLabel('Name').fill('self');
    await section.getByLabel('Endpoint').fill(fixture.cluster.nodes[0]?.url ?? '');
    await section.getByLabel('Access key').fill(ROOT_CREDENTIALS.id);
    await section.getByLabel('Secret key').fill(ROOT_CREDENTIALS.secret);
    await section.getByRole('button', { name: 'Check and add' }).click();
    await section.getByLabel('Destination bucket').fill('copy');
    await section.getByRole('button', { name: 'Add rule' }).click();
    await section.getByLabel('Replicate deletes').check();
    await acknowledge(section, 'Save', 'overwritten or deleted');
    const stored = await requestSubresource('source', 'replication');
    expect(stored).toMatch(/self\/copy.*<DeleteMarkerReplication><Status>Enabled/);
    await openSettings('source', 'Replication');
    await acknowledge(section, 'Save', 'overwritten or deleted');
    expect(await requestSubresource('source', 'replication')).toBe(stored);
  });

  test('a user creates and deletes their own key, and a limited key cannot', async () => {
    const key = { id: 'own-key', secret: 'secret-of-the-owner' };
    await request('/v1/users/owner', { method: 'PUT', body: '{}' });
    const body = JSON.stringify({ accessKey: key.id, secretKey: key.secret });
    await request('/v1/users/owner/keys', { method: 'POST', body });
    const owner = await fixture.openSignedIn({}, key);
    await owner.getByRole('link', { name: 'Access keys' }).click();
    await owner.getByRole('button', { name: 'Create access key' }).click();
    await owner.getByLabel('Policy JSON').fill('{"Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}');
    await owner.getByRole('button', { name: 'Create', exact: true }).click();
    const secret = await owner.getByLabel('Secret key').inputValue();
    const id = await owner.getByRole('textbox', { name: 'Access key' }).inputValue();
    await owner.getByRole('dialog', { name: 'New access key' }).getByRole('button', { name: 'Close' }).click();
    const limited = await fixture.openSignedIn({}, { id, secret });
    expect(await limited.getByRole('link', { name: 'Access keys' }).count()).toBe(0);
    expect(await findA11yViolations(owner)).toEqual([]);
    await owner.getByRole('button', { name: `Delete access key ${id}` }).click();
    await owner.getByRole('button', { name: 'Delete permanently' }).click();
    await owner.getByText(`Access key ${id} deleted.`).waitFor();
    for (const opened of [owner, limited]) await opened.context().close();
  });

  test('hides write actions from a read-only user', async () => {
    await goHome();
    await createBucket(page, 'papers');
    await upload(page, [createTextFile('one.txt', '1')]);
    const key = { id: 'reader-key', secret: 'secret-of-the-reader' };
    const sendUserRequest = (method: string, path: string, value: object): Promise<string> =>
      request(`/v1/users/reader${path}`, { method, body: JSON.stringify(value) });
    await sendUserRequest('PUT', '', {
      grants: [
        { resource: 'papers/', permissions: ['list', 'read'] },
        { resource: 'small/in/', permissions: ['list', 'write'] },
      ],
    });
    await sendUserRequest('POST', '/keys', { accessKey: key.id, secretKey: key.secret });
    const reader = await fixture.openSignedIn({}, key);
    await reader.getByRole('link', { name: 'papers' }).waitFor();
    expect(await reader.getByRole('button').allInnerTexts()).toEqual(['Sign out']);
    await reader.getByRole('link', { name: 'small/in' }).click();
    await reader.getByRole('button', { name: 'Upload', exact: true }).waitFor();
    await reader.getByRole('navigation', { name: 'Console' }).getByRole('link', { name: 'Buckets' }).click();
    await reader.getByRole('link', { name: 'papers' }).click();
    await reader.getByRole('grid').getByText('one.txt').click();
    await reader.getByText('Properties').waitFor();
    await reader.getByText('Tags').click();
    const buttonLabels = (await reader.getByRole('button').allInnerTexts()).join(' ');
    expect(buttonLabels).not.toMatch(/Add|Rename|Upload|Create folder/);
    await reader.keyboard.press('Escape');
    await reader.getByRole('grid').focus();
    await reader.keyboard.press('Control+a');
    await reader.getByRole('button', { name: 'Download' }).waitFor();
    expect(await reader.getByRole('button', { name: 'Delete' }).count()).toBe(0);
    await reader.context().close();
  });

  test('edits CORS rules and preserves settings that the form does not support', async () => {
    await goHome();
    await createBucket(page, 'site');
    const rule =
      '<CORSRule><ID>old</ID><AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://a.example</AllowedOrigin>' +
      '<AllowedHeader>x-one</AllowedHeader><MaxAgeSeconds>60</MaxAgeSeconds></CORSRule>';
    await requestSubresource('site', 'cors', `<CORSConfiguration>${rule}</CORSConfiguration>`);
    let section = await openSettings('site', 'Cross-origin resource sharing');
    await section.getByText('This rule has additional settings').waitFor();
    await section.getByLabel('Allowed origins').fill('https://a.example https://b.example');
    await section.getByRole('button', { name: 'Add rule' }).click();
    const newRule = section.getByRole('group', { name: 'Rule 2' });
    await newRule.getByLabel('Upload (PUT, POST)').check();
    for (const invalidOrigin of ['app.example.com', 'https://app.example.com/']) {
      await newRule.getByLabel('Allowed origins').fill(`* ${invalidOrigin}`);
      await section.getByRole('button', { name: 'Save' }).click();
      await section.getByText(`Invalid origin “${invalidOrigin}”.`).waitFor();
    }
    await newRule.getByLabel('Allowed origins').fill('https://*.example.org');
    await save(section);
    const storedConfiguration = await requestSubresource('site', 'cors');
    expect(storedConfiguration).toContain(
      '<ID>old</ID><AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://a.example',
    );
    expect(storedConfiguration).toContain(
      'https://b.example</AllowedOrigin><AllowedHeader>x-one</AllowedHeader><MaxAgeSeconds>60',
    );
    const preflight = await fetch(`${fixture.cluster.nodes[0]?.url ?? ''}/site/a.txt`, {
      method: 'OPTIONS',
      headers: { origin: 'https://shop.example.org', 'access-control-request-method': 'PUT' },
    });
    expect(preflight.headers.get('access-control-allow-origin')).toBe('https://shop.example.org');

    section = await openSettings('site', 'Cross-origin resource sharing');
    await section.getByRole('button', { name: 'Remove' }).first().click();
    await section.getByRole('button', { name: 'Remove' }).first().click();
    await save(section);
    expect(await requestSubresource('site', 'cors')).toContain('NoSuchCORSConfiguration');
  });

  test('the public access checkbox cannot delete a policy that has other statements', async () => {
    await request('/guarded', { method: 'PUT' });
    const common = { Principal: '*', Resource: 'arn:aws:s3:::guarded/*' };
    const Statement = [
      { ...common, Sid: 'PublicRead', Effect: 'Allow', Action: 's3:GetObject' },
      { ...common, Effect: 'Deny', Action: 's3:DeleteObject' },
    ];
    await requestSubresource('guarded', 'policy', JSON.stringify({ Version: '2012-10-17', Statement }));
    await openSettings('guarded', 'Delete this bucket');
    await page.getByText('Custom bucket policy').waitFor({ timeout: 5000 });
    expect(await page.getByLabel('Allow public read access').isDisabled()).toBe(true);
  });

  test('Delete requires confirmation if versioning was suspended after the page loaded', async () => {
    const setStatus = (status: string): Promise<string> =>
      requestSubresource(
        'paused',
        'versioning',
        `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
      );
    await request('/paused', { method: 'PUT' });
    await request('/paused/a.txt', { method: 'PUT', body: 'only copy' });
    await setStatus('Enabled');
    await goHome();
    await page.goto(`${fixture.url}#/files/paused/`);
    await page.getByRole('link', { name: 'Show deleted objects' }).waitFor({ timeout: 5000 });
    await setStatus('Suspended');
    await page.getByRole('row', { name: 'a.txt' }).getByRole('gridcell').first().click();
    await page.getByRole('button', { name: 'Delete', exact: true }).click();
    await page.getByRole('dialog').waitFor({ timeout: 5000 });
    expect(await request('/paused/a.txt')).toBe('only copy');
  });

  const setBucketVersioning = (bucket: string, status: string): Promise<string> =>
    requestSubresource(
      bucket,
      'versioning',
      `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
    );

  test('restoring a version does not replace the null version while versioning is suspended', async () => {
    await request('/history', { method: 'PUT' });
    await setBucketVersioning('history', 'Enabled');
    await request('/history/a.txt', { method: 'PUT', body: 'old' });
    await setBucketVersioning('history', 'Suspended');
    await request('/history/a.txt', { method: 'PUT', body: 'only copy' });
    await goHome();
    await page.goto(`${fixture.url}#/files/history/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.locator('summary', { hasText: 'Versions' }).click();
    await page.getByRole('button', { name: 'Restore' }).click();
    await page.getByText(/Version restored|Enable versioning first/).waitFor({ state: 'attached' });
    expect(await request('/history/a.txt')).toBe('only copy');
  });

  test('permanent deletion keeps an object that was restored after the page loaded', async () => {
    await request('/trash', { method: 'PUT' });
    await setBucketVersioning('trash', 'Enabled');
    await request('/trash/a.txt', { method: 'PUT', body: 'restored' });
    await request('/trash/a.txt', { method: 'DELETE' });
    await goHome();
    await page.goto(`${fixture.url}#/deleted/trash/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.getByRole('button', { name: 'Delete permanently' }).click();
    const marker = /<DeleteMarker>.*?<VersionId>(\w+)</.exec(await requestSubresource('trash', 'versions'))?.[1] ?? '';
    await request(`/trash/a.txt?versionId=${marker}`, { method: 'DELETE' });
    await page.getByRole('dialog').getByRole('button', { name: 'Delete permanently' }).click();
    await page.getByText(/object permanently deleted|Nothing was deleted/).waitFor();
    expect(await request('/trash/a.txt')).toBe('restored');
  });

  const denyDeletes = {
    Effect: 'Deny',
    Principal: '*',
    Action: 's3:DeleteObject',
    Resource: 'arn:aws:s3:::stale-policy/*',
  };
  const corsRule = '<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule>';

  test.each([
    ['lifecycle', 'Lifecycle rules', `<LifecycleConfiguration>${TAG_FILTER_RULE}</LifecycleConfiguration>`],
    ['cors', 'Cross-origin resource sharing', `<CORSConfiguration>${corsRule}</CORSConfiguration>`],
    ['policy', 'Delete this bucket', JSON.stringify({ Version: '2012-10-17', Statement: [denyDeletes] })],
  ])('a stale form does not overwrite the %s configuration', async (name, title, body) => {
    const bucket = `stale-${name}`;
    await request(`/${bucket}`, { method: 'PUT' });
    const section = await openSettings(bucket, title);
    const control =
      name === 'policy'
        ? page.getByRole('button', { name: 'Make public' })
        : section.getByRole('button', { name: 'Save' });
    if (name === 'policy') await page.getByLabel('Allow public read access').check();
    await control.click({ trial: true });
    await requestSubresource(bucket, name, body);
    const storedConfiguration = await requestSubresource(bucket, name);
    await control.click();
    await page.getByText('Nothing was saved').waitFor({ timeout: 5000 });
    expect(await requestSubresource(bucket, name)).toBe(storedConfiguration);
  });

  test('the lifecycle form can be saved repeatedly and preserves a prefix that contains a newline', async () => {
    await request('/twice', { method: 'PUT' });
    const rule = TAG_FILTER_RULE.replace(/<Tag>.*<\/Tag>/, '<Prefix>\n</Prefix>');
    await requestSubresource('twice', 'lifecycle', `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`);
    const section = await openSettings('twice', 'Lifecycle rules');
    await section.getByText('Rule “by-tag” cannot be edited').waitFor({ timeout: 5000 });
    await section.getByRole('button', { name: 'Add rule' }).click();
    for (const days of ['30', '40']) {
      await section.getByLabel('Expire current versions').fill(days);
      await acknowledge(section, 'Save', `every object in this bucket expires at the age of ${days} days`);
    }
    expect(await requestSubresource('twice', 'lifecycle')).toMatch(/<Prefix>\n<.*<Days>40</);
  });

  const openDeletedObjectsView = async (bucket: string, keys: readonly string[]): Promise<void> => {
    await request(`/${bucket}`, { method: 'PUT' });
    await setBucketVersioning(bucket, 'Enabled');
    for (const key of keys) await request(`/${bucket}/${key}`, { method: 'PUT', body: 'x' });
    for (const key of new Set(keys)) await request(`/${bucket}/${key}`, { method: 'DELETE' });
    await goHome();
    await page.goto(`${fixture.url}#/deleted/${bucket}/`);
  };

  test('an object whose versions are only partly listed cannot be selected for deletion', async () => {
    await page.route(/partial\?versions/, (route) => {
      const url = route.request().url();
      return url.includes('key-marker') ? route.abort() : route.continue({ url: `${url}&max-keys=4` });
    });
    await openDeletedObjectsView('partial', ['a.txt', 'b.txt', 'b.txt']);
    await page.getByRole('alert').waitFor();
    expect(await page.getByRole('button', { name: 'Select all' }).isDisabled()).toBe(true);
    expect(await page.getByRole('grid').getByRole('row').allInnerTexts()).toEqual([expect.stringContaining('a.txt')]);
  });

  test('permanent deletion does nothing if the object has gained versions since the page loaded', async () => {
    await openDeletedObjectsView('grown', ['a.txt']);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.getByRole('button', { name: 'Delete permanently' }).click();
    await request('/grown/a.txt', { method: 'PUT', body: 'new' });
    await request('/grown/a.txt', { method: 'DELETE' });
    const versions = await requestSubresource('grown', 'versions');
    await page.getByRole('dialog').getByRole('button', { name: 'Delete permanently' }).click();
    await page.getByText(/object permanently deleted|Nothing was deleted/).waitFor();
    expect(await requestSubresource('grown', 'versions')).toBe(versions);
  });

  test('changing a tag does not drop tags that were added since the page loaded', async () => {
    const putTags = (...keys: string[]): Promise<string> => {
      const tags = keys.map((key) => `<Tag><Key>${key}</Key><Value>1</Value></Tag>`);
      return requestSubresource('tagged/a.txt', 'tagging', `<Tagging><TagSet>${tags.join('')}</TagSet></Tagging>`);
    };
    await request('/tagged', { method: 'PUT' });
    await request('/tagged/a.txt', { method: 'PUT', body: 'x' });
    await putTags('old');
    await goHome();
    await page.goto(`${fixture.url}#/files/tagged/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.getByText('Tags (1)').click();
    await putTags('old', 'new');
    await page.locator('details', { hasText: 'Tags (1)' }).getByRole('button').first().click();
    await page.getByText('Nothing was saved').first().waitFor({ state: 'attached', timeout: 5000 });
    expect(await requestSubresource('tagged/a.txt', 'tagging')).toContain('<Key>new</Key>');

    const section = page.locator('details', { hasText: 'Tags (' });
    await page.getByText('Tags (2)').waitFor();
    await section.getByLabel('Key').fill('mine');
    await putTags('old', 'new', 'newer');
    await section.getByRole('button', { name: 'Add' }).click();
    await page.getByText('Tags (3)').waitFor();
    expect(await section.getByLabel('Key').inputValue()).toBe('mine');
    await section.locator('form').getByText('Nothing was saved').waitFor();
    await section.getByRole('button', { name: 'Add' }).click();
    await page.getByText('Tags (4)').waitFor();
    expect(await section.getByLabel('Key').inputValue()).toBe('');
  });

  test('previews a rewind, again after the options change, and keeps what was written since', async () => {
    await request('/rewound', { method: 'PUT' });
    const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
    await requestSubresource('rewound', 'versioning', versioning);
    for (const key of ['a.txt', 'b.txt']) await request(`/rewound/${key}`, { method: 'PUT', body: 'good' });
    // The field has whole seconds, in the browser's time zone.
    const to = new Date(Date.now() + 1_500 - new Date().getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
    await page.waitForTimeout(1_600);
    for (const key of ['a.txt', 'ransom.txt']) await request(`/rewound/${key}`, { method: 'PUT', body: 'bad' });
    await goHome();
    await page.goto(`${fixture.url}#/files/rewound/`);
    await page.getByRole('button', { name: 'Rewind' }).click();
    const dialog = page.getByRole('dialog');
    const rewind = dialog.getByRole('button', { name: 'Rewind' });
    await dialog.getByRole('textbox', { name: 'Time' }).fill(to.replace(/:00$/, ''));
    await dialog.getByRole('button', { name: 'Preview changes' }).click();
    await dialog.getByText('were created later: 1').click();
    await dialog.getByText('ransom.txt').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    await dialog.getByLabel('Add a delete marker').check();
    await rewind.waitFor({ state: 'detached' });
    await dialog.getByRole('button', { name: 'Preview changes' }).click();
    await dialog.getByText('To get a delete marker: 1').waitFor();
    expect(await request('/rewound/a.txt')).toBe('bad');
    for (const key of ['b.txt', 'late.txt']) await request(`/rewound/${key}`, { method: 'PUT', body: 'unseen' });
    await rewind.click();
    await dialog.getByText('Rewind finished.').waitFor();
    const bodies = await Promise.all(['a.txt', 'b.txt', 'late.txt'].map((key) => request(`/rewound/${key}`)));
    expect(bodies).toEqual(['good', 'unseen', 'unseen']);
    await dialog.getByText('written after the preview began: 2').waitFor();
    await page.getByRole('grid').getByText('ransom.txt').waitFor({ state: 'detached' });
  });
});
