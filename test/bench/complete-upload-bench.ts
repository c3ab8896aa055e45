/** Times CompleteMultipartUpload, which should be independent of the part sizes. */
import { randomBytes } from 'node:crypto';
import { RealCluster } from '../support/real-cluster.ts';
import type { Report } from './report.ts';

const ACCESS_KEY = { id: 'bench', secret: 'secret-of-the-bench' };
const PART_BYTES = 5 * 2 ** 20;
const PARTS = 1000;
const PART_CONCURRENCY = 4;

export async function runCompleteUploadBench(report: Report): Promise<void> {
  const cluster = await RealCluster.create();
  try {
    const node = await cluster.add();
    cluster.start(node, [], null, {
      DHT_ROOT_ACCESS_KEY: ACCESS_KEY.id,
      DHT_ROOT_SECRET_KEY: ACCESS_KEY.secret,
      DHT_BUCKETS: 'bench',
    });
    await cluster.waitUntilReady(node);
    await benchMultipartUpload(report, node.url);
  } finally {
    await cluster.stop();
  }
}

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
