import { expect, jest, test } from '@jest/globals';
import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { MonotonicMs } from '../../../../../src/common/domain/instant.ts';
import type { Clock } from '../../../../../src/common/ports/clock.ts';
import { ResponseBody } from '../../../../../src/api/http/bodies/response-body.ts';

const MIB = 1024 * 1024;

/**
 * Streams a response to a simulated client behind an 85 KiB kernel buffer. Returns the size of each write and the
 * duration of the slowest write.
 */
async function simulateDownload(
  bytesPerSecond: number,
  chunks: number,
  socket: object = {},
): Promise<{ sizes: number[]; longestMs: number }> {
  let nowMs = 0;
  let queuedBytes = 0;
  let longestMs = 0;
  const sizes: number[] = [];
  const res = Object.assign(new EventEmitter(), {
    closed: false,
    socket,
    end: () => undefined,
    destroy: () => undefined,
    write: (part: Buffer, onWritten?: () => void): boolean => {
      sizes.push(part.length);
      queuedBytes += part.length;
      const waitMs = (Math.max(0, queuedBytes - 85 * 1024) / bytesPerSecond) * 1000;
      setImmediate(() => {
        nowMs += waitMs;
        queuedBytes = Math.min(queuedBytes, 85 * 1024);
        longestMs = Math.max(longestMs, waitMs);
        onWritten?.();
        res.emit('drain');
      });
      return false;
    },
  });
  let chunksLeft = chunks;
  const reader = { next: () => Promise.resolve(chunksLeft-- > 0 ? Buffer.alloc(MIB) : null), cancel: () => undefined };
  const clock = { monotonicNow: () => nowMs as MonotonicMs } as Clock;
  const body = new ResponseBody(res as unknown as ServerResponse, reader, clock);
  expect(await body.send(await body.next(), chunks * MIB, () => undefined)).toBe(true);
  return { sizes, longestMs };
}

test('each TLS write to a slow client completes within the 100 s stall timeout', async () => {
  expect((await simulateDownload(5_000, 6, { encrypted: true })).longestMs).toBeLessThan(100_000);
});

test('cancels the reader if the client has already disconnected', () => {
  const res = Object.assign(new EventEmitter(), { closed: true }) as unknown as ServerResponse;
  const reader = { next: () => Promise.resolve(null), cancel: jest.fn() };
  expect(new ResponseBody(res, reader, {} as Clock).isDisconnected).toBe(true);
  expect(reader.cancel).toHaveBeenCalledTimes(1);
});

test('a plaintext client gets each chunk in one write', async () => {
  expect((await simulateDownload(5_000, 2)).sizes).toEqual([MIB, MIB]);
});

test('the largest TLS write completes within the stall timeout at 16 KiB/s, with any send buffer', async () => {
  const writeBytes = Math.max(...(await simulateDownload(100 * MIB, 6, { encrypted: true })).sizes);
  for (let bufferBytes = MIB / 16; bufferBytes <= 4 * MIB; bufferBytes += MIB / 16) {
    // Linux wakes the writer only when a third of the buffer is free.
    const burstBytes = bufferBytes / 3;
    const drainedBytes = Math.ceil(writeBytes / burstBytes) * burstBytes;
    expect(drainedBytes / (16 * 1024)).toBeLessThan(100);
  }
});

test('a TLS client gets large writes only if it is fast, because TLS copies each pending write', async () => {
  expect(Math.max(...(await simulateDownload(5_000, 6, { encrypted: true })).sizes)).toBe(64 * 1024);
  expect((await simulateDownload(100 * MIB, 16, { encrypted: true })).sizes.length).toBeLessThan(130);
});

test.each([
  ['in the middle of a chunk', MIB, false],
  ['during the last write of a chunk', 1024, false],
  ['just after a chunk was written', 1024, true],
])('frees the chunk once when the client disconnects %s', async (_name, chunkBytes, isWritten) => {
  const res = Object.assign(new EventEmitter(), {
    closed: false,
    socket: { encrypted: true },
    destroy: () => undefined,
    write: (_part: Buffer, onWritten?: () => void): boolean => {
      if (isWritten) onWritten?.();
      return false;
    },
  });
  let freedCount = 0;
  const reader = { next: () => Promise.resolve(null), cancel: () => undefined, free: () => void freedCount++ };
  const clock = { monotonicNow: () => 0 as MonotonicMs } as Clock;
  const body = new ResponseBody(res as unknown as ServerResponse, reader, clock);
  const completion = body.send(Buffer.alloc(chunkBytes), 2 * MIB, () => undefined);
  await new Promise(setImmediate);
  expect(freedCount).toBe(isWritten ? 1 : 0);

  res.emit('close');

  expect(await completion).toBe(false);
  expect(freedCount).toBe(1);
});
