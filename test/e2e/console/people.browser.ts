/** Several people at one browser: each sees what is theirs. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import { BROWSER, ConsoleFixture, createBucket, ROOT, signIn } from './console-fixture.ts';

const withBrowser = BROWSER === null ? describe.skip : describe;

withBrowser('people at one browser', () => {
  let fixture: ConsoleFixture;
  let page: Page;

  beforeAll(async () => {
    fixture = await ConsoleFixture.start(1);
    page = await fixture.signedIn();
  });

  afterAll(() => fixture.stop());

  test('a user gets a grant for a bucket by its name, and lands on Files after the owner', async () => {
    await createBucket(page, 'photos');
    await page.getByRole('link', { name: 'People' }).click();
    await page.getByRole('button', { name: 'New user' }).click();
    await page.locator('dialog input:focus').waitFor();
    await page.keyboard.type('ann');
    expect(await page.getByLabel('Name').inputValue()).toBe('ann');
    await page.getByRole('button', { name: 'Add a grant' }).click();
    await page.getByLabel('Bucket or folder').fill('photos');
    await page.getByRole('button', { name: 'Create, with a key' }).click();
    const id = await page.getByRole('textbox', { name: 'Access key' }).inputValue();
    const secret = await page.getByRole('textbox', { name: 'Secret key' }).inputValue();
    await page.keyboard.press('Escape');
    await page.getByText('own buckets, 1 grant').waitFor();
    await page.getByRole('button', { name: 'Sign out' }).click();
    await signIn(page, { id, secret });
    await page.getByRole('link', { name: 'photos' }).waitFor();
    await page.goto(`${fixture.url}#/people`);
    await page.getByRole('heading', { name: 'Buckets' }).waitFor();
    expect(await page.getByRole('button', { name: 'New user' }).count()).toBe(0);
  });

  test('a link signs in where the console is open already, and leaves the address', async () => {
    const headers = { authorization: `Bearer ${ROOT.id}:${ROOT.secret}` };
    const made = await fetch(`${fixture.ring.nodes[0]?.adminUrl}/v1/sign-in-link`, { method: 'POST', headers });
    const { path: link } = (await made.json()) as { path: string };
    await page.goto(fixture.url + link.slice(1));
    await page.getByRole('link', { name: 'People' }).waitFor();
    expect(page.url()).toBe(`${fixture.url}#/`);
    await page.goto(fixture.url + link.slice(1));
    await page.getByText('The sign-in link has expired').waitFor();
    expect(page.url()).toBe(`${fixture.url}#/`);
  });
});
