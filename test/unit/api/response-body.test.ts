import { expect, test } from '@jest/globals';
import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { MonotonicMs } from '../../../src/common/domain/instant.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';
import { ResponseBody } from '../../../src/api/v1/objects/response-body.ts';

const MIB = 1024 * 1024;

/** Sizes of the writes to a client of that speed, and the longest of them. The system takes 85 KiB by itself. */
async function writesTo(bytesPerSecond: number, pieces: number): Promise<{ sizes: number[]; longestMs: number }> {
  let nowMs = 0;
  let queued = 0;
  let longestMs = 0;
  const sizes: number[] = [];
  const res = Object.assign(new EventEmitter(), {
    closed: false,
    end: () => undefined,
    destroy: () => undefined,
    write: (part: Buffer, written?: () => void): boolean => {
      sizes.push(part.length);
      queued += part.length;
      const waitMs = (Math.max(0, queued - 85 * 1024) / bytesPerSecond) * 1000;
      setImmediate(() => {
        nowMs += waitMs;
        queued = Math.min(queued, 85 * 1024);
        longestMs = Math.max(longestMs, waitMs);
        written?.();
        res.emit('drain');
      });
      return false;
    },
  });
  let left = pieces;
  const reader = { next: () => Promise.resolve(left-- > 0 ? Buffer.alloc(MIB) : null), cancel: () => undefined };
  const clock = { monotonicNow: () => nowMs as MonotonicMs } as Clock;
  const body = new ResponseBody(res as unknown as ServerResponse, reader, clock);
  expect(await body.send(await body.next(), pieces * MIB, () => undefined)).toBe(true);
  return { sizes, longestMs };
}

test('no write to a slow client takes longer than the watchdog waits for it', async () => {
  expect((await writesTo(5_000, 6)).longestMs).toBeLessThan(30_000);
});

test('a client that takes all at once gets larger writes', async () => {
  const { sizes } = await writesTo(100 * MIB, 16);
  expect(sizes.length).toBeLessThan(130);
});

test.each([
  ['in the middle of a chunk', MIB, false],
  ['during the last write of a chunk', 1024, false],
  ['just after a chunk was written', 1024, true],
])('frees the chunk once when the client disconnects %s', async (_name, chunkBytes, isWritten) => {
  const res = Object.assign(new EventEmitter(), {
    closed: false,
    destroy: () => undefined,
    write: (_part: Buffer, written?: () => void): boolean => {
      if (isWritten) written?.();
      return false;
    },
  });
  let freedCount = 0;
  const reader = { next: () => Promise.resolve(null), cancel: () => undefined, free: () => void freedCount++ };
  const clock = { monotonicNow: () => 0 as MonotonicMs } as Clock;
  const body = new ResponseBody(res as unknown as ServerResponse, reader, clock);
  const sent = body.send(Buffer.alloc(chunkBytes), 2 * MIB, () => undefined);
  await new Promise(setImmediate);
  expect(freedCount).toBe(isWritten ? 1 : 0);

  res.emit('close');

  expect(await sent).toBe(false);
  expect(freedCount).toBe(1);
});
