import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { parseSettings } from '../../../../src/config/parse-settings.ts';
import { loadKeyService, loadOfflineKeyService } from '../../../../src/app/program/vault.ts';
import type { MonotonicMs, WallMs } from '../../../../src/common/domain/instant.ts';
import type { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import { KeyServiceUnavailableError } from '../../../../src/common/ports/key-service.ts';
import { VAULT_TIMEOUT_MS, type VaultTransit } from '../../../../src/platform/runtime/secrets/vault-transit.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { waitUntil as waitUntilAsync } from '../../../support/real-cluster.ts';
import { createTestScope } from '../../../support/test-scope.ts';

interface Request {
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Record<string, string>;
}

const KEY = Buffer.alloc(32, 7);
const TOKEN = '--vault-token-file token';
const KUBERNETES = '--vault-kubernetes-role app --vault-kubernetes-token-file token';
const log = new RecordingLog();
const timers = new Map<() => void, number>();
let now = 0;
const clock: Clock = {
  monotonicNow: () => now as MonotonicMs,
  wallNow: () => now as WallMs,
  after: (delayMs, fn) => {
    timers.set(fn, now + delayMs);
    return { cancel: () => void timers.delete(fn) };
  },
};
let files: Record<string, string>;
let requests: Request[];
let respond: (request: Request, response: ServerResponse) => unknown;
const server = createServer((incoming, response) => {
  void json(incoming).then((body) => {
    const request = { path: incoming.url ?? '', headers: incoming.headers, body: body as Request['body'] };
    requests.push(request);
    respond(request, response);
  });
});

beforeAll(() => once(server.listen(0, '127.0.0.1'), 'listening'));
afterAll(() => server.close().closeAllConnections());
beforeEach(() => {
  files = { token: 'secret-1\n' };
  requests = [];
  respond = respondAsVault;
  timers.clear();
});

function advance(ms: number): void {
  now += ms;
  for (const [fn, dueAt] of [...timers]) if (dueAt <= now && timers.delete(fn)) fn();
}

function respondAsVault({ body }: Request, response: ServerResponse): void {
  const auth = { client_token: `login-${requests.length}`, lease_duration: 100 };
  const data = { ciphertext: `vault:v1:${body['plaintext']}`, plaintext: body['ciphertext']?.slice(9) };
  response.end(JSON.stringify({ auth, data }));
}

function read(file: string): Promise<Buffer> {
  const text = files[file];
  return text === undefined ? Promise.reject(new Error(`cannot read ${file}`)) : Promise.resolve(Buffer.from(text));
}

async function connect(flags: string, scope: TaskScope | null = null): Promise<VaultTransit> {
  const address = `--vault-address http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const outcome = parseSettings((flags.includes('address') ? flags : `${address} ${flags}`).split(' '), {});
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  return (await loadKeyService(outcome.settings, { clock, log, files: { read }, scope }))?.service as VaultTransit;
}

async function getFailure(operation: Promise<unknown>): Promise<string> {
  const error = await operation.catch((cause: unknown) => cause);
  expect(error).toBeInstanceOf(KeyServiceUnavailableError);
  return (error as Error).message;
}

const waitUntil = (condition: () => boolean): Promise<number> =>
  waitUntilAsync(() => Promise.resolve(condition()), 3_000, condition.toString());

const listTokens = (): unknown[] => requests.map(({ headers, body }) => headers['x-vault-token'] ?? body['jwt']);

describe('settings', () => {
  test.each([
    ['--vault-address https://v', 'exactly one of'],
    [`${TOKEN} ${KUBERNETES}`, 'exactly one of'],
    [`${TOKEN} --vault-kubernetes-mount k8s`, 'requires --vault-kubernetes-role'],
    [`${TOKEN} --vault-address http://v`, 'unencrypted'],
    [`${TOKEN} --vault-address https://v:99999`, 'valid URL'],
    [`${TOKEN} --vault-address https://a:secret@v`, /^(?!.*secret).*without credentials/],
    [`${TOKEN} --vault-address https://a:secret@v/v1`, /^(?!.*secret).*without a path/],
    [`${TOKEN} --vault-ca-file token`, 'requires an https:// address'],
    [`${TOKEN} --vault-address https://v --vault-ca-file token`, 'PEM certificates'],
    [`${TOKEN} --vault-mount transit/../sys`, 'invalid --vault-mount'],
    [`${TOKEN} --vault-key a/b`, 'invalid --vault-key'],
  ])('%s is refused', (flags, message) => expect(connect(flags)).rejects.toThrow(message));

  test('a command reads only the variables of Vault', async () => {
    const load = (variables: object): Promise<unknown> =>
      loadOfflineKeyService({ DHT_OTHER: '1', ...variables }, { clock, log });
    expect(await load({})).toBeNull();
    await expect(load({ DHT_VAULT_KEY: 'a' })).rejects.toThrow('DHT_VAULT_KEY requires DHT_VAULT_ADDRESS');
    const variables = { DHT_VAULT_ADDRESS: 'http://[::1]:1', DHT_VAULT_TOKEN_FILE: 'a', DHT_VAULT_CACHE_DURATION: '7' };
    expect(await load(variables)).toMatchObject({ service: { id: 'transit/dht' }, cacheMs: 7000 });
  });

  test('the start needs neither Vault nor the token file', async () => {
    files = {};
    const service = await connect(TOKEN, createTestScope(clock));
    expect(await getFailure(service.wrap(KEY))).toContain('cannot read token');
    expect(requests).toEqual([]);
    expect(log.lines.map(({ message }) => message)).toContain('Vault token is unavailable');
  });
});

describe('a token file', () => {
  test('is read for each request', async () => {
    const service = await connect(`${TOKEN} --vault-namespace a/b --vault-mount kms/eu --vault-key k`);
    const ciphertext = await service.wrap(KEY);
    files['token'] = 'secret-2';
    expect(await service.unwrap(ciphertext)).toEqual(KEY);
    expect(listTokens()).toEqual(['secret-1', 'secret-2']);
    expect(requests).toMatchObject([
      { path: '/v1/kms/eu/encrypt/k', headers: { 'x-vault-namespace': 'a/b' }, body: { type: 'never-create' } },
      { path: '/v1/kms/eu/decrypt/k' },
    ]);
  });

  test('is renewed on an idle node', async () => {
    await connect(TOKEN, createTestScope(clock));
    advance(10_000);
    await waitUntil(() => requests[0]?.path === '/v1/auth/token/renew-self');
  });

  test('is renewed after half of its lease, or when it changes', async () => {
    const service = await connect(TOKEN);
    for (const ms of [0, 49_000, 1_000, 0]) {
      advance(ms);
      await service.renewToken();
    }
    files['token'] = 'secret-2';
    await service.renewToken();
    expect(listTokens()).toEqual(['secret-1', 'secret-1', 'secret-2']);
  });
});

describe('Kubernetes authentication', () => {
  test('shares one login, and repeats it before the lease ends', async () => {
    const service = await connect(KUBERNETES);
    await Promise.all([service.wrap(KEY), service.wrap(KEY)]);
    files['token'] = 'secret-2';
    advance(50_000);
    await service.wrap(KEY);
    expect(requests[0]).toMatchObject({ path: '/v1/auth/kubernetes/login', body: { role: 'app' } });
    expect(listTokens()).toEqual(['secret-1', 'login-1', 'login-1', 'secret-2', 'login-4']);
  });

  test('uses its token to the end of the lease while logins fail', async () => {
    const service = await connect(KUBERNETES);
    await service.wrap(KEY);
    files = {};
    advance(99_000);
    await service.wrap(KEY);
    advance(1_000);
    expect(await getFailure(service.wrap(KEY))).toContain('cannot read token');
  });

  test('replaces a rejected token, but not for every request', async () => {
    const service = await connect(KUBERNETES);
    respond = (request, response) =>
      request.headers['x-vault-token'] === 'login-1'
        ? response.writeHead(403).end()
        : respondAsVault(request, response);
    expect(await getFailure(service.wrap(KEY))).toContain('status 403');
    advance(10_000);
    await service.wrap(KEY);
    expect(listTokens()).toEqual(['secret-1', 'login-1', 'login-1', 'secret-1', 'login-4']);
  });
});

describe('a faulty server', () => {
  test.each<[string, number, string]>([
    ['redirects are not followed', 307, ''],
    ['unexpected response', 200, 'secret-1'],
    ['unexpected response', 200, '{"data":{"plaintext":""}}'],
    ['exceeds 65536 bytes', 200, ' '.repeat(70_000)],
  ])('fails with "%s"', async (message, status, body) => {
    respond = (_request, response) => response.writeHead(status, { location: '/other' }).end(body);
    expect(await getFailure((await connect(TOKEN)).unwrap('vault:v1:a'))).toContain(message);
    expect(requests).toHaveLength(1);
  });

  test.each([TOKEN, KUBERNETES])('cannot put secrets into errors with %s', async (flags) => {
    respond = ({ headers, body }, response) =>
      response.writeHead(500).end(JSON.stringify({ errors: [JSON.stringify([headers['x-vault-token'], body])] }));
    const message = await getFailure((await connect(flags)).wrap(KEY));
    expect(message).toContain('[redacted]');
    for (const secret of ['secret-1', KEY.toString('base64')]) expect(message).not.toContain(secret);
  });

  test('is disconnected if its response never ends', async () => {
    let isClosed = false;
    respond = (_request, response) => response.on('close', () => (isClosed = true)).write('{');
    const failure = getFailure((await connect(TOKEN)).wrap(KEY));
    await waitUntil(() => timers.size === 2);
    advance(VAULT_TIMEOUT_MS);
    expect(await failure).toContain('no response within 5 s');
    await waitUntil(() => isClosed);
  });
});
