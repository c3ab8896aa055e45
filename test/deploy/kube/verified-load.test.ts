import { afterAll, beforeEach, expect, test } from '@jest/globals';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { SimRandom } from '../../simulation/harness/sim-random.ts';
import { VerifiedLoad } from './verified-load.ts';

const PATH = '/v1/objects/bucket/key-1';
const objects = new Map<string, Buffer>();
const server = createServer((request, response) => {
  const { method, url = '' } = request;
  void buffer(request).then((body) => {
    if (method === 'PUT') objects.set(url, body);
    response.writeHead(objects.has(url) ? 200 : 404).end(objects.get(url));
  });
});
await once(server.listen(0, '127.0.0.1'), 'listening');
let load: VerifiedLoad;

beforeEach(async () => {
  load = new VerifiedLoad(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, 'bucket/', new SimRandom(''));
  await load.preload(3);
});
afterAll(() => void server.close());

test('the audit accepts intact objects', async () => {
  await load.audit();
  expect(load.failures).toEqual([]);
});

test.each([
  ['lost', (): unknown => objects.delete(PATH)],
  ['changed', (): unknown => objects.set(PATH, Buffer.from('other'))],
])('the audit reports a %s object, even during a planned outage', async (_, damage) => {
  damage();
  await load.allowOutage(() => load.audit());
  expect(load.failures).toEqual([expect.stringContaining('GET key-1')]);
});
