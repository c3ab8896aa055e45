import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { createProgram, runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/common/domain/errors/exit-codes.ts';
import { escapeControlCharacters } from '../../../../src/cli/commands/output.ts';
import { formatBytes } from '../../../../src/common/domain/formatting/byte-text.ts';
import { NoResponseError, type HttpClientResponse } from '../../../../src/common/ports/http-client.ts';
import { FakeAdapters, PROGRAM_OPTIONS, jsonResponse } from './fake-adapters.ts';
import { STATUS } from './fake-status.ts';
import { isSignedWith } from './signed-with.ts';

let adapters: FakeAdapters;

beforeEach(() => {
  adapters = new FakeAdapters();
});

const run = (args: readonly string[], environment: Record<string, string> = {}): Promise<number> =>
  runCommandLine(args, adapters.createDeps(), {
    environment,
    program: ['node', './bin/dht.js'],
    version: '1.2.3',
    nodeFlags: ['host', 'port'],
    localServer: PROGRAM_OPTIONS.localServer,
  });

const PROGRAM = createProgram(new FakeAdapters().createDeps(), {
  environment: {},
  program: [],
  version: '',
  nodeFlags: [],
  localServer: PROGRAM_OPTIONS.localServer,
});
const COMMAND_NAMES = PROGRAM.commands.map((command) => command.name());

const sha256 = (text: string, encoding: 'hex' | 'base64' = 'hex'): string =>
  createHash('sha256').update(text).digest(encoding);
const buildPutResult = (name: string, text: string): Record<string, unknown> => ({
  name,
  size: text.length,
  sha256: sha256(text),
  durableCopies: 3,
  replicationFactor: 3,
  owner: 'localhost:7401',
});
const buildObjectResponse = (text: string): { status: number; headers: Map<string, string>; body: Buffer } => ({
  status: 200,
  headers: new Map([
    ['repr-digest', `sha-256=:${sha256(text, 'base64')}:`],
    ['etag', '"1"'],
  ]),
  body: Buffer.from(text),
});
const NOT_FOUND = jsonResponse(404, {
  code: 'DHT_ERR_NOT_FOUND',
  title: 'Object not found',
  detail: 'The key does not exist.',
  retryable: false,
  requestId: 'r',
});

describe('dht', () => {
  test('prints the help and exits with a usage error when no command is given', async () => {
    expect(await run([])).toBe(EXIT.USAGE);
    const help = adapters.stdout;
    expect(help).toMatch(/^Usage: dht [^]*Exit codes:/);
    expect(await run(['help'])).toBe(EXIT.OK);
    expect(await run(['--help'])).toBe(EXIT.OK);
    expect(adapters.stdout).toBe(help.repeat(3));
  });

  test.each([
    ['put', '--help'],
    ['put', 'a', '-h'],
    ['--json', 'put', '--help'],
    ['help', 'put'],
    ['--url', 'http://h:1', 'help', 'put'],
  ])("%s %s prints only that command's help", async (...args) => {
    expect(await run(args)).toBe(EXIT.OK);
    expect(adapters.stdout).toContain('Usage: dht put [options] <files...>');
    expect(adapters.stdout).toContain('-r, --recursive');
    expect(adapters.stdout).not.toMatch(/dht get|dht dev/);
  });

  test('has help for each command', async () => {
    for (const command of COMMAND_NAMES) expect(await run(['help', command])).toBe(EXIT.OK);
  });

  test('accepts global flags before the command', async () => {
    adapters.responses = [jsonResponse(200, { objects: [], commonPrefixes: ['p/'] })];
    expect(await run(['--url', 'http://h:1', '--token=t', '--json', 'ls', 'p'])).toBe(EXIT.OK);
    expect(adapters.requests[0]).toMatchObject({
      url: 'http://h:1/v1/objects?prefix=p',
    });
    expect(isSignedWith(adapters.requests[0], 't')).toBe(true);
    expect(JSON.parse(adapters.stdout)).toEqual([{ prefix: 'p/' }]);
  });

  test('prints the version as text or JSON', async () => {
    await run(['version']);
    await run(['version', '--json']);
    await run(['--version']);
    await run(['--json', '--version']);
    expect(adapters.stdout).toBe('dht 1.2.3\n{"version":"1.2.3"}\n'.repeat(2));
  });

  test.each([
    [['frobnicate'], "unknown command 'frobnicate'"],
    [['frobnicate', '--help'], "unknown command 'frobnicate'"],
    [['help', 'frobnicate'], 'unknown command'],
    [['--url', 'http://h:1'], 'missing or unknown command'],
    [['--name', 'a', 'put'], "unknown option '--name'"],
    [['--json', 'node'], '"node" must be the first argument'],
    [['put'], "missing required argument 'files'"],
    [['put', 'a', 'b', '--name', 'c'], '--name requires exactly one file, got 2'],
    [['put', 'a', '--nmae', 'c'], "unknown option '--nmae'"],
    [['rm', '-r'], '-r requires a bucket'],
    [['rm', '-r', '--all', ''], '-r requires a bucket'],
    [['rm', '-r', 'a/b c'], `write 's3://a/b c'`],
    [['rm', '-r', 'a/', 'b/'], '-r accepts only one prefix'],
    [['rm', 'a', '--all'], '--all requires -r'],
    [['put', '-'], 'reading from stdin requires a key'],
    [['put', '-r', '..'], 'cannot derive a key from ".."'],
    [['get', '-r', 'a', 'b'], 'the source must start with s3://'],
    [['get', '-r', 'a', '-o', 'b'], "cannot be used with option '-r, --recursive'"],
    [['ls', 'a', 'b'], "too many arguments for 'ls'"],
    [['ls', '--delimiter', ''], 'must not be empty'],
    [['get'], "missing required argument 'key'"],
    [['get', 'a', '-o'], 'argument missing'],
    [['get', 'a', '--version'], "unknown option '--version'"],
    [['get', 'a/'], '"a/" ends with a slash'],
    [['rm'], "missing required argument 'keys'"],
    [['join'], "missing required argument 'seeds'"],
    [['status', 'x'], "too many arguments for 'status'"],
    [['key', 'x'], "unknown command 'key x'; expected list, add, set-policy"],
    [['kms', 'remove', 'a'], "unknown command 'kms remove'; expected list, add, rotate, disable, enable"],
    [['bucket', 'create', 'a'], "unknown command 'bucket create'"],
    [['user', 'delete', 'a'], "unknown command 'user delete'"],
    [['bucket', 'add', 'a', 'b'], "too many arguments for 'add'"],
    [['get', 'a', '--url', 'localhost:8080'], 'invalid --url "localhost:8080"; expected http://HOST:PORT'],
    [['dev', '--nodes', '0'], 'Expected an integer from 1 to 50'],
    [['dev', '--port', '8078'], 'peer ports 8078-8082 overlap the http ports starting at 8080'],
    [['dev', 'five'], 'unexpected argument "five"'],
    [['dev', '--nodes', '5', '--code', '4+2'], 'needs at least 6 nodes'],
    [['dev', '--data-dir', 'a,b'], '--data-dir must not contain a comma'],
  ])('rejects %j with a usage error', async (args, message) => {
    expect(await run(args)).toBe(EXIT.USAGE);
    expect(adapters.stderr).toContain(message);
    expect(adapters.requests).toEqual([]);
  });

  test('the CLI reference lists every exit code, command and global option', () => {
    const page = readFileSync(path.resolve(import.meta.dirname, '../../../../docs/reference/cli.md'), 'utf8');
    for (const exitCode of Object.values(EXIT)) expect(page).toContain(`| ${exitCode} |`);
    for (const command of COMMAND_NAMES) expect(page).toContain(`\`dht ${command}\``);
    for (const { long } of PROGRAM.options) expect(page).toContain(`\`${long}\``);
  });

  test('the help describes every option', () => {
    const commands = [PROGRAM, ...PROGRAM.commands.flatMap((command) => [command, ...command.commands])];
    const undescribed = commands.flatMap(({ options }) => options).filter((it) => it.hidden || it.description === '');
    expect(undescribed.map(({ flags }) => flags)).toEqual([]);
  });
});

describe('dht put', () => {
  test('uploads a file under its base name with an idempotency key', async () => {
    adapters.inputFiles.set('dir/ä b.txt', Buffer.from('hello'));
    adapters.responses = [jsonResponse(201, buildPutResult('ä b.txt', 'hello'))];
    expect(await run(['put', 'dir/ä b.txt'], { DHT_URL: 'http://h:1/', DHT_TOKEN: 't' })).toBe(EXIT.OK);
    expect(adapters.requests[0]).toMatchObject({
      method: 'PUT',
      url: 'http://h:1/v1/objects/%C3%A4%20b.txt',
    });
    expect(isSignedWith(adapters.requests[0], 't')).toBe(true);
    expect(adapters.requests[0]?.headers['idempotency-key']).toMatch(/^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-/);
    expect(adapters.stdout).toBe('ä b.txt  5 B  3 of 3 replicas durable  owner localhost:7401\n');
  });

  test('retries with the same idempotency key', async () => {
    adapters.inputFiles.set('a', Buffer.from('x'));
    adapters.responses = [
      jsonResponse(503, { code: 'DHT_ERR_OUTCOME_UNKNOWN', outcome: 'unknown', retryable: true }),
      jsonResponse(200, buildPutResult('a', 'x')),
    ];
    expect(await run(['put', 'a'])).toBe(EXIT.OK);
    expect(new Set(adapters.requests.map((request) => request.headers['idempotency-key'])).size).toBe(1);
    expect(adapters.requests).toHaveLength(2);
  });

  test.each([
    [jsonResponse(503, { code: 'DHT_ERR_NO_QUORUM', outcome: 'not-applied', retryable: true }), EXIT.UNAVAILABLE],
    [jsonResponse(503, { code: 'DHT_ERR_OUTCOME_UNKNOWN', outcome: 'unknown', retryable: true }), EXIT.UNKNOWN],
    [jsonResponse(412, { code: 'DHT_ERR_PRECONDITION_FAILED', retryable: false }), EXIT.CONFLICT],
    [jsonResponse(413, { code: 'DHT_ERR_TOO_LARGE', retryable: false }), EXIT.ERROR],
    [{ status: 502, headers: new Map<string, string>(), body: Buffer.from('<html>') }, EXIT.UNKNOWN],
    [{ status: 404, headers: new Map<string, string>(), body: Buffer.from('<html>') }, EXIT.ERROR],
    [new NoResponseError('no response from http://x (connect ECONNREFUSED 127.0.0.1:1)', false), EXIT.UNAVAILABLE],
    [new NoResponseError('no response from http://x (socket hang up)', true), EXIT.UNKNOWN],
  ])('maps %j to its exit code', async (response, exitCode) => {
    adapters.inputFiles.set('a', Buffer.from('x'));
    adapters.responses = [response];
    expect(await run(['put', 'a'])).toBe(exitCode);
    expect(adapters.stderr).toMatch(/^dht: .+\n$/);
  });

  test.each([
    ['status', 'DHT_ADMIN_URL'],
    ['fsck', 'DHT_ADMIN_URL'],
    ['ls', 'DHT_URL'],
  ])('%s names %s if it cannot connect', async (command, variable) => {
    adapters.responses = [new NoResponseError('no response from http://x (connect ECONNREFUSED)', false)];
    expect(await run([command])).toBe(EXIT.UNAVAILABLE);
    expect(adapters.stderr).toContain(variable);
  });

  test.each([
    ['anna:secret', 'access key anna'],
    ['secret', 'operator token'],
  ])('a rejected import of users with the token %s names the %s', async (DHT_TOKEN, label) => {
    adapters.inputFiles.set('iam.zip', Buffer.from('x'));
    adapters.responses = [jsonResponse(403, { code: 'DHT_ERR_FORBIDDEN', retryable: false })];
    expect(await run(['import', '--iam', 'iam.zip'], { DHT_TOKEN })).toBe(EXIT.ERROR);
    expect(adapters.stderr).toContain(label);
    expect(adapters.stderr).not.toContain('secret');
  });

  test('sends no request for a missing file', async () => {
    expect(await run(['put', 'none'])).toBe(EXIT.ERROR);
    expect(adapters.stderr).toBe("dht: nothing was uploaded: ENOENT: no such file or directory, open 'none'\n");
    expect(adapters.requests).toEqual([]);
  });

  test('shows a progress bar only on a terminal', async () => {
    adapters.inputFiles.set('a', Buffer.from('x'));
    adapters.responses = [jsonResponse(201, buildPutResult('a', 'x'))];
    await run(['put', 'a']);
    expect(adapters.stderr).not.toContain('%');
    adapters.isInteractive = true;
    await run(['put', 'a']);
    expect(adapters.stderr).toContain('100%');
  });
});

describe('dht get', () => {
  test('uses the key as a path relative to the current directory', async () => {
    adapters.responses = [buildObjectResponse('hello')];
    expect(await run(['get', 'etc/passwd'])).toBe(EXIT.OK);
    expect([...adapters.outputFiles.keys()]).toEqual(['etc/passwd']);
  });

  test.each(['./etc', 'etc/../passwd'])('rejects the dot segment in %j without a request', async (name) => {
    expect(await run(['get', name])).toBe(EXIT.ERROR);
    expect(await run(['get', name, '-o', 'x'])).toBe(EXIT.USAGE);
    expect([adapters.outputFiles.size, adapters.requests.length]).toEqual([0, 0]);
  });

  test.each(['/etc/passwd', 'etc//passwd'])(
    'requires -o for %j, whose path could collide with another key',
    async (name) => {
      adapters.responses = [buildObjectResponse('hello')];
      expect(await run(['get', name])).toBe(EXIT.ERROR);
      expect([adapters.outputFiles.size, adapters.requests.length]).toEqual([0, 0]);
      expect(adapters.stderr).toContain(`${name}: the key is not a valid relative path`);
      expect(await run(['get', name, '-o', 'x'])).toBe(EXIT.OK);
      expect(adapters.requests[0]?.url).toBe(`http://localhost:8080/v1/objects/${name}`);
    },
  );

  test('supports -o FILE, -o - and --json', async () => {
    adapters.responses = [buildObjectResponse('hello')];
    expect(await run(['get', 'a', '-o', '../b'])).toBe(EXIT.OK);
    expect(adapters.outputFiles.get('../b')?.toString()).toBe('hello');
    adapters.stdout = '';
    await run(['get', 'a', '-o', '-']);
    expect(adapters.stdout).toBe('hello');
    adapters.stdout = '';
    await run(['get', 'a', '--json']);
    expect(JSON.parse(adapters.stdout)).toEqual({
      name: 'a',
      file: 'a',
      size: 5,
      sha256: sha256('hello'),
      etag: '"1"',
    });
  });

  test('accepts a response without a digest only if it comes from a node', async () => {
    const headers = new Map([
      ['etag', '"1"'],
      ['x-dht-version', '1'],
    ]);
    adapters.responses = [{ ...buildObjectResponse('hello'), headers }];
    expect(await run(['get', 'photos/a'])).toBe(EXIT.OK);
    expect(adapters.outputFiles.get('photos/a')?.toString()).toBe('hello');
    headers.delete('x-dht-version');
    expect(await run(['get', 'photos/b'])).toBe(EXIT.ERROR);
    expect(adapters.stderr).toContain('did not come from a dht node');
  });

  test('exits with 4 and saves nothing if the object does not exist', async () => {
    adapters.responses = [NOT_FOUND];
    expect(await run(['get', 'a', '--json'])).toBe(EXIT.ABSENT);
    expect(adapters.outputFiles.size).toBe(0);
    expect(adapters.stderr).toContain('Object not found');
    expect(JSON.parse(adapters.stdout)).toMatchObject({ error: { code: 'DHT_ERR_NOT_FOUND', exitCode: 4 } });
  });

  test('saves nothing on a checksum mismatch', async () => {
    adapters.responses = [{ ...buildObjectResponse('hello'), body: Buffer.from('hellO') }];
    expect(await run(['get', 'a'])).toBe(EXIT.ERROR);
    expect(adapters.outputFiles.size).toBe(0);
  });
});

describe('cluster commands', () => {
  test('join and leave send the operator token only if a cluster secret is configured', async () => {
    adapters.inputFiles.set('s', Buffer.from('secret'));
    adapters.responses = [jsonResponse(200, { host: 'h', port: 1, state: 'serving', epoch: 2 })];
    expect(await run(['join', 'a:1', 'b:2', '--cluster-secret-file', 's'])).toBe(EXIT.OK);
    expect(adapters.requests[0]).toMatchObject({
      method: 'POST',
      url: 'http://localhost:9464/v1/node/join',
    });
    expect(isSignedWith(adapters.requests[0], 'token-of-secret')).toBe(true);
    expect(adapters.requests[0]?.body?.toString()).toBe('{"seeds":["a:1","b:2"]}');
    expect(adapters.stdout).toBe('h:1 is serving in layout 2.\n');
    await run(['leave'], { DHT_ADMIN_URL: 'http://x:5' });
    expect(adapters.requests[1]).toMatchObject({ url: 'http://x:5/v1/node/leave', headers: {} });
    await run(['leave', '--force'], { DHT_ADMIN_URL: 'http://x:5' });
    expect(adapters.requests[2]).toMatchObject({ url: 'http://x:5/v1/node/leave?force=true' });
    expect(await run(['leave', 'b:2', '--force'])).toBe(EXIT.USAGE);
  });

  test.each([
    [[], '{"member":"b:2"}'],
    [['--accept-data-loss'], '{"member":"b:2","acceptDataLoss":true}'],
  ])('leave with the flags %j sends %s', async (flags, body) => {
    adapters.responses = [jsonResponse(202, { members: [] })];
    await run(['leave', 'b:2', ...flags]);
    expect(adapters.requests[0]?.body?.toString()).toBe(body);
  });

  test('leave accepts a member name and supports --dry-run', async () => {
    const preview = {
      name: 'b:2',
      refusal: null,
      ranges: 3,
      bytes: 2048,
      receivers: [{ name: 'a:1', ranges: 3, bytes: 2048 }],
      seconds: 1.5,
      risks: ['Each object keeps 3 replicas.'],
    };
    adapters.responses = [
      jsonResponse(200, preview),
      jsonResponse(200, { ...preview, refusal: 'Too few nodes.' }),
      jsonResponse(202, { members: [] }),
    ];
    expect(await run(['leave', 'b:2', '--dry-run'])).toBe(EXIT.OK);
    expect(adapters.stdout).toBe(
      'Removing b:2 would move about 2.0 KiB in 3 token ranges and take about 2 s:\n' +
        '  to a:1  2.0 KiB  3 token ranges\nEach object keeps 3 replicas.\n',
    );
    await run(['leave', 'b:2', '--dry-run']);
    expect(adapters.stdout).toContain('b:2 cannot leave now. Too few nodes.\n');
    await run(['leave', 'b:2']);
    expect(adapters.requests.map(({ method, url }) => [method, url.replace(/.*9464/, '')])).toEqual([
      ['GET', '/v1/ring/preview?remove=b%3A2'],
      ['GET', '/v1/ring/preview?remove=b%3A2'],
      ['POST', '/v1/ring/remove'],
    ]);
    expect(await run(['leave', 'b:2', 'c:3'])).toBe(EXIT.USAGE);
  });

  test.each([
    ['alive', 'b:2 is leaving and exits after streaming its data. See "dht status".\n'],
    ['down', 'b:2 is down and is being removed. Other replicas restore its data. See "dht status".\n'],
  ])('leave describes the removal of a member that is %s', async (liveness, message) => {
    const member = { name: 'b:2', state: 'member', liveness, key: 1, zone: '', isVoter: false };
    adapters.responses = [
      jsonResponse(202, { members: [{ ...member, machine: '', trouble: null, ownedShare: 0, heldShare: 0 }] }),
    ];
    expect(await run(['leave', 'b:2'])).toBe(EXIT.OK);
    expect(adapters.stdout).toContain(message);
    expect(adapters.stdout).toContain('may still yield credentials');
  });

  test("prints an error's title once if the detail starts with it", async () => {
    const problem = { code: 'DHT_ERR_CONFLICT', title: 'Conflict', retryable: false, requestId: 'r' };
    adapters.handler = () => jsonResponse(409, { ...problem, detail: 'Conflict: it exists.' });
    await run(['bucket', 'add', 'photos']);
    expect(adapters.stderr).toContain('dht: Conflict: it exists.');
  });

  test.each([
    ['ls', "The difference between the request's time and the server's is too large.", 'Check the clocks'],
    ['leave', 'The access key ID does not exist.', 'The operator token was rejected'],
  ])('%s names the cause of the 401 "%s"', async (command, detail, hint) => {
    const problem = { code: 'DHT_ERR_UNAUTHORIZED', title: 'Unauthorized', retryable: false };
    adapters.responses = [jsonResponse(401, { ...problem, detail })];
    await run([command], { DHT_TOKEN: 'ann:secret-key', DHT_CLUSTER_SECRET: 'secret' });
    expect(adapters.stderr).toContain(hint);
    expect(adapters.stderr).not.toContain('Check DHT_TOKEN');
  });

  test('status and explain send the operator token only after the user token is rejected', async () => {
    const unauthorized = jsonResponse(401, {
      code: 'DHT_ERR_UNAUTHORIZED',
      title: 'Unauthorized',
      detail: 'Unknown token.',
      retryable: false,
      requestId: 'r',
    });
    const environment = { DHT_TOKEN: 'gateway-token', DHT_CLUSTER_SECRET: 'secret' };
    adapters.responses = [unauthorized];
    for (const command of [['status'], ['explain', 'a']]) {
      adapters.requests.length = 0;
      expect(await run(command, environment)).toBe(EXIT.ERROR);
      const tokens = ['gateway-token', 'token-of-secret'];
      expect(adapters.requests.map((request, i) => isSignedWith(request, tokens[i] ?? ''))).toEqual([true, true]);
    }
    adapters.requests.length = 0;
    expect(await run(['status'])).toBe(EXIT.ERROR);
    expect(adapters.requests.map(({ headers }) => headers)).toEqual([{}]);
    await run(['status'], { DHT_TOKEN: 'ann:secret-key' });
    expect(adapters.stderr).toMatch(/Unknown token\. Check DHT_TOKEN.*--cluster-secret-file/);
    // A missing secret file must not matter when the request needs no operator token.
    adapters.responses = [jsonResponse(200, { members: [], ranges: {} })];
    await run(['status'], { DHT_CLUSTER_SECRET_FILE: 'none' });
    expect(adapters.stderr).not.toContain('DHT_CLUSTER_SECRET_FILE');
  });

  test('status prints health, members in ring order, rebalance progress and warnings', async () => {
    const member = {
      key: 9,
      zone: '',
      machine: '',
      trouble: null,
      state: 'member',
      liveness: 'alive',
      isVoter: true,
      ownedShare: 0.25,
      heldShare: 1,
    };
    adapters.responses = [
      jsonResponse(200, {
        ...STATUS,
        epoch: 4,
        phase: 'moving',
        M: 48,
        replicationFactor: 2,
        members: [
          { ...member, name: 'b:1' },
          { ...member, name: 'a:1', key: 3, isVoter: false, liveness: 'down' },
        ],
        ranges: { total: 8, healthy: 7, degraded: 1, unavailable: 0 },
        moves: { ranges: 2, keysLeft: 10, bytesLeft: 2048, estimatedSeconds: 1.5 },
        safety: 'Degraded: 1 of 2 nodes is down.',
        warnings: ['A two-node cluster cannot tolerate a failure.'],
      }),
    ];
    expect(await run(['status', '--ring'])).toBe(EXIT.OK);
    expect(adapters.stdout).toBe(
      `Degraded: 1 of 2 nodes is down.

NODE  STATE   LIVENESS  KEY  OWNS   STORES  VOTER  ZONE  MACHINE
a:1   member  down      3    25.0%  100.0%
b:1   member  alive     9    25.0%  100.0%  yes

Layout 4 (moving), 2 nodes, replication factor 2, M = 48.
Token ranges: 7 of 8 healthy, 1 degraded, 0 unavailable.
S3 profile: aws.
Tolerance: none. Keep all nodes running and all disks in place.
Rebalancing: 2 token ranges, 10 keys and 2.0 KiB remaining, about 2 s.
Can this node be removed? No.
Warning: A two-node cluster cannot tolerate a failure.
`,
    );
  });

  test('explain prints each replica with its version and placement reason', async () => {
    const replica = { version: 'a-b-c', kind: 'object', size: 5, sha256: 'f'.repeat(64), durable: true };
    adapters.responses = [
      jsonResponse(200, {
        name: 'a b',
        hash: '00',
        key: 7,
        range: { from: 5, to: 9 },
        epoch: 4,
        owner: 'x:1',
        preferenceList: [
          { node: 'x:1', nodeId: 'x', reason: 'first token clockwise', liveness: 'alive', holds: replica },
          { node: 'y:1', nodeId: 'y', reason: 'next node', liveness: 'down', holds: null },
        ],
        nextOwner: 'y:1',
        repairsPending: 0,
      }),
    ];
    expect(await run(['explain', 'a b&c'])).toBe(EXIT.OK);
    expect(adapters.requests[0]?.url).toBe('http://localhost:9464/v1/ring/lookup?name=a%20b%26c');
    expect(adapters.stdout).toContain('ring position       7, in token range (5, 9] of layout 4');
    expect(adapters.stdout).toMatch(/1 {2}x:1 +alive +5 B, sha256 ffffffffffff, version a-b +first token clockwise/);
    expect(adapters.stdout).toMatch(/2 {2}y:1 +down +no response +next node/);
  });
});

describe('dht dev', () => {
  const nextTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
  async function waitUntil(condition: () => boolean): Promise<void> {
    for (let i = 0; i < 1000 && !condition(); i++) await nextTick();
    expect(condition()).toBe(true);
  }

  /** The path that /v1/sign-in-link returns. */
  let signInPath: string | null = '/';

  /** Returns a handler that simulates a ready cluster with these peer ports. */
  const createClusterHandler =
    (...ports: readonly number[]) =>
    ({ url }: { readonly url: string }) =>
      jsonResponse(
        200,
        url.endsWith('/v1/ring')
          ? { members: ports.map((port) => ({ name: `localhost:${port}` })) }
          : { path: url.endsWith('/v1/sign-in-link') ? signInPath : '/' },
      );

  test('starts all nodes with the same seeds and secret, and stops them on a signal', async () => {
    let isFirst = true;
    adapters.handler = (request) => {
      if (!isFirst) return createClusterHandler(7400, 7401, 7402)(request);
      isFirst = false;
      return jsonResponse(503, {});
    };
    const exitCode = run(['dev', '--nodes', '3', '--', '--key-bits', '16'], {
      DHT_PORT: '1',
      DHT_BUCKETS: 'demo',
      DHT_GATEWAY_TOKENS_FILE: 'tokens',
      PATH: '/bin',
    });
    await waitUntil(() => adapters.stdout !== '');
    expect(adapters.children).toHaveLength(3);
    const secondNodeOptions = adapters.children[1]?.options;
    expect(secondNodeOptions).toMatchObject({
      command: 'node',
      environment: { DHT_BUCKETS: 'demo', DHT_GATEWAY_TOKENS_FILE: 'tokens', PATH: '/bin' },
      outputFile: './data/logs/localhost_7401.log',
    });
    expect(secondNodeOptions?.args.join(' ')).toBe(
      './bin/dht.js node --host localhost --port 7401 --http-port 8081 --admin-port 9465 --console-port 9081 ' +
        '--data-dir ./data --cluster-secret-file ./data/cluster-secret ' +
        '--join localhost:7400,localhost:7401,localhost:7402 --bootstrap-expect 3 ' +
        '--anonymous --until-first-key --key-bits 16',
    );
    expect(adapters.outputFiles.get('./data/cluster-secret')?.toString()).toMatch(/^[0-9a-f]{64}\n$/);
    expect(adapters.stdout).toContain('http://localhost:8082');
    expect(adapters.stdout).toContain(
      'A cluster of 3 nodes is ready. Open the console:\n\n  http://localhost:9080\n\nOr upload',
    );

    adapters.children[1]?.exit('SIGKILL');
    await waitUntil(() => adapters.stderr !== '');
    expect(adapters.stderr).toContain(
      'localhost:7401 exited (SIGKILL); 2 of 3 nodes are running. Restart it with:\n\n  node ' +
        './bin/dht.js node --host localhost --port 7401',
    );

    adapters.stop();
    expect(adapters.children.map((child) => child.signals[0])).toEqual(['SIGTERM', undefined, 'SIGTERM']);
    for (const child of adapters.children) child.exit('exit code 0');
    expect(await exitCode).toBe(EXIT.OK);
  });

  test.each([
    ['/#/sign-in/abc', 'http://localhost:9080/#/sign-in/abc\n\nThis sign-in link works once'],
    [null, 'http://localhost:9080\n\nSign in with your access key.\n'],
  ])('prints sign-in instructions when authentication is enabled (%j)', async (path, text) => {
    signInPath = path;
    adapters.handler = createClusterHandler(7400, 7401);
    const exitCode = run(['dev', '--nodes', '2']);
    await waitUntil(() => adapters.stdout !== '');
    expect(adapters.stdout).toContain(text);
    signInPath = '/';
    adapters.stop();
    for (const child of adapters.children) child.exit('exit code 0');
    expect(await exitCode).toBe(EXIT.OK);
  });

  test.each([
    { environment: {}, token: undefined },
    { environment: { DHT_ROOT_KEY_FILE: 'root.key' }, token: 'root:root-secret' },
  ])('requests the sign-in link with the root key or none, not with the operator token: $environment', async (row) => {
    adapters.inputFiles.set('root.key', Buffer.from('root:root-secret\n'));
    adapters.inputFiles.set('./data/cluster-secret', Buffer.from('s'.repeat(64)));
    adapters.handler = createClusterHandler(7400);
    const exitCode = run(['dev', '--nodes', '1'], row.environment);
    await waitUntil(() => adapters.stdout !== '');
    adapters.stop();
    for (const child of adapters.children) child.exit('exit code 0');
    expect(await exitCode).toBe(EXIT.OK);
    const requests = adapters.requests.filter(({ url }) => url.endsWith('/v1/sign-in-link'));
    const { token } = row;
    expect(requests.map((it) => (token ? isSignedWith(it, token) : !('authorization' in it.headers)))).toEqual([true]);
  });

  test('stops the other nodes and reports the cause when a node fails to start', async () => {
    adapters.responses = [jsonResponse(503, {})];
    const exitCode = run(['dev', '--nodes', '2']);
    await waitUntil(() => adapters.children.length === 2);
    adapters.children[0]?.exit('exit code 1');
    await waitUntil(() => (adapters.children[1]?.signals.length ?? 0) > 0);
    adapters.children[1]?.exit('exit code 0');
    expect(await exitCode).toBe(EXIT.ERROR);
    expect(adapters.stderr).toContain('localhost:7400 exited (exit code 1); see ./data/logs/localhost_7400.log');
  });

  test('starts nothing if ports are in use, and reports the owning processes', async () => {
    adapters.responses = [jsonResponse(200, {})];
    adapters.busyPorts = [
      { port: 7400, code: 'EADDRINUSE', listeningProcess: { pid: 41, program: 'node' } },
      { port: 8080, code: 'EADDRINUSE', listeningProcess: { pid: 41, program: 'node' } },
      { port: 9465, code: 'EADDRINUSE', listeningProcess: null },
    ];
    expect(await run(['dev', '--nodes', '2'])).toBe(EXIT.ERROR);
    expect([adapters.children, adapters.stdout, adapters.outputFiles.size]).toEqual([[], '', 0]);
    expect(adapters.stderr).toContain(
      'ports are in use: 7400 (node, PID 41), 8080 (node, PID 41), 9465. If a cluster is already running',
    );
    expect(adapters.stderr).toContain('"kill 41". To run a second cluster');
  });

  test('fails if all nodes exit after startup', async () => {
    adapters.handler = createClusterHandler(7400, 7401);
    const exitCode = run(['dev', '--nodes', '2']);
    await waitUntil(() => adapters.stdout !== '');
    adapters.inputFiles.set(
      './data/logs/localhost_7400.log',
      Buffer.from('{"level":"error","message":"The node failed","detail":"the disk \\"x\\" is gone"}\n'),
    );
    for (const child of adapters.children) child.exit('exit code 1');
    expect(await exitCode).toBe(EXIT.ERROR);
    expect(adapters.stderr).toContain('localhost:7400 exited (exit code 1: the disk "x" is gone); 0 of 2 nodes');
  });

  test('sends SIGKILL to a node that ignores SIGTERM', async () => {
    adapters.handler = createClusterHandler(7400);
    const exitCode = run(['dev', '--nodes', '1']);
    await waitUntil(() => adapters.stdout !== '');
    adapters.stop();
    await waitUntil(() => adapters.children[0]?.signals.includes('SIGKILL') === true);
    adapters.children[0]?.exit('SIGKILL');
    expect(await exitCode).toBe(EXIT.OK);
  });

  const stopCluster = async (exitCode: Promise<number>): Promise<number> => {
    adapters.stop();
    for (const child of adapters.children) child.exit('exit code 0');
    return await exitCode;
  };

  test('also starts existing members beyond --nodes', async () => {
    for (const port of [7400, 7401, 7402, 7403])
      adapters.inputFiles.set(`./data/localhost_${port}/node.json`, Buffer.from('{}'));
    adapters.handler = createClusterHandler(7400, 7401, 7402, 7403);
    const exitCode = run(['dev', '--nodes', '2']);
    await waitUntil(() => adapters.stdout !== '');
    expect(adapters.stderr).toContain(
      'the cluster in ./data has 4 nodes; also starting localhost:7402, localhost:7403',
    );
    expect(adapters.children.map(({ options }) => options.outputFile)).toEqual(
      [7400, 7401, 7402, 7403].map((port) => `./data/logs/localhost_${port}.log`),
    );
    expect(adapters.stdout).toContain('A cluster of 4 nodes is ready');
    expect(await stopCluster(exitCode)).toBe(EXIT.OK);
  });

  test('warns if the data directory contains a cluster on other ports', async () => {
    for (const port of [7400, 7401]) {
      adapters.inputFiles.set(`./data/localhost_${port}/node.json`, Buffer.from('{}'));
      adapters.inputFiles.set(`./data/logs/localhost_${port}.log`, Buffer.from('x'));
    }
    adapters.handler = createClusterHandler(7500);
    const exitCode = run(['dev', '--nodes', '1', '--port', '7500']);
    await waitUntil(() => adapters.stdout !== '');
    expect(adapters.stderr).toBe(
      'dht: starting a new, empty cluster. ./data also contains a cluster of 2 nodes; ' +
        'use --port 7400 to start that one.\n',
    );
    expect(await stopCluster(exitCode)).toBe(EXIT.OK);
  });

  test('reports members that it cannot start', async () => {
    adapters.handler = createClusterHandler(7399, 7400, 7401, 9000);
    const exitCode = run(['dev', '--nodes', '2']);
    await waitUntil(() => adapters.stdout !== '');
    expect(adapters.stdout).toContain('2 of 4 nodes are ready');
    expect(adapters.stdout).toContain('not running: localhost:7399, localhost:9000. Start them with');
    expect(adapters.children).toHaveLength(2);
    expect(await stopCluster(exitCode)).toBe(EXIT.OK);
  });

  test('waits until all nodes have joined', async () => {
    const members = [7400];
    adapters.handler = (request) => createClusterHandler(...members)(request);
    const exitCode = run(['dev', '--nodes', '2']);
    await waitUntil(() => adapters.requests.filter(({ url }) => url.endsWith('/v1/ring')).length > 3);
    expect(adapters.stdout).toBe('');
    members.push(7401);
    await waitUntil(() => adapters.stdout !== '');
    expect(await stopCluster(exitCode)).toBe(EXIT.OK);
  });
});

describe('formatting', () => {
  test('formats sizes in binary units', () => {
    expect([0, 1023, 1024, 1536, 5 * 1024 ** 3].map(formatBytes)).toEqual([
      '0 B',
      '1023 B',
      '1.0 KiB',
      '1.5 KiB',
      '5.0 GiB',
    ]);
  });

  test('escapes control characters', () => {
    expect(escapeControlCharacters('a\x1b[2Jb\u202e')).toBe('a\\u{1b}[2Jb\\u{202e}');
  });
});

describe('dht completion', () => {
  /** Returns the completions that bash offers for a partial command line. */
  const getCompletions = (script: string, words: readonly string[]): readonly string[] => {
    const { stdout } = spawnSync(
      'bash',
      [
        '-c',
        `${script}\nCOMP_WORDS=(${words.map((word) => `'${word}'`).join(' ')}); COMP_CWORD=${words.length - 1}; ` +
          `_dht; printf '%s\\n' "\${COMPREPLY[@]}"`,
      ],
      { encoding: 'utf8' },
    );
    return stdout
      .split('\n')
      .filter((line) => line !== '')
      .sort();
  };

  test('completes commands and their flags in bash', async () => {
    expect(await run(['completion', 'bash'])).toBe(EXIT.OK);
    expect(getCompletions(adapters.stdout, ['dht', 'l'])).toEqual(['leave', 'lost', 'ls']);
    expect(getCompletions(adapters.stdout, ['dht', 'ls', '--d'])).toEqual(['--delimiter']);
    expect(getCompletions(adapters.stdout, ['dht', 'get', '--d'])).toEqual([]);
    expect(getCompletions(adapters.stdout, ['dht', 'get', '--re'])).toEqual(['--recursive']);
    expect(getCompletions(adapters.stdout, ['dht', 'node', '--'])).toEqual(['--help', '--host', '--port']);
    expect(getCompletions(adapters.stdout, ['dht', 'put', 'fi'])).toEqual([]);
  });

  test.each(['bash', 'zsh', 'fish'])('includes every command in the %s script', async (shell) => {
    expect(await run(['completion', shell])).toBe(EXIT.OK);
    for (const command of COMMAND_NAMES) expect(adapters.stdout).toMatch(new RegExp(`\\b${command}\\b`));
    expect(adapters.stdout).toContain('accept-data-loss');
  });

  test.each([[['completion']], [['completion', 'csh']], [['completion', 'bash', 'zsh']]])(
    '%j is a usage error',
    async (args) => {
      expect(await run(args)).toBe(EXIT.USAGE);
      expect(adapters.stderr).toMatch(/missing required argument|bash, zsh, fish|too many arguments/);
    },
  );
});

test('dht key add does not print an imported secret', async () => {
  adapters.inputFiles.set('anna.key', Buffer.from('anna:imported-secret\n'));
  adapters.handler = () => jsonResponse(200, { user: 'anna', accessKey: 'anna', secretKey: 'imported-secret' });
  expect(await run(['key', 'add', 'anna', '--key-file', 'anna.key'])).toBe(EXIT.OK);
  expect(adapters.stdout).toBe('access key  anna\n');
});

describe('dht kms', () => {
  const key = { name: 'aws/s3', enabled: false, version: 2, created: '2026-01-01T00:00:00.000Z', rotated: null };

  test.each([
    ['add', 'PUT /v1/kms/keys/aws%2Fs3'],
    ['rotate', 'POST /v1/kms/keys/aws%2Fs3/rotate'],
    ['disable', 'POST /v1/kms/keys/aws%2Fs3/disable'],
    ['enable', 'POST /v1/kms/keys/aws%2Fs3/enable'],
  ])('%s sends %s and prints the key', async (command, request) => {
    adapters.handler = () => jsonResponse(200, key);
    expect(await run(['kms', command, 'aws/s3'])).toBe(EXIT.OK);
    expect(adapters.requests.map(({ method, url }) => `${method} ${new URL(url).pathname}`)).toEqual([request]);
    expect(adapters.stdout).toBe('aws/s3  disabled  version 2\n');
  });

  test('list fetches every page and sorts by name', async () => {
    const firstPage = { keys: [{ ...key, name: 'blue', enabled: true }], cursor: 'next' };
    adapters.handler = ({ url }) =>
      jsonResponse(200, url.endsWith('&cursor=next') ? { keys: [key], cursor: null } : firstPage);
    expect(await run(['kms', 'list'])).toBe(EXIT.OK);
    expect(adapters.stdout).toBe('aws/s3  disabled  version 2\nblue  enabled  version 2\n');
  });
});

describe('dht replication verify', () => {
  test.each([
    [[], EXIT.OK, 'compared 4 objects; differences: 0\n'],
    [[{ key: 'a', kind: 'missing' }], EXIT.ERROR, 'missing  a\n'],
  ])('reads every page, and reports %j with exit code %d', async (differences, exitCode, output) => {
    adapters.handler = () => {
      const isFirst = adapters.requests.length === 1;
      return jsonResponse(200, {
        objects: 2,
        isHeld: false,
        ...(isFirst ? { differences, cursor: 'c' } : { differences: [], cursor: null }),
      });
    };
    expect(await run(['replication', 'verify', 'photos'])).toBe(exitCode);
    expect([adapters.requests.length, adapters.stdout]).toEqual([2, output]);
  });
});

describe.each(['target', 'webhook'])('dht %s remove --dry-run', (command) => {
  const toProblem = (status: number, code: string): HttpClientResponse =>
    jsonResponse(status, { code, title: '', detail: '', retryable: false, requestId: 'r' });

  test.each([
    { node: 'accepts it', response: { ...jsonResponse(204, null), body: Buffer.alloc(0) }, exitCode: EXIT.OK },
    { node: 'finds it in use', response: toProblem(409, 'DHT_ERR_CONFLICT'), exitCode: EXIT.CONFLICT },
    { node: 'rejects it', response: toProblem(400, 'DHT_ERR_REQUEST_INVALID'), exitCode: EXIT.ERROR },
  ])('sends only a dry run if the node $node', async ({ response, exitCode }) => {
    adapters.handler = () => response;
    expect(await run([command, 'remove', 'a', '--dry-run'])).toBe(exitCode);
    expect(adapters.requests.filter(({ method }) => method !== 'GET')).toMatchObject([
      { method: 'DELETE', url: expect.stringContaining(`/v1/${command}s/a?dryRun=true`) },
    ]);
  });
});

describe('dht user', () => {
  const anna = {
    name: 'anna',
    id: 'a'.repeat(64),
    grants: [{ resource: 'photos/', permissions: ['read'] }],
    mayCreateBuckets: false,
    roles: [],
    policies: [],
    groups: [],
    isDisabled: false,
    managedBy: null,
  };

  beforeEach(() => {
    const buckets = Buffer.from(
      '<ListAllMyBucketsResult><Bucket><Name>photos</Name></Bucket></ListAllMyBucketsResult>',
    );
    adapters.handler = ({ url }) =>
      url.endsWith('/') ? { status: 200, headers: new Map(), body: buckets } : jsonResponse(200, anna);
  });

  test('add accepts several roles', async () => {
    adapters.handler = () => jsonResponse(200, { user: 'bob', accessKey: 'id', secretKey: 'secret' });
    expect(await run(['user', 'add', 'bob', '--role', 'viewer', '--role', 'admin'])).toBe(EXIT.OK);
    expect(JSON.parse(String(adapters.requests[0]?.body))).toMatchObject({ roles: ['viewer', 'admin'] });
  });

  test.each([
    ['user', 'add'],
    ['key', 'add'],
  ])('%s %s on an open node reports which nodes the key closes, and how to administer them', async (...command) => {
    adapters.handler = () => jsonResponse(200, { user: 'bob', accessKey: 'id', secretKey: 'secret' });
    expect(await run([...command, 'bob'], { DHT_TOKEN: 'root:secret' })).toBe(EXIT.OK);
    expect(adapters.stderr).toBe('');
    expect(await run([...command, 'bob'])).toBe(EXIT.OK);
    expect(adapters.stderr).toMatch(/--anonymous stays open.*DHT_TOKEN.*DHT_ROOT_ACCESS_KEY/);
  });

  test('list reports a grant that has no effect', async () => {
    const grants = ['photos/', 'photos/*'].map((resource) => ({ resource, permissions: ['read'] }));
    adapters.handler = () => jsonResponse(200, { users: [{ ...anna, grants }], cursor: null });
    expect(await run(['user', 'list'])).toBe(EXIT.OK);
    expect(adapters.stderr).toMatch(/^dht: user anna: The grant on "photos\/\*" has no effect\. .*wildcard\.\n$/);
  });

  test('grant warns if the bucket does not exist', async () => {
    expect(await run(['user', 'grant', 'anna', 'photos/2026/', 'read'])).toBe(EXIT.OK);
    expect(await run(['user', 'grant', 'anna', '*', 'read'])).toBe(EXIT.OK);
    expect(adapters.stderr).toBe('');
    expect(await run(['user', 'grant', 'anna', 'photso', 'read'])).toBe(EXIT.OK);
    expect(adapters.stderr).toMatch(/bucket photso does not exist.*dht user revoke anna photso/);
  });

  test.each([
    ['', true],
    ['<Status>Suspended</Status>', true],
    ['<Status>Enabled</Status>', false],
  ])('granting backup warns unless versioning is enabled (status "%s", warns: %s)', async (status, warns) => {
    const xml = (text: string): HttpClientResponse => ({ status: 200, headers: new Map(), body: Buffer.from(text) });
    adapters.handler = ({ url }) => {
      if (url.endsWith('/photos?versioning'))
        return xml(`<VersioningConfiguration>${status}</VersioningConfiguration>`);
      return url.endsWith('/') ? xml('<Name>photos</Name>') : jsonResponse(200, anna);
    };
    expect(await run(['user', 'grant', 'anna', 'photos/2026/', 'backup'])).toBe(EXIT.OK);
    expect(adapters.stderr.includes('read-only until you enable versioning')).toBe(warns);
  });

  test.each([
    [anna.id, /^dht: deleted anna, who still owns these buckets: logs, photos\. .*dht bucket transfer BUCKET USER\n$/],
    ['another user', /^$/],
  ])('remove names the buckets that the user still owns (owner: %s)', async (owner, notice) => {
    const bucket = { created: '2026-12-01T10:00:00Z', may: [], folders: [''], used: null };
    const buckets = [
      { ...bucket, name: 'logs', owner },
      { ...bucket, name: 'namesake', owner: 'anna' },
      { ...bucket, name: 'photos', owner },
    ];
    adapters.handler = ({ url }) => jsonResponse(200, url.endsWith('/v1/buckets') ? { buckets } : anna);
    expect(await run(['user', 'remove', 'anna'])).toBe(EXIT.OK);
    expect(adapters.stderr).toMatch(notice);
  });

  test('remove succeeds even if the buckets cannot be listed', async () => {
    adapters.handler = ({ url }) => (url.endsWith('/v1/buckets') ? jsonResponse(403, {}) : jsonResponse(200, anna));
    expect(await run(['user', 'remove', 'anna'])).toBe(EXIT.OK);
    expect(adapters.requests.map(({ method }) => method)).toContain('DELETE');
    expect(adapters.stderr).toMatch(/deleted anna, but could not check for buckets/);
  });

  test('revoke starts over if the user is changed concurrently', async () => {
    const logs = { resource: 'logs/', permissions: ['read'] };
    const responses = [
      jsonResponse(200, { ...anna, grants: [...anna.grants, logs], roles: ['admin'], version: '1' }),
      jsonResponse(409, { code: 'DHT_ERR_CONFLICT' }),
      jsonResponse(200, { ...anna, version: '2' }),
    ];
    adapters.handler = () => responses.shift() ?? jsonResponse(200, anna);
    expect(await run(['user', 'revoke', 'anna', 'photos'])).toBe(EXIT.OK);
    expect(JSON.parse(String(adapters.requests.at(-1)?.body))).toMatchObject({ grants: [], roles: [], version: '2' });
  });

  test.each(['s3://photos', 's3://', 'photos', `s3://photos/${'x'.repeat(1025)}`])(
    'revoke prefers the grant that is stored exactly as typed (%#)',
    async (typed) => {
      const grants = ['photos/', typed].map((resource) => ({ resource, permissions: ['read'] }));
      adapters.handler = () => jsonResponse(200, { ...anna, grants });
      expect(await run(['user', 'revoke', 'anna', typed])).toBe(EXIT.OK);
      expect(JSON.parse(String(adapters.requests.at(-1)?.body))).toMatchObject({ grants: [grants[0]] });
      expect(adapters.stderr.includes('still has a grant on photos/')).toBe(typed.endsWith('photos'));
    },
  );

  test('revoke does not turn to another grant after a conflict', async () => {
    const responses = [
      jsonResponse(200, { ...anna, grants: [...anna.grants, { resource: 's3://photos', permissions: ['read'] }] }),
      jsonResponse(409, { code: 'DHT_ERR_CONFLICT' }),
    ];
    adapters.handler = () => responses.shift() ?? jsonResponse(200, anna);
    expect(await run(['user', 'revoke', 'anna', 's3://photos'])).toBe(EXIT.OK);
    expect(JSON.parse(String(adapters.requests.at(-1)?.body))).toMatchObject({ grants: anna.grants });
  });

  test('revoke exits with 4 if there is no such grant', async () => {
    expect(await run(['user', 'revoke', 'anna', 'photso'])).toBe(EXIT.ABSENT);
    expect(await run(['user', 'revoke', 'anna', 'photos'])).toBe(EXIT.OK);
    expect(adapters.requests.map(({ method }) => method)).toEqual(['GET', 'GET', 'PUT']);
  });
});
