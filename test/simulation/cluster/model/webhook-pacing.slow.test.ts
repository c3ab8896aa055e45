/** A receiver that is slow but healthy gets each event once, and a stuck event blocks no other key. */
import { describe, expect, test } from '@jest/globals';
import { WEBHOOK_LEASES_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET } from '../../../support/store-fixture.ts';
import { failUpdates } from '../../../unit/model/jobs/job-node.ts';
import { PacingRun } from './pacing-run.ts';

const MINUTE_MS = 60_000;

const listKeys = (count: number, prefix = 'key'): string[] => Array.from({ length: count }, (_, i) => `${prefix}-${i}`);

/** Returns the pauses between the requests for each stuck event. */
function listRetryGaps({ arrivals }: PacingRun): number[] {
  const stuck = [...arrivals].filter(([event]) => event.startsWith('stuck'));
  return stuck.flatMap(([, times]) => times.slice(1).map((time, i) => time - (times[i] ?? 0)));
}

describe('a single worker gets each event once', () => {
  test.each([
    [1, 2_000, 60],
    [1, 6_000, 30],
    [1, 20_000, 12],
    [3, 2_000, 50],
    [4, 6_000, 40],
    [16, 2_000, 40],
    [8, 20_000, 16],
  ])('from %i nodes, at %i ms each', async (nodes, workMs, count) => {
    const run = await PacingRun.start({ nodes, workMs });
    await run.put(listKeys(count));
    expect(await run.check(1.1 * count * workMs + 5_000)).toEqual([]);
    if (nodes === 1) expect(run.peakRequests).toBeLessThanOrEqual(5);
  });

  test('but not from nodes that take no leases', async () => {
    const run = await PacingRun.start({ nodes: 3, workMs: 6_000, skipsLeases: true });
    await run.put(listKeys(30));
    expect((await run.check(4 * MINUTE_MS)).join()).toMatch(/arrived 2 times/);
  });

  test.each([1, 3])('from %i nodes, if one key has a long backlog', async (nodes) => {
    const run = await PacingRun.start({ nodes, workMs: 2_000 });
    await run.put([...listKeys(60).fill('hot'), ...listKeys(5)]);
    expect(await run.check(140_000)).toEqual([]);
  });

  test.each([1, 4])('from %i nodes, if it turns slow under load', async (nodes) => {
    const run = await PacingRun.start({ nodes, workMs: 10 });
    await run.put(listKeys(120));
    await run.fixture.advance(1_400);
    run.workMs = 2_000;
    expect(await run.check(7 * MINUTE_MS)).toEqual([]);
  });

  test('if it turns slow after many fast responses to single events', async () => {
    const run = await PacingRun.start({ workMs: 10 });
    for (const key of listKeys(10, 'fast')) {
      await run.put([key]);
      await run.check(2_000);
    }
    run.workMs = 20_000;
    await run.put(listKeys(10));
    expect(await run.check(4 * MINUTE_MS)).toEqual([]);
  });

  test.each([
    [1, 2_000],
    [3, 2_000],
    [3, 300],
    [3, 30],
  ])('from %i nodes, at %i ms each after an outage', async (nodes, workMs) => {
    const run = await PacingRun.start({ nodes, workMs });
    run.isDown = true;
    await run.put(listKeys(40));
    await run.fixture.advance(3 * MINUTE_MS);
    run.isDown = false;
    expect(await run.check(5 * MINUTE_MS)).toEqual([]);
  });

  test('if it responds fast, but its backlog is old enough for takeovers', async () => {
    const run = await PacingRun.start({ nodes: 2, workMs: 50 });
    await run.put(listKeys(1_500));
    expect(await run.check(90_000)).toEqual([]);
  });

  test('while DeleteBucket flushes the outbox', async () => {
    const run = await PacingRun.start({ workMs: 2_000 });
    await run.put(['a', 'b']);
    for (const key of ['a', 'b']) await run.fixture.node.objects.delete(authorizeOwner(BUCKET, key), {});
    await run.fixture.advance(1_500);
    const flush = run.nodes[0]?.jobs.flushOutbox(await run.fixture.node.buckets.get(BUCKET));
    expect(await run.check(10_000)).toEqual([]);
    await run.fixture.advance(1_000);
    await flush;
  });
});

describe('a receiver that serves one connection at a time', () => {
  test.each([
    [1, 500, 30],
    [3, 500, 30],
    [3, 50, 200],
    [8, 500, 60],
    [3, 20_000, 12],
  ])('stays busy with %i nodes, at %i ms for each event', async (nodes, workMs, count) => {
    const run = await PacingRun.start({ nodes, workMs, isSerial: true });
    await run.put(listKeys(count));
    expect(await run.check(1.1 * count * workMs + 2_000)).toEqual([]);
  });

  test('is not monopolized by the node that owns a busy key', async () => {
    const run = await PacingRun.start({ nodes: 3, workMs: 500, isSerial: true });
    await run.put(listKeys(60).fill('hot'));
    await run.fixture.advance(3_000);
    await run.put(listKeys(6));
    await run.fixture.advance(10_000);
    expect(await run.check(0)).toEqual([expect.stringMatching(/^[34]\d events are unconfirmed/)]);
    expect([...run.arrivals.keys()].filter((event) => event.startsWith('key'))).toHaveLength(6);
  });
});

describe('an error status for every fifth key', () => {
  const runWithErrors = async (errorStatus: number, nodes: number): Promise<string[]> => {
    const run = await PacingRun.start({ nodes, workers: 100, workMs: 500 });
    run.errorStatus = errorStatus;
    await run.put(listKeys(100 * nodes).map((key, i) => (i % 5 === 4 ? `${key}-bad` : key)));
    return await run.check(11_000);
  };

  test.each([
    [400, 1],
    [500, 2],
  ])('does not delay the others if it is %i (%i nodes)', async (status, nodes) => {
    expect(await runWithErrors(status, nodes)).toEqual([]);
  });

  test.each([429, 503])('slows all deliveries down if it is %i', async (status) => {
    expect(await runWithErrors(status, 1)).toEqual([expect.stringContaining('unconfirmed')]);
  });
});

describe('the window grows', () => {
  test('within a few round trips for a fast receiver, which costs almost no leases or connections', async () => {
    const run = await PacingRun.start({ nodes: 2, workers: 100, workMs: 50 });
    let leaseWrites = 0;
    run.fixture.registers.interceptUpdate = ({ name }, apply) => {
      if (name.startsWith(WEBHOOK_LEASES_PREFIX)) leaseWrites++;
      return apply();
    };
    await run.put(listKeys(400));
    expect(await run.check(3_000)).toEqual([]);
    expect(leaseWrites).toBeLessThanOrEqual(6);
    expect(run.closingRequests).toBeLessThanOrEqual(4);
  });

  test.each([
    [1, 2_000, 200],
    [1, 4_000, 120],
    [2, 4_000, 200],
  ])('on %i nodes for a receiver with many workers that takes %i ms', async (nodes, workMs, count) => {
    const run = await PacingRun.start({ nodes, workers: 100, workMs });
    await run.put(listKeys(count));
    expect(await run.check(35_000)).toEqual([]);
  });
});

describe('a stuck event', () => {
  test.each([1, 3])(
    'delays other keys by five seconds, and is repeated after two minutes (%i nodes)',
    async (nodes) => {
      const run = await PacingRun.start({ nodes, workMs: 10 });
      await run.put(['stuck']);
      await run.fixture.advance(1_000);
      await run.put(listKeys(30));
      expect(await run.check(6_000)).toEqual([]);
      await run.fixture.advance(5 * MINUTE_MS);
      expect(listRetryGaps(run).map((ms) => ms >= 2 * MINUTE_MS)).toEqual([true, true]);
    },
  );

  test('is not taken over from a node whose earlier requests were fast', async () => {
    const run = await PacingRun.start({ nodes: 2, workMs: 10 });
    await run.put(listKeys(10));
    expect(await run.check(3_000)).toEqual([]);
    await run.put(['stuck']);
    await run.fixture.advance(3 * MINUTE_MS);
    expect(listRetryGaps(run).map((ms) => ms >= 2 * MINUTE_MS)).toEqual([true]);
  });

  test("is repeated after the webhook's own timeout", async () => {
    const run = await PacingRun.start({ workMs: 10, timeoutSeconds: 20 });
    await run.put(['stuck']);
    await run.fixture.advance(30_000);
    expect(listRetryGaps(run)).toEqual([expect.closeTo(22_000, -3.7)]);
  });

  test.each([1, 4])('blocks nothing with its retries, however many there are (%i nodes)', async (nodes) => {
    const run = await PacingRun.start({ nodes, workMs: 10 });
    await run.put(listKeys(6, 'stuck'));
    await run.fixture.advance((nodes === 1 ? 5 : 20) * MINUTE_MS);
    for (const key of listKeys(5)) {
      await run.put([key]);
      expect(await run.check(3_000)).toEqual([]);
      await run.fixture.advance(MINUTE_MS);
    }
  });
});

test('the leases of a crashed node expire', async () => {
  const run = await PacingRun.start({ nodes: 2, workMs: 10 });
  const share = { nodeId: 'crashed', keys: [], limited: 4, renewedMs: run.fixture.clock.wallNow() };
  await run.fixture.node.documents.write(`${WEBHOOK_LEASES_PREFIX}hook`, [share], { kind: 'absent' });
  await run.put(['a']);
  await run.fixture.advance(25_000);
  expect(run.arrivals.size).toBe(0);
  expect(await run.check(10_000)).toEqual([]);
});

test('deliveries proceed if the leases cannot be written', async () => {
  const run = await PacingRun.start({ nodes: 2, workMs: 2_000 });
  failUpdates(run.fixture, (name) => name.startsWith(WEBHOOK_LEASES_PREFIX));
  await run.put(listKeys(10));
  expect(await run.check(25_000)).toEqual([]);
});
