/** The S3 requests of the index benchmark. Each function throws if a response is wrong. */
import { randomBytes, randomInt, randomUUID } from 'node:crypto';
import { runLoad } from '../http-load.ts';
import { buildSignedRequest, TENANTS, type Dataset } from '../million-dataset.ts';

export type SendRequests = (dataset: Dataset, count: number) => Promise<void>;

const CONCURRENCY = 16;
const PAGE_SIZE = 1000;
const BODY = randomBytes(4096);

/** Short, so that more keys fit on the disk. Tenants write in turn, so a listing reads from every run. */
export function formatShortKey(i: number): string {
  return `${(i % TENANTS).toString(36)}/${Math.floor(i / TENANTS).toString(36)}`;
}

export const getRandomKeys: SendRequests = (dataset, count) =>
  send(dataset, count, () => buildSignedRequest('GET', `/objects/${pickKey(dataset)}`));

export const overwriteRandomKeys: SendRequests = (dataset, count) =>
  send(dataset, count, () => buildSignedRequest('PUT', `/objects/${pickKey(dataset)}`));

export const putNewKeys: SendRequests = (dataset, count) =>
  send(dataset, count, () => buildSignedRequest('PUT', `/scratch/${randomUUID()}`, BODY));

export const listRandomPages: SendRequests = async (dataset, count) => {
  for (let i = 0; i < count; i++) {
    // The other tenants fill the page.
    const query = { 'list-type': '2', 'start-after': formatShortKey(randomInt(TENANTS / 4, TENANTS * 0.75)) };
    const page = await dataset.send(dataset.getNode(0), 'GET', 'objects', query);
    if (page.match(/<Key>/g)?.length !== PAGE_SIZE) throw new Error(`Short page after ${query['start-after']}`);
  }
};

function pickKey({ loaded }: Dataset): string {
  return formatShortKey(randomInt(loaded.objects));
}

async function send(dataset: Dataset, maxRequests: number, buildRequest: () => Buffer): Promise<void> {
  const options = { concurrency: CONCURRENCY, seconds: Infinity, maxRequests, buildRequest, expectStatus: [200] };
  const { failures } = await runLoad([{ port: dataset.getNode(0).httpPort }], options);
  if (failures > 0) throw new Error(`${failures} of ${maxRequests} requests failed; see ${dataset.cluster.directory}`);
}
