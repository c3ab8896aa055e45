import { readFileSync } from 'node:fs';
import path from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { ERRORS } from '../../../src/common/domain/errors/error-catalog.ts';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import { SYSTEM_PREFIX } from '../../../src/common/domain/registers/partition.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { renderErrorsDocument } from '../../../scripts/generate/errors-document.ts';
import { buildOpenApiDocument, type OpenApiDocument } from '../../../src/api/http/routing/openapi.ts';
import { readProblem } from '../http-fixture.ts';
import { fixture, restartFixture, useHttpFixture } from '../per-test-fixture.ts';

useHttpFixture();

const post = (route: string, body?: unknown, headers: Record<string, string> = {}): Promise<Response> =>
  fixture.fetchAdmin(route, { method: 'POST', headers, ...(body !== undefined && { body: JSON.stringify(body) }) });

describe('admin API', () => {
  test('GET /v1/node returns the node and paginates its object keys', async () => {
    for (const name of ['a', 'b', 'c']) await fixture.fetchObject(name, { method: 'PUT', body: '1' });
    expect(await (await fixture.fetchAdmin('/v1/node')).json()).toEqual(fixture.node.view());
    const first = (await (await fixture.fetchAdmin('/v1/node?files=true&limit=2')).json()) as {
      files: string[];
      cursor: string;
    };
    expect(first.files).toEqual(['a', 'b']);
    const second = (await (await fixture.fetchAdmin(`/v1/node?files=true&limit=2&cursor=${first.cursor}`)).json()) as {
      files: string[];
      // In the API, `files` lists the node's primary replicas and `backUpFiles` its secondary replicas.
      backUpFiles: string[];
      cursor: null;
    };
    expect(second).toMatchObject({ host: 'localhost', files: ['c'], backUpFiles: [], cursor: null });
  });

  test.each([
    '/v1/node?files=yes',
    '/v1/node?files=true&limit=0',
    '/v1/node?files=true&limit=10001',
    '/v1/node?files=true&cursor=%00',
    '/v1/fsck?deep=yes',
    '/v1/fsck?prefix=%00',
    '/v1/fsck?cursor=e30',
  ])('rejects %s', async (route) => {
    expect(await readProblem(await fixture.fetchAdmin(route))).toMatchObject({ code: 'DHT_ERR_REQUEST_INVALID' });
  });

  test('refuses to adopt or discard an intact object, or a reserved name', async () => {
    await fixture.fetchObject('plain', { method: 'PUT', body: 'abc' });
    const adopt = (name: string): Promise<Response> =>
      fixture.fetchAdmin(`/v1/lost/adopt?name=${name}`, { method: 'PUT', body: 'abc' });
    for (const send of [adopt, (name: string) => post(`/v1/lost/discard?name=${name}`, {})]) {
      expect(await readProblem(await send('plain'))).toMatchObject({ code: 'DHT_ERR_CONFLICT' });
      expect(await readProblem(await send('%00%01keyring'))).toMatchObject({ code: 'DHT_ERR_REQUEST_INVALID' });
    }
  });

  test('the status names only the buckets that stay literal because of their keys', async () => {
    await fixture.store.buckets.create('kept', { owner: 'root', leadingSlash: 'retained' }, true);
    await fixture.store.buckets.create('plain', { owner: 'root' }, true);
    const { warnings } = (await (await fixture.fetchAdmin('/v1/ring')).json()) as { warnings: string[] };
    expect(warnings).toContainEqual(expect.stringContaining('1 bucket that had a key with a leading slash (kept)'));
  });

  test('an operation on a name drops the slash if its bucket does', async () => {
    await fixture.store.buckets.create('files', { owner: 'root', leadingSlash: 'dropped' }, true);
    await fixture.fetchObject('files/a', { method: 'PUT', body: 'abc' });
    const refusal = await readProblem(await post('/v1/lost/discard?name=files//a', {}));
    expect(refusal).toMatchObject({ code: 'DHT_ERR_CONFLICT' });
    expect(await (await fixture.fetchAdmin('/v1/ring/lookup?name=files//a')).json()).toMatchObject({ name: 'files/a' });
  });

  test('audits a refused discard', async () => {
    await fixture.fetchObject('plain', { method: 'PUT', body: 'abc' });
    await post('/v1/lost/discard?name=plain&dryRun=true', {});
    const entry = { operation: 'DiscardLostObject', key: 'plain', dryRun: true };
    expect(JSON.parse(fixture.auditLines.at(-1) ?? '')).toMatchObject(entry);
  });

  test('names a lost system record in fsck, and audits its discard', async () => {
    const [record, { registers }] = ['webhook/a', fixture.node];
    const name = SYSTEM_PREFIX + record;
    await new Documents(registers).write(name, {}, { kind: 'none' });
    registers.loseRecord(name);
    fixture.node.lostItems = [{ key: objectKey(name, 32), name, part: 'record', sinceMs: 0 }];
    const findings = [{ key: `system record ${record}`, cause: 'data-lost' }];
    expect(await (await fixture.fetchAdmin('/v1/fsck')).json()).toMatchObject({ findings });
    fixture.node.lostItems = [];
    const discard = async (query: string): Promise<number> =>
      (await post(`/v1/lost/discard-record?record=${record}${query}`, {})).status;
    const entry = { operation: 'DiscardLostRecord', key: record, change: 'restored' };
    expect([await discard('&dryRun=true'), await discard(''), await discard('')]).toEqual([200, 200, 409]);
    const entries = fixture.auditLines.slice(-3, -1).map((line): unknown => JSON.parse(line));
    expect(entries).toMatchObject([{ ...entry, dryRun: true }, entry]);
  });

  test('checks objects, but not while their records are being restored', async () => {
    await fixture.fetchObject('plain', { method: 'PUT', body: 'abc' });
    const page = { versions: 1, bytes: 3, findings: [], lastKey: null, cursor: null };
    expect(await (await fixture.fetchAdmin('/v1/fsck?prefix=pl&deep=true')).json()).toEqual(page);
    expect(await (await fixture.fetchAdmin('/v1/fsck')).json()).toMatchObject({ space: { unreferencedBytes: 7 } });
    expect((await fixture.fetchAdmin('/v1/fsck?prefix=typo/')).status).toBe(404);
    fixture.maintenanceReason = 'restoring';
    expect((await fixture.fetchAdmin('/v1/fsck')).status).toBe(503);
    fixture.maintenanceReason = null;
  });

  test('stores the result of a check, and exports its counts but no names as metrics', async () => {
    const counts = { versions: 7, bytes: 3, damaged: 1, unavailable: 0, unverifiable: 0, underReplicated: 2 };
    const findings = [{ name: 'photos/broken', versionId: 'null', cause: 'part-missing' }];
    const report = { prefix: '', isDeep: true, durationMs: 5, inconclusive: 0, findings, ...counts };
    const post = (body: object): Promise<Response> =>
      fixture.fetchAdmin('/v1/fsck/results', { method: 'POST', body: JSON.stringify(body) });
    const read = async (): Promise<unknown> => (await fixture.fetchAdmin('/v1/fsck/results')).json();
    for (const invalid of [{ damaged: 0 }, { versions: -1 }, { prefix: 'other/' }])
      expect((await post({ ...report, ...invalid })).status).toBe(400);
    expect(await read()).toMatchObject({ lastRun: null, damaged: 0 });
    expect((await post(report)).status).toBe(200);
    expect(await read()).toMatchObject({ lastRun: counts, damaged: 1, listed: findings });
    const metrics = await (await fixture.fetchAdmin('/metrics')).text();
    expect(metrics).toContain('dht_fsck_damaged_versions 1\n');
    expect(metrics).toContain('dht_fsck_last_run_versions{status="under_replicated"} 2\n');
    expect(metrics).not.toContain('broken');
  });

  test('returns the hash ring, and URL-decodes the lookup key exactly once', async () => {
    expect(await (await fixture.fetchAdmin('/v1/ring')).json()).toEqual({
      ...fixture.node.ring(),
      reclaimableBytes: 0,
      backup: { running: null, lastGoodAgeSeconds: null },
      offsiteCopies: [],
    });
    expect(await (await fixture.fetchAdmin('/v1/ring/lookup?name=a%2525+b%2Fc')).json()).toMatchObject({
      name: 'a%25 b/c',
      key: 7,
    });
    expect(await readProblem(await fixture.fetchAdmin('/v1/ring/lookup?name='))).toMatchObject({
      code: 'DHT_ERR_NAME_EMPTY',
    });
    expect(await readProblem(await fixture.fetchAdmin('/v1/ring/lookup?name=%'))).toMatchObject({
      code: 'DHT_ERR_REQUEST_INVALID',
    });
  });

  test('join passes the seeds to the node and reports failures', async () => {
    expect((await post('/v1/node/join', { seeds: ['localhost:7401'] })).status).toBe(200);
    expect((await post('/v1/node/join', { seeds: [] })).status).toBe(200);
    expect(fixture.node.joins).toEqual([['localhost:7401'], []]);
    fixture.node.joinOutcome = { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'already in another cluster' };
    expect(await readProblem(await post('/v1/node/join', { seeds: [] }))).toMatchObject({
      status: 409,
      detail: 'already in another cluster',
    });
  });

  test.each([
    [undefined],
    [[]],
    [{}],
    [{ seeds: 'localhost:1' }],
    [{ seeds: [1] }],
    [{ seeds: ['nowhere'] }],
    [{ seeds: ['a:0'] }],
    [{ seeds: ['a:1'], dryRun: true }],
    [{ seeds: Array(101).fill('a:1') }],
  ])('join rejects the body %j', async (body) => {
    expect(await readProblem(await post('/v1/node/join', body))).toMatchObject({ code: 'DHT_ERR_REQUEST_INVALID' });
    expect(fixture.node.joins).toEqual([]);
  });

  test('previews a membership change, including the command to run, and removes a member', async () => {
    expect(await (await fixture.fetchAdmin('/v1/ring/preview?add=b.example')).json()).toMatchObject({
      name: 'b.example:7400',
      command: 'start b.example',
      isElsewhere: true,
    });
    expect(await (await fixture.fetchAdmin('/v1/ring/preview?remove=a%3A1')).json()).toMatchObject({
      name: 'a:1',
      command: null,
    });
    for (const query of ['', '?add=a&remove=b', '?remove=%', '?remove=unknown:1'])
      expect(await readProblem(await fixture.fetchAdmin(`/v1/ring/preview${query}`))).toMatchObject({
        code: 'DHT_ERR_REQUEST_INVALID',
      });
    expect((await post('/v1/ring/remove', { member: 'a:1' })).status).toBe(202);
    for (const body of [undefined, [], {}, { member: 1 }, { member: '' }, { member: 'a:1', dryRun: true }])
      expect(await readProblem(await post('/v1/ring/remove', body))).toMatchObject({ code: 'DHT_ERR_REQUEST_INVALID' });
    expect(await readProblem(await post('/v1/ring/remove', { member: 'pod:7400' }))).toMatchObject({
      status: 409,
      detail: 'To remove this member, run: scale',
    });
    fixture.node.removeOutcome = { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'too few members' };
    expect(await readProblem(await post('/v1/ring/remove', { member: 'a:1' }))).toMatchObject({
      detail: 'too few members',
    });
    expect(fixture.node.removedMembers).toEqual(['a:1', 'a:1']);
  });

  test('leave is checked like a removal unless it is forced', async () => {
    expect((await post('/v1/node/leave')).status).toBe(202);
    expect((await post('/v1/node/leave?force=yes')).status).toBe(400);
    expect((await post('/v1/node/leave?force=true')).status).toBe(202);
    expect(fixture.node.removedMembers).toEqual(['self']);
    expect(fixture.node.leaveCount).toBe(1);
  });

  test('recover requires a boolean acceptDataLoss and reports failures', async () => {
    expect((await post('/v1/ring/recover', { acceptDataLoss: true })).status).toBe(200);
    expect((await post('/v1/ring/recover', {})).status).toBe(200);
    expect(fixture.node.recoveries).toEqual([true, false]);
    for (const body of [undefined, [], { acceptDataLoss: 'true' }, { acceptDataLoss: 1 }, { dryRun: true }]) {
      expect(await readProblem(await post('/v1/ring/recover', body))).toMatchObject({
        code: 'DHT_ERR_REQUEST_INVALID',
      });
    }
    fixture.node.recoverOutcome = { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'nothing to recover' };
    expect(await readProblem(await post('/v1/ring/recover', { acceptDataLoss: true }))).toMatchObject({
      status: 409,
      detail: 'nothing to recover',
    });
    expect(fixture.node.recoveries).toHaveLength(3);
  });

  test('POST requires the operator token when the port is not bound to loopback', async () => {
    await restartFixture({ adminToken: 'correct' });
    for (const headers of [{}, { authorization: 'Bearer wrong' }, { authorization: 'Basic correct' }] as Record<
      string,
      string
    >[]) {
      const response = await post('/v1/node/leave', undefined, headers);
      expect(response.headers.get('www-authenticate')).toMatch(/^Bearer, Basic /);
      expect(await readProblem(response)).toMatchObject({ code: 'DHT_ERR_UNAUTHORIZED', status: 401 });
    }
    expect(fixture.node.removedMembers).toEqual([]);
    expect((await post('/v1/node/leave', undefined, { authorization: 'Bearer correct' })).status).toBe(202);
    expect((await fixture.fetchAdmin('/v1/node')).status).toBe(200);
  });

  test('health checks report a reason, and fail during startup', async () => {
    expect(await (await fixture.fetchAdmin('/readyz')).json()).toEqual({ status: 'ok', reason: 'serving' });
    fixture.node.health = { isOk: false, reason: 'waiting for a quorum' };
    for (const route of ['/readyz', '/startupz', '/healthz/cluster']) {
      const response = await fixture.fetchAdmin(route);
      expect(response.status).toBe(503);
      expect(await response.json()).toEqual({ status: 'unavailable', reason: 'waiting for a quorum' });
    }
    fixture.isStarted = false;
    expect((await fixture.fetchAdmin('/readyz')).status).toBe(503);
    expect((await fixture.fetchAdmin('/livez')).status).toBe(200);
    expect(await readProblem(await fixture.fetchAdmin('/v1/ring'))).toMatchObject({ code: 'DHT_ERR_NOT_READY' });
  });

  test('a cluster that rejects clients during a restore is reported as unavailable', async () => {
    fixture.maintenanceReason = 'restoring';
    for (const route of ['/readyz', '/healthz/cluster'])
      expect(await (await fixture.fetchAdmin(route)).json()).toEqual({ status: 'unavailable', reason: 'restoring' });
    // Kubernetes would restart the node if either of these failed.
    for (const route of ['/livez', '/startupz']) expect((await fixture.fetchAdmin(route)).status).toBe(200);
  });

  test('request counters start at zero, and gauges have no _total suffix', async () => {
    const before = await (await fixture.fetchAdmin('/metrics')).text();
    expect(before).toContain('dht_gateway_requests_total{method="PUT",route="/v1/objects/{name}",code="201"} 0');
    expect(before).toContain('dht_gateway_request_duration_seconds_count{method="GET",route="/v1/objects/{name}"} 0');
    expect(before).toMatch(/^dht_build_info\{.*\} 1$/m);
    expect(before).not.toMatch(/nodejs_active_\w+_total/);
    await fixture.fetchObject('x', { method: 'PUT', body: '1' });
    expect(await (await fixture.fetchAdmin('/metrics')).text()).toContain(
      'dht_gateway_requests_total{method="PUT",route="/v1/objects/{name}",code="201"} 1',
    );
  });

  test('limits the size of a POST body', async () => {
    expect(await readProblem(await post('/v1/node/join', { seeds: ['x'.repeat(70_000)] }))).toMatchObject({
      code: 'DHT_ERR_TOO_LARGE',
    });
  });
});

describe('OpenAPI document', () => {
  const METHODS = ['get', 'head', 'put', 'post', 'delete', 'patch'];
  // HEAD is implied by GET and is not documented separately.
  const isImplied = (operations: object, method: string): boolean => method === 'head' && 'get' in operations;

  test.each(['gateway', 'admin'] as const)(
    'is served on the %s port and lists exactly the supported methods of each route',
    async (port) => {
      const send = (route: string, method: string): Promise<Response> =>
        fetch(`http://127.0.0.1:${port === 'gateway' ? fixture.port : fixture.adminPort}${route}`, {
          method: method.toUpperCase(),
        });
      const document = (await (await send('/v1/openapi.json', 'get')).json()) as OpenApiDocument;
      expect(document).toEqual(JSON.parse(JSON.stringify(buildOpenApiDocument(port, '0'))));
      await fixture.fetchObject('here', { method: 'PUT', body: '1' });
      for (const [route, operations] of Object.entries(document.paths)) {
        // Other paths under /minio/admin/ belong to the adapter, which has its own errors.
        for (const method of route.startsWith('/minio/') ? Object.keys(operations) : METHODS) {
          const response = await send(route.replace(/\{\w+\}/, 'here'), method);
          // The event stream never ends, so cancel it instead of reading it.
          const isStream = ['/v1/events', '/v1/trace'].includes(route) && response.status === 200;
          const body = isStream ? await response.body?.cancel() : await response.text();
          const isRoute = response.status !== 404 || (body !== '' && !body?.includes('DHT_ERR_ROUTE_NOT_FOUND'));
          const isServed = response.status !== 405 && isRoute;
          expect(`${method} ${route} ${isServed || isImplied(operations, method)}`).toBe(
            `${method} ${route} ${method in operations || isImplied(operations, method)}`,
          );
          if (method === 'put') await fixture.fetchObject('here', { method: 'PUT', body: '1' });
        }
      }
    },
  );

  test('lists only success statuses and statuses from the error catalog', () => {
    const knownStatuses = new Set([
      200,
      201,
      202,
      204,
      206,
      207,
      304,
      ...Object.values(ERRORS).map(({ status }) => status as number),
    ]);
    for (const port of ['gateway', 'admin'] as const) {
      for (const operations of Object.values(buildOpenApiDocument(port, '0').paths)) {
        for (const operation of Object.values(operations))
          expect(
            Object.keys(operation.responses)
              .map(Number)
              .filter((status) => !knownStatuses.has(status)),
          ).toEqual([]);
      }
    }
  });
});

test('docs/reference/errors.md matches the error catalog', () => {
  expect(readFileSync(path.resolve(import.meta.dirname, '../../../docs/reference/errors.md'), 'utf8')).toBe(
    renderErrorsDocument(),
  );
});
