/**
 * Tests the canary, a client that continuously writes and verifies objects, against a real S3 gateway. The gateway uses
 * an in-memory object store, `gateway.registers`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { NO_FINDINGS, type Findings } from '../../../../src/cli/canary/canary-state.ts';
import { Canary, type CanaryOptions } from '../../../../src/cli/canary/canary.ts';
import { cleanUpBucket } from '../../../../src/cli/canary/cleanup.ts';
import { S3Requests } from '../../../../src/cli/canary/s3-requests.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import { PromMeter } from '../../../../src/platform/metrics/prom-meter.ts';
import {
  NoResponseError,
  type HttpClient,
  type HttpRequest,
  type HttpResponse,
} from '../../../../src/common/ports/http-client.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { MIN_PART_BYTES, S3Client } from '../../../e2e/histories/s3-client.ts';
import { sendRequest } from '../../../e2e/histories/target.ts';
import { ROOT_KEY, S3Gateway } from '../../../support/s3-gateway.ts';

jest.setTimeout(120_000);

const BUCKET = 'dht-canary';
const OBJECT_COUNT = 3;
const VERSION_PREFIX = getTablePrefix('version');
const OPEN_UPLOAD_PREFIX = getTablePrefix('upload-entry');

let gateway: S3Gateway;
let client: S3Client;
let runningCanaries: Canary[];
let requests: HttpRequest[];
let logLines: string[];
/** Sends the canary's requests. Tests replace this function to inject faults. */
let intercept: (request: HttpRequest) => Promise<HttpResponse>;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  const endpoint = (): string => `http://${gateway.host}`;
  client = new S3Client({ bucket: BUCKET, credential: ROOT_KEY, endpoint, send: sendRequest, wallNow: Date.now });
  [runningCanaries, requests, logLines] = [[], [], []];
  intercept = (request) => sendRequest(request);
});

afterEach(async () => {
  await Promise.all(runningCanaries.map(stop));
  await gateway.stop();
});

const getConnection = () => ({ gateways: [`http://${gateway.host}`], accessKey: ROOT_KEY, timeoutMs: 60_000 });

function start(options: Partial<CanaryOptions> = {}): { readonly canary: Canary; readonly meter: PromMeter } {
  const send: HttpClient['send'] = (request) => {
    requests.push({ ...request, body: null });
    return intercept(request);
  };
  const meter = new PromMeter({ version: '1', revision: '1', nodeVersion: '1' });
  const [clock, random, http] = [new NodeClock(), new NodeRandom(), { send } as HttpClient];
  const canary = new Canary(
    { clock, random, http, meter, log: (line) => logLines.push(line) },
    {
      ...{ bucket: BUCKET, prefix: 'canary/', seed: 'abc', objects: OBJECT_COUNT, rate: 1000, sizeMax: 2000 },
      ...getConnection(),
      partBytes: MIN_PART_BYTES,
      ...options,
    },
  );
  canary.start();
  runningCanaries.push(canary);
  return { canary, meter };
}

async function stop(canary: Canary): Promise<void> {
  canary.stop();
  await canary.whenStopped;
}

async function waitUntil(condition: () => boolean): Promise<void> {
  const deadline = performance.now() + 100_000;
  while (!condition()) {
    if (performance.now() > deadline) throw new Error(`Timed out; the canary logged: ${logLines.join('\n')}`);
    await sleep(5);
  }
}

const countRequests = (method: string, url: RegExp): number =>
  requests.filter((request) => request.method === method && url.test(request.url)).length;

async function waitForVersionDeletes(additional: number): Promise<void> {
  const target = countRequests('DELETE', /versionId=/) + additional;
  await waitUntil(() => countRequests('DELETE', /versionId=/) >= target);
}

const listStoredNames = (prefix: string): readonly string[] =>
  gateway.registers.listLiveKeys().filter((name) => name.startsWith(prefix));

test('signs its requests, uses multipart uploads and keeps few versions', async () => {
  const { canary, meter } = start();
  await waitUntil(() => countRequests('PUT', /partNumber=2/) > 0);
  await waitForVersionDeletes(20);
  await stop(canary);
  expect(canary.findings).toEqual(NO_FINDINGS);
  expect(requests.filter(({ headers }) => !headers['authorization']?.startsWith('AWS4-HMAC-SHA256'))).toEqual([]);
  expect(listStoredNames(VERSION_PREFIX).length).toBeLessThanOrEqual(4 * OBJECT_COUNT);
  expect(await meter.text()).not.toMatch(/result="(error|conflict|unknown|unavailable)"} [1-9]/);
});

test('removes a version from the saved state before deleting that version', async () => {
  const prematurelyDeletedIds: string[] = [];
  intercept = (request) => {
    const id = new URL(request.url).searchParams.get('versionId');
    const state = gateway.registers.entries.get(`${BUCKET}-state/canary/state`)?.body.toString() ?? '';
    if (request.method === 'DELETE' && id !== null && state.includes(`["${id}",`)) prematurelyDeletedIds.push(id);
    return sendRequest(request);
  };
  start({ objects: 1 });
  await waitForVersionDeletes(5);
  expect(prematurelyDeletedIds).toEqual([]);
  expect(gateway.registers.entries.get(`${BUCKET}-state/canary/state`)?.body.toString()).toContain('"slots"');
});

test('does not abort an upload that is in flight', async () => {
  const { promise: partSent, resolve } = Promise.withResolvers<void>();
  const listingDone = Promise.withResolvers<void>();
  intercept = async (request) => {
    if (request.url.includes('?uploads') && request.method === 'GET') {
      await partSent;
      return await sendRequest(request).finally(() => setTimeout(listingDone.resolve, 100));
    }
    if (request.url.includes('partNumber=')) {
      resolve();
      await listingDone.promise;
    }
    return await sendRequest(request);
  };
  start({ objects: 1 });
  await waitUntil(() => countRequests('POST', /uploadId=/) + countRequests('DELETE', /uploadId=/) > 0);
  expect(countRequests('DELETE', /uploadId=/)).toBe(0);
});

test('reports no false positives across restarts when requests fail, lose their response or are delayed', async () => {
  const delayedRequests: Promise<unknown>[] = [];
  let requestCount = 0;
  intercept = async (request) => {
    // Do not inject faults into startup, which waits a second before each retry.
    if (/state$|versioning|canary$/.test(request.url) || ++requestCount % 7 !== 0) return await sendRequest(request);
    if (requestCount % 3 === 0) await sendRequest(request);
    if (requestCount % 3 === 1) delayedRequests.push(sleep(requestCount % 50).then(() => sendRequest(request)));
    throw new NoResponseError('injected', true);
  };
  for (let i = 0; i < 4; i++) {
    const { canary } = start();
    await waitForVersionDeletes(10);
    await stop(canary);
  }
  await Promise.all(delayedRequests);
  expect(logLines.filter((line) => line.startsWith('FOUND'))).toEqual([]);
});

test.each<[keyof Findings, string, () => void]>([
  [
    'lost',
    'a noncurrent version is dropped',
    () => {
      gateway.registers.beforeOperation = () => {
        for (const name of listStoredNames(VERSION_PREFIX)) gateway.registers.entries.delete(name);
        return Promise.resolve();
      };
    },
  ],
  [
    'resurrected',
    'a version survives its deletion',
    () => {
      intercept = (request) =>
        request.method === 'DELETE' && request.url.includes('versionId=')
          ? Promise.resolve({ status: 204, headers: new Map(), body: Buffer.alloc(0) })
          : sendRequest(request);
    },
  ],
  [
    'corrupt',
    'a version ID returns the body of another version',
    () => {
      intercept = (request) => {
        const key = /(canary\/\d+)\?versionId=/.exec(request.url)?.[1];
        if (request.method !== 'GET' || key === undefined) return sendRequest(request);
        const headers = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };
        return sendRequest(request).then((response) =>
          response.status === 200
            ? sendRequest({ ...request, url: request.url.replace(/\?.*/, ''), headers })
            : response,
        );
      };
    },
  ],
  [
    'stale',
    'a listing omits delete markers',
    () => {
      intercept = async (request) => {
        const response = await sendRequest(request);
        if (!request.url.includes('?versions')) return response;
        const text = response.body.toString().replace(/<DeleteMarker>.*?<\/DeleteMarker>/g, '');
        return { ...response, body: Buffer.from(text) };
      };
    },
  ],
])('reports %s when %s', async (finding, _fault, injectFault) => {
  injectFault();
  const { canary } = start();
  await waitUntil(() => canary.findings[finding] > 0);
  expect({ ...canary.findings, [finding]: 0 }).toEqual(NO_FINDINGS);
});

test('detects noncurrent versions that were lost while the canary was stopped', async () => {
  const first = start().canary;
  await waitForVersionDeletes(10);
  await stop(first);
  for (const name of listStoredNames(VERSION_PREFIX)) gateway.registers.entries.delete(name);
  const second = start().canary;
  await waitUntil(() => second.findings.lost > 0);
});

test('deletes only its own unused objects and multipart uploads', async () => {
  const body = Buffer.from('x');
  await client.ensureVersionedBucket();
  for (const key of ['canary/1.7', 'canary/other/1', 'canary/1-not-ours']) {
    await client.putObject(key, body);
    await client.putObject(key, body);
    await client.stageUpload(key, body);
  }
  const listKeys = async (): Promise<readonly string[]> => {
    const listing = await client.listVersions('');
    return listing.kind === 'ok' ? listing.versions.map(({ key }) => key) : [];
  };
  const { canary } = start({ rate: 0.01 });
  await waitUntil(() => countRequests('DELETE', /uploadId=/) > 0);
  await stop(canary);
  const unrelatedKeys = ['canary/1-not-ours', 'canary/1-not-ours', 'canary/other/1', 'canary/other/1'];
  expect(await listKeys()).toEqual(unrelatedKeys);
  expect(listStoredNames(OPEN_UPLOAD_PREFIX)).toHaveLength(2);

  const restarted = start().canary;
  await waitForVersionDeletes(5);
  await stop(restarted);
  await client.stageUpload('canary/0', body);
  const deps = { http: { send: sendRequest }, clock: new NodeClock(), random: new NodeRandom() };
  expect(await cleanUpBucket(new S3Requests(deps, getConnection(), BUCKET), 'canary/')).toMatchObject({
    kind: 'clean',
  });
  expect(await listKeys()).toEqual(unrelatedKeys);
  expect(listStoredNames(OPEN_UPLOAD_PREFIX)).toHaveLength(2);
});

test('deletes nothing when it cannot save its state', async () => {
  await client.ensureVersionedBucket();
  await client.putObject('canary/1.7', Buffer.from('x'));
  const first = start({ rate: 1000 }).canary;
  const isListing = (): boolean => countRequests('GET', /\?versions/) > 0;
  intercept = (request) =>
    request.url.endsWith('/state') && isListing()
      ? Promise.reject(new NoResponseError('injected', false))
      : sendRequest(request);
  await waitUntil(() => countRequests('GET', /\?uploads/) > 0 && countRequests('PUT', /state$/) > 20);
  await stop(first);
  expect(countRequests('DELETE', /./)).toBe(0);
});

test('exits if its state is lost together with the bucket', async () => {
  const { canary } = start();
  await waitForVersionDeletes(1);
  const body = Buffer.from('<Error><Code>NoSuchBucket</Code></Error>');
  intercept = (request) =>
    request.url.endsWith('/state') ? Promise.resolve({ status: 404, headers: new Map(), body }) : sendRequest(request);
  expect(await canary.whenStopped).toBe('superseded');
});

test('waits, and logs which settings to check, if its key is wrong or may not create the buckets', async () => {
  start({ accessKey: { ...ROOT_KEY, secret: 'wrong-secret' } });
  await waitUntil(() => logLines.length > 0);
  expect(logLines[0]).toMatch(/^waiting for the cluster: .*SignatureDoesNotMatch.*DHT_TOKEN/);
  start({ accessKey: await gateway.addUser('limited', []) });
  await waitUntil(() => logLines.some((line) => /AccessDenied.*DHT_TOKEN/.test(line)));
});
