/** What people do with the console, in a real browser, against a real ring. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdir, mkdtemp, open, readFile, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import type { CapacityView } from '../../../src/node/status/node-service.ts';
import { barriers, BROWSER, ConsoleFixture, createBucket, ROOT, signIn, textFile, upload } from './console-fixture.ts';
import { playing, recordedFilm, secondOfSound } from './media.ts';

const withBrowser = BROWSER === null ? describe.skip : describe;
if (BROWSER === null) console.warn('skipped: there is no Chromium here');

/** Milliseconds for 1 GiB: it takes about 50 s of CPU time in all, and others may want the cores too. */
const LARGE_FILE_MS = 240_000;

/** 1 GiB, of which each MiB says which one it is. */
async function writeLargeFile(file: string): Promise<void> {
  const handle = await open(file, 'w');
  await handle.truncate(2 ** 30);
  for (let i = 0; i < 1024; i++) await handle.write(`MiB ${i}`, i * 2 ** 20);
  await handle.close();
}

async function sha256Of(bytes: AsyncIterable<Uint8Array>): Promise<string> {
  const digest = createHash('sha256');
  for await (const piece of bytes) digest.update(piece);
  return digest.digest('hex');
}

withBrowser('the console', () => {
  let fixture: ConsoleFixture;

  beforeAll(async () => {
    fixture = await ConsoleFixture.start(3);
  });

  afterAll(() => fixture.stop());

  const nameOf = (page: Page, text: string): ReturnType<Page['locator']> => page.getByRole('grid').getByText(text);

  test('asks for a key, says when it is wrong, and forgets it after signing out', async () => {
    const page = await fixture.open();
    await signIn(page, { id: ROOT.id, secret: 'wrong' });
    await page.getByText('Invalid access key or secret key.').waitFor();
    await signIn(page, ROOT);
    await page.getByRole('heading', { name: 'Buckets' }).waitFor();
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await page.context().close();
  });

  test('signs in by a link, once', async () => {
    const headers = { authorization: `Bearer ${ROOT.id}:${ROOT.secret}` };
    const made = await fetch(`${fixture.ring.nodes[0]?.adminUrl}/v1/sign-in-link`, { method: 'POST', headers });
    const { path: link } = (await made.json()) as { path: string };
    const [first, second] = [await fixture.open(), await fixture.open()];
    const open = async (page: Page): Promise<void> => {
      await page.goto('about:blank');
      await page.goto(fixture.url + link.slice(1));
    };
    await open(first);
    await first.getByRole('heading', { name: 'Buckets' }).waitFor();
    expect(first.url()).toBe(`${fixture.url}#/`);
    await open(second);
    await second.getByText('The sign-in link has expired').waitFor();
    await second.getByLabel('Access key').waitFor();
    await Promise.all([first, second].map((page) => page.context().close()));
  });

  test('uploads, shows, downloads, tags and shares a file', async () => {
    const page = await fixture.signedIn();
    await createBucket(page, 'letters');
    await upload(page, [textFile('a & b.txt', 'hello, ring'), textFile('ä.txt', 'other')]);
    await nameOf(page, 'a & b.txt').click();
    await page.locator('pre').getByText('hello, ring').waitFor();
    const downloading = page.waitForEvent('download');
    await page.getByRole('link', { name: 'Download' }).first().click();
    expect(await readFile(await (await downloading).path(), 'utf8')).toBe('hello, ring');

    await page.getByText('Tags', { exact: true }).click();
    await page.getByLabel('Tag', { exact: true }).fill('state');
    await page.getByLabel('Value').fill('sent');
    await page.getByRole('button', { name: 'Add' }).click();
    await page.getByText('state: sent').waitFor();

    await page.getByText('Share by a link').click();
    await page.getByRole('button', { name: 'Make a link' }).click();
    const url = await page.getByRole('textbox', { name: 'Link' }).inputValue();
    expect(await (await fetch(url)).text()).toBe('hello, ring');
    await page.context().close();
  });

  test('opens, shares and deletes a key with ".." without touching the bucket that it points to', async () => {
    const page = await fixture.signedIn();
    await createBucket(page, 'payroll');
    await upload(page, [textFile('pay.txt', 'confidential')]);
    await createBucket(page, 'inbox');
    const put = { headers: { 'x-console': '1', 'content-type': 'text/plain' }, data: 'planted' };
    expect((await page.request.put(`${fixture.url}gateway/inbox/..%2Fpayroll%2Fpay.txt`, put)).status()).toBe(200);
    await page.goto(`${fixture.url}#/files/inbox/../payroll/`);
    await nameOf(page, 'pay.txt').click();
    await page.locator('pre').getByText('planted').waitFor();
    await page.getByText('Share by a link').click();
    await page.getByRole('button', { name: 'Make a link' }).click();
    expect(await (await fetch(await page.getByRole('textbox', { name: 'Link' }).inputValue())).text()).toBe('planted');
    await page.keyboard.press('Escape');
    await page.getByRole('grid').focus();
    await page.keyboard.press('Control+a');
    await page.keyboard.press('Delete');
    await page.getByText('1 file deleted.').waitFor();
    expect(await (await page.request.get(`${fixture.url}gateway/payroll/pay.txt`)).text()).toBe('confidential');
    await page.context().close();
  });

  test('does not take its own host name for a bucket', async () => {
    const page = await fixture.open();
    await page.goto(fixture.url.replace('localhost', 'console.s3.localhost'));
    await signIn(page, ROOT);
    await createBucket(page, 'hosted');
    await upload(page, [textFile('a.txt', '1')]);
    await nameOf(page, 'a.txt').click();
    await page.getByText('Share by a link').click();
    await page.getByRole('button', { name: 'Make a link' }).click();
    expect(await page.getByRole('textbox', { name: 'Link' }).inputValue()).toMatch(/\/\/s3.localhost:\d+\/hosted\//);
    await page.context().close();
  });

  test('deletes and brings back, and asks before it replaces', async () => {
    const page = await fixture.signedIn();
    await createBucket(page, 'drafts');
    await upload(page, [textFile('one.txt', '1'), textFile('two.txt', '2')]);
    await page.getByRole('grid').focus();
    await page.keyboard.press('Control+a');
    await page.keyboard.press('Delete');
    await page.getByText('2 files deleted.').waitFor();
    expect(await nameOf(page, 'one.txt').count()).toBe(0);
    await page.getByRole('button', { name: 'Undo' }).click();
    await nameOf(page, 'one.txt').waitFor();

    await page.getByLabel('Files to upload').setInputFiles([textFile('one.txt', 'new')]);
    await page.getByText('There is a file of this name.').waitFor();
    await page.getByRole('button', { name: 'Replace' }).click();
    await page.getByText('1 file uploaded').waitFor();
    await nameOf(page, 'one.txt').click();
    await page.locator('pre').getByText('new').waitFor();
    await page.getByText('Versions', { exact: true }).click();
    await page.getByRole('button', { name: 'Bring back' }).first().click();
    await page.getByText('Brought back.').waitFor();
    await page.context().close();
  });

  test('shows a file that came while its folder was still being listed', async () => {
    const page = await fixture.signedIn();
    await createBucket(page, 'late');
    const uploaded = Promise.withResolvers<undefined>();
    await page.route('**/gateway/late?list-type=2*', async (route) => {
      const response = await route.fetch();
      await uploaded.promise;
      await route.fulfill({ response });
    });
    await page.reload();
    await upload(page, [textFile('late.txt', '1')]);
    uploaded.resolve(undefined);
    await page.getByText('1 entry').waitFor();
    await nameOf(page, 'late.txt').waitFor();
    await page.context().close();
  });

  test('takes files and folders that are dropped, with what is in them', async () => {
    const page = await fixture.signedIn();
    await createBucket(page, 'dropped');
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-console-'));
    await mkdir(path.join(directory, 'trip/day 1'), { recursive: true });
    await writeFile(path.join(directory, 'note.txt'), 'a file');
    await writeFile(path.join(directory, 'trip/plan.txt'), 'in a folder');
    await writeFile(path.join(directory, 'trip/day 1/sea.txt'), 'in a folder of it');
    const files = ['note.txt', 'trip'].map((name) => path.join(directory, name));
    const browser = await page.context().newCDPSession(page);
    for (const type of ['dragEnter', 'dragOver', 'drop'] as const)
      await browser.send('Input.dispatchDragEvent', {
        type,
        x: 600,
        y: 400,
        data: { items: [], files, dragOperationsMask: 1 },
      });
    await page.getByText('3 files uploaded').waitFor();
    await page.getByRole('button', { name: 'Close' }).click();
    await nameOf(page, 'note.txt').waitFor();
    await nameOf(page, 'trip').click();
    await nameOf(page, 'plan.txt').waitFor();
    await nameOf(page, 'day 1').click();
    await nameOf(page, 'sea.txt').click();
    await page.locator('pre').getByText('in a folder of it').waitFor();
    await rm(directory, { recursive: true });
    await page.context().close();
  });

  test('plays sound and film', async () => {
    const page = await fixture.signedIn();
    await createBucket(page, 'media');
    await upload(page, [
      { name: 'tone.wav', mimeType: 'audio/wav', buffer: secondOfSound() },
      { name: 'film.webm', mimeType: 'video/webm', buffer: await recordedFilm(page) },
    ]);
    const played = async (name: string, element: 'audio' | 'video'): Promise<unknown> => {
      await nameOf(page, name).click();
      await page.locator(element).waitFor();
      const state = await page.evaluate(playing(element));
      await page.keyboard.press('Escape');
      return state;
    };
    expect(await played('tone.wav', 'audio')).toEqual({ seconds: 1, width: 0 });
    expect(await played('film.webm', 'video')).toMatchObject({ width: 64 });
    await page.context().close();
  });

  test(
    'uploads 1 GiB though its node is killed on the way, and no byte is wrong',
    async () => {
      const page = await fixture.signedIn();
      await createBucket(page, 'films');
      const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-console-'));
      const file = path.join(directory, 'film.bin');
      await writeLargeFile(file);
      const [node, other] = fixture.ring.nodes;
      if (node === undefined || other === undefined) throw new Error('no node');
      let partCount = 0;
      const isUnderWay = new Promise<void>((resolve) => {
        page.on('response', (response) => {
          if (response.url().includes('partNumber=') && ++partCount === 10) resolve();
        });
      });
      await page.getByLabel('Files to upload').setInputFiles(file);
      await isUnderWay;
      node.kill('SIGKILL');
      await node.exited;
      await page.getByText('Trying again').waitFor();
      fixture.startNode(node);
      await page.getByText('1 file uploaded').waitFor({ timeout: LARGE_FILE_MS });
      const headers = { authorization: `Bearer ${ROOT.id}:${ROOT.secret}` };
      const stored = await fetch(other.objectUrl('films/film.bin'), { headers });
      if (stored.body === null) throw new Error('no body');
      expect(await sha256Of(stored.body)).toBe(await sha256Of(createReadStream(file)));
      await rm(directory, { recursive: true });
      await page.context().close();
    },
    2 * LARGE_FILE_MS,
  );

  test('scrolls a hundred thousand files', async () => {
    const page = await fixture.signedIn();
    await createBucket(page, 'many');
    await page.route('**/gateway/many?list-type=2*', async (route) => {
      const from = Number(new URL(route.request().url()).searchParams.get('continuation-token') ?? 0);
      const files = Array.from(
        { length: 1000 },
        (_, i) => `<Contents><Key>file-${String(from + i).padStart(6, '0')}</Key><Size>1</Size></Contents>`,
      );
      const next = from + 1000 < 100_000 ? `<NextContinuationToken>${from + 1000}</NextContinuationToken>` : '';
      await route.fulfill({ contentType: 'application/xml', body: `<R>${files.join('')}${next}</R>` });
    });
    await page.reload();
    await page.getByText('100,000 entries').waitFor({ timeout: 60_000 });
    await page.getByRole('grid').focus();
    await page.keyboard.press('End');
    await nameOf(page, 'file-099999').waitFor();
    expect(await page.getByRole('row').count()).toBeLessThan(60);
    await page.context().close();
  });

  test('makes users, shows their secret once, and shows them only what is theirs', async () => {
    const page = await fixture.signedIn();
    await page.getByRole('link', { name: 'People' }).click();
    await page.getByRole('button', { name: 'New user' }).click();
    await page.getByLabel('Name').fill('ann');
    await page.getByRole('button', { name: 'Create, with a key' }).click();
    const id = await page.getByRole('textbox', { name: 'Access key' }).inputValue();
    const secret = await page.getByRole('textbox', { name: 'Secret key' }).inputValue();
    await page.keyboard.press('Escape');
    await page.getByText(id).waitFor();
    expect(await page.content()).not.toContain(secret);

    const own = await fixture.signedIn({}, { id, secret });
    await own.getByText('There is no bucket yet.').waitFor();
    expect(await own.getByRole('navigation', { name: 'Console' }).innerText()).toBe('Files');
    await Promise.all([page, own].map((one) => one.context().close()));
  });

  test('says at once that a node is gone, and that it is back', async () => {
    const page = await fixture.signedIn();
    await page.getByRole('link', { name: 'Ring' }).click();
    await page.getByRole('heading', { name: 'Everything is safe' }).waitFor();
    const node = fixture.ring.nodes[2];
    if (node === undefined) throw new Error('no node');
    node.kill('SIGKILL');
    await node.exited;
    await page.getByRole('heading', { name: 'Reduced redundancy' }).waitFor();
    await page.getByRole('row', { name: node.name }).getByText('down', { exact: true }).waitFor();
    await page.route('**/admin/v1/ring/preview?remove=*', async (route) => {
      const json = { refusal: null, command: null, arcs: 1, bytes: 1, receivers: [], seconds: 1, risks: [] };
      await route.fulfill({ json: { ...json, bytesPerSecond: 1 } });
    });
    await page.getByRole('button', { name: `Remove ${node.name}` }).click();
    await page.getByText('It is down, so the others make the missing copies').waitFor();
    await page.keyboard.press('Escape');
    fixture.startNode(node);
    await page.getByRole('heading', { name: 'Everything is safe' }).waitFor();
    await page.context().close();
  });

  test('adds a node by the command that it shows, and removes it, saying before what that does', async () => {
    const page = await fixture.signedIn();
    await page.getByRole('link', { name: 'Ring' }).click();
    await page.getByRole('heading', { name: 'Everything is safe' }).waitFor();
    const names = fixture.ring.nodes.map(({ name }) => name);
    await page.getByRole('button', { name: `Remove ${names[1]}` }).click();
    await page.getByText('Only 2 nodes would remain, but the replication factor is 3.').waitFor();
    expect(await page.getByRole('button', { name: 'Remove this node' }).count()).toBe(0);
    await page.keyboard.press('Escape');

    await page.getByRole('button', { name: 'Add a node' }).click();
    await page.getByText('During the rebalance, each object has at least 3 replicas.').waitFor();
    expect(await barriers(page)).toEqual([]);
    const command = await page.getByRole('textbox', { name: 'Start it with' }).inputValue();
    await page.keyboard.press('Escape');
    const added = spawn(`exec ${command}`, { shell: true, stdio: 'ignore' });
    const ended = new Promise((resolve) => {
      added.once('exit', resolve);
    });
    try {
      const fourth = page
        .getByRole('row')
        .filter({ hasNotText: new RegExp(names.join('|')) })
        .getByText('up');
      await fourth.waitFor();
      await page.getByRole('heading', { name: 'Everything is safe' }).waitFor();
      const [name = ''] = /localhost:\d+/.exec((await fourth.locator('xpath=ancestor::tr').textContent()) ?? '') ?? [];
      await page.getByRole('button', { name: `Remove ${name}` }).click();
      await page.getByText('If one fails, there is no spare node to re-replicate to').waitFor();
      await page.getByRole('button', { name: 'Remove this node' }).click();
      await page.getByText(`${name} is leaving and handing off its data.`).waitFor();
      await page.getByRole('heading', { name: '3 members' }).waitFor();
      expect(await ended).toBe(0);
    } finally {
      added.kill('SIGKILL');
    }
    await page.context().close();
  });

  test('shows how full the ring was, and when it will be full', async () => {
    const page = await fixture.signedIn();
    await page.route('**/admin/v1/ring/capacity', async (route) => {
      const response = await route.fetch();
      const answer = (await response.json()) as CapacityView;
      // Members take a sample as soon as they start.
      expect(answer.history.length).toBeGreaterThan(0);
      expect(answer.members.every(({ capacity }) => (capacity?.totalBytes ?? 0) > 0)).toBe(true);
      const json: CapacityView = {
        ...answer,
        history: Array.from({ length: 60 }, (_, day) => ({ atMs: day * 86_400_000, bodyBytes: (day + 1) * 2 ** 30 })),
        firstFull: { name: 'a:1', seconds: 40 * 86_400, measuredSeconds: 7 * 86_400 },
      };
      await route.fulfill({ json });
    });
    await page.getByRole('link', { name: 'Ring' }).click();
    await page.getByText('If it goes on as in the last 7 days, a:1 is full in about 40 days').waitFor();
    await page.getByLabel('Time shown').selectOption('30 days');
    await page.getByRole('img', { name: 'From 30.0 GiB to 60.0 GiB' }).waitFor();
    await page.context().close();
  });

  test('shows no way to change the ring to who may only see it', async () => {
    const page = await fixture.signedIn();
    const reader = { id: 'reader-key', secret: 'reader-secret' };
    const post = async (method: string, path: string, value: object): Promise<void> => {
      const sent = {
        method,
        headers: { authorization: `Bearer ${ROOT.id}:${ROOT.secret}` },
        body: JSON.stringify(value),
      };
      expect((await fetch(`${fixture.ring.nodes[0]?.url}${path}`, sent)).ok).toBe(true);
    };
    await post('PUT', '/v1/users/reader', { roles: ['see'] });
    await post('POST', '/v1/users/reader/keys', { accessKey: reader.id, secretKey: reader.secret });
    await page.getByRole('button', { name: 'Sign out' }).click();
    await signIn(page, reader);
    await page.getByRole('link', { name: 'Ring' }).click();
    await page.getByRole('heading', { name: '3 members' }).waitFor();
    expect(await page.getByRole('button', { name: /Add a node|Remove/ }).count()).toBe(0);
    await page.context().close();
  });

  test.each(['light', 'dark'] as const)('has no barriers in %s colours, and fits a phone', async (colorScheme) => {
    const page = await fixture.open({ colorScheme, viewport: { width: 390, height: 800 } });
    await page.getByLabel('Access key').waitFor();
    expect(await barriers(page)).toEqual([]);
    await signIn(page, ROOT);
    const look = async (): Promise<void> => {
      expect(await barriers(page)).toEqual([]);
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(390);
    };
    await page.getByRole('heading', { name: 'Buckets' }).waitFor();
    await createBucket(page, `colours-${colorScheme}`);
    await upload(page, [textFile('one.txt', '1')]);
    await look();
    await nameOf(page, 'one.txt').click();
    await page.getByText('Properties').waitFor();
    await look();
    await page.keyboard.press('Escape');
    await page.getByRole('link', { name: 'Ring' }).click();
    await page.getByRole('heading', { name: '3 members' }).waitFor();
    await page.getByText('on the fullest disk').waitFor();
    await look();
    await page.getByRole('link', { name: 'People' }).click();
    await page.getByRole('button', { name: 'New user' }).click();
    await look();
    await page.context().close();
  });
});
