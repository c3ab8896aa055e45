import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Worker } from 'node:worker_threads';
import { beforeAll, expect, test } from '@jest/globals';
import {
  allocateBuffer,
  allocateChunk,
  countAllocatedChunks,
  isPageAligned,
  freeBody,
} from '../../../../../src/common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../../../../src/common/domain/limits.ts';
import { checkCodec } from '../../../../../src/common/encoding/reed-solomon.ts';
import { reclaimLeakedChunks } from '../../../../support/chunk-pool.ts';

beforeAll(reclaimLeakedChunks);

test('chunks are page-aligned and reused after being freed, and a double free is harmless', () => {
  const before = countAllocatedChunks();
  const [first, second] = [allocateChunk(CHUNK_BYTES), allocateChunk(CHUNK_BYTES)];
  expect([isPageAligned(first), isPageAligned(second), first.byteOffset === second.byteOffset]).toEqual([
    true,
    true,
    false,
  ]);
  freeBody(first);
  freeBody(first);
  expect(countAllocatedChunks()).toBe(before + 1);
  const [third, fourth] = [allocateChunk(CHUNK_BYTES), allocateChunk(CHUNK_BYTES)];
  expect(new Set([second, third, fourth].map(({ byteOffset }) => byteOffset)).size).toBe(3);
  for (const chunk of [second, third, fourth]) freeBody(chunk);
  expect(countAllocatedChunks()).toBe(before);
});

test('allocates separate buffers when the pool is exhausted', () => {
  const chunks = Array.from({ length: 200 }, (_, i) => allocateChunk(CHUNK_BYTES).fill(i));
  expect(chunks.every((chunk, i) => chunk.length === CHUNK_BYTES && chunk[0] === i && chunk.at(-1) === i)).toBe(true);
  chunks.forEach(freeBody);
});

test('reuses a freed buffer once, and empties its old views', () => {
  const first = allocateBuffer(3 * CHUNK_BYTES).fill(7);
  const staleSlice = first.subarray(1);
  freeBody(first);
  freeBody(staleSlice);
  const [second, third] = [allocateBuffer(3 * CHUNK_BYTES), allocateBuffer(3 * CHUNK_BYTES).fill(8)];
  expect([first.length, staleSlice.length, second.length, third.length]).toEqual([
    0,
    0,
    3 * CHUNK_BYTES,
    3 * CHUNK_BYTES,
  ]);
  expect([second[0], second.at(-1)]).toEqual([7, 7]);
});

test('reuses a freed buffer for a similar size', () => {
  freeBody(allocateBuffer(CHUNK_BYTES + 148).fill(9));
  const smaller = allocateBuffer(200_000);
  expect([smaller.length, smaller.at(-1)]).toEqual([200_000, 9]);
});

test('reclaims a leaked chunk after garbage collection', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const before = countAllocatedChunks();
  const leakChunks = (): void => {
    for (let i = 0; i < 10; i++) allocateChunk(CHUNK_BYTES);
  };
  leakChunks();
  for (let attempts = 0; countAllocatedChunks() > before && attempts < 100; attempts++) {
    collect();
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(countAllocatedChunks()).toBeLessThanOrEqual(before);
});

test('a socket can read into a chunk', async () => {
  const server = createServer((socket) => socket.end('bytes')).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const chunk = allocateChunk(CHUNK_BYTES);
  const { port } = server.address() as AddressInfo;
  await once(connect({ host: '127.0.0.1', port, onread: { buffer: chunk, callback: () => true } }), 'close');
  server.close();
  expect([isPageAligned(chunk), chunk.toString('latin1', 0, 5)]).toEqual([true, 'bytes']);
  freeBody(chunk);
});

test('the kernels load on both the private pool of the main thread and the shared one of a worker', async () => {
  const url = new URL('../../../../../src/common/encoding/reed-solomon.ts', import.meta.url).href;
  const source = `const { parentPort, workerData } = require('node:worker_threads');
    import(workerData).then((codec) => parentPort.postMessage(codec.checkCodec()));`;
  const worker = new Worker(source, { eval: true, workerData: url });
  expect([checkCodec(), await once(worker, 'message')]).toEqual(['simd', ['simd']]);
});
