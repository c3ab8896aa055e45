/** `npm run generate -- screenshots`: regenerates the console screenshots in docs/guides. Requires Chromium. */
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  BROWSER_PATH,
  ConsoleFixture,
  createBucket,
  createTextFile,
  ROOT_CREDENTIALS,
  upload,
} from '../../test/e2e/console/console-fixture.ts';

const GUIDES_DIR = path.resolve(import.meta.dirname, '../../docs/guides');
const VIEWPORT = { width: 1100, height: 640 };
const SAMPLE_TEXT = 'Quarterly report\nRevenue: 1,200\nExpenses: 800\n';
/** Long enough for the charts to have a few samples. */
const TRAFFIC_SECONDS = 45;

if (BROWSER_PATH === null) throw new Error('Chromium not found; set DHT_TEST_BROWSER to its path');
const fixture = await ConsoleFixture.start(3);
try {
  const page = await fixture.openSignedIn({ viewport: VIEWPORT });
  await createBucket(page, 'documents');
  for (const folder of ['2025', '2026', 'drafts']) {
    await page.goto(`${fixture.url}#/files/documents/${folder}/`);
    await page.getByRole('heading', { name: folder }).waitFor();
    await upload(page, [createTextFile('first.txt', SAMPLE_TEXT)]);
  }
  await page.goto(`${fixture.url}#/files/documents/`);
  const names = ['inventory.txt', 'meeting-notes.md', 'report.txt', 'release-notes.txt', 'todo.txt'];
  await upload(
    page,
    names.map((name, i) => createTextFile(name, SAMPLE_TEXT.repeat(1 + i * 40))),
  );
  await page.getByRole('grid').getByText('report.txt').click();
  await page.locator('pre').waitFor();
  await page.screenshot({ path: path.join(GUIDES_DIR, 'console-files.png') });
  await page.keyboard.press('Escape');

  const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
  const send = async (method: string, target: string, body: string | null = null): Promise<string> =>
    await (await fetch(`${fixture.cluster.nodes[0]?.url ?? ''}/${target}`, { method, headers, body })).text();
  await send('PUT', 'logs');
  for (let i = 0; i < TRAFFIC_SECONDS; i++) {
    await send('PUT', `logs/${i}.log`, SAMPLE_TEXT.repeat(1000));
    await send('GET', `documents/${i % 5 === 0 ? 'missing.txt' : 'report.txt'}`);
    await sleep(1000);
  }
  await page.getByRole('link', { name: 'Metrics' }).click();
  for (const name of [/^GetObject /, /^logs .* ago /]) await page.getByRole('row', { name }).waitFor();
  await page.getByText('No bucket is replicated').waitFor();
  // The view scrolls inside the page, so `fullPage` would not show the rest.
  await page.setViewportSize({ ...VIEWPORT, height: 1400 });
  await page.screenshot({ path: path.join(GUIDES_DIR, 'console-metrics.png') });
  await page.setViewportSize(VIEWPORT);

  await page.getByRole('link', { name: 'Cluster' }).click();
  await page.getByRole('heading', { name: 'Cluster is healthy' }).waitFor();
  const failedNode = fixture.cluster.nodes[2];
  failedNode?.kill('SIGKILL');
  await page.getByText('down for').waitFor();
  await page.screenshot({ path: path.join(GUIDES_DIR, 'console-ring.png') });
} finally {
  await fixture.stop();
}
