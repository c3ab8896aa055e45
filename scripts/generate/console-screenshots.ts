/** `npm run generate -- screenshots`: makes the pictures of the console in docs/ anew. Needs Chromium. */
import path from 'node:path';
import { BROWSER, ConsoleFixture, createBucket, textFile, upload } from '../../test/e2e/console/console-fixture.ts';

const DOCS = path.resolve(import.meta.dirname, '../../docs/guides');
const SIZE = { width: 1100, height: 640 };
const POEM = 'Files go round,\nand one of three\nmay fall.\n';

if (BROWSER === null) throw new Error('there is no Chromium here; DHT_TEST_BROWSER names one');
const fixture = await ConsoleFixture.start(3);
try {
  const page = await fixture.signedIn({ viewport: SIZE });
  await createBucket(page, 'letters');
  for (const folder of ['2025', '2026', 'drafts']) {
    await page.goto(`${fixture.url}#/files/letters/${folder}/`);
    await page.getByRole('heading', { name: folder }).waitFor();
    await upload(page, [textFile('first.txt', POEM)]);
  }
  await page.goto(`${fixture.url}#/files/letters/`);
  const names = ['invitation.txt', 'minutes of March.md', 'poem.txt', 'recipe for bread.txt', 'to Ada.txt'];
  await upload(
    page,
    names.map((name, i) => textFile(name, POEM.repeat(1 + i * 40))),
  );
  await page.getByRole('grid').getByText('poem.txt').click();
  await page.locator('pre').waitFor();
  await page.screenshot({ path: path.join(DOCS, 'console-files.png') });
  await page.keyboard.press('Escape');

  await page.getByRole('link', { name: 'Ring' }).click();
  await page.getByRole('heading', { name: 'Everything is safe' }).waitFor();
  const lost = fixture.ring.nodes[2];
  lost?.kill('SIGKILL');
  await page.getByText('down for').waitFor();
  await page.screenshot({ path: path.join(DOCS, 'console-ring.png') });
} finally {
  await fixture.stop();
}
