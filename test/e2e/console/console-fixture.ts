/** A ring with keys, and a browser that looks at the console of its first node. */
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { chromium, type Browser, type Page } from 'playwright-core';
import { freePorts, RealRing, type RealNode } from '../../support/real-ring.ts';

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
export const ROOT = { id: 'rootkey', secret: 'root-secret' };
const ENVIRONMENT = { DHT_ROOT_ACCESS_KEY: ROOT.id, DHT_ROOT_SECRET_KEY: ROOT.secret };
const BROWSERS = ['/usr/bin/chromium', '/usr/bin/chromium-browser', '/usr/bin/google-chrome'];
/** Milliseconds for a node to start on a busy machine, and for anything to appear. */
const START_MS = 90_000;
const PATIENCE_MS = 30_000;

/** Null: there is none here. */
export const BROWSER: string | null =
  [process.env['DHT_TEST_BROWSER'] ?? '', ...BROWSERS].find((path) => path !== '' && existsSync(path)) ?? null;

export class ConsoleFixture {
  readonly ring: RealRing;
  readonly browser: Browser;
  readonly #ports: readonly number[];

  private constructor(ring: RealRing, browser: Browser, ports: readonly number[]) {
    this.ring = ring;
    this.browser = browser;
    this.#ports = ports;
  }

  static async start(nodeCount: number): Promise<ConsoleFixture> {
    const ring = await RealRing.create();
    const browser = await chromium.launch({ executablePath: BROWSER ?? '', args: ['--no-sandbox'] });
    const fixture = new ConsoleFixture(ring, browser, await freePorts(nodeCount));
    try {
      for (let i = 0; i < nodeCount; i++) {
        const node = await ring.add();
        fixture.startNode(node);
        await ring.untilReady(node, START_MS);
      }
      return fixture;
    } catch (error) {
      await fixture.stop();
      throw error;
    }
  }

  /** Also again, after it was killed. */
  startNode(node: RealNode): void {
    const [founder] = this.ring.nodes;
    const seeds = founder === undefined || founder === node ? [] : ['--join', founder.name];
    const flags = ['--console-port', String(this.#ports[node.index]), '--s3-domain', 's3.localhost'];
    this.ring.start(node, [...flags, ...seeds], null, ENVIRONMENT);
  }

  get url(): string {
    return `http://localhost:${this.#ports[0] ?? 0}/`;
  }

  /** A page of its own session, at the sign-in. */
  async open(options: Parameters<Browser['newContext']>[0] = {}): Promise<Page> {
    const context = await this.browser.newContext({ viewport: { width: 1200, height: 760 }, ...options });
    context.setDefaultTimeout(PATIENCE_MS);
    const page = await context.newPage();
    await page.goto(this.url);
    return page;
  }

  async signedIn(options: Parameters<Browser['newContext']>[0] = {}, key = ROOT): Promise<Page> {
    const page = await this.open(options);
    await signIn(page, key);
    await page.getByRole('heading', { name: 'Buckets' }).waitFor();
    return page;
  }

  async stop(): Promise<void> {
    await this.browser.close();
    await this.ring.stop();
  }
}

export async function signIn(page: Page, { id, secret }: typeof ROOT): Promise<void> {
  await page.getByLabel('Access key').fill(id);
  await page.getByLabel('Secret key').fill(secret);
  await page.getByRole('button', { name: 'Sign in' }).click();
}

export async function createBucket(page: Page, name: string): Promise<void> {
  await page.getByRole('link', { name: 'Files', exact: true }).click();
  await page.getByRole('button', { name: 'New bucket' }).click();
  await page.getByLabel('Name').fill(name);
  await page.getByRole('button', { name: 'Create' }).click();
  await page.getByRole('grid').waitFor();
}

export interface TestFile {
  readonly name: string;
  readonly mimeType: string;
  readonly buffer: Buffer;
}

export function textFile(name: string, text: string): TestFile {
  return { name, mimeType: 'text/plain', buffer: Buffer.from(text) };
}

export async function upload(page: Page, files: readonly TestFile[]): Promise<void> {
  await page.getByLabel('Files to upload').setInputFiles([...files]);
  await page.getByText(/^\d+ files? uploaded$/).waitFor();
  await page.getByRole('button', { name: 'Close' }).click();
}

/** What keeps people from using the page, as axe-core finds it. */
export async function barriers(page: Page): Promise<readonly string[]> {
  await page.evaluate(AXE);
  return await page.evaluate(async () => {
    interface Found {
      readonly violations: readonly { readonly id: string; readonly nodes: readonly { readonly html: string }[] }[];
    }
    const { axe } = globalThis as unknown as { readonly axe: { run(): Promise<Found> } };
    const { violations } = await axe.run();
    return violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(' ')}`);
  });
}
