import type { IncomingMessage, ServerResponse } from 'node:http';
import { expect, test } from '@jest/globals';
import { getContext } from '../../../../src/api/http/request/request-context.ts';
import { createHostBucketResolver } from '../../../../src/api/s3/host-bucket.ts';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { findConsoleLocation } from '../../../../src/compat/minio/console-redirect.ts';
import { LIVENESS_STARTUP_MS, type ClusterHealth } from '../../../../src/compat/minio/health-routes.ts';
import { MinioRoutes, type MinioRoutesDeps } from '../../../../src/compat/minio/minio-routes.ts';
import { NO_TOLERANCE } from '../../../../src/node/status/health/tolerance.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { createFakeRequest } from '../../../support/fake-request.ts';

const AVAILABLE = { ...NO_TOLERANCE, isAvailable: true };
const HEALTHY: ClusterHealth = { health: 'healthy', causes: [], tolerance: { ...AVAILABLE, canStopHost: true } };
const CHECKS = ['live', 'ready', 'cluster', 'cluster/read', 'cluster?maintenance=true'];

function createRoutes(overrides: Partial<MinioRoutesDeps> = {}): MinioRoutes {
  return new MinioRoutes({
    clock: new NodeClock(),
    hostBucket: createHostBucketResolver('s3.test'),
    isReady: () => true,
    fetchClusterHealth: () => Promise.resolve(HEALTHY),
    serveAdmin: (_, res) => void res.writeHead(202),
    ...overrides,
  });
}

function createRequest(line: string, headers: IncomingMessage['headers'] = {}): IncomingMessage {
  const [method, url] = line.split(' ');
  return createFakeRequest({ method, url, headers });
}

/** Resolves to the status, or to "s3" if the request is left to the S3 API. */
function send(routes: MinioRoutes, req: IncomingMessage): Promise<number | 's3'> {
  return new Promise((resolve) => {
    const writeHead = (status: number): unknown => ({ end: () => undefined, _: resolve(status) });
    if (!routes.tryHandle(req, { writeHead } as unknown as ServerResponse)) resolve('s3');
  });
}

function runChecks(routes: MinioRoutes): Promise<(number | 's3')[]> {
  return Promise.all(CHECKS.map((check) => send(routes, createRequest(`GET /minio/health/${check}`))));
}

function withCause(health: 'degraded' | 'unavailable', code: ClusterHealth['causes'][number]['code']): ClusterHealth {
  return { ...HEALTHY, health, causes: [{ code, health, nodes: [], summary: '', nextStep: '' }] };
}

test.each([
  ['a healthy cluster', HEALTHY, [200, 200, 200, 200, 200]],
  ['a host that is needed', { ...HEALTHY, tolerance: AVAILABLE }, [200, 200, 200, 200, 412]],
  ['lost objects', withCause('degraded', 'data-lost'), [200, 200, 200, 200, 200]],
  ['a restore', withCause('unavailable', 'maintenance'), [200, 200, 503, 503, 503]],
  ['full nodes', withCause('unavailable', 'writes-rejected'), [200, 200, 503, 200, 503]],
  ['a lost quorum', { ...withCause('unavailable', 'no-quorum'), tolerance: NO_TOLERANCE }, [200, 200, 503, 503, 503]],
])('the health checks report %s', async (_, cluster, statuses) => {
  expect(await runChecks(createRoutes({ fetchClusterHealth: () => Promise.resolve(cluster) }))).toEqual(statuses);
});

test('liveness fails during a short startup, but not during a long one', async () => {
  let nowMs = 0;
  const clock = Object.assign(new NodeClock(), { monotonicNow: () => nowMs as MonotonicMs });
  const routes = createRoutes({ clock, isReady: () => false });
  expect(await runChecks(routes)).toEqual([503, 503, 503, 503, 503]);
  nowMs = LIVENESS_STARTUP_MS;
  expect(await runChecks(routes)).toEqual([200, 503, 503, 503, 503]);
});

test('a draining node is live but not ready', async () => {
  let isReady = true;
  const routes = createRoutes({ isReady: () => isReady });
  await runChecks(routes);
  isReady = false;
  expect(await runChecks(routes)).toEqual([200, 503, 503, 503, 503]);
});

test.each([
  ['HEAD /minio/health/live', {}, 200],
  ['GET /minio/admin/v3/info', {}, 202],
  ['GET /minio/kms/v1/key/status?key-id=', {}, 202],
  ['GET /minio/kms/v1/notes.txt', {}, 's3'],
  ['PUT /minio/health/live', {}, 's3'],
  ['GET /minio/health/live', { authorization: 'AWS4-HMAC-SHA256 x' }, 's3'],
  ['GET /minio/health/live?X-Amz-Signature=1', {}, 's3'],
  ['GET /minio/health/live?AWSAccessKeyId=a&Signature=1', {}, 's3'],
  ['GET /minio/health/live?versionId=null', {}, 's3'],
  ['GET /minio/health/live?t=1', {}, 200],
  ['GET /minio/health/other', {}, 's3'],
  ['GET /minio/admin/notes.txt', {}, 's3'],
  ['GET /photos/minio/admin/v3/info', {}, 's3'],
  ['GET /minio/health/live', { host: 'photos.s3.test' }, 's3'],
  ['PUT /minio/admin/v3/add-user', { host: 'photos.s3.test' }, 's3'],
  ['GET /minio/v2/metrics/cluster', {}, 's3'],
])('%s with %j is routed to %s', async (line, headers, expected) => {
  expect(await send(createRoutes(), createRequest(line, headers))).toBe(expected);
});

test('a console request always addresses a bucket', async () => {
  const req = createRequest('PUT /minio/admin/v3/add-user');
  getContext(req).isConsole = true;
  expect(await send(createRoutes(), req)).toBe('s3');
});

const BROWSER = { host: 's3.test:9000', 'user-agent': 'Mozilla/5.0' };
const REDIRECT = { url: null, isTls: false, getPort: () => 9001 };

test.each<[string, string, IncomingMessage['headers'], number | 's3']>([
  ['a browser', 'GET /', {}, 307],
  ['another client', 'GET /', { 'user-agent': 'curl/8' }, 's3'],
  ['a signed request', 'GET /', { authorization: 'AWS4-HMAC-SHA256 x' }, 's3'],
  ['a presigned URL', 'GET /?X-Amz-Signature=x', {}, 's3'],
  ['a script', 'GET /', { origin: 'https://app.test' }, 's3'],
  ['a virtual-hosted bucket', 'GET /', { host: 'photos.s3.test' }, 's3'],
  ['a bucket', 'GET /photos', {}, 's3'],
  ['an STS call', 'POST /', {}, 's3'],
])('the console redirect treats %s correctly', async (_, line, headers, expected) => {
  const request = createRequest(line, { ...BROWSER, ...headers });
  expect(await send(createRoutes({ consoleRedirect: REDIRECT }), request)).toBe(expected);
  expect(await send(createRoutes(), request)).toBe('s3');
});

test.each([
  ['s3.test:19000', {}, 'http://s3.test:9001/'],
  ['[::1]:9000', { isTls: true }, 'https://[::1]:9001/'],
  ['s3.test', { url: 'https://console.test/ui/' }, 'https://console.test/ui/'],
  ['s3.test@other.test/', {}, null],
])('the console of the host %s with %j is at %s', (host, options, expected) => {
  expect(findConsoleLocation(createRequest('GET /', { ...BROWSER, host }), { ...REDIRECT, ...options })).toBe(expected);
});
