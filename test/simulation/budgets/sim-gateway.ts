/** The S3 API and the websites of a simulated node. Node's HTTP server parses the requests from in-memory sockets. */
import { createServer, type Server } from 'node:http';
import { Duplex } from 'node:stream';
import { createGatewayApp } from '../../../src/api/gateway-app.ts';
import { Authenticator } from '../../../src/api/http/auth/authenticator.ts';
import { MemoryBudget } from '../../../src/api/http/admission/memory-budget.ts';
import { withRequestContext } from '../../../src/api/http/request/request-context.ts';
import { RequestIds } from '../../../src/api/http/request/request-ids.ts';
import { createWebsiteApp } from '../../../src/api/website/website-app.ts';
import type { GatewayServices } from '../../../src/app/program/gateway-services.ts';
import type { HttpListener } from '../../../src/common/ports/http-exchange.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';
import { buildSignedHeaders } from '../../support/sign-request.ts';
import { silentLog as log } from '../../support/silent-log.ts';
import { SIM_METER } from '../harness/sim-meter.ts';
import { SimRandom } from '../harness/sim-random.ts';
import { ROOT_KEY } from '../scale/scale-cluster.ts';

const HOST = '127.0.0.1';
/** The most that Node.js reads from a socket at once. */
const SOCKET_READ_BYTES = 64 * 1024;

export interface SimRequest {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  readonly path: string;
  /** In canonical form. */
  readonly query?: string;
  readonly body?: Buffer;
  /** They are not signed. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Holds back all but the first 64 KiB of the request until it resolves. */
  readonly stall?: Promise<unknown>;
}

export class SimGateway {
  readonly #clock: Clock;
  readonly #server: Server;
  readonly #website: Server;
  #requestCount = 0;

  constructor(services: GatewayServices) {
    const { clock } = services.store.scope;
    const access = new Authenticator(log, {
      hosts: { configured: [HOST], allowed: [] },
      authMode: services.authMode,
      operatorToken: () => null,
      findKey: services.findAccessKey,
      sessions: services.sessions,
      wallNow: () => clock.wallNow(),
    });
    const app = createGatewayApp(
      { clock, access, services, meter: SIM_METER, hostBucket: () => '' },
      { requestsMax: 64, uploadsMax: 16, objectBytesMax: 2 ** 30, version: '0' },
    );
    const requestIds = new RequestIds(new SimRandom('request IDs'));
    const deps = { clock, log, requestIds, memoryBudget: new MemoryBudget(clock) };
    const serve = (portApp: HttpListener): Server => {
      const listener = withRequestContext(deps, portApp);
      // Like HttpServer, this lets a small body arrive before its request is served.
      return createServer({ optimizeEmptyRequests: true }, (req, res) => clock.after(0, () => listener(req, res)));
    };
    this.#clock = clock;
    this.#server = serve(app);
    this.#website = serve(createWebsiteApp(app, () => ({ domains: [], reserved: [] })));
  }

  /**
   * Sends a request that the root key has signed, as an AWS SDK's first attempt, and returns the response body.
   *
   * @throws Error if the status is not 2xx.
   */
  async send(request: SimRequest): Promise<Buffer> {
    const { method, path, query, body = Buffer.alloc(0) } = request;
    const signed = buildSignedHeaders(ROOT_KEY, { ...request, host: HOST, date: new Date(this.#clock.wallNow()) });
    const headers = Object.entries({
      ...signed,
      'amz-sdk-invocation-id': ++this.#requestCount,
      'amz-sdk-request': 'attempt=1',
      ...request.headers,
      'content-length': body.length,
      connection: 'close',
    });
    const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`);
    const head = `${method} ${path}${query === undefined ? '' : `?${query}`} HTTP/1.1\r\n${lines.join('')}\r\n`;
    const response = await this.#exchange(this.#server, Buffer.concat([Buffer.from(head), body]), request.stall);
    if (response.toString('latin1', 0, 10) !== 'HTTP/1.1 2')
      throw new Error(`${method} ${path} failed: ${response.toString()}`);
    return response.subarray(response.indexOf('\r\n\r\n') + 4);
  }

  /** Requests a page of the website whose bucket is named `host`. */
  async visit(host: string, path: string): Promise<{ readonly status: number; readonly body: string }> {
    const head = `GET ${path} HTTP/1.1\r\nhost: ${host}\r\nconnection: close\r\n\r\n`;
    const response = String(await this.#exchange(this.#website, Buffer.from(head)));
    return { status: Number(response.slice(9, 12)), body: response.slice(response.indexOf('\r\n\r\n') + 4) };
  }

  /** Opens a connection, and returns all that the server writes before it closes it. */
  #exchange(server: Server, request: Buffer, stall?: Promise<unknown>): Promise<Buffer> {
    const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
    const received: Buffer[] = [];
    let offset = 0;
    const socket = new Duplex({
      read() {
        if (offset >= request.length) return;
        const push = (): boolean => this.push(request.subarray(offset, (offset += SOCKET_READ_BYTES)));
        if (stall === undefined || offset === 0) push();
        else void stall.then(push);
      },
      write(chunk: Buffer, _encoding, done) {
        // The server reuses the chunk.
        received.push(Buffer.from(chunk));
        done();
      },
    });
    socket.on('finish', () => resolve(Buffer.concat(received)));
    socket.on('close', () => reject(new Error('The server aborted the connection')));
    server.emit('connection', Object.assign(socket, { remoteAddress: HOST }));
    return promise;
  }
}
