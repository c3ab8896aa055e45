/** Tests the Metrics page as an administrator and as a viewer. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { BROWSER_PATH, ConsoleFixture, findA11yViolations, ROOT_CREDENTIALS } from './console-fixture.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;

describeWithBrowser('console metrics', () => {
  let fixture: ConsoleFixture;

  beforeAll(async () => {
    fixture = await ConsoleFixture.start(2);
  });

  afterAll(() => fixture.stop());

  test("shows another node's requests and the damage, and names objects only to administrators", async () => {
    const { url, adminUrl } = fixture.cluster.nodes[1] ?? {};
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    const send = (method: string, target: string, body?: object): Promise<Response> =>
      fetch(target, { method, headers, body: body === undefined ? null : JSON.stringify(body) });
    await send('PUT', `${url}/payroll`);
    for (let i = 0; i < 3; i++) await send('GET', `${url}/payroll/missing`);
    await fetch(`${url}/payroll/missing`, { headers: { authorization: 'Bearer unknown-token-of-valid-length' } });
    await send('POST', `${adminUrl}/v1/fsck/results`, {
      ...{ prefix: 'payroll/', isDeep: true, durationMs: 1, versions: 1, bytes: 1, damaged: 1 },
      ...{ unavailable: 0, unverifiable: 0, underReplicated: 0, inconclusive: 0 },
      findings: [{ name: 'payroll/may.csv', versionId: 'null', cause: 'data-corrupt' }],
    });
    const page = await fixture.openSignedIn({ viewport: { width: 375, height: 700 }, colorScheme: 'dark' });
    await page.getByRole('link', { name: 'Metrics' }).click();
    await page.getByRole('row', { name: /^GetObject 4 4 0 / }).waitFor();
    await page.getByRole('row', { name: /^payroll .* 4 4 0 0 B 0 B$/ }).waitFor();
    expect(await page.getByRole('heading', { name: 'Bucket sizes' }).count()).toBe(0);
    await page.getByRole('row', { name: /^payroll 0 B None 0 .* ago / }).waitFor();
    await page.getByText('payroll/may.csv').waitFor();
    await page.getByText('No bucket is replicated').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);

    await send('PUT', `${url}/v1/users/vera`, { roles: ['viewer'] });
    const response = await send('POST', `${url}/v1/users/vera/keys`, {});
    const { accessKey, secretKey } = (await response.json()) as { accessKey: string; secretKey: string };
    const viewerPage = await fixture.openSignedIn({}, { id: accessKey, secret: secretKey });
    await viewerPage.getByRole('link', { name: 'Metrics' }).click();
    await viewerPage.getByText('1 damaged version').waitFor();
    await viewerPage.getByText('You have access to no buckets').waitFor();
    await viewerPage.getByText('No changes waiting').waitFor();
    expect(await viewerPage.content()).not.toContain('payroll');
  });

  test('shows every bucket and its quota on a phone without scrolling the table', async () => {
    const { url } = fixture.cluster.nodes[0] ?? {};
    const headers = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };
    const body = JSON.stringify({ bytes: 1000 * 2 ** 10, objects: 1_000_000 });
    for (let i = 0; i < 9; i++) {
      const name = `quarterly-reports-of-the-finance-team-${i}`;
      await fetch(`${url}/${name}`, { method: 'PUT', headers });
      await fetch(`${url}/v1/buckets/${name}/quota`, { method: 'PUT', headers, body });
    }
    const page = await fixture.openSignedIn({ viewport: { width: 390, height: 700 } });
    await page.getByRole('link', { name: 'Metrics' }).click();
    const table = page.getByRole('group', { name: 'Figures of each bucket' });
    await table.getByRole('row', { name: /team-8/ }).waitFor();
    const quota = table.getByRole('cell', { name: /1000 KiB/ }).last();
    const [outer, inner] = [await table.boundingBox(), await quota.boundingBox()];
    if (outer === null || inner === null) throw new Error('The table is not visible.');
    expect(inner.y + inner.height).toBeLessThanOrEqual(outer.y + outer.height + 1);
    expect(inner.x + inner.width).toBeLessThanOrEqual(outer.x + outer.width);
  });
});
