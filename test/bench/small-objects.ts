/** Request builders for 4 KiB objects, and a baseline node:http server that discards its input. */
import { randomBytes } from 'node:crypto';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { LoadTarget } from './http-load.ts';

const SIZE = 4096;
export const KEY_COUNT = 20_000;
export const BODY = randomBytes(SIZE);

export const buildPutRequest = (i: number): Buffer =>
  Buffer.concat([
    Buffer.from(
      `PUT /v1/objects/bench/${i % KEY_COUNT} HTTP/1.1\r\nhost: localhost\r\ncontent-type: ` +
        `application/octet-stream\r\ncontent-length: ${SIZE}\r\n\r\n`,
    ),
    BODY,
  ]);

export const createGetRequestBuilder =
  (writtenKeyCount: number) =>
  (i: number): Buffer =>
    Buffer.from(
      `GET /v1/objects/bench/${i % Math.min(writtenKeyCount, KEY_COUNT)} HTTP/1.1\r\nhost: localhost\r\n\r\n`,
    );

export interface RawServer {
  readonly target: LoadTarget;
  readonly pid: number;
  readonly stop: () => void;
}

/** Starts the baseline server in a child process. It buffers and discards PUT bodies, and serves 4 KiB from memory. */
export async function startRawServer(): Promise<RawServer> {
  const code = `
    const body = Buffer.alloc(${SIZE});
    require('node:http').createServer((req, res) => {
      if (req.method === 'GET') { res.writeHead(200, { 'content-length': ${SIZE} }); res.end(body); return; }
      const chunks = [];
      req.on('data', (c) => chunks.push(c));
      req.on('end', () => { Buffer.concat(chunks); res.writeHead(201, { 'content-length': 2 }); res.end('{}'); });
    }).listen(0, '127.0.0.1', function () { console.log(this.address().port); });`;
  const child = spawn(process.execPath, ['-e', code], { stdio: ['ignore', 'pipe', 'inherit'] });
  const [line] = (await once(child.stdout, 'data')) as [Buffer];
  return {
    target: { port: Number(line.toString()) },
    pid: child.pid ?? 0,
    stop: () => {
      child.kill('SIGKILL');
    },
  };
}
