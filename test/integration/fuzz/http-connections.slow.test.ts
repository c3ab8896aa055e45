/**
 * Fuzzes the gateway and admin ports of an in-process node with valid and invalid requests that are pipelined,
 * truncated, fragmented, half-closed or reset. The node must not return 500, log an error, raise an unhandled
 * rejection, or leak a connection or request slot, and must keep serving normal requests.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import * as net from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import * as tls from 'node:tls';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';
import { NodeNetwork } from '../../../src/platform/runtime/network/node-network.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { SIM_METER } from '../../simulation/harness/sim-meter.ts';
import { chance, pick, SimRandom } from '../../simulation/harness/sim-random.ts';
import { scaled } from '../../support/long-run.ts';
import { HttpFixture } from '../http-fixture.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { generateFuzzedRequest, generateRangeRequest, type Port } from '../../support/fuzz-requests.ts';
import { waitUntil } from '../../support/real-cluster.ts';
import { silentLog } from '../../support/silent-log.ts';
import { BASE_NODE_OPTIONS } from '../../support/node-options.ts';

const CLIENT_COUNT = scaled(300, 20_000);
const CONCURRENCY = 12;
/** Time after which a client that does not half-close disconnects. */
const LINGER_MS = 40;
/** Time within which the server must respond to a half-closed client or disconnect it. */
const RESPONSE_TIMEOUT_MS = 10_000;

const directory = mkdtempSync(path.join(tmpdir(), 'dht-fuzz-'));
let node: DhtNode;
let fixture: HttpFixture;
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
      authorizeBootstrap: null,
      rules: ALL_RULES,
    },
    {
      ...BASE_NODE_OPTIONS,
      address: { host: '127.0.0.1', port: 0 },
      advertise: null,
      listenHost: '127.0.0.1',
      dataDirectory: directory,
      join: [],
      tuning: NODE_TUNING,
    },
  );
  await waitUntil(() => Promise.resolve(node.readiness().isOk), 10_000, 'the node is ready');
}, 60_000);

afterEach(() => fixture.stop());

afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true, force: true });
});

const EVENTS_PATH = '/v1/events';
type CloseMode = 'half-close' | 'linger' | 'reset';

interface Client {
  readonly port: Port;
  readonly chunks: readonly Buffer[];
  readonly closeMode: CloseMode;
}

function generateClient(seed: string): Client {
  const random = new SimRandom(seed);
  const port = pick<Port>(random, ['gateway', 'gateway', 'gateway', 'admin']);
  // Whether a fuzzed name exists depends on the other clients' timing. The first health check's object always does.
  const requests =
    port === 'gateway' && chance(random, 0.2) ? [generateRangeRequest(random, '/v1/objects/ordinary-0')] : [];
  // Stop at an event stream request. The stream never ends, so later requests are not read, and a disconnect is
  // detected only at the next heartbeat.
  for (
    let remaining = 1 + random.intBelow(5);
    remaining > 0 && requests.at(-1)?.includes(EVENTS_PATH) !== true;
    remaining--
  )
    requests.push(generateFuzzedRequest(random, port));
  let bytes = Buffer.concat(requests);
  if (chance(random, 0.15)) bytes = bytes.subarray(0, random.intBelow(bytes.length));
  const splitPoints = chance(random, 0.8)
    ? []
    : Array.from({ length: 1 + random.intBelow(4) }, () => random.intBelow(bytes.length + 1)).sort((a, b) => a - b);
  const chunks = [0, ...splitPoints].map((from, i) => bytes.subarray(from, splitPoints[i] ?? bytes.length));
  const closeMode = bytes.includes(EVENTS_PATH)
    ? 'linger'
    : pick<CloseMode>(random, [
        'half-close',
        'half-close',
        'half-close',
        'half-close',
        'half-close',
        'linger',
        'reset',
      ]);
  return { port, chunks, closeMode };
}

interface Connection {
  readonly socket: net.Socket;
  readonly reset: () => void;
  readonly getReceived: () => string;
  readonly closed: Promise<unknown>;
}

function connect(port: Port): Connection {
  const tcpSocket = net.connect({
    port: port === 'gateway' ? fixture.port : fixture.adminPort,
    host: '127.0.0.1',
    allowHalfOpen: true,
  });
  const tlsOptions = { socket: tcpSocket, allowHalfOpen: true, ca: CERTIFICATE, servername: 'localhost' };
  const socket = isTls && port === 'gateway' ? tls.connect(tlsOptions) : tcpSocket;
  const chunks: Buffer[] = [];
  socket
    .on('data', (chunk: Buffer) => chunks.push(chunk))
    .on('error', () => undefined)
    .on('end', () => socket.destroy());
  return {
    socket,
    reset: () => tcpSocket.resetAndDestroy(),
    getReceived: () => Buffer.concat(chunks).toString('latin1'),
    closed: new Promise((resolve) => socket.on('close', resolve)),
  };
}

/** Runs a client and returns the bytes it received, or null if the server neither finished responding nor closed. */
async function runClient({ port, chunks, closeMode }: Client): Promise<string | null> {
  const { socket, reset, getReceived, closed } = connect(port);
  for (const chunk of chunks) {
    socket.write(chunk);
    if (chunks.length > 1) await sleep(1);
  }
  if (closeMode === 'half-close') socket.end();
  let isTimedOut = false;
  const timer = setTimeout(
    () => {
      isTimedOut = closeMode === 'half-close';
      if (closeMode === 'reset') reset();
      else socket.destroy();
    },
    closeMode === 'half-close' ? RESPONSE_TIMEOUT_MS : LINGER_MS,
  );
  await closed;
  clearTimeout(timer);
  return isTimedOut ? null : getReceived();
}

async function sendRaw(port: Port, requests: string): Promise<string> {
  const { socket, getReceived, closed } = connect(port);
  socket.write(requests);
  await closed;
  return getReceived();
}

async function expectHealthy(i: number): Promise<void> {
  // Calls to this function overlap, so each call uses a different key.
  const target = `/v1/objects/ordinary-${i}`;
  const responses = await sendRaw(
    'gateway',
    `PUT ${target} HTTP/1.1\r\nHost: x\r\nContent-Length: 8\r\n\r\n${String(i).padEnd(8)}GET ` +
      `${target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n`,
  );
  expect(responses).toMatch(new RegExp(`^HTTP/1.1 20[01] [^]*HTTP/1.1 200 [^]*\r\n\r\n${String(i).padEnd(8)}$`));
  expect(await sendRaw('admin', 'GET /v1/node HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n')).toMatch(
    /^HTTP\/1.1 200 /,
  );
}

/** Returns how many concurrent connections with an in-flight request the port accepts from this address. */
async function measureCapacity(port: Port): Promise<number> {
  const request = port === 'gateway' ? 'PUT /v1/objects/capacity' : 'POST /v1/ring/recover';
  const connections = Array.from({ length: 100 }, () => connect(port));
  await Promise.all(
    connections.map(async ({ socket, closed }) => {
      socket.write(`${request} HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n`);
      await Promise.race([closed, new Promise((resolve) => socket.once('data', resolve))]);
    }),
  );
  const acceptedConnections = connections.filter(({ getReceived }) => getReceived().startsWith('HTTP/1.1 100 '));
  for (const { socket } of connections) socket.destroy();
  await Promise.all(connections.map(({ closed }) => closed));
  return acceptedConnections.length;
}

const countSockets = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'TCPSocketWrap').length;

test.each([
  ['HTTP', false],
  ['HTTPS', true],
])(
  `${CLIENT_COUNT} fuzzed %s clients get a response or are disconnected, and leak no resources`,
  async (name, isSecure) => {
    isTls = isSecure;
    const socketsBefore = countSockets();
    fixture = await HttpFixture.start({
      service: node,
      requestsMax: 100,
      // Node may never finish a TLS write to a client that has just reset. Only the watchdog closes that connection.
      progress: { intervalMs: 1_000, sentBytesMin: 0, stalledChecksMax: 2 },
      tls: isTls ? { cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) } : null,
    });
    await expectHealthy(0);
    const capacityBefore = [await measureCapacity('gateway'), await measureCapacity('admin')];
    const statuses = new Map<string, number>();
    let next = 0;
    await Promise.all(
      Array.from({ length: CONCURRENCY }, async () => {
        for (let i = next++; i < CLIENT_COUNT; i = next++) {
          const fuzzedClient = generateClient(`odd ${name} ${i}`);
          const fail = (message: string): never => {
            throw new Error(
              `Client ${i} ${message.slice(0, 5000)}\nRequest: ` +
                `${JSON.stringify(Buffer.concat(fuzzedClient.chunks).toString('latin1').slice(0, 5000))}`,
            );
          };
          const response =
            (await runClient(fuzzedClient)) ??
            fail(`got no response and was not disconnected within ${RESPONSE_TIMEOUT_MS} ms`);
          if (response !== '' && !/^HTTP\/1.1 [1-5]\d\d /.test(response)) fail(`got a malformed response: ${response}`);
          for (const [, status = ''] of response.matchAll(/HTTP\/1.1 (\d{3}) /g)) {
            if (status === '500') fail(`got 500: ${response}`);
            statuses.set(status, (statuses.get(status) ?? 0) + 1);
          }
          if (i % 50 === 0) await expectHealthy(i);
        }
      }),
    );
    await expectHealthy(CLIENT_COUNT);
    await waitUntil(
      () => Promise.resolve(countSockets() <= socketsBefore),
      15_000,
      'all fuzzed connections are closed',
    );
    expect([await measureCapacity('gateway'), await measureCapacity('admin')]).toEqual(capacityBefore);
    await waitUntil(() => Promise.resolve(countSockets() <= socketsBefore), 15_000, 'all connections are closed');
    expect(await sendRaw('admin', 'GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n')).toMatch(
      /^dht_gateway_inflight_requests 0$/m,
    );
    expect(fixture.logLines.filter((line) => /"level":"(?:error|warn)"/.test(line))).toEqual([]);
    // Confirm that the generated requests reach a wide range of code paths.
    for (const status of ['200', '201', '204', '400', '404', '405', '412', '416'])
      expect([...statuses.keys()]).toContain(status);
  },
  60_000 + CLIENT_COUNT * 100,
);
