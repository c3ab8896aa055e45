/**
 * Odd clients at both ports of a node that runs in this process: requests drawn from all that HTTP allows and some that
 * it doesn't, in a row, cut off, in pieces, half-closed or reset. None is answered with 500, the node's log has no
 * error, the next ordinary request works, and in the end the odd ones hold no connection and no place any more. An
 * unhandled rejection fails the test. For longer: `HTTP_FUZZ_CLIENTS=20000 npm run jest --
 * test/integration/fuzz/http-odd`.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import * as net from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import * as tls from 'node:tls';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { PROTOCOL_VERSIONS } from '../../../src/common/domain/protocol-versions.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeDisk } from '../../../src/platform/runtime/node-disk.ts';
import { NodeNetwork } from '../../../src/platform/runtime/node-network.ts';
import { NodeRandom } from '../../../src/platform/runtime/node-random.ts';
import { SIM_METER } from '../../simulation/harness/sim-meter.ts';
import { chance, pick, SimRandom } from '../../simulation/harness/sim-random.ts';
import { EdgeFixture } from '../edge-fixture.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { oddRequest, PATHS, type Port } from '../../support/odd-requests.ts';
import { until } from '../../support/real-ring.ts';
import { silentLog } from '../../support/silent-log.ts';

const CLIENTS = Number(process.env['HTTP_FUZZ_CLIENTS'] ?? 600);
const AT_ONCE = 12;
/** Milliseconds after which a client goes that has not said that it is done. */
const PATIENCE_MS = 40;
/** Milliseconds within which everybody else is answered or cut. */
const ANSWER_MS = 10_000;

const directory = mkdtempSync(path.join(tmpdir(), 'dht-odd-'));
let node: DhtNode;
let edge: EdgeFixture;
let isTls = false;

beforeAll(async () => {
  node = await DhtNode.start(
    {
      clock: new NodeClock(),
      random: new NodeRandom(),
      network: new NodeNetwork({ secret: null }),
      disk: new NodeDisk(),
      log: silentLog,
      meter: SIM_METER,
      loopDelayMs: () => 0,
      mayFound: null,
      rules: ALL_RULES,
    },
    {
      address: { host: '127.0.0.1', port: 0 },
      advertise: null,
      listenHost: '127.0.0.1',
      dataDirectory: directory,
      join: [],
      bootstrapExpect: 1,
      isJoinOff: false,
      ring: { keyBits: 48, replicas: 3, tokensPerNode: 4, candidatesPerToken: 2 },
      zone: '',
      weight: 1,
      outAfterMs: null,
      metricsPerPeer: false,
      transport: 'plaintext',
      versions: PROTOCOL_VERSIONS,
      tuning: NODE_TUNING,
    },
  );
  await until(() => Promise.resolve(node.readiness().isOk), 10_000, 'the node is ready');
}, 60_000);

afterEach(() => edge.stop());

afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true, force: true });
});

const EVENTS = '/v1/events';
type Leaving = 'ends' | 'stays' | 'resets';

interface Client {
  readonly port: Port;
  readonly pieces: readonly Buffer[];
  readonly leaving: Leaving;
}

function client(seed: string): Client {
  const random = new SimRandom(seed);
  const port = pick<Port>(random, ['gateway', 'gateway', 'gateway', 'admin']);
  const requests: Buffer[] = [];
  // Events have no end: what follows them is never read, nor that the client has gone, until the next sign of life.
  for (let more = 1 + random.below(5); more > 0 && requests.at(-1)?.includes(EVENTS) !== true; more--)
    requests.push(oddRequest(random, port));
  let bytes = Buffer.concat(requests);
  if (chance(random, 0.15)) bytes = bytes.subarray(0, random.below(bytes.length));
  const cuts = chance(random, 0.8)
    ? []
    : Array.from({ length: 1 + random.below(4) }, () => random.below(bytes.length + 1)).sort((a, b) => a - b);
  const pieces = [0, ...cuts].map((from, i) => bytes.subarray(from, cuts[i] ?? bytes.length));
  const leaving = bytes.includes(EVENTS)
    ? 'stays'
    : pick<Leaving>(random, ['ends', 'ends', 'ends', 'ends', 'ends', 'stays', 'resets']);
  return { port, pieces, leaving };
}

/** `has`: what has come back so far. */
interface Dialled {
  readonly socket: net.Socket;
  readonly reset: () => void;
  readonly has: () => string;
  readonly closed: Promise<unknown>;
}

function dial(port: Port): Dialled {
  const plain = net.connect({
    port: port === 'gateway' ? edge.port : edge.adminPort,
    host: '127.0.0.1',
    allowHalfOpen: true,
  });
  const secure = { socket: plain, allowHalfOpen: true, ca: CERTIFICATE, servername: 'localhost' };
  const socket = isTls && port === 'gateway' ? tls.connect(secure) : plain;
  const chunks: Buffer[] = [];
  socket
    .on('data', (chunk: Buffer) => chunks.push(chunk))
    .on('error', () => undefined)
    .on('end', () => socket.destroy());
  return {
    socket,
    reset: () => plain.resetAndDestroy(),
    has: () => Buffer.concat(chunks).toString('latin1'),
    closed: new Promise((resolve) => socket.on('close', resolve)),
  };
}

/** What comes back until one of both has gone; null: the node neither answered to the end nor closed. */
async function play({ port, pieces, leaving }: Client): Promise<string | null> {
  const { socket, reset, has, closed } = dial(port);
  for (const piece of pieces) {
    socket.write(piece);
    if (pieces.length > 1)
      await new Promise((resolve) => {
        setTimeout(resolve, 1);
      });
  }
  if (leaving === 'ends') socket.end();
  let isLate = false;
  const timer = setTimeout(
    () => {
      isLate = leaving === 'ends';
      if (leaving === 'resets') reset();
      else socket.destroy();
    },
    leaving === 'ends' ? ANSWER_MS : PATIENCE_MS,
  );
  await closed;
  clearTimeout(timer);
  return isLate ? null : has();
}

async function ask(port: Port, requests: string): Promise<string> {
  const { socket, has, closed } = dial(port);
  socket.write(requests);
  await closed;
  return has();
}

async function expectOrdinary(i: number): Promise<void> {
  // Calls overlap, so each uses its own key.
  const target = `/v1/objects/ordinary-${i}`;
  const answers = await ask(
    'gateway',
    `PUT ${target} HTTP/1.1\r\nHost: x\r\nContent-Length: 8\r\n\r\n${String(i).padEnd(8)}GET ` +
      `${target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n`,
  );
  expect(answers).toMatch(new RegExp(`^HTTP/1.1 20[01] [^]*HTTP/1.1 200 [^]*\r\n\r\n${String(i).padEnd(8)}$`));
  expect(await ask('admin', 'GET /v1/node HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n')).toMatch(
    /^HTTP\/1.1 200 /,
  );
}

/** How many connections this machine may have at a time with a request on each. */
async function room(port: Port): Promise<number> {
  const request = port === 'gateway' ? 'PUT /v1/objects/room' : 'POST /v1/ring/recover';
  const all = Array.from({ length: 100 }, () => dial(port));
  await Promise.all(
    all.map(async ({ socket, closed }) => {
      socket.write(`${request} HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n`);
      await Promise.race([closed, new Promise((resolve) => socket.once('data', resolve))]);
    }),
  );
  const served = all.filter(({ has }) => has().startsWith('HTTP/1.1 100 '));
  for (const { socket } of all) socket.destroy();
  await Promise.all(all.map(({ closed }) => closed));
  return served.length;
}

const socketCount = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'TCPSocketWrap').length;

test.each([
  ['HTTP', false],
  ['HTTPS', true],
])(
  `${CLIENTS} odd clients by %s are answered or cut, and leave nothing behind`,
  async (name, isSecure) => {
    isTls = isSecure;
    const socketsBefore = socketCount();
    edge = await EdgeFixture.start({
      service: node,
      requestsMax: 100,
      tls: isTls ? { cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) } : null,
    });
    expect([edge.untried('gateway', PATHS.gateway), edge.untried('admin', PATHS.admin)]).toEqual([
      [],
      ['/v1/node/leave'],
    ]);
    await expectOrdinary(0);
    const roomBefore = [await room('gateway'), await room('admin')];
    const statuses = new Map<string, number>();
    let next = 0;
    await Promise.all(
      Array.from({ length: AT_ONCE }, async () => {
        for (let i = next++; i < CLIENTS; i = next++) {
          const odd = client(`odd ${name} ${i}`);
          const fail = (what: string): never => {
            throw new Error(
              `client ${i} ${what.slice(0, 5000)}\nIt sent ` +
                `${JSON.stringify(Buffer.concat(odd.pieces).toString('latin1').slice(0, 5000))}`,
            );
          };
          const answer = (await play(odd)) ?? fail(`was neither answered nor cut within ${ANSWER_MS} ms`);
          if (answer !== '' && !/^HTTP\/1.1 [1-5]\d\d /.test(answer)) fail(`got what is no answer: ${answer}`);
          for (const [, status = ''] of answer.matchAll(/HTTP\/1.1 (\d{3}) /g)) {
            if (status === '500') fail(`got 500: ${answer}`);
            statuses.set(status, (statuses.get(status) ?? 0) + 1);
          }
          if (i % 50 === 0) await expectOrdinary(i);
        }
      }),
    );
    await expectOrdinary(CLIENTS);
    await until(() => Promise.resolve(socketCount() <= socketsBefore), 15_000, 'no odd client holds a connection');
    expect([await room('gateway'), await room('admin')]).toEqual(roomBefore);
    await until(() => Promise.resolve(socketCount() <= socketsBefore), 15_000, 'nobody holds a connection');
    expect(await ask('admin', 'GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n')).toMatch(
      /^dht_gateway_inflight_requests 0$/m,
    );
    expect(edge.logLines.filter((line) => /"level":"(?:error|warn)"/.test(line))).toEqual([]);
    // Many get far into the node.
    for (const status of ['200', '201', '204', '400', '404', '405', '412', '416'])
      expect([...statuses.keys()]).toContain(status);
  },
  60_000 + CLIENTS * 100,
);
