/** Tests that the Cluster and Metrics tabs never show an outdated status, on a desktop and on a phone. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { Locator, Page, Route } from 'playwright-core';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { RingView } from '../../../src/node/status/node-service.ts';
import { waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { BROWSER_PATH, ConsoleFixture, findA11yViolations, ROOT_CREDENTIALS } from './console-fixture.ts';

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const WIDTHS = [1200, 375];
const HEADERS = { authorization: `Bearer ${ROOT_CREDENTIALS.id}:${ROOT_CREDENTIALS.secret}` };

let fixture: ConsoleFixture;

const getNode = (index: number): RealNode => assertDefined(fixture.cluster.nodes[index], 'node');
const findVerdict = (page: Page, name: string | RegExp): Locator => page.getByRole('heading', { level: 1, name });
const fail = (route: Route): Promise<void> => route.fulfill({ status: 503, json: { detail: 'No quorum.' } });
const hang = (): void => undefined;

async function openTab(name: string, width: number): Promise<Page> {
  const page = await fixture.openSignedIn({ viewport: { width, height: 760 } });
  await page.getByRole('link', { name, exact: true }).click();
  return page;
}

async function put(path: string, body: Buffer<ArrayBuffer> | null = null): Promise<void> {
  expect((await fetch(`${getNode(0).url}/${path}`, { method: 'PUT', headers: HEADERS, body })).status).toBe(200);
}

/** Speeds up the page's timers until the element appears. Requires `page.clock.install`. */
async function skipUntil(locator: Locator): Promise<void> {
  const step = async (): Promise<boolean> => {
    if (await locator.isVisible()) return true;
    await locator.page().clock.fastForward(1_000);
    return false;
  };
  await waitUntil(step, 60_000, locator.toString());
}

async function editStatus(page: Page, edit: (ring: RingView) => RingView): Promise<void> {
  await page.route('**/v1/ring', async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, json: edit((await response.json()) as RingView) });
  });
}

async function checkVerdictExpires(width: number): Promise<void> {
  const page = await openTab('Buckets', width);
  await page.clock.install();
  const slow = Promise.withResolvers<void>();
  await page.route('**/v1/ring', (route) => slow.promise.then(() => route.continue()));
  await page.getByRole('link', { name: 'Cluster' }).click();
  await findVerdict(page, 'Checking the cluster').waitFor();
  slow.resolve();
  await findVerdict(page, 'is healthy').waitFor();

  await page.getByRole('button', { name: 'Erasure code' }).click();
  for (const [respond, reason] of [
    [fail, 'No quorum.'],
    [hang, 'not respond'],
  ] as const) {
    await page.route('**/v1/ring', respond);
    // Nothing follows the banner, because every other card would be outdated too.
    const text = new RegExp(`^Cluster status is unknown.*${reason}.*Next step:.*ago$`);
    await skipUntil(page.locator('.cluster').filter({ hasText: text }));
    await page.unroute('**/v1/ring', respond);
    await skipUntil(findVerdict(page, 'is healthy'));
  }
  expect(await page.getByRole('dialog', { name: 'Erasure code' }).isVisible()).toBe(true);
}

afterEach(async () => {
  for (const context of fixture.browser.contexts()) {
    for (const page of context.pages()) await page.unrouteAll({ behavior: 'ignoreErrors' });
    await context.close();
  }
});

describeWithBrowser('status of one node', () => {
  beforeAll(async () => {
    fixture = await ConsoleFixture.start(1);
    await put('photos');
    await put('photos/big', Buffer.alloc(3 * 2 ** 20));
  });

  afterAll(() => fixture.stop());

  test.each(WIDTHS)('withdraws the verdict while responses are slow, fail or hang, at %i px', checkVerdictExpires);

  test.each(WIDTHS)('withdraws the metrics while responses fail or hang, at %i px', async (width) => {
    const page = await openTab('Buckets', width);
    await page.clock.install();
    await page.getByRole('link', { name: 'Metrics' }).click();
    const row = page.getByRole('row', { name: /^PutObject/ });
    await row.waitFor();
    for (const respond of [fail, hang]) {
      await page.route('**/admin/**', respond);
      await skipUntil(page.getByRole('main').filter({ hasText: 'The request metrics are unknown', hasNot: row }));
      await page.unroute('**/admin/**', respond);
      await skipUntil(row);
    }
  });

  test('recovers from a reload without a quorum', async () => {
    const page = await openTab('Cluster', 375);
    await page.clock.install();
    await page.route(/\/session$|\/admin\//, fail);
    await page.reload();
    await page.getByText('dht status').waitFor();
    await page.unrouteAll();
    await skipUntil(findVerdict(page, 'is healthy'));
  });

  test('withdraws a verdict that has aged while the page was suspended', async () => {
    const page = await openTab('Buckets', 1200);
    await page.clock.install();
    await page.getByRole('link', { name: 'Cluster' }).click();
    await findVerdict(page, 'is healthy').waitFor();
    await page.route('**/v1/ring', hang);
    // With the clock paused, no later timer can withdraw it.
    await page.clock.pauseAt((await page.evaluate(() => Date.now())) + 10_000);
    await findVerdict(page, 'is unknown').waitFor();
  });

  test('shows the stored bytes at once, and offers no drive service without a supervisor', async () => {
    const page = await openTab('Cluster', 375);
    await page.getByText('Stored data, including replicas: 3.0 MiB').waitFor();
    await page.getByText('A forecast needs an hour of history.').waitFor();
    expect(await page.getByRole('button', { name: 'Take offline' }).count()).toBe(0);
    expect((await page.getByRole('rowheader').boundingBox())?.width).toBeGreaterThan(250);
    expect(await findA11yViolations(page)).toEqual([]);
  });

  test('tells a removal from a replacement, and shows the progress of the whole cluster', async () => {
    const page = await openTab('Buckets', 1200);
    await editStatus(page, (ring) => ({
      ...ring,
      phase: 'moving',
      members: ring.members.map((member) => ({ ...member, state: 'lost' })),
      rebalance: { progress: 0, bytesLeft: 30 * 2 ** 20 },
    }));
    await page.getByRole('link', { name: 'Cluster' }).click();
    const card = page.getByRole('region', { name: 'is being removed' });
    expect(await card.textContent()).toMatch(/0\s% done, about 30\.0\sMiB remaining/);
  });
});

describeWithBrowser('status of four nodes', () => {
  const openBoth = (): Promise<Page[]> => Promise.all(WIDTHS.map((width) => openTab('Cluster', width)));
  const awaitVerdict = (pages: readonly Page[], name: string | RegExp, timeout = 60_000): Promise<unknown> =>
    Promise.all(pages.map((page) => findVerdict(page, name).waitFor({ timeout })));

  beforeAll(async () => {
    fixture = await ConsoleFixture.start(4);
    await fixture.cluster.waitUntilStable();
  });

  afterAll(() => fixture.stop());

  test.each(WIDTHS)('withdraws the verdict while responses are slow, fail or hang, at %i px', checkVerdictExpires);

  test('is unknown while the serving node is stopped, and recovers', async () => {
    const pages = await openBoth();
    await awaitVerdict(pages, 'is healthy');
    getNode(0).kill('SIGSTOP');
    try {
      // The limit is ten seconds. The rest allows for a busy machine.
      await awaitVerdict(pages, 'is unknown', 15_000);
    } finally {
      getNode(0).kill('SIGCONT');
    }
    await awaitVerdict(pages, /is (healthy|degraded)/);
  });

  test('claims no availability with two nodes down, and recovers after a reload', async () => {
    const pages = await openBoth();
    await awaitVerdict(pages, /is (healthy|degraded)/);
    const nodes = [getNode(1), getNode(2)];
    for (const node of nodes) node.kill('SIGKILL');
    await Promise.all(nodes.map((node) => node.exited));
    await awaitVerdict(pages, /is (unknown|unavailable)/, 15_000);
    const reload = async (page: Page): Promise<void> => {
      await page.reload();
      await page
        .getByText(/Next step:|dht status/)
        .first()
        .waitFor();
      expect(await page.getByText('All data is available').count()).toBe(0);
    };
    await Promise.all(pages.map(reload));
    for (const node of nodes) fixture.startNode(node);
    await awaitVerdict(pages, 'is healthy');
  });

  test('says that the requests of a removed node are missing', async () => {
    const page = await openTab('Cluster', 1200);
    const { name } = getNode(3);
    getNode(3).kill('SIGKILL');
    await page.getByRole('row', { name }).getByText('down', { exact: true }).waitFor();
    await page.getByRole('button', { name: `Remove ${name}` }).click();
    await page.getByRole('button', { name: 'Remove node' }).click();
    await page.getByText(`${name} left the cluster.`).waitFor({ timeout: 60_000 });
    await page.getByRole('link', { name: 'Metrics' }).click();
    await page.getByText(`Excludes the requests of ${name}, which left the cluster.`).waitFor();
  });
});
