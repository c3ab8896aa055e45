/** End-to-end tests of the console in Chromium against a three-node cluster. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdir, mkdtemp, open, readFile, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import type { DriveJson, HostJson } from '../../../src/common/domain/http/drive-types.ts';
import type { RingView } from '../../../src/node/status/node-service.ts';
import type { CapacityView } from '../../../src/node/status/node-service.ts';
import {
  findA11yViolations,
  BROWSER_PATH,
  ConsoleFixture,
  createBucket,
  ROOT_CREDENTIALS,
  signIn,
  createTextFile,
  upload,
} from './console-fixture.ts';
import { buildPlaybackScript, recordVideo, createSilentWav } from './media.ts';
import { IS_LONG_RUN } from '../../support/long-run.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
if (BROWSER_PATH === null) console.warn('Skipping browser tests: Chromium not found');

const LARGE_FILE_MIB = 1024;
/** Parts are 16 MiB, so the node is killed with most of them still to send. */
const PARTS_BEFORE_KILL = 10;
/** Uploading 1 GiB takes about 50 s of CPU time; the rest is headroom for a loaded machine. */
const LARGE_UPLOAD_TIMEOUT_MS = 240_000;

/** Writes a sparse file in which each MiB starts with its index, so that misordered parts are detected. */
async function writeLargeFile(file: string, sizeMiB: number): Promise<void> {
  const handle = await open(file, 'w');
  await handle.truncate(sizeMiB * 2 ** 20);
  for (let i = 0; i < sizeMiB; i++) await handle.write(`MiB ${i}`, i * 2 ** 20);
  await handle.close();
}

async function computeSha256(bytes: AsyncIterable<Uint8Array>): Promise<string> {
  const digest = createHash('sha256');
  for await (const chunk of bytes) digest.update(chunk);
  return digest.digest('hex');
}

describeWithBrowser('console', () => {
  let fixture: ConsoleFixture;

  beforeAll(async () => {
    fixture = await ConsoleFixture.start(3);
  });

  afterAll(() => fixture.stop());

  const findEntry = (page: Page, text: string): ReturnType<Page['locator']> => page.getByRole('grid').getByText(text);

  test('rejects invalid credentials, signs in, and signs out', async () => {
    const page = await fixture.open();
    await signIn(page, { id: ROOT_CREDENTIALS.id, secret: 'wrong' });
    await page.getByText('Invalid access key or secret key.').waitFor();
    await signIn(page, ROOT_CREDENTIALS);
    await page.getByRole('heading', { name: 'Buckets' }).waitFor();
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await page.context().close();
  });

  test('a sign-in link works only once', async () => {
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    const response = await fetch(`${fixture.cluster.nodes[0]?.adminUrl}/v1/sign-in-link`, { method: 'POST', headers });
    const { path: link } = (await response.json()) as { path: string };
    const [first, second] = [await fixture.open(), await fixture.open()];
    const openLink = async (page: Page): Promise<void> => {
      await page.goto('about:blank');
      await page.goto(fixture.url + link.slice(1));
    };
    await openLink(first);
    await first.getByRole('heading', { name: 'Buckets' }).waitFor();
    expect(first.url()).toBe(`${fixture.url}#/`);
    await openLink(second);
    await second.getByText('The sign-in link has expired').waitFor();
    await second.getByLabel('Access key').waitFor();
    await Promise.all([first, second].map((page) => page.context().close()));
  });

  test('uploads, previews, downloads, tags and shares an object', async () => {
    const page = await fixture.openSignedIn();
    await createBucket(page, 'letters');
    await upload(page, [createTextFile('a & b.txt', 'hello, world'), createTextFile('ä.txt', 'other')]);
    await findEntry(page, 'a & b.txt').click();
    await page.locator('pre').getByText('hello, world').waitFor();
    const downloadEvent = page.waitForEvent('download');
    await page.getByRole('link', { name: 'Download' }).first().click();
    expect(await readFile(await (await downloadEvent).path(), 'utf8')).toBe('hello, world');

    await page.getByText('Tags', { exact: true }).click();
    await page.getByLabel('Key', { exact: true }).fill('state');
    await page.getByLabel('Value').fill('sent');
    await page.getByRole('button', { name: 'Add' }).click();
    await page.getByText('state: sent').waitFor();

    await page.getByText('Share with a presigned URL').click();
    await page.getByRole('button', { name: 'Create presigned URL' }).click();
    const url = await page.getByRole('textbox', { name: 'Presigned URL' }).inputValue();
    expect(await (await fetch(url)).text()).toBe('hello, world');
    await page.context().close();
  });

  test('opens, shares and deletes a key containing ".." without accessing another bucket', async () => {
    const page = await fixture.openSignedIn();
    await createBucket(page, 'payroll', { isVersioned: false });
    await upload(page, [createTextFile('pay.txt', 'confidential')]);
    await createBucket(page, 'inbox');
    const put = { headers: { 'x-console': '1', 'content-type': 'text/plain' }, data: 'injected' };
    expect((await page.request.put(`${fixture.url}gateway/inbox/..%2Fpayroll%2Fpay.txt`, put)).status()).toBe(200);
    await page.goto(`${fixture.url}#/files/inbox/../payroll/`);
    await findEntry(page, 'pay.txt').click();
    await page.locator('pre').getByText('injected').waitFor();
    await page.getByText('Share with a presigned URL').click();
    await page.getByRole('button', { name: 'Create presigned URL' }).click();
    expect(await (await fetch(await page.getByRole('textbox', { name: 'Presigned URL' }).inputValue())).text()).toBe(
      'injected',
    );
    await page.keyboard.press('Escape');
    await page.getByRole('grid').focus();
    await page.keyboard.press('Control+a');
    await page.keyboard.press('Delete');
    await page.getByText('1 object deleted.').waitFor();
    expect(await (await page.request.get(`${fixture.url}gateway/payroll/pay.txt`)).text()).toBe('confidential');
    await page.context().close();
  });

  test('does not treat its own hostname as a virtual-hosted bucket', async () => {
    const page = await fixture.open();
    await page.goto(fixture.url.replace('localhost', 'console.s3.localhost'));
    await signIn(page, ROOT_CREDENTIALS);
    await createBucket(page, 'hosted', { isVersioned: false });
    await upload(page, [createTextFile('a.txt', '1')]);
    await findEntry(page, 'a.txt').click();
    await page.getByText('Share with a presigned URL').click();
    await page.getByRole('button', { name: 'Create presigned URL' }).click();
    expect(await page.getByRole('textbox', { name: 'Presigned URL' }).inputValue()).toMatch(
      /\/\/s3.localhost:\d+\/hosted\//,
    );
    await page.context().close();
  });

  test('undoes a delete, confirms an overwrite, and restores a version', async () => {
    const page = await fixture.openSignedIn();
    await createBucket(page, 'drafts');
    await upload(page, [createTextFile('one.txt', '1'), createTextFile('two.txt', '2')]);
    await page.getByRole('grid').focus();
    await page.keyboard.press('Control+a');
    await page.keyboard.press('Delete');
    await page.getByText('2 objects deleted.').waitFor();
    expect(await findEntry(page, 'one.txt').count()).toBe(0);
    await page.getByRole('button', { name: 'Undo' }).click();
    await findEntry(page, 'one.txt').waitFor();

    await page.getByLabel('Files to upload').setInputFiles([createTextFile('one.txt', 'new')]);
    await page.getByText('An object with this key already exists.').waitFor();
    await page.getByRole('button', { name: 'Overwrite' }).click();
    await page.getByText('1 file uploaded').waitFor();
    await findEntry(page, 'one.txt').click();
    await page.locator('pre').getByText('new').waitFor();
    await page.getByText('Versions', { exact: true }).click();
    await page.getByRole('button', { name: 'Restore' }).first().click();
    await page.getByText('Version restored.').waitFor();
    await page.context().close();
  });

  test('shows an object that was uploaded while the listing was in flight', async () => {
    const page = await fixture.openSignedIn();
    await createBucket(page, 'late', { isVersioned: false });
    const uploaded = Promise.withResolvers<undefined>();
    await page.route('**/gateway/late?list-type=2*', async (route) => {
      const response = await route.fetch();
      await uploaded.promise;
      await route.fulfill({ response });
    });
    await page.reload();
    await upload(page, [createTextFile('late.txt', '1')]);
    uploaded.resolve(undefined);
    await page.getByText('1 item').waitFor();
    await findEntry(page, 'late.txt').waitFor();
    await page.context().close();
  });

  test('uploads dropped files and directories recursively', async () => {
    const page = await fixture.openSignedIn();
    await createBucket(page, 'dropped', { isVersioned: false });
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-console-'));
    await mkdir(path.join(directory, 'trip/day 1'), { recursive: true });
    await writeFile(path.join(directory, 'note.txt'), 'a file');
    await writeFile(path.join(directory, 'trip/plan.txt'), 'in a folder');
    await writeFile(path.join(directory, 'trip/day 1/sea.txt'), 'in a subfolder');
    const files = ['note.txt', 'trip'].map((name) => path.join(directory, name));
    // The page ignores a drop until it has loaded the user's permissions.
    await page.getByRole('button', { name: 'Upload', exact: true }).waitFor();
    const cdp = await page.context().newCDPSession(page);
    for (const type of ['dragEnter', 'dragOver', 'drop'] as const)
      await cdp.send('Input.dispatchDragEvent', {
        type,
        x: 600,
        y: 400,
        data: { items: [], files, dragOperationsMask: 1 },
      });
    await page.getByText('3 files uploaded').waitFor();
    await page.getByRole('button', { name: 'Close' }).click();
    await findEntry(page, 'note.txt').waitFor();
    await findEntry(page, 'trip').click();
    await findEntry(page, 'plan.txt').waitFor();
    await findEntry(page, 'day 1').click();
    await findEntry(page, 'sea.txt').click();
    await page.locator('pre').getByText('in a subfolder').waitFor();
    await rm(directory, { recursive: true });
    await page.context().close();
  });

  test('plays audio and video previews', async () => {
    const page = await fixture.openSignedIn();
    await createBucket(page, 'media', { isVersioned: false });
    await upload(page, [
      { name: 'tone.wav', mimeType: 'audio/wav', buffer: createSilentWav() },
      { name: 'video.webm', mimeType: 'video/webm', buffer: await recordVideo(page) },
    ]);
    const playPreview = async (name: string, element: 'audio' | 'video'): Promise<unknown> => {
      await findEntry(page, name).click();
      await page.locator(element).waitFor();
      const state = await page.evaluate(buildPlaybackScript(element));
      await page.keyboard.press('Escape');
      return state;
    };
    expect(await playPreview('tone.wav', 'audio')).toEqual({ seconds: 1, width: 0 });
    expect(await playPreview('video.webm', 'video')).toMatchObject({ width: 64 });
    await page.context().close();
  });

  test('a multipart upload retries a failed part and completes intact', async () => {
    const page = await fixture.openSignedIn();
    await createBucket(page, 'retried', { isVersioned: false });
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-console-'));
    const file = path.join(directory, 'video.bin');
    await writeLargeFile(file, 17);
    let attempts = 0;
    await page.route(/partNumber=2&/, (route) => (++attempts === 1 ? route.abort() : route.continue()));
    await page.getByLabel('Files to upload').setInputFiles(file);
    await page.getByText('1 file uploaded').waitFor();
    expect(attempts).toBeGreaterThan(1);
    const stored = await (await page.request.get(`${fixture.url}gateway/retried/video.bin`)).body();
    expect(stored.equals(await readFile(file))).toBe(true);
    await rm(directory, { recursive: true });
    await page.context().close();
  });

  if (IS_LONG_RUN)
    test(
      `a ${LARGE_FILE_MIB} MiB multipart upload completes intact when the serving node is killed and restarted`,
      async () => {
        const page = await fixture.openSignedIn();
        await createBucket(page, 'videos');
        const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-console-'));
        const file = path.join(directory, 'video.bin');
        await writeLargeFile(file, LARGE_FILE_MIB);
        const [node, other] = fixture.cluster.nodes;
        if (node === undefined || other === undefined) throw new Error('the cluster has fewer than two nodes');
        let partCount = 0;
        const firstPartsUploaded = new Promise<void>((resolve) => {
          page.on('response', (response) => {
            if (response.url().includes('partNumber=') && ++partCount === PARTS_BEFORE_KILL) resolve();
          });
        });
        await page.getByLabel('Files to upload').setInputFiles(file);
        await firstPartsUploaded;
        node.kill('SIGKILL');
        await node.exited;
        await page.getByText('Retrying').waitFor();
        fixture.startNode(node);
        await page.getByText('1 file uploaded').waitFor({ timeout: LARGE_UPLOAD_TIMEOUT_MS });
        const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
        const stored = await fetch(other.objectUrl('videos/video.bin'), { headers });
        if (stored.body === null) throw new Error('the response has no body');
        expect(await computeSha256(stored.body)).toBe(await computeSha256(createReadStream(file)));
        await rm(directory, { recursive: true });
        await page.context().close();
      },
      2 * LARGE_UPLOAD_TIMEOUT_MS,
    );

  test('renders only the visible rows of a 100,000-object listing', async () => {
    const page = await fixture.openSignedIn();
    await createBucket(page, 'many', { isVersioned: false });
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
    await page.getByText('100,000 items').waitFor({ timeout: 60_000 });
    await page.getByRole('grid').focus();
    await page.keyboard.press('End');
    await findEntry(page, 'file-099999').waitFor();
    expect(await page.getByRole('row').count()).toBeLessThan(60);
    await page.context().close();
  });

  test('creates a user, shows the secret key once, and limits the user to authorized views', async () => {
    const page = await fixture.openSignedIn();
    await page.getByRole('link', { name: 'Users' }).click();
    await page.getByRole('button', { name: 'Create user' }).click();
    await page.getByLabel('Name').fill('ann');
    await page.getByRole('button', { name: 'Create user and access key' }).click();
    const id = await page.getByRole('textbox', { name: 'Access key' }).inputValue();
    const secret = await page.getByRole('textbox', { name: 'Secret key' }).inputValue();
    await page.getByRole('dialog', { name: 'New access key' }).getByRole('button', { name: 'Close' }).click();
    await page.getByText(id).waitFor();
    expect(await page.content()).not.toContain(secret);

    const userPage = await fixture.openSignedIn({}, { id, secret });
    await userPage.getByText('No buckets.').waitFor();
    const tabs = userPage.getByRole('navigation', { name: 'Console' }).getByRole('link');
    expect(await tabs.allInnerTexts()).toEqual(['Buckets', 'Access keys']);
    await Promise.all([page, userPage].map((openPage) => openPage.context().close()));
  });

  test('reports a node failure and its recovery', async () => {
    const page = await fixture.openSignedIn();
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByRole('heading', { name: 'Cluster is healthy' }).waitFor();
    const node = fixture.cluster.nodes[2];
    if (node === undefined) throw new Error('the cluster has no third node');
    node.kill('SIGKILL');
    await node.exited;
    await page.getByRole('heading', { name: 'Cluster is degraded' }).waitFor();
    await page.getByRole('row', { name: node.name }).getByText('down', { exact: true }).waitFor();
    await page.route('**/admin/v1/ring/preview?remove=*', async (route) => {
      const json = { refusal: null, command: null, ranges: 1, bytes: 1, receivers: [], seconds: 1, risks: [] };
      await route.fulfill({ json: { ...json, bytesPerSecond: 1 } });
    });
    await page.getByRole('button', { name: `Remove ${node.name}` }).click();
    await page.getByText('The node is down, so its data will be re-replicated').waitFor();
    await page.keyboard.press('Escape');
    fixture.startNode(node);
    await page.getByRole('heading', { name: 'Cluster is healthy' }).waitFor();
    await page.context().close();
  });

  test('previews a membership change, adds a node with the displayed command, and removes that node', async () => {
    const page = await fixture.openSignedIn();
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByRole('heading', { name: 'Cluster is healthy' }).waitFor();
    const names = fixture.cluster.nodes.map(({ name }) => name);
    await page.getByRole('button', { name: `Remove ${names[1]}` }).click();
    await page.getByText('Only 2 nodes would remain, but the replication factor is 3.').waitFor();
    expect(await page.getByRole('button', { name: 'Remove node' }).count()).toBe(0);
    await page.keyboard.press('Escape');

    await page.getByRole('button', { name: 'Add node' }).click();
    await page.getByText('During the rebalance, each object has at least 3 replicas.').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    const command = await page.getByRole('textbox', { name: 'Start command' }).inputValue();
    await page.keyboard.press('Escape');
    const child = spawn(`exec ${command}`, { shell: true, stdio: 'ignore' });
    const exitCode = new Promise((resolve) => {
      child.once('exit', resolve);
    });
    try {
      const fourthNodeStatus = page
        .getByRole('row')
        .filter({ hasNotText: new RegExp(names.join('|')) })
        .getByText('ok', { exact: true });
      await fourthNodeStatus.waitFor();
      await page.getByRole('heading', { name: 'Cluster is healthy' }).waitFor();
      const [name = ''] =
        /localhost:\d+/.exec((await fourthNodeStatus.locator('xpath=ancestor::tr').textContent()) ?? '') ?? [];
      await page.getByRole('button', { name: `Remove ${name}` }).click();
      await page.getByText('If one fails, there is no spare node to re-replicate to').waitFor();
      await page.getByRole('button', { name: 'Remove node' }).click();
      await page.getByText(`${name} is leaving and handing off its data.`).waitFor();
      await page.getByRole('heading', { name: '3 of 3 drives online' }).waitFor();
      expect(await exitCode).toBe(0);
    } finally {
      child.kill('SIGKILL');
    }
    await page.context().close();
  });

  test('previews an erasure code, and asks for a confirmation if it survives only one loss', async () => {
    const page = await fixture.openSignedIn();
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByRole('heading', { name: 'Cluster is healthy' }).waitFor();
    await page.getByRole('button', { name: 'Erasure code' }).click();
    await page.getByRole('combobox', { name: 'Code' }).selectOption('2+1');
    await page.getByText('One failed disk plus one bad sector loses an object.').waitFor();
    expect(await page.getByRole('checkbox', { name: 'loss of only 1 node' }).getAttribute('required')).not.toBeNull();
    expect(await findA11yViolations(page)).toEqual([]);
    await page.context().close();
  });

  test("shows a drive's own progress while it is being replaced", async () => {
    const page = await fixture.openSignedIn();
    await page.route('**/v1/ring', async (route) => {
      const response = await route.fetch();
      const ring = (await response.json()) as RingView;
      const members = ring.members.slice(0, 1).flatMap((member) => [
        { ...member, state: 'lost' },
        { ...member, nodeId: 'new', state: 'joining' },
      ]);
      const rebuild = { progress: 0.25, bytesLeft: 2 ** 30, estimatedSeconds: null };
      const hosts = ring.hosts.map((host) => ({ ...host, drives: host.drives.map((it) => ({ ...it, rebuild })) }));
      await route.fulfill({ response, json: { ...ring, phase: 'moving', members, hosts } });
    });
    await page.getByRole('link', { name: 'Cluster' }).click();
    const card = page.getByRole('region', { name: 'is being replaced' });
    expect(await card.textContent()).toMatch(/25\s%, 1\.0\sGiB left/);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.context().close();
  });

  test('finds the dead drive among 16 hosts with 12 each, and forces a command only after a refusal', async () => {
    const page = await fixture.openSignedIn();
    const createDrive = (host: string, path: string): DriveJson => {
      const drive = {
        name: `${host}:${path}`,
        path,
        member: null,
        totalBytes: 2 ** 40,
        rebuild: null,
        scrubSeconds: null,
      };
      return drive.name === 'h11:/d7'
        ? { ...drive, state: 'down', isOnline: false, reason: 'the directory does not exist', usedBytes: null }
        : { ...drive, state: 'ok', isOnline: true, reason: null, usedBytes: 2 ** 39 };
    };
    const hosts = Array.from({ length: 16 }, (_, host): HostJson => {
      const drives = Array.from({ length: 12 }, (_, drive) => createDrive(`h${host}`, `/d${drive}`));
      return { name: `h${host}`, zone: '', isOnline: true, drives };
    });
    await page.route('**/v1/ring', async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, json: { ...((await response.json()) as object), hosts } });
    });
    const requests: unknown[] = [];
    await page.route('**/v1/drives/offline', async (route) => {
      requests.push(route.request().postDataJSON());
      if (requests.length > 1) await route.fulfill({ json: { state: requests.length === 2 ? 'stopping' : 'offline' } });
      else await route.fulfill({ status: 409, json: { code: 'DHT_ERR_DRIVE_NEEDED', detail: 'Needed.' } });
    });
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByRole('heading', { name: '16 hosts, 191 of 192 drives online' }).waitFor();
    expect(await page.getByRole('table').count()).toBe(1);
    expect(await findA11yViolations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Take offline h11:/d7' }).click();
    expect(await page.getByRole('checkbox').count()).toBe(0);
    await page.getByRole('button', { name: 'Take drive offline' }).click();
    await page.getByRole('checkbox', { name: 'Force' }).check();
    await page.getByRole('button', { name: 'Take drive offline' }).click();
    await page.getByText('h11:/d7 is offline and can be unmounted.').waitFor();
    const drive = 'h11:/d7';
    expect(requests).toEqual([{ drive, force: false }, { drive, force: true }, { drive }]);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.context().close();
  });

  test('says when surviving a loss needs a recovery', async () => {
    const page = await fixture.openSignedIn();
    const spare = { losses: 2, outages: 1 };
    const tolerance = {
      isAvailable: true,
      drives: spare,
      hosts: spare,
      zones: { losses: 0, outages: 0 },
      canStopHost: true,
    };
    await page.route('**/v1/ring', async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, json: { ...((await response.json()) as object), tolerance } });
    });
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByText('2 drives or 2 hosts, after "dht recover"').waitFor({ timeout: 5_000 });
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.context().close();
  });

  test('shows the usage history and the disk-full forecast', async () => {
    const page = await fixture.openSignedIn();
    await page.route('**/admin/v1/ring/capacity', async (route) => {
      const response = await route.fetch();
      const capacityView = (await response.json()) as CapacityView;
      // Nodes record a sample at startup.
      expect(capacityView.history.length).toBeGreaterThan(0);
      expect(capacityView.members.every(({ capacity }) => (capacity?.totalBytes ?? 0) > 0)).toBe(true);
      const json: CapacityView = {
        ...capacityView,
        history: Array.from({ length: 60 }, (_, day) => ({ atMs: day * 86_400_000, bodyBytes: (day + 1) * 2 ** 30 })),
        firstFull: { name: 'a:1', seconds: 40 * 86_400, measuredSeconds: 7 * 86_400 },
      };
      await route.fulfill({ json });
    });
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByText('At the growth rate of the last 7 days, a:1 will fill up first, in about 40 days').waitFor();
    await page.getByLabel('Time range').selectOption('30 days');
    await page.getByRole('img', { name: 'From 30.0 GiB to 60.0 GiB' }).waitFor();
    await page.context().close();
  });

  test('hides the add and remove node actions from the viewer role', async () => {
    const page = await fixture.openSignedIn();
    const reader = { id: 'reader-key', secret: 'reader-secret' };
    const sendAsRoot = async (method: string, path: string, value: object): Promise<void> => {
      const init = {
        method,
        headers: { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` },
        body: JSON.stringify(value),
      };
      expect((await fetch(`${fixture.cluster.nodes[0]?.url}${path}`, init)).ok).toBe(true);
    };
    await sendAsRoot('PUT', '/v1/users/reader', { roles: ['viewer'] });
    await sendAsRoot('POST', '/v1/users/reader/keys', { accessKey: reader.id, secretKey: reader.secret });
    await page.getByRole('button', { name: 'Sign out' }).click();
    await signIn(page, reader);
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByRole('heading', { name: '3 of 3 drives online' }).waitFor();
    expect(await page.getByRole('button', { name: /Add node|Remove|Erasure code|Take offline/ }).count()).toBe(0);
    await page.context().close();
  });

  test.each(['light', 'dark'] as const)(
    'has no accessibility violations in %s mode and fits a phone screen',
    async (colorScheme) => {
      const page = await fixture.open({ colorScheme, viewport: { width: 390, height: 800 } });
      await page.getByLabel('Access key').waitFor();
      expect(await findA11yViolations(page)).toEqual([]);
      await signIn(page, ROOT_CREDENTIALS);
      const checkPage = async (): Promise<void> => {
        expect(await findA11yViolations(page)).toEqual([]);
        expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(390);
      };
      await page.getByRole('heading', { name: 'Buckets' }).waitFor();
      await createBucket(page, `theme-${colorScheme}`);
      await upload(page, [createTextFile('one.txt', '1')]);
      await checkPage();
      await findEntry(page, 'one.txt').click();
      await page.getByText('Properties').waitFor();
      await checkPage();
      await page.keyboard.press('Escape');
      await page.getByRole('link', { name: 'Cluster' }).click();
      await page.getByRole('heading', { name: '3 of 3 drives online' }).waitFor();
      await page.getByText('on the fullest disk').waitFor();
      await checkPage();
      await page.getByRole('link', { name: 'Token ring' }).click();
      await page.getByRole('img', { name: 'token ranges available' }).waitFor();
      await checkPage();
      await page.getByRole('link', { name: 'Users' }).click();
      await page.getByRole('button', { name: 'Create user' }).click();
      await checkPage();
      await page.context().close();
    },
  );
});
