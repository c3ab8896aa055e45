/** Tests user management and switching between users in one browser session. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import {
  BROWSER_PATH,
  ConsoleFixture,
  createBucket,
  findA11yViolations,
  ROOT_CREDENTIALS,
  signIn,
} from './console-fixture.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const READ_PHOTOS = { Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::photos/*' };
const DECLARATION = {
  revision: 7,
  groups: [{ name: 'staff' }],
  users: [{ name: 'gallery' }, { name: 'broken', policies: ['missing'] }],
};

describeWithBrowser('console users', () => {
  let fixture: ConsoleFixture;
  let page: Page;
  let directory: string;

  beforeAll(async () => {
    directory = await mkdtemp(`${tmpdir()}/dht-console-`);
    await writeFile(`${directory}/declaration.json`, JSON.stringify(DECLARATION));
    fixture = await ConsoleFixture.start(1, ['--declaration-file', `${directory}/declaration.json`]);
    page = await fixture.openSignedIn();
  });

  afterAll(async () => {
    await fixture.stop();
    await rm(directory, { recursive: true });
  });

  test("a user with a bucket grant sees that bucket and cannot open the admin's Users view", async () => {
    await createBucket(page, 'photos');
    await page.getByRole('link', { name: 'Users' }).click();
    await page.getByRole('button', { name: 'Create user' }).click();
    await page.locator('dialog input:focus').waitFor();
    await page.keyboard.type('ann');
    expect(await page.getByLabel('Name').inputValue()).toBe('ann');
    await page.getByRole('button', { name: 'Add grant' }).click();
    await page.getByLabel('Bucket or prefix').fill('photos');
    await page.getByRole('button', { name: 'Create user and access key' }).click();
    const id = await page.getByRole('textbox', { name: 'Access key' }).inputValue();
    const secret = await page.getByRole('textbox', { name: 'Secret key' }).inputValue();
    await page.getByRole('dialog', { name: 'New access key' }).getByRole('button', { name: 'Close' }).click();
    await page.getByText('photos/', { exact: true }).waitFor();
    await page.getByRole('button', { name: 'Sign out' }).click();
    await signIn(page, { id, secret });
    await page.getByRole('link', { name: 'photos' }).waitFor();
    await page.goto(`${fixture.url}#/people`);
    await page.getByRole('heading', { name: 'Buckets' }).waitFor();
    expect(await page.getByRole('button', { name: 'Create user' }).count()).toBe(0);
  });

  test('a sign-in link works while the console is already loaded, and is removed from the URL', async () => {
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    const response = await fetch(`${fixture.cluster.nodes[0]?.adminUrl}/v1/sign-in-link`, { method: 'POST', headers });
    const { path: link } = (await response.json()) as { path: string };
    await page.goto(fixture.url + link.slice(1));
    await page.getByRole('link', { name: 'Users' }).waitFor();
    expect(page.url()).toBe(`${fixture.url}#/`);
    await page.goto(fixture.url + link.slice(1));
    await page.getByText('The sign-in link has expired').waitFor();
    expect(page.url()).toBe(`${fixture.url}#/`);
  });

  test('a policy is attached to a group, and then cannot be deleted', async () => {
    await page.getByRole('link', { name: 'Users' }).click();
    for (const noun of ['policy', 'group']) {
      await page.getByRole('button', { name: `Create ${noun}` }).click();
      await page.getByLabel('Name').fill('readers');
      if (noun === 'group') await page.getByRole('textbox', { name: 'Policies' }).fill('readers');
      else await page.getByLabel('Policy JSON').fill(JSON.stringify({ Statement: [READ_PHOTOS] }));
      await page.getByRole('button', { name: 'Save' }).click();
      await page.getByRole('button', { name: `Open ${noun} readers` }).waitFor();
    }
    await page.getByRole('button', { name: 'Edit ann' }).click();
    await page.getByRole('textbox', { name: 'Groups' }).fill('readers');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('photos/, group readers').waitFor();
    await page.getByRole('button', { name: 'Open policy readers' }).click();
    expect(await page.getByLabel('Policy JSON').inputValue()).toContain('s3:GetObject');
    await page.getByText('Delete this policy').click();
    await page.getByRole('button', { name: 'Delete policy' }).click();
    await page.getByText('still attached to: group readers').waitFor();
  });

  test('saving a group, a user or a policy does not undo a concurrent change', async () => {
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    const disable = (path: string): Promise<Response> =>
      fetch(`${fixture.cluster.nodes[0]?.url}/v1/${path}`, { method: 'PATCH', headers, body: '{"isDisabled":true}' });
    await page.reload();
    await page.getByRole('button', { name: 'Open group readers' }).click();
    await page.getByRole('textbox', { name: 'Policies' }).fill('readers, readonly');
    await disable('groups/readers');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('disabled, readers, readonly').waitFor();
    await page.getByRole('button', { name: 'Edit ann' }).click();
    await page.getByRole('textbox', { name: 'Groups' }).waitFor();
    await disable('users/ann');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('User ann has changed').waitFor();
    await page.reload();
    await page.getByRole('button', { name: 'Open policy readers' }).click();
    const body = JSON.stringify({ document: `${await page.getByLabel('Policy JSON').inputValue()} ` });
    await fetch(`${fixture.cluster.nodes[0]?.url}/v1/policies/readers`, { method: 'PUT', headers, body });
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('Policy readers has changed').waitFor();
  });

  test('shows the state of the declaration, and which records it manages', async () => {
    await page.reload();
    await page.getByText(/^Revision 7 was applied on .*, with 1 conflict/).waitFor();
    await page.getByText(/^Conflict in user broken: .*missing/).waitFor();
    for (const name of ['Open group staff', 'Edit gallery']) await page.getByRole('button', { name }).waitFor();
    const declared = page.getByRole('listitem').filter({ hasText: 'declared' }).locator('strong');
    expect(await declared.allInnerTexts()).toEqual(['gallery', 'staff']);
    expect(await findA11yViolations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Edit gallery' }).click();
    await page.getByText('The declaration manages this user').waitFor();
  });
});

describeWithBrowser('console users of an open cluster', () => {
  test('the first access key, which ends the anonymous session, stays visible until it is dismissed', async () => {
    const fixture = await ConsoleFixture.start(1, [], {});
    try {
      const page = await fixture.open();
      await page.getByRole('link', { name: 'Users' }).click();
      await page.getByText('The first access key enables authentication permanently').waitFor();
      await page.getByRole('button', { name: 'Create user' }).click();
      await page.getByLabel('User name').fill('ann');
      await page.getByLabel('Admin: full access').check();
      await page.getByRole('button', { name: 'Create user and access key' }).click();
      const dialog = page.getByRole('dialog', { name: 'New access key' });
      await dialog.waitFor();
      // The node takes up to five seconds to notice. Its first 401 replaces the page behind the dialog.
      for (let i = 0; (await page.locator('main.sign-in').count()) === 0; i++) {
        await page.evaluate(`location.hash = '#/${i % 2 === 0 ? 'files' : 'people'}'`);
        await page.waitForTimeout(500);
      }
      const id = await dialog.getByRole('textbox', { name: 'Access key' }).inputValue();
      const secret = await dialog.getByRole('textbox', { name: 'Secret key' }).inputValue();
      await dialog.getByRole('button', { name: 'Close' }).click();
      await dialog.waitFor({ state: 'detached' });
      await signIn(page, { id, secret });
      await page.getByRole('link', { name: 'Users' }).waitFor();
    } finally {
      await fixture.stop();
    }
  });
});
