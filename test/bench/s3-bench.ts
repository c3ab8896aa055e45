/**
 * Measures the overhead of the S3 API relative to /v1, as node CPU time per 4 KiB PUT and GET. S3 requests use SigV4
 * and /v1 requests use a bearer token.
 */
import { randomBytes } from 'node:crypto';
import { readCpuSeconds } from '../support/process-time.ts';
import { RealCluster } from '../support/real-cluster.ts';
import { buildSignedHeaders } from '../support/sign-request.ts';
import { runLoad } from './http-load.ts';
import { median } from './median.ts';
import type { Report } from './report.ts';

const ACCESS_KEY = { id: 'bench', secret: 'secret-of-the-bench' };
const KEY_COUNT = 500;
const OBJECT_BYTES = 4096;
const CONCURRENCY = 32;
const SECONDS = 3;
const ROUNDS = 5;
const PART_BYTES = 5 * 2 ** 20;
const PARTS = 1000;
const PART_CONCURRENCY = 4;

export async function runS3Bench(report: Report): Promise<void> {
  const cluster = await RealCluster.create();
  try {
    const node = await cluster.add();
    cluster.start(node, [], null, {
      DHT_ROOT_ACCESS_KEY: ACCESS_KEY.id,
      DHT_ROOT_SECRET_KEY: ACCESS_KEY.secret,
      DHT_BUCKETS: 'bench',
    });
    await cluster.waitUntilReady(node);
    const host = `localhost:${node.httpPort}`;
    const body = randomBytes(OBJECT_BYTES);
    const request = (method: string, path: string, headers: Readonly<Record<string, string>>): Buffer => {
      const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
      const length = method === 'PUT' ? `content-length: ${OBJECT_BYTES}\r\n` : '';
      const headerBytes = Buffer.from(`${method} ${path} HTTP/1.1\r\n${lines.join('')}${length}\r\n`);
      return method === 'PUT' ? Buffer.concat([headerBytes, body]) : headerBytes;
    };
    // Sign in advance to exclude the client's signing cost.
    const buildSignedRequests = (method: string): Buffer[] =>
      Array.from({ length: KEY_COUNT }, (_, i) => {
        const path = `/bench/${i}`;
        const bodyOption = method === 'PUT' ? { body } : {};
        return request(method, path, buildSignedHeaders(ACCESS_KEY, { method, host, path, ...bodyOption }));
      });
    const buildV1Requests = (method: string): Buffer[] => {
      const headers = { host, authorization: `Bearer ${ACCESS_KEY.id}:${ACCESS_KEY.secret}` };
      return Array.from({ length: KEY_COUNT }, (_, i) => request(method, `/v1/objects/bench/${i}`, headers));
    };
    for (const method of ['PUT', 'GET']) {
      const interfaces = [
        { api: '/v1', requests: buildV1Requests(method), cpuSamples: [] as number[] },
        { api: 'S3', requests: buildSignedRequests(method), cpuSamples: [] as number[] },
      ];
      // Alternate between the APIs so that JIT warm-up favors neither. Round 0 is discarded.
      for (let round = 0; round <= ROUNDS; round++)
        for (const { api, requests, cpuSamples } of interfaces) {
          const before = await readCpuSeconds(node.process?.pid ?? 0);
          const load = await runLoad([{ port: node.httpPort }], {
            concurrency: CONCURRENCY,
            seconds: SECONDS,
            buildRequest: (i) => requests[i % KEY_COUNT] ?? Buffer.alloc(0),
            expectStatus: [200, 201],
          });
          if (load.failures > 0) throw new Error(`${load.failures} of ${load.requests} requests failed`);
          if (round === 0) continue;
          cpuSamples.push(((await readCpuSeconds(node.process?.pid ?? 0)) - before) / load.requests);
          if (round === ROUNDS) report({ label: `${method} 4 KiB via ${api}, ops/s`, ...load, value: load.perSecond });
        }
      const [v1Cpu = NaN, s3Cpu = NaN] = interfaces.map(({ cpuSamples }) => median(cpuSamples));
      report({ label: `${method}: CPU time ratio, S3 to /v1`, value: s3Cpu / v1Cpu });
    }
    await benchMultipartUpload(report, `http://${host}`);
  } finally {
    await cluster.stop();
  }
}

/** Times CompleteMultipartUpload, which should be independent of the part sizes. */
async function benchMultipartUpload(report: Report, url: string): Promise<void> {
  const headers = { authorization: `Bearer ${ACCESS_KEY.id}:${ACCESS_KEY.secret}` };
  const send = async (method: string, query: string, body?: Buffer | string): Promise<Response> => {
    const response = await fetch(`${url}/bench/large?${query}`, {
      method,
      headers,
      ...(body !== undefined && { body }),
    });
    if (!response.ok) throw new Error(await response.text());
    return response;
  };
  const id = /<UploadId>(\w+)/.exec(await (await send('POST', 'uploads')).text())?.[1] ?? '';
  const part = randomBytes(PART_BYTES);
  const parts = Array<string>(PARTS);
  const partNumbers = Array.from({ length: PARTS }, (_, i) => i + 1).values();
  const upload = async (): Promise<void> => {
    for (const number of partNumbers) {
      const response = await send('PUT', `partNumber=${number}&uploadId=${id}`, part);
      await response.arrayBuffer();
      const etag = response.headers.get('etag') ?? '';
      parts[number - 1] = `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`;
    }
  };
  await Promise.all(Array.from({ length: PART_CONCURRENCY }, upload));
  const startMs = performance.now();
  const document = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
  await (await send('POST', `uploadId=${id}`, document)).text();
  report({ label: `CompleteMultipartUpload with ${PARTS} parts, ms`, value: performance.now() - startMs });
}
