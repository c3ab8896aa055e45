import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/cli/commands/exit-code.ts';
import { HELP } from '../../../../src/cli/commands/help-text.ts';
import { encodeName } from '../../../../src/cli/commands/node-client.ts';
import { bytesText, durationText, printable, progressLine } from '../../../../src/cli/commands/progress-bar.ts';
import { NoAnswer, type HttpResponse } from '../../../../src/common/ports/http-client.ts';
import { FakeAdapters, jsonResponse } from './fake-adapters.ts';

let adapters: FakeAdapters;

beforeEach(() => {
  adapters = new FakeAdapters();
});

const run = (args: readonly string[], environment: Record<string, string> = {}): Promise<number> =>
  runCommandLine(args, adapters.deps(), {
    environment,
    program: ['node', './bin/dht.js'],
    version: '1.2.3',
    nodeFlags: ['host', 'port'],
  });

const sha256 = (text: string, encoding: 'hex' | 'base64' = 'hex'): string =>
  createHash('sha256').update(text).digest(encoding);
const receipt = (name: string, text: string): Record<string, unknown> => ({
  name,
  size: text.length,
  sha256: sha256(text),
  durableCopies: 3,
  replicationFactor: 3,
  owner: 'localhost:7401',
});
const found = (text: string): { status: number; headers: Map<string, string>; body: Buffer } => ({
  status: 200,
  headers: new Map([
    ['repr-digest', `sha-256=:${sha256(text, 'base64')}:`],
    ['etag', '"1"'],
  ]),
  body: Buffer.from(text),
});
const absent = jsonResponse(404, {
  code: 'DHT_ERR_NOT_FOUND',
  title: 'There is no such object',
  detail: 'No object has this name.',
  retryable: false,
  requestId: 'r',
});

describe('dht', () => {
  test('without a command shows the help and is a usage error', async () => {
    expect(await run([])).toBe(EXIT.USAGE);
    expect(adapters.printed).toBe(HELP);
    expect(await run(['help'])).toBe(EXIT.OK);
    expect(await run(['--help'])).toBe(EXIT.OK);
    expect(adapters.printed).toBe(HELP.repeat(3));
  });

  test.each([
    ['put', '--help'],
    ['put', 'a', '-h'],
    ['--json', 'put', '--help'],
    ['help', 'put'],
    ['--url', 'http://h:1', 'help', 'put'],
  ])('%s %s shows the help of that command alone', async (...args) => {
    expect(await run(args)).toBe(EXIT.OK);
    expect(adapters.printed).toContain('dht put FILE...');
    expect(adapters.printed).toContain('-r DIR');
    expect(adapters.printed).not.toMatch(/dht get|dht dev/);
  });

  test('has help for each command', async () => {
    for (const [, command = ''] of HELP.matchAll(/\bdht ([a-z]+)/g)) expect(await run(['help', command])).toBe(EXIT.OK);
  });

  test('takes the flags of every command before it too', async () => {
    adapters.answers = [jsonResponse(200, { objects: [], commonPrefixes: [] })];
    expect(await run(['--url', 'http://h:1', '--token=t', '--json', 'ls', 'p'])).toBe(EXIT.OK);
    expect(adapters.requests[0]).toMatchObject({
      url: 'http://h:1/v1/objects?prefix=p',
      headers: { authorization: 'Bearer t' },
    });
    expect(adapters.printed).toBe('[]\n');
  });

  test('version prints it, as JSON too', async () => {
    await run(['version']);
    await run(['version', '--json']);
    expect(adapters.printed).toBe('dht 1.2.3\n{"version":"1.2.3"}\n');
  });

  test.each([
    [['frobnicate'], 'there is no command "frobnicate"'],
    [['frobnicate', '--help'], 'there is no command "frobnicate"'],
    [['help', 'frobnicate'], 'there is no command "frobnicate"'],
    [['--url', 'http://h:1'], 'there is no command'],
    [['--name', 'a', 'put'], "--name can't stand before the command"],
    [['--json', 'node'], 'the settings of a node stand behind it'],
    [['put'], 'dht put needs a FILE'],
    [['put', 'a', 'b', '--name', 'c'], '--name is for one file, not for 2'],
    [['put', 'a', '--nmae', 'c'], 'dht put has no --nmae'],
    [['rm', '-r'], 'dht rm -r needs a PREFIX; dht rm -r --all removes every object'],
    [['rm', '-r', ''], 'dht rm -r needs a PREFIX'],
    [['rm', '-r', 'a'], '"a" has no slash at its end: say "a/"'],
    [['rm', '-r', 'a/', 'b/'], 'dht rm -r needs one PREFIX'],
    [['rm', 'a', '--all'], '--all is for dht rm -r'],
    [['put', '-'], 'dht put - needs a name for what comes on the standard input'],
    [['put', '-r', '..'], '".." has no name to store it under'],
    [['get', '-r', 'a', 'b'], 'dht get -r needs one PREFIX'],
    [['get', '-r', 'a', '-o', 'b'], '-o is for one object'],
    [['ls', 'a', 'b'], 'dht ls takes one PREFIX'],
    [['ls', '--delimiter', ''], '--delimiter is empty'],
    [['get'], 'dht get needs one NAME'],
    [['get', 'a', '-o'], '-o has no value'],
    [['get', 'a/'], '"a/" has no file name at its end'],
    [['rm'], 'dht rm needs a NAME'],
    [['join'], 'dht join needs a HOST:PORT'],
    [['status', 'x'], 'dht status takes no "x"'],
    [['get', 'a', '--url', 'localhost:8080'], '--url is "localhost:8080": allowed is http://HOST:PORT'],
    [['dev', '--nodes', '0'], '--nodes is "0": allowed is an integer from 1 to 50'],
    [['dev', '--port', '8078'], '5 ring ports from 8078 run into the http ports from 8080'],
    [['dev', 'five'], 'dht dev takes no "five"'],
  ])('%j is a usage error that says what is wrong', async (args, message) => {
    expect(await run(args)).toBe(EXIT.USAGE);
    expect(adapters.noted).toContain(message);
    expect(adapters.requests).toEqual([]);
  });

  test('docs/reference/cli.md has every exit code and command of the help', () => {
    const page = readFileSync(path.resolve(import.meta.dirname, '../../../../docs/reference/cli.md'), 'utf8');
    for (const code of Object.values(EXIT)) expect(page).toContain(`| ${code} |`);
    for (const [, command] of HELP.matchAll(/^ {2}dht (\w+)/gm)) expect(page).toContain(`dht ${command ?? ''}`);
    for (const [flag] of HELP.matchAll(/--[a-z-]+/g)) expect(page).toContain(flag);
  });
});

describe('dht put', () => {
  test('stores a file under its base name, with a key that makes a retry safe', async () => {
    adapters.stored.set('dir/ä b.txt', Buffer.from('hello'));
    adapters.answers = [jsonResponse(201, receipt('ä b.txt', 'hello'))];
    expect(await run(['put', 'dir/ä b.txt'], { DHT_URL: 'http://h:1/', DHT_TOKEN: 't' })).toBe(EXIT.OK);
    expect(adapters.requests[0]).toMatchObject({
      method: 'PUT',
      url: 'http://h:1/v1/objects/%C3%A4%20b.txt',
      headers: { authorization: 'Bearer t' },
    });
    expect(adapters.requests[0]?.headers['idempotency-key']).toMatch(/^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-/);
    expect(adapters.printed).toBe('ä b.txt  5 B  3 of 3 copies durable  owner localhost:7401\n');
  });

  test('retries what may be retried under the same key', async () => {
    adapters.stored.set('a', Buffer.from('x'));
    adapters.answers = [
      jsonResponse(503, { code: 'DHT_ERR_OUTCOME_UNKNOWN', outcome: 'unknown', retryable: true }),
      jsonResponse(200, receipt('a', 'x')),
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
    [new NoAnswer('no answer from http://x (connect ECONNREFUSED 127.0.0.1:1)', false), EXIT.UNAVAILABLE],
    [new NoAnswer('no answer from http://x (socket hang up)', true), EXIT.UNKNOWN],
  ])('answered %j ends with its exit code', async (answer, exitCode) => {
    adapters.stored.set('a', Buffer.from('x'));
    adapters.answers = [answer];
    expect(await run(['put', 'a'])).toBe(exitCode);
    expect(adapters.noted).toMatch(/^dht: .+\n$/);
  });

  test('of a file that is not there sends nothing', async () => {
    expect(await run(['put', 'none'])).toBe(EXIT.ERROR);
    expect(adapters.noted).toBe('dht: none: there is no such file or directory\n');
    expect(adapters.requests).toEqual([]);
  });

  test('draws a bar only for a person', async () => {
    adapters.stored.set('a', Buffer.from('x'));
    adapters.answers = [jsonResponse(201, receipt('a', 'x'))];
    await run(['put', 'a']);
    expect(adapters.noted).toBe('');
    adapters.isInteractive = true;
    await run(['put', 'a']);
    expect(adapters.noted).toContain('100 %');
  });
});

describe('dht get', () => {
  test('saves under the name below the current directory', async () => {
    adapters.answers = [found('hello')];
    expect(await run(['get', 'etc/passwd'])).toBe(EXIT.OK);
    expect([...adapters.saved.keys()]).toEqual(['etc/passwd']);
  });

  test.each(['./etc', 'etc/../passwd'])('rejects the dot segment in %j without a request', async (name) => {
    expect(await run(['get', name])).toBe(EXIT.ERROR);
    expect(await run(['get', name, '-o', 'x'])).toBe(EXIT.USAGE);
    expect([adapters.saved.size, adapters.requests.length]).toEqual([0, 0]);
  });

  test.each(['/etc/passwd', 'etc//passwd'])(
    'saves %j only where -o says: its file may be that of another object',
    async (name) => {
      adapters.answers = [found('hello')];
      expect(await run(['get', name])).toBe(EXIT.ERROR);
      expect([adapters.saved.size, adapters.requests.length]).toEqual([0, 0]);
      expect(adapters.noted).toContain(`${name}: not saved, because no file can have this name: say where with`);
      expect(await run(['get', name, '-o', 'x'])).toBe(EXIT.OK);
      expect(adapters.requests[0]?.url).toBe(`http://localhost:8080/v1/objects/${name}`);
    },
  );

  test('saves as -o says, prints with -o -, and tells about it in JSON', async () => {
    adapters.answers = [found('hello')];
    expect(await run(['get', 'a', '-o', '../b'])).toBe(EXIT.OK);
    expect(adapters.saved.get('../b')?.toString()).toBe('hello');
    adapters.printed = '';
    await run(['get', 'a', '-o', '-']);
    expect(adapters.printed).toBe('hello');
    adapters.printed = '';
    await run(['get', 'a', '--json']);
    expect(JSON.parse(adapters.printed)).toEqual({
      name: 'a',
      file: 'a',
      size: 5,
      sha256: sha256('hello'),
      etag: '"1"',
    });
  });

  test('saves an object in parts, of which no node knows a digest, and not what another server sends', async () => {
    const headers = new Map([
      ['etag', '"1"'],
      ['x-dht-version', '1'],
    ]);
    adapters.answers = [{ ...found('hello'), headers }];
    expect(await run(['get', 'photos/a'])).toBe(EXIT.OK);
    expect(adapters.saved.get('photos/a')?.toString()).toBe('hello');
    headers.delete('x-dht-version');
    expect(await run(['get', 'photos/b'])).toBe(EXIT.ERROR);
    expect(adapters.noted).toContain('not that of a dht node');
  });

  test('of an absent object saves nothing and ends with 4', async () => {
    adapters.answers = [absent];
    expect(await run(['get', 'a', '--json'])).toBe(EXIT.ABSENT);
    expect(adapters.saved.size).toBe(0);
    expect(adapters.noted).toContain('There is no such object');
    expect(JSON.parse(adapters.printed)).toMatchObject({ error: { code: 'DHT_ERR_NOT_FOUND', exitCode: 4 } });
  });

  test('of a body without its digest saves nothing', async () => {
    adapters.answers = [{ ...found('hello'), body: Buffer.from('hellO') }];
    expect(await run(['get', 'a'])).toBe(EXIT.ERROR);
    expect(adapters.saved.size).toBe(0);
  });
});

describe('commands for the ring', () => {
  test('join and leave carry the admin token of the secret file', async () => {
    adapters.stored.set('s', Buffer.from('secret'));
    adapters.answers = [jsonResponse(200, { host: 'h', port: 1, state: 'serving', epoch: 2 })];
    expect(await run(['join', 'a:1', 'b:2', '--cluster-secret-file', 's'])).toBe(EXIT.OK);
    expect(adapters.requests[0]).toMatchObject({
      method: 'POST',
      url: 'http://localhost:9464/v1/node/join',
      headers: { authorization: 'Bearer token-of-secret' },
    });
    expect(adapters.requests[0]?.body?.toString()).toBe('{"seeds":["a:1","b:2"]}');
    expect(adapters.printed).toBe('h:1 is serving in layout 2.\n');
    await run(['leave'], { DHT_ADMIN_URL: 'http://x:5' });
    expect(adapters.requests[1]).toMatchObject({ url: 'http://x:5/v1/node/leave', headers: {} });
  });

  test('leave takes another member, and says before what that would do', async () => {
    const preview = {
      name: 'b:2',
      refusal: null,
      arcs: 3,
      bytes: 2048,
      receivers: [{ name: 'a:1', arcs: 3, bytes: 2048 }],
      seconds: 1.5,
      risks: ['Each file keeps 3 copies.'],
    };
    adapters.answers = [
      jsonResponse(200, preview),
      jsonResponse(200, { ...preview, refusal: 'Too few.' }),
      jsonResponse(202, { members: [] }),
    ];
    expect(await run(['leave', 'b:2', '--dry-run'])).toBe(EXIT.OK);
    expect(adapters.printed).toBe(
      'If b:2 leaves, about 2.0 KiB in 3 arcs move, for about 2 s:\n' +
        '  to a:1  2.0 KiB  in 3 arcs\nEach file keeps 3 copies.\n',
    );
    await run(['leave', 'b:2', '--dry-run']);
    expect(adapters.printed).toContain('b:2 can not leave now. Too few.\n');
    await run(['leave', 'b:2']);
    expect(adapters.requests.map(({ method, url }) => [method, url.replace(/.*9464/, '')])).toEqual([
      ['GET', '/v1/ring/preview?remove=b%3A2'],
      ['GET', '/v1/ring/preview?remove=b%3A2'],
      ['POST', '/v1/ring/remove'],
    ]);
    expect(await run(['leave', 'b:2', 'c:3'])).toBe(EXIT.USAGE);
  });

  test('status and explain show the gateway token, and the admin token only to who wants that', async () => {
    const refused = jsonResponse(401, {
      code: 'DHT_ERR_UNAUTHORIZED',
      title: 'A bearer token is needed',
      detail: 'The token is not known here.',
      retryable: false,
      requestId: 'r',
    });
    const environment = { DHT_TOKEN: 'of-the-gateway', DHT_CLUSTER_SECRET: 'secret' };
    adapters.answers = [refused];
    for (const command of [['status'], ['explain', 'a']]) {
      adapters.requests.length = 0;
      expect(await run(command, environment)).toBe(EXIT.ERROR);
      expect(adapters.requests.map(({ headers }) => headers)).toEqual([
        { authorization: 'Bearer of-the-gateway' },
        { authorization: 'Bearer token-of-secret' },
      ]);
    }
    adapters.requests.length = 0;
    expect(await run(['status'])).toBe(EXIT.ERROR);
    expect(adapters.requests.map(({ headers }) => headers)).toEqual([{}]);
    // A Secret that is mounted and not filled yet keeps nobody from looking where no token is needed.
    adapters.answers = [jsonResponse(200, { members: [], arcs: {} })];
    await run(['status'], { DHT_CLUSTER_SECRET_FILE: 'none' });
    expect(adapters.noted).not.toContain('DHT_CLUSTER_SECRET_FILE');
  });

  test('status shows a table in ring order, what moves, and the warnings', async () => {
    const member = {
      key: 9,
      zone: '',
      state: 'member',
      liveness: 'alive',
      isVoter: true,
      ownedShare: 0.25,
      heldShare: 1,
    };
    adapters.answers = [
      jsonResponse(200, {
        epoch: 4,
        phase: 'moving',
        M: 48,
        replicationFactor: 2,
        members: [
          { ...member, name: 'b:1' },
          { ...member, name: 'a:1', key: 3, isVoter: false, liveness: 'down' },
        ],
        arcs: { total: 8, healthy: 7, degraded: 1, unavailable: 0 },
        moves: { arcs: 2, keysLeft: 10, bytesLeft: 2048, estimatedSeconds: 1.5 },
        safety: 'Not yet.',
        warnings: ['Two members tolerate no failure.'],
      }),
    ];
    expect(await run(['status'])).toBe(EXIT.OK);
    expect(adapters.printed).toBe(
      `NODE  STATE   SEEN AS  KEY  OWNS    HOLDS    VOTER  ZONE
a:1   member  down     3    25.0 %  100.0 %
b:1   member  alive    9    25.0 %  100.0 %  yes

Layout 4 (moving), 2 nodes, 2 copies, M = 48.
Arcs: 7 of 8 healthy, 1 degraded, 0 unavailable.
Moving: 2 arcs, 10 keys and 2.0 KiB left, about 2 s.
Status: Not yet.
Warning: Two members tolerate no failure.
`,
    );
  });

  test('explain shows who holds what and why', async () => {
    const holds = { version: 'a-b-c', kind: 'object', size: 5, sha256: 'f'.repeat(64), durable: true };
    adapters.answers = [
      jsonResponse(200, {
        name: 'a b',
        hash: '00',
        key: 7,
        arc: { from: 5, to: 9 },
        epoch: 4,
        owner: 'x:1',
        preferenceList: [
          { node: 'x:1', reason: 'first token clockwise', liveness: 'alive', holds },
          { node: 'y:1', reason: 'next node', liveness: 'down', holds: null },
        ],
        nextOwner: 'y:1',
        repairsPending: 0,
      }),
    ];
    expect(await run(['explain', 'a b&c'])).toBe(EXIT.OK);
    expect(adapters.requests[0]?.url).toBe('http://localhost:9464/v1/ring/lookup?name=a%20b%26c');
    expect(adapters.printed).toContain('position             7, in the arc (5, 9] of layout 4');
    expect(adapters.printed).toMatch(/1 {2}x:1 +alive +5 B, sha256 ffffffffffff, version a-b +first token clockwise/);
    expect(adapters.printed).toMatch(/2 {2}y:1 +down +no answer +next node/);
  });
});

describe('dht dev', () => {
  const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
  async function until(condition: () => boolean): Promise<void> {
    for (let i = 0; i < 1000 && !condition(); i++) await turn();
    expect(condition()).toBe(true);
  }

  /** What the first node answers to who wants to sign in. */
  let signInPath: string | null = '/';

  /** Nodes that are ready, of a ring with these ports. */
  const ringOf =
    (...ports: readonly number[]) =>
    ({ url }: { readonly url: string }) =>
      jsonResponse(
        200,
        url.endsWith('/v1/ring')
          ? { members: ports.map((port) => ({ name: `localhost:${port}` })) }
          : { path: url.endsWith('/v1/sign-in-link') ? signInPath : '/' },
      );

  test('starts every node with the same names and secret, prints the ring, and ends all on a signal', async () => {
    let isFirst = true;
    adapters.answer = (request) => {
      if (!isFirst) return ringOf(7400, 7401, 7402)(request);
      isFirst = false;
      return jsonResponse(503, {});
    };
    const code = run(['dev', '--nodes', '3', '--', '--key-bits', '16'], { DHT_PORT: '1', PATH: '/bin' });
    await until(() => adapters.printed !== '');
    expect(adapters.children).toHaveLength(3);
    const second = adapters.children[1]?.options;
    expect(second).toMatchObject({
      command: 'node',
      environment: { PATH: '/bin' },
      outputFile: './data/logs/localhost_7401.log',
    });
    expect(second?.args.join(' ')).toBe(
      './bin/dht.js node --host localhost --port 7401 --http-port 8081 --admin-port 9465 --console-port 9081 ' +
        '--data-dir ./data --cluster-secret-file ./data/cluster-secret ' +
        '--join localhost:7400,localhost:7401,localhost:7402 --bootstrap-expect 3 --key-bits 16',
    );
    expect(adapters.saved.get('./data/cluster-secret')?.toString()).toMatch(/^[0-9a-f]{64}\n$/);
    expect(adapters.printed).toContain('http://localhost:8082');
    expect(adapters.printed).toContain(
      'A ring of 3 nodes is ready. Open it in your browser:\n\n  http://localhost:9080\n\nOr put',
    );

    adapters.children[1]?.end('SIGKILL');
    await until(() => adapters.noted !== '');
    expect(adapters.noted).toContain(
      'localhost:7401 ended (SIGKILL); 2 of the 3 nodes started here are running. Start it again with:\n\n  node ' +
        './bin/dht.js node --host localhost --port 7401',
    );

    adapters.stop();
    expect(adapters.children.map((child) => child.signals[0])).toEqual(['SIGTERM', undefined, 'SIGTERM']);
    for (const child of adapters.children) child.end('exit code 0');
    expect(await code).toBe(EXIT.OK);
  });

  test.each([
    ['/#/sign-in/abc', 'http://localhost:9080/#/sign-in/abc\n\nIt signs you in once'],
    [null, 'http://localhost:9080\n\nSign in there with your access key.\n'],
  ])('prints how to get into a ring with keys (%j)', async (path, text) => {
    signInPath = path;
    adapters.answer = ringOf(7400, 7401);
    const code = run(['dev', '--nodes', '2']);
    await until(() => adapters.printed !== '');
    expect(adapters.printed).toContain(text);
    signInPath = '/';
    adapters.stop();
    for (const child of adapters.children) child.end('exit code 0');
    expect(await code).toBe(EXIT.OK);
  });

  test('gives up with the reason when a node does not start, and takes the others down', async () => {
    adapters.answers = [jsonResponse(503, {})];
    const code = run(['dev', '--nodes', '2']);
    await until(() => adapters.children.length === 2);
    adapters.children[0]?.end('exit code 1');
    await until(() => (adapters.children[1]?.signals.length ?? 0) > 0);
    adapters.children[1]?.end('exit code 0');
    expect(await code).toBe(EXIT.ERROR);
    expect(adapters.noted).toContain('localhost:7400 ended (exit code 1); its log is ./data/logs/localhost_7400.log');
  });

  test('starts nothing when others listen on its ports, and says who does and what to do', async () => {
    adapters.answers = [jsonResponse(200, {})];
    adapters.busyPorts = [
      { port: 7400, code: 'EADDRINUSE', holder: { pid: 41, program: 'node' } },
      { port: 8080, code: 'EADDRINUSE', holder: { pid: 41, program: 'node' } },
      { port: 9465, code: 'EADDRINUSE', holder: null },
    ];
    expect(await run(['dev', '--nodes', '2'])).toBe(EXIT.ERROR);
    expect([adapters.children, adapters.printed, adapters.saved.size]).toEqual([[], '', 0]);
    expect(adapters.noted).toContain(
      'ports are in use: 7400 (node, process 41), 8080 (node, process 41), 9465. If a ring runs already',
    );
    expect(adapters.noted).toContain('kill 41. For a second ring');
  });

  test('is no success when all nodes end by themselves after they were ready', async () => {
    adapters.answer = ringOf(7400, 7401);
    const code = run(['dev', '--nodes', '2']);
    await until(() => adapters.printed !== '');
    adapters.stored.set(
      './data/logs/localhost_7400.log',
      Buffer.from('{"level":"error","message":"The node failed","detail":"the disk \\"x\\" is gone"}\n'),
    );
    for (const child of adapters.children) child.end('exit code 1');
    expect(await code).toBe(EXIT.ERROR);
    expect(adapters.noted).toContain('localhost:7400 ended (exit code 1: the disk "x" is gone); 0 of the 2 nodes');
  });

  test('kills a node that does not end when asked', async () => {
    adapters.answer = ringOf(7400);
    const code = run(['dev', '--nodes', '1']);
    await until(() => adapters.printed !== '');
    adapters.stop();
    await until(() => adapters.children[0]?.signals.includes('SIGKILL') === true);
    adapters.children[0]?.end('SIGKILL');
    expect(await code).toBe(EXIT.OK);
  });

  const ended = async (code: Promise<number>): Promise<number> => {
    adapters.stop();
    for (const child of adapters.children) child.end('exit code 0');
    return await code;
  };

  test('starts the other nodes of the ring too whose data is there, and says so', async () => {
    for (const port of [7400, 7401, 7402, 7403])
      adapters.stored.set(`./data/localhost_${port}/node.json`, Buffer.from('{}'));
    adapters.answer = ringOf(7400, 7401, 7402, 7403);
    const code = run(['dev', '--nodes', '2']);
    await until(() => adapters.printed !== '');
    expect(adapters.noted).toContain(
      'the ring in ./data has 4 nodes, so localhost:7402, localhost:7403 are started too',
    );
    expect(adapters.children.map(({ options }) => options.outputFile)).toEqual(
      [7400, 7401, 7402, 7403].map((port) => `./data/logs/localhost_${port}.log`),
    );
    expect(adapters.printed).toContain('A ring of 4 nodes is ready');
    expect(await ended(code)).toBe(EXIT.OK);
  });

  test('at other ports says that the directory also has the files of another ring', async () => {
    for (const port of [7400, 7401]) {
      adapters.stored.set(`./data/localhost_${port}/node.json`, Buffer.from('{}'));
      adapters.stored.set(`./data/logs/localhost_${port}.log`, Buffer.from('x'));
    }
    adapters.answer = ringOf(7500);
    const code = run(['dev', '--nodes', '1', '--port', '7500']);
    await until(() => adapters.printed !== '');
    expect(adapters.noted).toBe(
      'dht: this ring is new and empty. ./data also has the files of another one, with 2 nodes: ' +
        '--port 7400 is that ring\n',
    );
    expect(await ended(code)).toBe(EXIT.OK);
  });

  test('says which nodes of the ring it can not start, and what to do', async () => {
    adapters.answer = ringOf(7399, 7400, 7401, 9000);
    const code = run(['dev', '--nodes', '2']);
    await until(() => adapters.printed !== '');
    expect(adapters.printed).toContain("2 of the ring's 4 nodes are ready");
    expect(adapters.printed).toContain('not running: localhost:7399, localhost:9000. Start them too');
    expect(adapters.children).toHaveLength(2);
    expect(await ended(code)).toBe(EXIT.OK);
  });

  test('is ready only when all of its nodes are in the ring', async () => {
    const members = [7400];
    adapters.answer = (request) => ringOf(...members)(request);
    const code = run(['dev', '--nodes', '2']);
    await until(() => adapters.requests.filter(({ url }) => url.endsWith('/v1/ring')).length > 3);
    expect(adapters.printed).toBe('');
    members.push(7401);
    await until(() => adapters.printed !== '');
    expect(await ended(code)).toBe(EXIT.OK);
  });
});

describe('texts', () => {
  test('names are encoded once, with slashes as they are', () => {
    expect(encodeName('a/b c%2F?#ä..')).toBe('a/b%20c%252F%3F%23%C3%A4..');
  });

  test('sizes and progress are short', () => {
    expect([0, 1023, 1024, 1536, 5 * 1024 ** 3].map(bytesText)).toEqual([
      '0 B',
      '1023 B',
      '1.0 KiB',
      '1.5 KiB',
      '5.0 GiB',
    ]);
    expect([0, 0.1, 99, 150, 7200 * 2].map(durationText)).toEqual(['0 s', '1 s', '99 s', '3 min', '4 h']);
    expect(progressLine(512, 1024, 1, 80, 'file')).toBe(
      '[===============               ]  50 %  512 B/s  1 s left  file',
    );
    expect(progressLine(0, 0, 0, 20, 'file').length).toBeLessThan(20);
  });

  test('names can not steer the terminal', () => {
    expect(printable('a\x1b[2Jb\u202e')).toBe('a\\u{1b}[2Jb\\u{202e}');
  });
});

describe('dht canary', () => {
  const noObjects = jsonResponse(200, { objects: [], commonPrefixes: [] });

  test('publishes on its port while it runs, uses every gateway, and ends with what it found', async () => {
    adapters.answer = ({ method, url }) => {
      if (adapters.requests.length > 60) adapters.stop();
      if (method === 'GET') return absent;
      return {
        ...jsonResponse(201, {}),
        headers: new Map([
          ['etag', `"${url.length}"`],
          ['x-dht-version', '1'],
        ]),
      };
    };
    expect(
      await run([
        'canary',
        '--api',
        'v1',
        '--url',
        'http://a:1',
        '--url',
        'http://b:2/',
        '--port',
        '7',
        '--objects',
        '4',
        '--json',
      ]),
    ).toBe(EXIT.OK);
    expect(new Set(adapters.requests.map(({ url }) => new URL(url).host))).toEqual(new Set(['a:1', 'b:2']));
    expect(adapters.noted).toContain('publishes on port 7');
    expect(adapters.published).toEqual([]);
    expect(JSON.parse(adapters.printed)).toMatchObject({ stale: 0, corrupt: 0 });
  });

  test('takes gateways and token from the environment', async () => {
    adapters.answer = ({ method }) => (method === 'DELETE' ? { ...noObjects, status: 204 } : noObjects);
    expect(await run(['canary', '--clean', '--api', 'v1'], { DHT_URL: 'http://a:1, http://b:2', DHT_TOKEN: 't' })).toBe(
      EXIT.OK,
    );
    expect(adapters.requests.every(({ headers }) => headers['authorization'] === 'Bearer t')).toBe(true);
    expect(adapters.printed).toBe('1 objects removed\n');
  });

  test.each([
    [['canary', 'x'], 'dht canary takes no "x"'],
    [['canary', '--url', 'a'], '--url is "a"'],
    [['canary', '--api', 'v2'], '--api must be one of'],
    [['canary', '--bucket', 'A'], 'Invalid bucket name'],
    [['canary', '--bucket', 'canary'], '--prefix must not start with'],
    [['canary', '--rate', '0'], '--rate is "0"'],
    [['canary', '--prefix', 'canary'], '--prefix is "canary"'],
    [['canary', '--prefix', '../x/'], '--prefix is "../x/"'],
  ])('%j is a usage error that says what is wrong', async (args, message) => {
    expect(await run(args)).toBe(EXIT.USAGE);
    expect(adapters.noted).toContain(message);
    expect(adapters.requests).toEqual([]);
  });
});

describe('dht completion', () => {
  /** What bash offers for the words so far. */
  const offered = (script: string, words: readonly string[]): readonly string[] => {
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

  test('lets bash complete commands, and flags of the command that stands there', async () => {
    expect(await run(['completion', 'bash'])).toBe(EXIT.OK);
    expect(offered(adapters.printed, ['dht', 'l'])).toEqual(['leave', 'ls']);
    expect(offered(adapters.printed, ['dht', 'ls', '--d'])).toEqual(['--delimiter']);
    expect(offered(adapters.printed, ['dht', 'get', '--d'])).toEqual([]);
    expect(offered(adapters.printed, ['dht', 'get', '--re'])).toEqual(['--recursive']);
    expect(offered(adapters.printed, ['dht', 'node', '--'])).toEqual(['--help', '--host', '--port']);
    expect(offered(adapters.printed, ['dht', 'put', 'fi'])).toEqual([]);
  });

  test.each(['bash', 'zsh', 'fish'])('knows every command of the help in %s', async (shell) => {
    expect(await run(['completion', shell])).toBe(EXIT.OK);
    for (const [, command] of HELP.matchAll(/^ {2}dht (\w+)/gm))
      expect(adapters.printed).toMatch(new RegExp(`\\b${command ?? ''}\\b`));
    expect(adapters.printed).toContain('accept-data-loss');
  });

  test.each([[['completion']], [['completion', 'csh']], [['completion', 'bash', 'zsh']]])(
    '%j is a usage error',
    async (args) => {
      expect(await run(args)).toBe(EXIT.USAGE);
      expect(adapters.noted).toContain('dht completion needs one of bash, zsh, fish');
    },
  );
});

test('dht key add does not print an imported secret', async () => {
  adapters.stored.set('anna.key', Buffer.from('anna:imported-secret\n'));
  adapters.answer = () => jsonResponse(200, { user: 'anna', accessKey: 'anna', secretKey: 'imported-secret' });
  expect(await run(['key', 'add', 'anna', '--key-file', 'anna.key'])).toBe(EXIT.OK);
  expect(adapters.printed).toBe('access key  anna\n');
});

describe('dht user', () => {
  const anna = {
    name: 'anna',
    grants: [{ resource: 'photos/', rights: ['read'] }],
    mayCreateBuckets: false,
    roles: [],
  };

  beforeEach(() => {
    const buckets = Buffer.from(
      '<ListAllMyBucketsResult><Bucket><Name>photos</Name></Bucket></ListAllMyBucketsResult>',
    );
    adapters.answer = ({ url }) =>
      url.endsWith('/') ? { status: 200, headers: new Map(), body: buckets } : jsonResponse(200, { users: [anna] });
  });

  test('grant says when there is no such bucket', async () => {
    expect(await run(['user', 'grant', 'anna', 'photos/2026/', 'read'])).toBe(EXIT.OK);
    expect(await run(['user', 'grant', 'anna', '*', 'read'])).toBe(EXIT.OK);
    expect(adapters.noted).toBe('');
    expect(await run(['user', 'grant', 'anna', 'photso', 'read'])).toBe(EXIT.OK);
    expect(adapters.noted).toMatch(/there is no bucket photso.*dht user revoke anna photso/);
  });

  test.each([
    ['', true],
    ['<Status>Suspended</Status>', true],
    ['<Status>Enabled</Status>', false],
  ])('grant of backup with versioning "%s" warns: %s', async (status, warns) => {
    const xml = (text: string): HttpResponse => ({ status: 200, headers: new Map(), body: Buffer.from(text) });
    adapters.answer = ({ url }) => {
      if (url.endsWith('/photos?versioning'))
        return xml(`<VersioningConfiguration>${status}</VersioningConfiguration>`);
      return url.endsWith('/') ? xml('<Name>photos</Name>') : jsonResponse(200, { users: [anna] });
    };
    expect(await run(['user', 'grant', 'anna', 'photos/2026/', 'backup'])).toBe(EXIT.OK);
    expect(adapters.noted.includes('read-only until you enable versioning')).toBe(warns);
  });

  test('revoke says when there is nothing to take back', async () => {
    expect(await run(['user', 'revoke', 'anna', 'photso'])).toBe(EXIT.ABSENT);
    expect(await run(['user', 'revoke', 'anna', 'photos'])).toBe(EXIT.OK);
    expect(adapters.requests.map(({ method }) => method)).toEqual(['GET', 'GET', 'PUT']);
  });
});
