/** `npm run generate -- screenshots`: regenerates the console screenshots in docs/guides. Requires Chromium. */
import path from 'node:path';
import {
  BROWSER_PATH,
  ConsoleFixture,
  createBucket,
  createTextFile,
  upload,
} from '../../test/e2e/console/console-fixture.ts';

const GUIDES_DIR = path.resolve(import.meta.dirname, '../../docs/guides');
const VIEWPORT = { width: 1100, height: 640 };
const SAMPLE_TEXT = 'Quarterly report\nRevenue: 1,200\nExpenses: 800\n';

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

  await page.getByRole('link', { name: 'Cluster' }).click();
  await page.getByRole('heading', { name: 'Cluster is healthy' }).waitFor();
  const failedNode = fixture.cluster.nodes[2];
  failedNode?.kill('SIGKILL');
  await page.getByText('down for').waitFor();
  await page.screenshot({ path: path.join(GUIDES_DIR, 'console-ring.png') });
} finally {
  await fixture.stop();
}
