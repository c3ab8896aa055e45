/** A single-page application and a PDF on the website port of a real node, in Chromium. */
import { describe, expect, test } from '@jest/globals';
import { chromium } from 'playwright-core';
import { startSecuredNode } from '../../support/secured-node.ts';
import { BROWSER_PATH } from '../console/console-fixture.ts';
import { publishSite } from './site.ts';
import { useTestDirectory } from '../../support/program.ts';

useTestDirectory();

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;

describeWithBrowser('a website', () => {
  test('runs a module script with storage, also from a deep link, and shows a PDF inline', async () => {
    const node = await startSecuredNode(['--website-port', '0', '--website-domain', 'web.localhost']);
    await publishSite(node.ports.gateway);
    const { websitePort } = await node.program.waitForLog('Node listening');
    const origin = `http://files.web.localhost:${Number(websitePort)}`;
    const browser = await chromium.launch({ executablePath: BROWSER_PATH ?? '', args: ['--no-sandbox'] });
    try {
      const page = await browser.newPage();
      await page.goto(origin);
      expect(await page.title()).toBe('/ 1');
      const deepLink = await page.goto(`${origin}/orders/7`);
      expect([deepLink?.status(), await page.title()]).toEqual([404, '/orders/7 2']);
      await page.goto(`${origin}/manual.html`);
      // A PDF that is blocked or downloaded never becomes the frame's document.
      await page.waitForFunction("document.querySelector('iframe').contentDocument?.contentType === 'application/pdf'");
    } finally {
      await browser.close();
    }
  });
});
