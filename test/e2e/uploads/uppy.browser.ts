/** Uploads to `dht server` with Uppy, from a page of another origin. Unlike other clients, Chromium enforces CORS. */
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import aws4 from 'aws4';
import { buildSync } from 'esbuild';
import { chromium, type Browser, type Page } from 'playwright-core';
import { startDhtServer, type DhtServer } from '../clients/background-server.ts';
import { BROWSER_PATH } from '../console/console-fixture.ts';

interface PresignableRequest {
  readonly method: string;
  readonly key: string;
  readonly uploadId?: string;
  readonly partNumber?: number;
}

const describeWithBrowser = BROWSER_PATH === null ? describe.skip : describe;
const ROOT_KEY = { id: 'root-key', secret: 'root-secret' };
const CREDENTIALS = { accessKeyId: ROOT_KEY.id, secretAccessKey: ROOT_KEY.secret };
const MULTIPART_BYTES = 11 * 2 ** 20;

describeWithBrowser('Uppy', () => {
  let server: DhtServer;
  let site: Server;
  let browser: Browser;
  let page: Page;
  let s3: S3;
  let expiredUrlCount = 0;

  /** What an application's backend does for its page. */
  function presign({ method, key, uploadId, partNumber }: PresignableRequest): { url: string } {
    const query = new URLSearchParams({ 'X-Amz-Expires': '60' });
    if (uploadId !== undefined) query.set('uploadId', uploadId);
    else if (method === 'POST') query.set('uploads', '');
    if (partNumber !== undefined) query.set('partNumber', String(partNumber));
    if (expiredUrlCount-- > 0) query.set('X-Amz-Date', '20200101T000000Z');
    const request = { host: server.host, method, service: 's3', path: `/uploads/${key}?${query.toString()}` };
    return { url: `http://${server.host}${aws4.sign({ ...request, signQuery: true }, CREDENTIALS).path ?? ''}` };
  }

  function signSts(body: string): object {
    const { headers = {} } = aws4.sign({ host: server.host, service: 'sts', path: '/', body }, CREDENTIALS);
    return { url: `http://${server.host}/`, method: 'POST', headers, body };
  }

  /** Calls a function of uppy-page.js. */
  function call(name: string, ...args: readonly unknown[]): Promise<unknown> {
    return page.evaluate(`app.${name}(...${JSON.stringify(args)})`);
  }

  async function expectStored(Key: string, size: number, etag: RegExp): Promise<void> {
    const { Body, ETag } = await s3.getObject({ Bucket: 'uploads', Key });
    expect(Buffer.alloc(size, '0123456').equals((await Body?.transformToByteArray()) ?? Buffer.of())).toBe(true);
    expect(ETag).toMatch(etag);
  }

  beforeAll(async () => {
    const entryPoints = [path.join(import.meta.dirname, 'uppy-page.js')];
    const [script] = buildSync({ entryPoints, bundle: true, globalName: 'app', write: false }).outputFiles;

    site = createServer((_req, res) => res.setHeader('content-type', 'text/html').end('<title>app</title>'));
    await once(site.listen(0), 'listening');
    const origin = `http://localhost:${(site.address() as AddressInfo).port}`;
    server = await startDhtServer(ROOT_KEY);
    const endpoint = `http://${server.host}`;
    s3 = new S3({ endpoint, credentials: CREDENTIALS, region: 'us-east-1', forcePathStyle: true });
    await s3.createBucket({ Bucket: 'uploads' });
    // The rule that docs/guides/presigned-urls.md recommends.
    const rule = { AllowedOrigins: [origin], AllowedMethods: ['GET', 'PUT', 'POST', 'DELETE'], AllowedHeaders: ['*'] };
    const CORSConfiguration = { CORSRules: [{ ...rule, ExposeHeaders: ['ETag'] }] };
    await s3.putBucketCors({ Bucket: 'uploads', CORSConfiguration });
    browser = await chromium.launch({ executablePath: BROWSER_PATH ?? '', args: ['--no-sandbox'] });
    page = await browser.newPage();
    await page.exposeFunction('presign', presign);
    await page.exposeFunction('signSts', signSts);
    await page.addInitScript(`${script?.text ?? ''};globalThis.app = app;`);
    await page.goto(origin);
  });

  afterAll(async () => {
    await browser.close();
    site.close();
    await server.stop();
  });

  test('completes a multipart upload with presigned URLs', async () => {
    expect(await call('uploadWithPresignedUrls', 'parts', MULTIPART_BYTES)).toEqual([]);
    await expectStored('parts', MULTIPART_BYTES, /-3"$/);
  });

  test('recognizes an expired URL, and succeeds with a new one', async () => {
    expiredUrlCount = 1;
    const errors = await call('uploadWithPresignedUrls', 'expired', 2 ** 20);
    expect(errors).toEqual([expect.stringMatching(/403.*AccessDenied.*<Message>Request has expired<\/Message>/s)]);
    await expectStored('expired', 2 ** 20, /^"\w{32}"$/);
  });

  test('gets temporary credentials from STS, and replaces rejected ones', async () => {
    const result = await call('uploadWithCredentials', 'sts', MULTIPART_BYTES, `http://${server.host}/uploads`);
    expect(result).toEqual({ errors: [], sessionCount: 2 });
    await expectStored('sts', MULTIPART_BYTES, /-3"$/);
  });

  test('a script can read an STS error', async () => {
    expect(await call('callSts', 'Action=Unknown')).toContain('<Code>InvalidAction</Code>');
  });

  test('a script can fetch a URL that an <img> element has cached', async () => {
    await s3.putObject({ Bucket: 'uploads', Key: 'cached', Body: 'text', CacheControl: 'max-age=3600' });
    expect(await call('fetchAfterImage', presign({ method: 'GET', key: 'cached' }).url)).toBe('text');
  });

  test('another origin can read neither an object nor an error', async () => {
    await page.goto(page.url().replace('localhost', '127.0.0.1'));
    const { url } = presign({ method: 'GET', key: 'cached' });
    for (const target of [url, `${url}0`])
      await expect(call('fetchAfterImage', target)).rejects.toThrow('Failed to fetch');
  });
});
