/** The file views with slow, failing and hanging responses, and the upload and download of folders. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import { waitUntil } from '../../support/real-cluster.ts';
import { unzip } from '../../support/unzip.ts';
import {
  BROWSER_PATH,
  ConsoleFixture,
  createTextFile,
  findA11yViolations,
  ROOT_CREDENTIALS,
  signIn,
  upload,
} from './console-fixture.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const UNAVAILABLE = { status: 503, body: '<Error><Message>No quorum.</Message></Error>' };
const LISTING = /list-type=2/;
const DELETION = /\?delete$/;
const PHONE_WIDTH = 390;
const WIDTHS = [1200, PHONE_WIDTH];
const WRITE_DEADLINE_MS = 60_000;
/** The response to a slow copy or multipart completion that fails after the status line has been sent. */
const LATE_ERROR = {
  body: '<?xml version="1.0"?>\n  <Error><Code>InsufficientStorage</Code><Message>Out of space.</Message></Error>',
};

let fixture: ConsoleFixture;
let page: Page;

async function request(method: string, target: string, body: string | null = null): Promise<string> {
  const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
  return await (await fetch(`${fixture.cluster.nodes[0]?.url ?? ''}/${target}`, { method, headers, body })).text();
}

const setVersioning = (bucket: string, status: string): Promise<string> =>
  request(
    'PUT',
    `${bucket}?versioning`,
    `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
  );
const put = (...names: string[]): Promise<unknown> => Promise.all(names.map((name) => request('PUT', name, name)));
const visit = (route: string): Promise<unknown> => page.goto(`${fixture.url}#/${route}`);
const button = (name: string, scope: Page | Locator = page): Locator =>
  scope.getByRole('button', { name, exact: true });
const row = (name: string): Locator => page.getByRole('row', { name });
const select = (name: string): Promise<void> => row(name).getByRole('gridcell').first().click();
const dialog = (): Locator => page.getByRole('dialog');

/** Delays the matching requests until `release` is called. */
async function hold(url: RegExp): Promise<{ arrived: Promise<unknown>; release: () => void }> {
  const [arrived, released] = [Promise.withResolvers<undefined>(), Promise.withResolvers<undefined>()];
  await page.route(url, async (route) => {
    arrived.resolve(undefined);
    await released.promise;
    await route.continue();
  });
  return { arrived: arrived.promise, release: () => released.resolve(undefined) };
}

/** Lets the node apply the next matching request, but withholds its response. */
function dropResponse(url: RegExp): Promise<unknown> {
  return new Promise((resolve) => void page.route(url, (route) => route.fetch().then(resolve), { times: 1 }));
}

async function pickLargeFiles(count: number): Promise<void> {
  await button('Upload').waitFor();
  await page.evaluate(`{
    const transfer = new DataTransfer();
    for (let i = 0; i < ${count}; i++) transfer.items.add(new File([new Uint8Array(2 ** 24 + 1)], i + '.bin'));
    const input = document.querySelector('[aria-label="Files to upload"]');
    input.files = transfer.files;
    input.dispatchEvent(new Event('change'));
  }`);
}

async function startRename(name: string, newName: string): Promise<void> {
  await row(name).click();
  await page.locator('summary', { hasText: 'Rename' }).click();
  await page.getByLabel('New name').fill(newName);
  await button('Rename').click();
}

describeWithBrowser.each([1, 3])('file views on %i node(s)', (nodeCount) => {
  beforeAll(async () => {
    fixture = await ConsoleFixture.start(nodeCount);
    for (const bucket of ['plain', 'versioned']) await request('PUT', bucket);
    await setVersioning('versioned', 'Enabled');
    page = await fixture.openSignedIn();
    await page.clock.install();
  });
  beforeEach(async () => {
    await page.goto('about:blank');
    await page.setViewportSize({ width: PHONE_WIDTH, height: 800 });
  });
  afterEach(() => page.unrouteAll({ behavior: 'ignoreErrors' }));
  afterAll(() => fixture.stop());

  describe.each(WIDTHS)('a view shows only its own data, at %i px', (width) => {
    const [plain, versioned] = [`plain/${width}`, `versioned/${width}`];
    beforeEach(() => page.setViewportSize({ width, height: 800 }));

    test('a slow listing shows no rows of the previous folder, and Delete hits the new one', async () => {
      await put(`${plain}/2025/jan.txt`, `${plain}/2026/jan.txt`);
      await visit(`files/${plain}/2025/`);
      await select('jan.txt');
      const listing = await hold(LISTING);
      await visit(`files/${plain}/2026/`);
      await listing.arrived;
      expect([await page.getByRole('row').count(), await button('Delete').count()]).toEqual([0, 0]);
      listing.release();
      await select('jan.txt');
      await button('Delete').click();
      await button('Delete permanently').click();
      await page.getByText('1 object deleted.').waitFor();
      expect(await request('GET', `${plain}/2025/jan.txt`)).toBe(`${plain}/2025/jan.txt`);
      expect(await request('GET', `${plain}/2026/jan.txt`)).toContain('NoSuchKey');
    });

    test('a listing that hangs or fails says so, and recovers by itself', async () => {
      await put(`${plain}/hanging/a.txt`, `${plain}/previous/b.txt`);
      await visit(`files/${plain}/previous/`);
      await row('b.txt').waitFor();
      const listing = await hold(LISTING);
      await visit(`files/${plain}/hanging/`);
      await listing.arrived;
      await button('Upload').waitFor();
      await page.clock.fastForward(21_000);
      await page.getByText('The node did not respond in time.').waitFor();
      await page.route(LISTING, (route) => route.fulfill(UNAVAILABLE));
      await page.clock.fastForward(5_000);
      await page.getByText('No quorum.').waitFor();
      expect([await page.getByRole('row').count(), await page.getByText('No objects.').count()]).toEqual([0, 0]);
      await page.unrouteAll({ behavior: 'ignoreErrors' });
      await page.clock.fastForward(5_000);
      await row('a.txt').waitFor();
    });

    test('Back discards the rewind dialog of a folder', async () => {
      await put(`${versioned}/rewound/a.txt`);
      await visit(`files/${versioned}/`);
      await row('rewound').click();
      await button('Rewind').click();
      await dialog().getByText(`Rewind ${versioned}/rewound/`).waitFor();
      await page.goBack();
      await row('rewound').waitFor();
      expect(await dialog().count()).toBe(0);
    });

    test('the details panel shows a failed restore above itself, and then the restored version', async () => {
      for (const text of ['1', 'second']) await request('PUT', `${versioned}/restored/a.txt`, text);
      await visit(`files/${versioned}/restored/`);
      await row('a.txt').click();
      await page.locator('pre').getByText('second').waitFor();
      await page.getByText('Versions', { exact: true }).click();
      await page.route(/\?versioning$/, (route) => route.fulfill(UNAVAILABLE), { times: 1 });
      await button('Restore').click();
      const error = dialog().getByRole('alert').filter({ hasText: 'No quorum.' });
      await error.waitFor();
      await button('Restore').click();
      await page.getByText('(1 byte)').waitFor();
      expect([await page.locator('pre').innerText(), await error.count()]).toEqual(['1', 0]);
    });
  });

  describe.each(WIDTHS)('every change has one path, at %i px', (width) => {
    const [plain, versioned] = [`plain/${width}`, `versioned/${width}`];
    beforeEach(() => page.setViewportSize({ width, height: 800 }));

    test('a delete whose response hangs ends with an unknown outcome, and the listing reloads', async () => {
      await put(`${plain}/unknown/a.txt`, `${plain}/unknown/b.txt`);
      await visit(`files/${plain}/unknown/`);
      await select('a.txt');
      const applied = dropResponse(DELETION);
      await button('Delete').click();
      await button('Delete permanently').click();
      await applied;
      await page.clock.fastForward(WRITE_DEADLINE_MS);
      await dialog().getByText('The outcome is unknown').waitFor();
      await page.getByText('1 item', { exact: true }).waitFor();
      // A node that resumes may serve the reload before it applies the write.
      await request('DELETE', `${plain}/unknown/b.txt`);
      await page.clock.fastForward(5_000);
      await page.getByText('No objects.').waitFor({ timeout: 10_000 });
    });

    test('a slow delete shows its progress and runs once, so that Undo restores the object', async () => {
      await put(`${versioned}/twice/a.txt`);
      await visit(`files/${versioned}/twice/`);
      await select('a.txt');
      const deletion = await hold(DELETION);
      await button('Delete').dblclick();
      await deletion.arrived;
      await page.getByRole('grid').press('Delete');
      await page.getByRole('progressbar', { name: 'Applying a change' }).waitFor();
      deletion.release();
      await button('Undo').waitFor();
      await button('Undo').dblclick();
      await row('a.txt').waitFor();
      expect(await request('GET', `versioned?versions&prefix=${width}/twice/`)).not.toContain('DeleteMarker');
    });

    test('a delete reports an outage and a refused object, even after its dialog has closed', async () => {
      await put(`${plain}/guarded/kept.txt`, `${plain}/guarded/other.txt`);
      await visit(`files/${plain}/`);
      await select('guarded');
      await button('Delete').click();
      await page.route(DELETION, (route) => route.fulfill(UNAVAILABLE), { times: 1 });
      await button('Delete permanently').click();
      await dialog().getByText('No quorum.').waitFor();
      const refusal = '<Error><Key>guarded/kept.txt</Key><Message>Access Denied</Message></Error>';
      await page.route(DELETION, async (route) => {
        await button('Close', dialog()).click();
        await dialog().waitFor({ state: 'detached' });
        await route.fulfill({ body: `<DeleteResult>${refusal}</DeleteResult>` });
      });
      await button('Delete permanently').click();
      expect(await page.getByRole('alert').filter({ hasText: 'refused' }).innerText()).toBe(
        '1 of 2 were refused. guarded/kept.txt: Access Denied.',
      );
    });

    test('Restore notices that the object was written and deleted again', async () => {
      const writeAndDelete = (name: string): Promise<string> => put(name).then(() => request('DELETE', name));
      await Promise.all([`${versioned}/trash/a.txt`, `${versioned}/trash/b.txt`].map(writeAndDelete));
      await visit(`deleted/${versioned}/trash/`);
      await page.getByLabel('Filter by prefix').fill('a');
      await page.getByText('1 deleted object', { exact: true }).waitFor();
      await button('Select all').click();
      await writeAndDelete(`${versioned}/trash/a.txt`);
      await button('Restore').click();
      expect(await page.getByRole('alert').innerText()).toContain('Nothing was restored');
    });
  });

  if (nodeCount > 1) return;

  test('a delete keeps what another client wrote after the user asked, and says so', async () => {
    await put('plain/raced/top', 'plain/raced/d/old', 'plain/raced/d/changed', 'plain/raced/gone');
    await visit('files/plain/raced/');
    await button('Select all').click();
    await button('Delete').click();
    await dialog().waitFor();
    for (const name of ['top', 'd/new', 'd/changed']) await request('PUT', `plain/raced/${name}`, 'unseen');
    await request('DELETE', 'plain/raced/gone');
    await button('Delete permanently').click();
    expect(await page.getByText(/objects? deleted/).innerText()).toMatch(
      / deleted. New or changed objects were kept: raced.d.changed, raced.d.new, raced.top.$/,
    );
    for (const name of ['top', 'd/new', 'd/changed'])
      expect(await request('GET', `plain/raced/${name}`)).toBe('unseen');
    expect(await request('GET', 'plain/raced/d/old')).toContain('NoSuchKey');
    await page.getByText('2 items').waitFor();
  });

  test('a delete of an upload from this page keeps what another client wrote over it', async () => {
    await visit('files/plain/own/');
    await button('Upload').waitFor();
    await upload(page, [createTextFile('a.txt', 'mine'), createTextFile('b.txt', 'mine')]);
    await request('PUT', 'plain/own/b.txt', 'ours');
    await button('Select all').click();
    await button('Delete').click();
    await button('Delete permanently').click();
    expect(await page.getByText(/objects? deleted/).innerText()).toMatch(/^1 object deleted.* kept: own.b.txt.$/);
  });

  test('a user who may not read objects can delete them, except those that another client changed', async () => {
    const key = { id: 'cleaner-key', secret: 'cleaner-secret' };
    const grants = [{ resource: 'plain/', permissions: ['list', 'delete'] }];
    await request('PUT', 'v1/users/cleaner', JSON.stringify({ grants }));
    await request('POST', 'v1/users/cleaner/keys', JSON.stringify({ accessKey: key.id, secretKey: key.secret }));
    await put('plain/blind/a.txt', 'plain/blind/b.txt');
    const other = await fixture.openSignedIn({}, key);
    await other.goto(`${fixture.url}#/files/plain/blind/`);
    await button('Select all', other).click();
    await request('PUT', 'plain/blind/b.txt', 'unseen');
    await button('Delete', other).click();
    await other.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    expect(await other.getByText(/objects? deleted/).innerText()).toMatch(/^1 object deleted.* kept: blind.b.txt.$/);
    await other.context().close();
  });

  test('a user who may not read objects keeps an overwrite of their upload that has the same size', async () => {
    const key = { id: 'dropper-key', secret: 'dropper-secret' };
    const grants = [{ resource: 'plain/', permissions: ['list', 'write', 'delete'] }];
    await request('PUT', 'v1/users/dropper', JSON.stringify({ grants }));
    await request('POST', 'v1/users/dropper/keys', JSON.stringify({ accessKey: key.id, secretKey: key.secret }));
    const other = await fixture.openSignedIn({}, key);
    await other.goto(`${fixture.url}#/files/plain/drop/`);
    await button('Upload', other).waitFor();
    await upload(other, [createTextFile('a.txt', 'mine'), createTextFile('b.txt', 'mine')]);
    await request('PUT', 'plain/drop/b.txt', 'ours');
    await button('Select all', other).click();
    await button('Delete', other).click();
    await other.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    expect(await other.getByText(/objects? deleted/).innerText()).toMatch(/^1 object deleted.* kept: drop.b.txt.$/);
    expect(await request('GET', 'plain/drop/b.txt')).toBe('ours');
    await other.context().close();
  });

  test('an object that another client has already deleted is not reported as kept', async () => {
    await put('versioned/gone/a.txt', 'versioned/gone/b.txt');
    await visit('files/versioned/gone/');
    await page.getByText('2 items').waitFor();
    await button('Select all').click();
    await request('DELETE', 'versioned/gone/a.txt');
    await button('Delete').click();
    expect(await page.getByText(/objects? deleted/).innerText()).not.toContain('kept');
  });

  test('a refused multipart upload is aborted, and starts again when it is resumed', async () => {
    const setQuota = (bytes: number): Promise<string> =>
      request('PUT', 'v1/buckets/tight/quota', JSON.stringify({ bytes, objects: null }));
    await request('PUT', 'tight');
    await setQuota(2 ** 20);
    await visit('files/tight/');
    await pickLargeFiles(1);
    await page.getByText('quota is exceeded').waitFor();
    await waitUntil(async () => !(await request('GET', 'tight?uploads')).includes('<Upload>'), 5_000, 'the abort');
    await setQuota(2 ** 25);
    await button('Resume 0.bin').click();
    await page.getByText('1 file uploaded').waitFor();
    await button('Close').click();
  });

  test('a rename refuses an object that another client has replaced', async () => {
    await put('plain/replaced/a.txt');
    await visit('files/plain/replaced/');
    await row('a.txt').click();
    await page.locator('pre').waitFor();
    await request('PUT', 'plain/replaced/a.txt', 'unseen');
    await page.locator('summary', { hasText: 'Rename' }).click();
    await page.getByLabel('New name').fill('b.txt');
    await button('Rename').click();
    expect(await page.locator('dialog [role=alert], .toast').innerText()).toContain('has changed');
  });

  test('Escape keeps a draft that was edited with a button', async () => {
    await visit('files/plain/');
    await button('Settings').click();
    await page.locator('summary', { hasText: 'Lifecycle rules' }).click();
    await button('Add rule').first().click();
    await page.keyboard.press('Escape');
    await dialog().getByText('Escape does not close').waitFor({ timeout: 5_000 });
    await button('Close').click();
  });

  test('an upload waits longer for a larger file, and longer again after each timeout', async () => {
    await visit('files/plain/relayed/');
    await button('Upload').waitFor();
    await page.route(/\/object\//, () => undefined);
    const waitForAttempt = (): Promise<unknown> => page.waitForRequest(/\/object\//);
    const file = createTextFile('a.txt', 'x'.repeat(2e6));
    await Promise.all([waitForAttempt(), page.getByLabel('Files to upload').setInputFiles(file)]);
    let abortCount = 0;
    page.on('requestfailed', () => abortCount++);
    const countAbortsAfter = async (ms: number): Promise<number> => {
      await page.clock.fastForward(ms);
      await sleep(500);
      return abortCount;
    };
    // A relay of 20 kB/s needs 100 seconds.
    expect(await countAbortsAfter(110_000)).toBe(0);
    await Promise.all([waitForAttempt(), page.clock.fastForward(110_000)]);
    expect(await countAbortsAfter(220_000)).toBe(1);
    await button('Cancel relayed/a.txt').click();
  });

  test('a stray click or key keeps the draft, and a rename explains what it refuses', async () => {
    await put('plain/renamed/a.txt', 'plain/renamed/b.txt');
    await visit('files/plain/renamed/');
    await button('Create folder').click();
    await page.getByLabel('Folder name').fill('draft');
    await page.mouse.click(2, 2);
    // Chromium lets a page cancel only the first of two consecutive close requests.
    for (let i = 0; i < 3; i++) await page.keyboard.press('Escape');
    await dialog().getByText('Escape does not close').waitFor();
    expect(await page.getByLabel('Folder name').inputValue()).toBe('draft');
    await button('Close').click();
    await row('a.txt').click();
    await page.locator('summary', { hasText: 'Rename' }).click();
    for (const [name, message] of Object.entries({ 'sub/': 'end with a slash', 'b.txt': '“b.txt” already exists.' })) {
      await page.getByLabel('New name').fill(name);
      await button('Rename').click();
      await dialog().getByText(message).waitFor();
    }
  });

  test.each([
    ['fails after status 200', LATE_ERROR, 'Out of space.'],
    ['is cut short by a proxy', { body: '<?xml version="1.0"?>\n  ' }, 'connect to the node. The outcome is unknown'],
    ['times out in a proxy', { status: 504 }, 'did not respond in time. The outcome is unknown'],
  ])('a rename keeps the original if its copy %s', async (_, response, message) => {
    await put('plain/late/a.txt');
    await page.route(/\/object\//, (route) =>
      route.request().method() === 'PUT' ? route.fulfill(response) : route.fallback(),
    );
    await visit('files/plain/late/');
    await startRename('a.txt', 'b.txt');
    expect(await page.locator('dialog [role=alert], .toast').innerText()).toContain(message);
    expect(await request('GET', 'plain/late/a.txt')).toBe('plain/late/a.txt');
  });

  test('a large upload needs no read permission, and is not done if it fails after status 200', async () => {
    await page.route(/\/object\/[^?]*$/, (route) => route.fulfill({ status: 403 }));
    await page.route(/partNumber=/, (route) => route.fulfill({ headers: { etag: '"1"' } }));
    await page.route(/\?uploadId=/, (route) => route.fulfill(LATE_ERROR));
    await visit('files/plain/late-upload/');
    await pickLargeFiles(1);
    expect(await page.getByText(/Out of space|Access denied|1 file uploaded/).innerText()).toBe('Out of space.');
  });

  test('large uploads leave connections for the rest of the page', async () => {
    let partCount = 0;
    await page.route(/partNumber=/, () => void partCount++);
    await visit('files/plain/crowded/');
    await pickLargeFiles(3);
    await waitUntil(() => Promise.resolve(partCount >= 4), 30_000, 'four parts');
    expect(await page.locator('.tray').getByText('Waiting').count()).toBe(1);
  });

  test('an upload that hangs is retried, and says that it may have met its own first attempt', async () => {
    await visit('files/plain/stalled/');
    await button('Upload').waitFor();
    const held = await hold(/\/object\//);
    await page.getByLabel('Files to upload').setInputFiles(createTextFile('a.txt', 'stalled'));
    await held.arrived;
    await put('plain/stalled/a.txt');
    await page.clock.fastForward(WRITE_DEADLINE_MS);
    await page.getByText('did not respond in time. Retrying').waitFor();
    held.release();
    await page.getByText('possibly from an earlier attempt').waitFor();
  });

  test('a delete of many batches outlasts the deadline of one, and can be undone if it stops halfway', async () => {
    const keys = Array.from({ length: 3001 }, (_, i) => `<Contents><Key>many/${i}</Key></Contents>`);
    await put('versioned/many/a.txt');
    await visit('files/versioned/');
    await select('many');
    await page.route(/prefix=many/, (route) => route.fulfill({ body: `<List>${keys.join('')}</List>` }));
    const marker = '<Deleted><Key>many/0</Key><DeleteMarkerVersionId>1</DeleteMarkerVersionId></Deleted>';
    let batchCount = 0;
    await page.route(DELETION, async (route) => {
      if (++batchCount > 3) return await route.fulfill(UNAVAILABLE);
      await page.clock.fastForward(WRITE_DEADLINE_MS / 2);
      await route.fulfill({ body: `<DeleteResult>${marker}</DeleteResult>` });
    });
    await button('Delete').click();
    await page.getByText('No quorum.').waitFor();
    await page.getByText('3 objects deleted.').waitFor();
    // A failed Undo can be repeated.
    await Promise.all([page.waitForResponse(DELETION), button('Undo').click()]);
    await page.unroute(DELETION);
    await Promise.all([page.waitForResponse(DELETION), button('Undo').click()]);
  });

  test('a delete counts and restores keys that XML cannot represent', async () => {
    await put('versioned/odd/a%01%25', 'versioned/odd/b%EF%BF%BF', 'versioned/odd/c%0D%26%2365;');
    await visit('files/versioned/odd/');
    await button('Select all').click();
    await button('Delete').click();
    expect(await page.getByText(/\d objects? deleted/).innerText()).toBe('3 objects deleted.');
    await button('Undo').click();
    await page.getByText('3 items').waitFor();
  });

  test('a slow change updates the view that the user has returned to', async () => {
    await put('versioned/returned/a.txt');
    await visit('files/versioned/returned/');
    await select('a.txt');
    const deletion = await hold(DELETION);
    await button('Delete').click();
    await deletion.arrived;
    await visit('files/versioned/');
    await row('returned').click();
    await row('a.txt').waitFor();
    deletion.release();
    await page.getByText('No objects.').waitFor();
  });

  test('a slow change does not close a later dialog', async () => {
    await put('plain/later/a.txt', 'plain/later/b.txt');
    await visit('files/plain/later/');
    const deletion = await hold(DELETION);
    await startRename('a.txt', 'c.txt');
    await deletion.arrived;
    await button('Close').click();
    await row('b.txt').click();
    deletion.release();
    await row('c.txt').waitFor();
    expect(await page.getByRole('dialog', { name: 'b.txt' }).count()).toBe(1);
  });

  test('a rewind that Back interrupts says so', async () => {
    await visit('files/versioned/');
    await visit('files/versioned/interrupted/');
    const released = Promise.withResolvers<void>();
    await page.route(/\/rewind$/, async (route) => {
      const { dryRun } = route.request().postDataJSON() as { dryRun: boolean };
      if (!dryRun) await released.promise;
      const keys = [{ key: 'interrupted/a', outcome: 'restored' }];
      await route.fulfill({ json: { keys, unchanged: 0, cursor: dryRun ? null : 'next' } });
    });
    await button('Rewind').click();
    await page.getByRole('textbox', { name: 'Time' }).fill('2020-01-01T00:00:01');
    await button('Preview changes').click();
    await button('Rewind', dialog()).click();
    await page.getByText('To undo this').waitFor();
    await page.goBack();
    await dialog().waitFor({ state: 'detached' });
    released.resolve();
    await page.getByText(/The rewind of versioned\/interrupted\/ stopped.*To undo/).waitFor();
  });

  test('offers no share link for an unreadable object', async () => {
    await put('plain/unreadable/a.txt');
    await page.route(/\/object\//, (route) => route.fulfill({ status: 403 }));
    await visit('files/plain/unreadable/');
    await row('a.txt').click();
    await dialog().getByText('Access denied.').first().waitFor();
    expect(await page.getByText('Share with').count()).toBe(0);
  });

  test('opens the settings of the bucket, and calls no delete permanent while versioning is suspended', async () => {
    await request('PUT', 'suspended');
    await setVersioning('suspended', 'Suspended');
    await put('suspended/a.txt');
    await visit('files/suspended');
    await button('Settings').click();
    await page.getByLabel('Enable versioning').waitFor();
    await page.keyboard.press('Escape');
    await select('a.txt');
    await button('Delete').click();
    expect(await dialog().innerText()).toContain('Earlier versions are kept');
    expect(await button('Delete permanently').count()).toBe(0);
  });

  test('uploads a folder to a mistyped address, skips and overwrites all, and downloads one archive', async () => {
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-console-'));
    const names = Array.from({ length: 12 }, (_, i) => `trip/day/${i}.txt`);
    await mkdir(path.join(directory, 'trip/day'), { recursive: true });
    const uploadFolder = async (text: string): Promise<void> => {
      for (const name of names) await writeFile(path.join(directory, name), text);
      await page.getByLabel('Folder to upload').setInputFiles(path.join(directory, 'trip'));
    };
    await visit('files/plain/100%');
    await uploadFolder('first');
    await page.getByText('12 files uploaded').waitFor();
    await button('Close').click();
    await uploadFolder('second');
    await button('Skip all').waitFor();
    await button('Skip all').click();
    await page.getByText('0 files uploaded, 12 skipped').waitFor();
    await button('Close').click();
    expect(await request('GET', 'plain/100%25/trip/day/11.txt')).toBe('first');
    await uploadFolder('third');
    await button('Overwrite all').click();
    await page.getByText('12 files uploaded').waitFor();
    await rm(directory, { recursive: true });

    await button('Select all').click();
    expect(await findA11yViolations(page)).toEqual([]);
    await page.route(/dryRun/, (route) => route.fulfill(UNAVAILABLE), { times: 1 });
    await button('Download').click();
    await page.getByText('No quorum.').waitFor();
    const [download] = await Promise.all([page.waitForEvent('download'), button('Download').click()]);
    expect(download.suggestedFilename()).toBe('trip.zip');
    const files = await unzip(await readFile(await download.path()));
    expect(files).toEqual(Object.fromEntries(names.map((name) => [name, 'third'])));
  });

  test('downloads a selection whose names do not fit in a URL, and whose check is slow', async () => {
    const names = Array.from({ length: 40 }, (_, i) => `${i}${'x'.repeat(240)}`);
    await put('plain/long/-omitted', ...names.map((name) => `plain/long/${name}`));
    await visit('files/plain/long/');
    await button('Select all').click();
    await select('-omitted');
    // The check of a large folder takes longer than other reads may.
    await page.route(/dryRun/, (route) => page.clock.fastForward(WRITE_DEADLINE_MS).then(() => route.continue()));
    const [download] = await Promise.all([page.waitForEvent('download'), button('Download').click()]);
    expect(Object.keys(await unzip(await readFile(await download.path()))).sort()).toEqual(names.sort());
    expect(await page.locator('.toast').allInnerTexts()).toEqual([expect.stringContaining('added since')]);
  });

  test('a file that changed on disk fails with that reason', async () => {
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-console-'));
    const file = path.join(directory, 'a.txt');
    await put('plain/changed/a.txt');
    await writeFile(file, 'first');
    await visit('files/plain/changed/');
    await page.getByLabel('Files to upload').setInputFiles(file);
    await button('Overwrite').waitFor();
    await rm(directory, { recursive: true });
    await button('Overwrite').click();
    expect(await page.locator('.tray .bad').innerText()).toContain('The file was changed or removed');
    await button('Cancel changed/a.txt').click();
  });

  test('a session that ends during an upload says so, and the upload continues after signing in', async () => {
    await visit('files/plain/expired/');
    await button('Upload').waitFor();
    await page.context().clearCookies();
    await page.getByLabel('Files to upload').setInputFiles(createTextFile('a.txt', 'resumed'));
    await page.getByText('Your session has ended.').waitFor();
    await signIn(page, { ...ROOT_CREDENTIALS, id: `${ROOT_CREDENTIALS.id} ` });
    await page.getByText('1 file uploaded').waitFor();
    expect(await request('GET', 'plain/expired/a.txt')).toBe('resumed');
  });

  test('the page recovers from an outage at loading, and asks before a sign-out cancels uploads', async () => {
    await page.route(/\/session$/, (route) => route.fulfill(UNAVAILABLE), { times: 1 });
    await visit('files/plain/canceled/');
    await page.getByText('The console is unavailable').waitFor();
    await page.clock.fastForward(5_000);
    const held = await hold(/\/object\//);
    await page.getByLabel('Files to upload').setInputFiles(createTextFile('a.txt', 'canceled'));
    await held.arrived;
    await button('Sign out').click();
    await button('Cancel uploads and sign out').click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    expect(await page.getByRole('alert').count()).toBe(0);
  });
});
