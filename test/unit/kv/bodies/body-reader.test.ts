import { describe, expect, jest, test } from '@jest/globals';
import { ReadAheadBudget, RemoteBodyReader, type RemoteBodyReaderDeps } from '../../../../src/kv/bodies/body-reader.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { BODY_LINGER_MS } from '../../../../src/common/domain/limits.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import type { PeerTarget } from '../../../../src/rpc/peer/peer-caller.ts';
import { EventQueue } from '../../../simulation/harness/event-queue.ts';
import { SimClock } from '../../../simulation/harness/sim-clock.ts';

test.each([0, 2])(
  'if the consumer stalls, its chunk counts toward a read-ahead budget of %i chunks',
  async (budgetChunks) => {
    const [chunkBytes, size] = [4, 40];
    const reply = { kind: 'body-fetch-reply', hasBody: true, size, body: Buffer.alloc(chunkBytes) };
    const call = jest.fn(() => Promise.resolve({ kind: 'reply', reply }));
    const deps = {
      caller: { call },
      sleeper: { clock: { monotonicNow: () => 0 } },
      readAheadBudget: new ReadAheadBudget(budgetChunks * chunkBytes),
    };
    const reader = new RemoteBodyReader(
      deps as unknown as RemoteBodyReaderDeps,
      { chunkBytes, fetchBytes: chunkBytes, readAheadWindowBytes: size, callTimeoutMs: 1000, progressTimeoutMs: 1000 },
      {
        name: 'object',
        bodyId: 'body' as BodyId,
        size,
        range: { offset: 0, length: size },
        isInFile: false,
        getReplicas: () => [{ nodeId: null } as PeerTarget],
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
      const reply = { kind: 'body-fetch-reply', hasBody, size: 8, body: Buffer.alloc(length) };
      return Promise.resolve({ kind: 'reply', reply });
    };
    const deps = { caller: { call }, sleeper: new Sleeper(clock), readAheadBudget: new ReadAheadBudget(0) };
    const reader = new RemoteBodyReader(
      deps as RemoteBodyReaderDeps,
      { chunkBytes: 4, fetchBytes: 4, readAheadWindowBytes: 4, callTimeoutMs: 1000, progressTimeoutMs: 1000 },
      {
        ...{ name: 'object', bodyId: 'body' as BodyId, size: 8, range: { offset: 0, length: 8 }, isInFile: true },
        getReplicas: () => ['other', 'holder'].map((id) => ({ nodeId: id, advertise: id }) as PeerTarget),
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
