/** What people set for a bucket in the console, and what clients of S3 then see. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import { barriers, BROWSER, ConsoleFixture, createBucket, ROOT, textFile, upload } from './console-fixture.ts';

const withBrowser = BROWSER === null ? describe.skip : describe;
const BY_TAG =
  '<Rule><ID>by-tag</ID><Status>Enabled</Status><Filter><Tag><Key>state</Key><Value>old</Value></Tag></Filter>' +
  '<Expiration><Days>7</Days></Expiration></Rule>';

withBrowser('the settings of a bucket', () => {
  let fixture: ConsoleFixture;
  let page: Page;

  beforeAll(async () => {
    fixture = await ConsoleFixture.start(1);
    page = await fixture.signedIn({ viewport: { width: 390, height: 800 } });
  });

  afterAll(() => fixture.stop());

  /** Without what a test left open. */
  const home = async (): Promise<void> => {
    await page.goto('about:blank');
    await page.goto(fixture.url);
  };
  const opened = async (bucket: string, section: string): Promise<Locator> => {
    await home();
    await page.getByRole('button', { name: `Settings of ${bucket}` }).click();
    await page.getByText(section).click();
    return page.locator('details', { hasText: section });
  };
  const ask = async (path: string, init: RequestInit = {}): Promise<string> => {
    const headers = { authorization: `Bearer ${ROOT.id}:${ROOT.secret}` };
    return await (await fetch(`${fixture.ring.nodes[0]?.url ?? ''}${path}`, { headers, ...init })).text();
  };
  const setting = (bucket: string, name: string, body?: string): Promise<string> =>
    ask(`/${bucket}?${name}`, body === undefined ? {} : { method: 'PUT', body });
  const save = async (section: Locator): Promise<void> => {
    expect(await barriers(page)).toEqual([]);
    await section.getByRole('button', { name: 'Save' }).click();
    await section.getByText('Saved.').waitFor();
  };

  test('lifecycle rules are made, changed and removed, and those that no form shows stay', async () => {
    await createBucket(page, 'logs');
    await setting('logs', 'lifecycle', `<LifecycleConfiguration>${BY_TAG}</LifecycleConfiguration>`);
    let section = await opened('logs', 'Delete automatically');
    await section.getByText('The rule “by-tag” stays as it is').waitFor();
    await section.getByRole('button', { name: 'Add a rule' }).click();
    await section.getByRole('button', { name: 'Save' }).click();
    await section.getByText('Each rule needs a number of days.').waitFor();
    await section.getByLabel('Folder').fill('a&b/');
    await section.getByLabel('until files are deleted').fill('30');
    await section.getByLabel('unfinished uploads').fill('2');
    await save(section);
    const stored = await setting('logs', 'lifecycle');
    expect(stored).toContain('<Key>state</Key><Value>old</Value>');
    expect(stored).toContain('<Prefix>a&amp;b/</Prefix>');
    expect(stored).toContain('<Expiration><Days>30</Days></Expiration>');
    expect(stored).toContain('<DaysAfterInitiation>2</DaysAfterInitiation>');

    section = await opened('logs', 'Delete automatically');
    expect(await section.getByLabel('Folder').inputValue()).toBe('a&b/');
    expect(await section.getByLabel('until files are deleted').inputValue()).toBe('30');
    await section.getByRole('button', { name: 'Remove' }).click();
    await save(section);
    const left = await setting('logs', 'lifecycle');
    expect(left).toContain('by-tag');
    expect(left).not.toContain('a&amp;b');
  });

  test('a bucket that looks empty leads to its deleted files, which come back or go for good', async () => {
    await home();
    await createBucket(page, 'kept');
    await ask('/kept/a.txt', { method: 'PUT', body: 'a' });
    for (const body of ['old', 'new']) await ask('/kept/sub/b.txt', { method: 'PUT', body });
    // The second delete leaves another marker.
    for (const name of ['a.txt', 'sub/b.txt', 'sub/b.txt']) await ask(`/kept/${name}`, { method: 'DELETE' });
    const deleteBucket = async (): Promise<void> => {
      const section = await opened('kept', 'Delete this bucket');
      await section.getByRole('button', { name: 'Delete the bucket' }).click();
    };
    await deleteBucket();
    await page.getByText('The bucket still has deleted files.').waitFor();
    expect(await barriers(page)).toEqual([]);
    await page.getByRole('link', { name: 'Show deleted files' }).click();

    const grid = page.getByRole('grid');
    await grid.getByText('a.txt').waitFor();
    await grid.getByText('sub/b.txt').click();
    expect(await barriers(page)).toEqual([]);
    await page.getByRole('button', { name: 'Restore' }).click();
    await page.getByText('1 file restored.').waitFor();
    expect(await ask('/kept/sub/b.txt')).toBe('new');
    expect(await grid.getByRole('row').allInnerTexts()).toEqual([expect.stringContaining('a.txt')]);

    await page.getByRole('link', { name: 'Back to the files' }).click();
    await grid.getByText('sub', { exact: true }).waitFor();
    await ask('/kept/sub/b.txt', { method: 'DELETE' });
    await page.getByRole('link', { name: 'Show deleted files' }).click();
    await page.getByText('2 deleted files').waitFor();
    await grid.focus();
    await page.keyboard.press('Control+a');
    await page.keyboard.press('Delete');
    expect(await barriers(page)).toEqual([]);
    await page.getByRole('dialog').getByRole('button', { name: 'Delete for good' }).click();
    await page.getByText('2 files deleted for good.').waitFor();
    await deleteBucket();
    await page.getByText('Bucket “kept” deleted.').waitFor();
  });

  test('restoring a file does not delete the null version that has replaced its delete marker', async () => {
    await ask('/suspended', { method: 'PUT' });
    const setVersioning = (status: string): Promise<string> =>
      setting(
        'suspended',
        'versioning',
        `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
      );
    await setVersioning('Enabled');
    await ask('/suspended/a.txt', { method: 'PUT', body: 'old' });
    await setVersioning('Suspended');
    await ask('/suspended/a.txt', { method: 'DELETE' });
    await page.goto(`${fixture.url}#/deleted/suspended/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await ask('/suspended/a.txt', { method: 'PUT', body: 'new' });
    const deletion = page.waitForResponse(/\?delete$/);
    await page.getByRole('button', { name: 'Restore' }).click();
    await deletion;
    expect(await ask('/suspended/a.txt')).toBe('new');
  });

  test('renaming keeps the encryption, and a write that arrives after the copy', async () => {
    await ask('/moves', { method: 'PUT' });
    const authorization = `Bearer ${ROOT.id}:${ROOT.secret}`;
    const headers = { authorization, 'x-amz-server-side-encryption': 'AES256' };
    await ask('/moves/a.txt', { method: 'PUT', body: 'old', headers });
    await page.goto(`${fixture.url}#/files/moves/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.locator('summary', { hasText: 'Rename' }).click();
    await page.getByLabel('New name').fill('b.txt');
    await page.route(
      /\?delete$/,
      async (route) => {
        await ask('/moves/a.txt', { method: 'PUT', body: 'new' });
        await route.continue();
      },
      { times: 1 },
    );
    const deletion = page.waitForResponse(/\?delete$/);
    await page.getByRole('button', { name: 'Rename' }).click();
    await deletion;
    expect(await ask('/moves/a.txt')).toBe('new');
    const copy = await fetch(`${fixture.ring.nodes[0]?.url ?? ''}/moves/b.txt`, { headers: { authorization } });
    expect([await copy.text(), copy.headers.get('x-amz-server-side-encryption')]).toEqual(['old', 'AES256']);
  });

  test('a quota is set, shows what is used, and refuses what does not fit', async () => {
    await home();
    await createBucket(page, 'small');
    await upload(page, [textFile('one.txt', 'x'.repeat(600_000))]);
    const section = await opened('small', 'Quota');
    await section.getByLabel('Size').fill('1');
    await section.getByLabel('Unit').selectOption('MiB');
    await section.getByLabel('Number of files').fill('20');
    await save(section);
    await section.getByText('586 KiB of 1.0 MiB').waitFor();
    await section.getByText('1 of 20 files').waitFor();
    expect(await barriers(page)).toEqual([]);
    await page.keyboard.press('Escape');
    await page.getByRole('link', { name: 'small' }).click();
    await page.getByLabel('Files to upload').setInputFiles([textFile('two.txt', 'x'.repeat(600_000))]);
    await page.getByText('bucket quota exceeded').waitFor();
  });

  test.each([
    ['10', 'GiB'],
    ['1500', 'MiB'],
    ['2.5', 'TiB'],
  ])('a quota of %s %s is shown as it was typed', async (size, unit) => {
    const bucket = `large-${unit.toLowerCase()}`;
    await home();
    await createBucket(page, bucket);
    let section = await opened(bucket, 'Quota');
    expect(await section.getByLabel('Unit').inputValue()).toBe('GiB');
    await section.getByLabel('Size').fill(size);
    await section.getByLabel('Unit').selectOption(unit);
    await save(section);
    section = await opened(bucket, 'Quota');
    expect(await section.getByLabel('Size').inputValue()).toBe(size);
    expect(await section.getByLabel('Unit').inputValue()).toBe(unit);
  });

  test('who may only read is offered nothing else', async () => {
    await home();
    await createBucket(page, 'papers');
    await upload(page, [textFile('one.txt', '1')]);
    const key = { id: 'reader-key', secret: 'secret-of-the-reader' };
    const call = (method: string, path: string, value: object): Promise<string> =>
      ask(`/v1/users/reader${path}`, { method, body: JSON.stringify(value) });
    await call('PUT', '', {
      grants: [
        { resource: 'papers/', rights: ['list', 'read'] },
        { resource: 'small/in/', rights: ['list', 'write'] },
      ],
    });
    await call('POST', '/keys', { accessKey: key.id, secretKey: key.secret });
    const reader = await fixture.signedIn({}, key);
    await reader.getByRole('link', { name: 'papers' }).waitFor();
    expect(await reader.getByRole('button').allInnerTexts()).toEqual(['Sign out']);
    await reader.getByRole('link', { name: 'small/in' }).click();
    await reader.getByRole('button', { name: 'Upload' }).waitFor();
    await reader.getByRole('link', { name: 'Files', exact: true }).click();
    await reader.getByRole('link', { name: 'papers' }).click();
    await reader.getByRole('grid').getByText('one.txt').click();
    await reader.getByText('Properties').waitFor();
    await reader.getByText('Tags').click();
    const offered = (await reader.getByRole('button').allInnerTexts()).join(' ');
    expect(offered).not.toMatch(/Add|Rename|Upload|New folder/);
    await reader.keyboard.press('Escape');
    await reader.getByRole('grid').focus();
    await reader.keyboard.press('Control+a');
    await reader.getByRole('button', { name: 'Download' }).waitFor();
    expect(await reader.getByRole('button', { name: 'Delete' }).count()).toBe(0);
    await reader.context().close();
  });

  test('other sites may use a bucket as its form says, and what that does not show stays', async () => {
    await home();
    await createBucket(page, 'site');
    const rule =
      '<CORSRule><ID>old</ID><AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://a.example</AllowedOrigin>' +
      '<AllowedHeader>x-one</AllowedHeader><MaxAgeSeconds>60</MaxAgeSeconds></CORSRule>';
    await setting('site', 'cors', `<CORSConfiguration>${rule}</CORSConfiguration>`);
    let section = await opened('site', 'Use by other web sites');
    await section.getByText('It has settings that this form').waitFor();
    await section.getByLabel('Sites').fill('https://a.example https://b.example');
    await section.getByRole('button', { name: 'Add a rule' }).click();
    const added = section.getByRole('group', { name: 'Rule 2' });
    await added.getByLabel('Upload files').check();
    for (const wrong of ['app.example.com', 'https://app.example.com/']) {
      await added.getByLabel('Sites').fill(`* ${wrong}`);
      await section.getByRole('button', { name: 'Save' }).click();
      await section.getByText(`“${wrong}” is no site.`).waitFor();
    }
    await added.getByLabel('Sites').fill('https://*.example.org');
    await save(section);
    const stored = await setting('site', 'cors');
    expect(stored).toContain('<ID>old</ID><AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://a.example');
    expect(stored).toContain('https://b.example</AllowedOrigin><AllowedHeader>x-one</AllowedHeader><MaxAgeSeconds>60');
    const preflight = await fetch(`${fixture.ring.nodes[0]?.url ?? ''}/site/a.txt`, {
      method: 'OPTIONS',
      headers: { origin: 'https://shop.example.org', 'access-control-request-method': 'PUT' },
    });
    expect(preflight.headers.get('access-control-allow-origin')).toBe('https://shop.example.org');

    section = await opened('site', 'Use by other web sites');
    await section.getByRole('button', { name: 'Remove' }).first().click();
    await section.getByRole('button', { name: 'Remove' }).first().click();
    await save(section);
    expect(await setting('site', 'cors')).toContain('NoSuchCORSConfiguration');
  });

  test('the public access checkbox cannot delete a policy that has other statements', async () => {
    await ask('/guarded', { method: 'PUT' });
    const common = { Principal: '*', Resource: 'arn:aws:s3:::guarded/*' };
    const Statement = [
      { ...common, Sid: 'PublicRead', Effect: 'Allow', Action: 's3:GetObject' },
      { ...common, Effect: 'Deny', Action: 's3:DeleteObject' },
    ];
    await setting('guarded', 'policy', JSON.stringify({ Version: '2012-10-17', Statement }));
    await opened('guarded', 'Delete this bucket');
    await page.getByText('This bucket has a policy of its own').waitFor({ timeout: 5000 });
    expect(await page.getByLabel('Everybody may read').isDisabled()).toBe(true);
  });

  test('Delete asks for confirmation if versioning was suspended after the page loaded', async () => {
    const setStatus = (status: string): Promise<string> =>
      setting('paused', 'versioning', `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`);
    await ask('/paused', { method: 'PUT' });
    await ask('/paused/a.txt', { method: 'PUT', body: 'only copy' });
    await setStatus('Enabled');
    await home();
    await page.goto(`${fixture.url}#/files/paused/`);
    await page.getByRole('link', { name: 'Deleted files' }).waitFor({ timeout: 5000 });
    await setStatus('Suspended');
    await page.getByRole('row', { name: 'a.txt' }).getByRole('gridcell').first().click();
    await page.getByRole('button', { name: 'Delete', exact: true }).click();
    await page.getByRole('dialog').waitFor({ timeout: 5000 });
    expect(await ask('/paused/a.txt')).toBe('only copy');
  });

  const setVersioningOf = (bucket: string, status: string): Promise<string> =>
    setting(bucket, 'versioning', `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`);

  test('restoring a version does not replace the null version while versioning is suspended', async () => {
    await ask('/history', { method: 'PUT' });
    await setVersioningOf('history', 'Enabled');
    await ask('/history/a.txt', { method: 'PUT', body: 'old' });
    await setVersioningOf('history', 'Suspended');
    await ask('/history/a.txt', { method: 'PUT', body: 'only copy' });
    await home();
    await page.goto(`${fixture.url}#/files/history/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.locator('summary', { hasText: 'Versions' }).click();
    await page.getByRole('button', { name: 'Bring back' }).click();
    await page.getByText(/Brought back|Enable versioning first/).waitFor({ state: 'attached' });
    expect(await ask('/history/a.txt')).toBe('only copy');
  });

  test('permanent deletion keeps an object that was restored after the page loaded', async () => {
    await ask('/trash', { method: 'PUT' });
    await setVersioningOf('trash', 'Enabled');
    await ask('/trash/a.txt', { method: 'PUT', body: 'restored' });
    await ask('/trash/a.txt', { method: 'DELETE' });
    await home();
    await page.goto(`${fixture.url}#/deleted/trash/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.getByRole('button', { name: 'Delete for good' }).click();
    const marker = /<DeleteMarker>.*?<VersionId>(\w+)</.exec(await setting('trash', 'versions'))?.[1] ?? '';
    await ask(`/trash/a.txt?versionId=${marker}`, { method: 'DELETE' });
    await page.getByRole('dialog').getByRole('button', { name: 'Delete for good' }).click();
    await page.getByText(/file deleted for good|Nothing was deleted/).waitFor();
    expect(await ask('/trash/a.txt')).toBe('restored');
  });

  const denyDeletes = {
    Effect: 'Deny',
    Principal: '*',
    Action: 's3:DeleteObject',
    Resource: 'arn:aws:s3:::stale-policy/*',
  };
  const corsRule = '<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule>';

  test.each([
    ['lifecycle', 'Delete automatically', `<LifecycleConfiguration>${BY_TAG}</LifecycleConfiguration>`],
    ['cors', 'Use by other web sites', `<CORSConfiguration>${corsRule}</CORSConfiguration>`],
    ['policy', 'Delete this bucket', JSON.stringify({ Version: '2012-10-17', Statement: [denyDeletes] })],
  ])('a stale form does not overwrite the %s configuration', async (name, title, body) => {
    const bucket = `stale-${name}`;
    await ask(`/${bucket}`, { method: 'PUT' });
    const section = await opened(bucket, title);
    const control =
      name === 'policy' ? page.getByLabel('Everybody may read') : section.getByRole('button', { name: 'Save' });
    await control.click({ trial: true });
    await setting(bucket, name, body);
    const stored = await setting(bucket, name);
    await control.click();
    await page.getByText('Nothing was saved').waitFor({ timeout: 5000 });
    expect(await setting(bucket, name)).toBe(stored);
  });

  test('the lifecycle form saves repeatedly, and keeps a prefix that an input cannot hold', async () => {
    await ask('/twice', { method: 'PUT' });
    const rule = BY_TAG.replace(/<Tag>.*<\/Tag>/, '<Prefix>\n</Prefix>');
    await setting('twice', 'lifecycle', `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`);
    const section = await opened('twice', 'Delete automatically');
    await section.getByText('The rule “by-tag” stays as it is').waitFor({ timeout: 5000 });
    await section.getByRole('button', { name: 'Add a rule' }).click();
    for (const days of ['30', '40']) {
      await section.getByLabel('until files are deleted').fill(days);
      await save(section);
    }
    expect(await setting('twice', 'lifecycle')).toMatch(/<Prefix>\n<.*<Days>40</);
  });

  const openDeleted = async (bucket: string, keys: readonly string[]): Promise<void> => {
    await ask(`/${bucket}`, { method: 'PUT' });
    await setVersioningOf(bucket, 'Enabled');
    for (const key of keys) await ask(`/${bucket}/${key}`, { method: 'PUT', body: 'x' });
    for (const key of new Set(keys)) await ask(`/${bucket}/${key}`, { method: 'DELETE' });
    await home();
    await page.goto(`${fixture.url}#/deleted/${bucket}/`);
  };

  test('an object whose versions are only partly listed cannot be selected for deletion', async () => {
    await page.route(/partial\?versions/, (route) => {
      const url = route.request().url();
      return url.includes('key-marker') ? route.abort() : route.continue({ url: `${url}&max-keys=4` });
    });
    await openDeleted('partial', ['a.txt', 'b.txt', 'b.txt']);
    await page.getByRole('alert').waitFor();
    expect(await page.getByRole('button', { name: 'Select all' }).isDisabled()).toBe(true);
    expect(await page.getByRole('grid').getByRole('row').allInnerTexts()).toEqual([expect.stringContaining('a.txt')]);
  });

  test('permanent deletion does nothing if the object has gained versions since the page loaded', async () => {
    await openDeleted('grown', ['a.txt']);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.getByRole('button', { name: 'Delete for good' }).click();
    await ask('/grown/a.txt', { method: 'PUT', body: 'new' });
    await ask('/grown/a.txt', { method: 'DELETE' });
    const versions = await setting('grown', 'versions');
    await page.getByRole('dialog').getByRole('button', { name: 'Delete for good' }).click();
    await page.getByText(/file deleted for good|Nothing was deleted/).waitFor();
    expect(await setting('grown', 'versions')).toBe(versions);
  });

  test('removing a tag does not drop tags that were added since the page loaded', async () => {
    const putTags = (...keys: string[]): Promise<string> => {
      const tags = keys.map((key) => `<Tag><Key>${key}</Key><Value>1</Value></Tag>`);
      return setting('tagged/a.txt', 'tagging', `<Tagging><TagSet>${tags.join('')}</TagSet></Tagging>`);
    };
    await ask('/tagged', { method: 'PUT' });
    await ask('/tagged/a.txt', { method: 'PUT', body: 'x' });
    await putTags('old');
    await home();
    await page.goto(`${fixture.url}#/files/tagged/`);
    await page.getByRole('grid').getByText('a.txt').click();
    await page.getByText('Tags (1)').click();
    await putTags('old', 'new');
    await page.locator('details', { hasText: 'Tags (1)' }).getByRole('button').first().click();
    await page.getByText('Nothing was saved').first().waitFor({ state: 'attached', timeout: 5000 });
    expect(await setting('tagged/a.txt', 'tagging')).toContain('<Key>new</Key>');
  });
});
