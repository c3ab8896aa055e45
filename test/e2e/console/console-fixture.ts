/** Starts a cluster, by default with a root key, and a browser for the console of its first node. */
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { chromium, type Browser, type Page } from 'playwright-core';
import { reservePorts, RealCluster, type RealNode } from '../../support/real-cluster.ts';

type Environment = Readonly<Record<string, string>>;

const AXE_CORE_SOURCE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
export const ROOT_CREDENTIALS = { id: 'rootkey', secret: 'root-secret' };
const ROOT_KEY_ENVIRONMENT: Environment = {
  DHT_ROOT_ACCESS_KEY: ROOT_CREDENTIALS.id,
  DHT_ROOT_SECRET_KEY: ROOT_CREDENTIALS.secret,
};
const BROWSER_PATHS = ['/usr/bin/chromium', '/usr/bin/chromium-browser', '/usr/bin/google-chrome'];
/** Needs far less CPU time than the whole browser. It lacks the PDF viewer, which the console does not use. */
const HEADLESS_SHELL_PATH = '/usr/bin/chromium-headless-shell';
const START_TIMEOUT_MS = 90_000;
const UI_TIMEOUT_MS = 30_000;

/** Path of the Chromium executable, or null if none is installed. */
export const BROWSER_PATH = findBrowser(BROWSER_PATHS);

function findBrowser(paths: readonly string[]): string | null {
  return [process.env['DHT_TEST_BROWSER'] ?? '', ...paths].find((path) => existsSync(path)) ?? null;
}

export class ConsoleFixture {
  readonly cluster: RealCluster;
  readonly browser: Browser;
  /** The console port of each node. */
  readonly ports: readonly number[];
  readonly #flags: readonly string[];
  readonly #environment: Environment;

  private constructor(
    cluster: RealCluster,
    browser: Browser,
    ports: readonly number[],
    flags: readonly string[],
    environment: Environment,
  ) {
    this.cluster = cluster;
    this.browser = browser;
    this.ports = ports;
    this.#flags = flags;
    this.#environment = environment;
  }

  static async start(
    nodeCount: number,
    flags: readonly string[] = [],
    environment = ROOT_KEY_ENVIRONMENT,
  ): Promise<ConsoleFixture> {
    const cluster = await RealCluster.create();
    const executablePath = findBrowser([HEADLESS_SHELL_PATH, ...BROWSER_PATHS]) ?? '';
    const browser = await chromium.launch({ executablePath, args: ['--no-sandbox', '--disable-gpu'] });
    const fixture = new ConsoleFixture(cluster, browser, await reservePorts(nodeCount), flags, environment);
    try {
      for (let i = 0; i < nodeCount; i++) {
        const node = await cluster.add();
        fixture.startNode(node);
        await cluster.waitUntilReady(node, START_TIMEOUT_MS);
      }
      return fixture;
    } catch (error) {
      await fixture.stop();
      throw error;
    }
  }

  /** Starts or restarts a node. */
  startNode(node: RealNode): void {
    const [bootstrapNode] = this.cluster.nodes;
    const seeds = bootstrapNode === undefined || bootstrapNode === node ? [] : ['--join', bootstrapNode.name];
    const flags = ['--console-port', String(this.ports[node.index]), '--s3-domain', 's3.localhost'];
    this.cluster.start(node, [...flags, ...this.#flags, ...seeds], null, this.#environment);
  }

  get url(): string {
    return `http://localhost:${this.ports[0] ?? 0}/`;
  }

  /** Opens the sign-in page in a new browser context. */
  async open(options: Parameters<Browser['newContext']>[0] = {}): Promise<Page> {
    const context = await this.browser.newContext({ viewport: { width: 1200, height: 760 }, ...options });
    context.setDefaultTimeout(UI_TIMEOUT_MS);
    const page = await context.newPage();
    await page.goto(this.url);
    return page;
  }

  async openSignedIn(options: Parameters<Browser['newContext']>[0] = {}, key = ROOT_CREDENTIALS): Promise<Page> {
    const page = await this.open(options);
    await signIn(page, key);
    await page.getByRole('heading', { name: 'Buckets' }).waitFor();
    return page;
  }

  async stop(): Promise<void> {
    await this.browser.close();
    await this.cluster.stop();
  }
}

export async function signIn(page: Page, { id, secret }: typeof ROOT_CREDENTIALS): Promise<void> {
  // A dialog that has just closed can still have fields with the same labels.
  const form = page.locator('main.sign-in');
  await form.getByLabel('Access key', { exact: true }).fill(id);
  await form.getByLabel('Secret key').fill(secret);
  await form.getByRole('button', { name: 'Sign in' }).click();
}

/** Enabling versioning, the console's default, takes several seconds. */
export async function createBucket(page: Page, name: string, { isVersioned = true } = {}): Promise<void> {
  await page.getByRole('navigation', { name: 'Console' }).getByRole('link', { name: 'Buckets' }).click();
  await page.getByRole('button', { name: 'Create bucket' }).click();
  await page.getByLabel('Name').fill(name);
  if (!isVersioned) await page.getByLabel('Enable versioning').uncheck();
  await page.getByRole('button', { name: 'Create', exact: true }).click();
  await page.getByRole('grid').waitFor();
}

export interface TestFile {
  readonly name: string;
  readonly mimeType: string;
  readonly buffer: Buffer;
}

export function createTextFile(name: string, text: string): TestFile {
  return { name, mimeType: 'text/plain', buffer: Buffer.from(text) };
}

export async function upload(page: Page, files: readonly TestFile[]): Promise<void> {
  await page.getByLabel('Files to upload').setInputFiles([...files]);
  await page.getByText(/^\d+ files? uploaded$/).waitFor();
  await page.getByRole('button', { name: 'Close' }).click();
}

/** Returns the accessibility violations that axe-core reports for the page. */
export async function findA11yViolations(page: Page): Promise<readonly string[]> {
  if (!(await page.evaluate(() => 'axe' in globalThis))) await page.evaluate(AXE_CORE_SOURCE);
  return await page.evaluate(async () => {
    interface AxeResults {
      readonly violations: readonly { readonly id: string; readonly nodes: readonly { readonly html: string }[] }[];
    }
    const { axe } = globalThis as unknown as { readonly axe: { run(options: object): Promise<AxeResults> } };
    // Otherwise, axe-core also builds a selector for each element that passes.
    const { violations } = await axe.run({ resultTypes: ['violations'] });
    return violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(' ')}`);
  });
}
