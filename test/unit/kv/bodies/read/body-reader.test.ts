import { describe, expect, jest, test } from '@jest/globals';
import {
  ReadAheadBudget,
  RemoteBodyReader,
  type RemoteBodyReaderDeps,
} from '../../../../../src/kv/bodies/read/body-reader.ts';
import { CopySource, type CopyTask } from '../../../../../src/kv/bodies/read/copy-source.ts';
import { BODY_LINGER_MS } from '../../../../../src/common/domain/limits.ts';
import { Sleeper } from '../../../../../src/common/pacing/sleeper.ts';
import type { PeerCaller, PeerTarget } from '../../../../../src/rpc/peer/peer-caller.ts';
import { EventQueue } from '../../../../simulation/harness/event-queue.ts';
import { SimClock } from '../../../../simulation/harness/sim-clock.ts';

function createSource(call: unknown, size: number, replicas: readonly string[]): CopySource {
  const getReplicas = (): readonly PeerTarget[] => replicas.map((id) => ({ nodeId: id, advertise: id }) as PeerTarget);
  return new CopySource({ call } as PeerCaller, { chunkBytes: 4, callTimeoutMs: 1000 }, {
    size,
    getReplicas,
  } as CopyTask);
}

test.each([0, 2])(
  'if the consumer stalls, its chunk counts toward a read-ahead budget of %i chunks',
  async (budgetChunks) => {
    const [chunkBytes, size] = [4, 40];
    const reply = { kind: 'chunk-fetch-reply', state: 'intact', size, body: Buffer.alloc(chunkBytes) };
    const call = jest.fn(() => Promise.resolve({ kind: 'reply', reply }));
    const deps = {
      sleeper: { clock: { monotonicNow: () => 0 } },
      readAheadBudget: new ReadAheadBudget(budgetChunks * chunkBytes),
    };
    const reader = new RemoteBodyReader(
      deps as unknown as RemoteBodyReaderDeps,
      { chunkBytes, fetchBytes: chunkBytes, readAheadWindowBytes: size, callTimeoutMs: 1000, progressTimeoutMs: 1000 },
      {
        source: createSource(call, size, ['holder']),
        size,
        range: { offset: 0, length: size },
        isInFile: false,
      },
    );
    await reader.next();
    expect(call).toHaveBeenCalledTimes(Math.max(budgetChunks, 1));
    let chunkCount = 1;
    while ((await reader.next()) !== null) chunkCount++;
    expect(chunkCount).toBe(size / chunkBytes);
    expect(deps.readAheadBudget.tryAcquire(budgetChunks * chunkBytes)).toBe(true);
  },
);

describe('a stalled download of a deleted file', () => {
  /** Only the second replica has the file open, and closes it once it is idle. */
  async function startDownload() {
    const events = new EventQueue();
    const clock = new SimClock(events);
    const startMs = clock.nowMs();
    let readAt = startMs;
    const call = ({ advertise }: PeerTarget, { length }: { length: number }): Promise<unknown> => {
      const hasBody = advertise === 'holder' && clock.nowMs() - readAt < BODY_LINGER_MS;
      if (hasBody) readAt = clock.nowMs();
      const reply = {
        kind: 'chunk-fetch-reply',
        state: hasBody ? 'intact' : 'absent',
        size: 8,
        body: Buffer.alloc(length),
      };
      return Promise.resolve({ kind: 'reply', reply });
    };
    const deps = { sleeper: new Sleeper(clock), readAheadBudget: new ReadAheadBudget(0) };
    const reader = new RemoteBodyReader(
      deps,
      { chunkBytes: 4, fetchBytes: 4, readAheadWindowBytes: 4, callTimeoutMs: 1000, progressTimeoutMs: 1000 },
      {
        source: createSource(call, 8, ['other', 'holder']),
        size: 8,
        range: { offset: 0, length: 8 },
        isInFile: true,
      },
    );
    await reader.next();
    /** Returns when the file was last read, in minutes since the start. */
    const stall = async (minutes: number): Promise<number> => {
      const endMs = clock.nowMs() + minutes * 60_000;
      while (clock.nowMs() < endMs) {
        await new Promise(setImmediate);
        const event = events.pop();
        clock.advanceTo(event?.atMs ?? endMs);
        event?.run?.();
      }
      return (readAt - startMs) / 60_000;
    };
    return { reader, stall };
  }

  test('can be resumed, and keeps the file open only until then', async () => {
    const { reader, stall } = await startDownload();
    await stall(5);
    expect(await reader.next()).toHaveLength(4);
    expect(await stall(5)).toBeLessThan(6);
  });

  test.each([
    ['canceled', 0],
    ['abandoned', 10],
  ])('keeps the file open, if it is %s, for at most %i minutes', async (how, minutes) => {
    const { reader, stall } = await startDownload();
    if (how === 'canceled') reader.cancel();
    expect(await stall(30)).toBeLessThanOrEqual(minutes);
  });
});
