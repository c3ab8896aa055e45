/** What the canary takes an answer for. */
import { describe, expect, test } from '@jest/globals';
import { CanaryRequests, type ReadAnswer, type WriteAnswer } from '../../../../src/cli/canary/canary-requests.ts';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { FakeAdapters, jsonResponse, type FakeAnswer } from '../commands/fake-adapters.ts';

const OPTIONS = { gateways: ['http://a'], token: null, timeoutMs: 1000 };
const page = (status: number): FakeAnswer => ({
  status,
  headers: new Map([['etag', '"page"']]),
  body: Buffer.from('<html>'),
});

class Asked {
  readonly adapters = new FakeAdapters();
  readonly #requests: CanaryRequests;

  constructor(answers: readonly FakeAnswer[], clock = new NodeClock()) {
    this.adapters.answers = [...answers];
    this.#requests = new CanaryRequests({ http: this.adapters.http, random: new NodeRandom(), clock }, OPTIONS);
  }

  read(): Promise<ReadAnswer> {
    return this.#requests.read('x');
  }

  store(): Promise<WriteAnswer> {
    return this.#requests.store('x', Buffer.from('1'), 'sha-256=:x:', { kind: 'none' });
  }

  remove(): Promise<WriteAnswer> {
    return this.#requests.remove('x', { kind: 'none' });
  }
}

describe('an answer that comes from no node', () => {
  test.each([
    [200, 'error', 'unknown', 'unknown'],
    [404, 'error', 'error', 'error'],
    [412, 'error', 'error', 'error'],
    [502, 'unavailable', 'unknown', 'unknown'],
  ])('with status %d says nothing about an object', async (status, read, stored, removed) => {
    const asked = new Asked([page(status)]);
    expect([(await asked.read()).kind, (await asked.store()).kind, (await asked.remove()).kind]).toEqual([
      read,
      stored,
      removed,
    ]);
  });
});

describe('a write', () => {
  const timeOf = ({ adapters }: Asked): readonly number[] =>
    adapters.requests.map(({ headers }) =>
      Number.parseInt(headers['idempotency-key']?.replace('-', '').slice(0, 12) ?? '', 16),
    );
  const ahead = jsonResponse(
    400,
    { code: 'DHT_ERR_KEY_TIME_AHEAD', outcome: 'not-applied' },
    { date: 'Thu, 01 Jan 1970 00:01:00 GMT' },
  );

  test('has a key of its own, and of the time when it began', async () => {
    const clock = new NodeClock();
    clock.wallNow = () => 5 as WallMs;
    const asked = new Asked([jsonResponse(204, null)], clock);
    await asked.remove();
    await asked.remove();
    expect(timeOf(asked)).toEqual([5, 5]);
    expect(new Set(asked.adapters.requests.map(({ headers }) => headers['idempotency-key'])).size).toBe(2);
  });

  test('follows the clock of a node that refuses its key, once', async () => {
    const asked = new Asked([ahead, jsonResponse(204, null), ahead]);
    expect(await asked.remove()).toMatchObject({ kind: 'ok' });
    expect(await asked.remove()).toMatchObject({ kind: 'error', reason: 'DHT_ERR_KEY_TIME_AHEAD' });
    expect(timeOf(asked).map((ms) => ms < 70_000)).toEqual([false, true, true, true]);
  });

  test('goes on without its key when earlier tries of that time may be forgotten', async () => {
    const asked = new Asked([
      jsonResponse(409, { code: 'DHT_ERR_EARLIER_TRY_UNKNOWN', outcome: 'unknown' }),
      jsonResponse(204, null),
    ]);
    expect(await asked.remove()).toMatchObject({ kind: 'ok' });
    expect(asked.adapters.requests.map(({ headers }) => headers['idempotency-key'] !== undefined)).toEqual([
      true,
      false,
    ]);
  });
});
