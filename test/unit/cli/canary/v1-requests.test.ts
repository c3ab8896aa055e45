import { describe, expect, test } from '@jest/globals';
import { V1Requests, type CanaryReadResult, type CanaryWriteResult } from '../../../../src/cli/canary/v1-requests.ts';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { FakeAdapters, jsonResponse, type FakeResponse } from '../commands/fake-adapters.ts';

const OPTIONS = { gateways: ['http://a'], token: null, timeoutMs: 1000 };
const htmlResponse = (status: number): FakeResponse => ({
  status,
  headers: new Map([['etag', '"page"']]),
  body: Buffer.from('<html>'),
});

class TestClient {
  readonly adapters = new FakeAdapters();
  readonly #requests: V1Requests;

  constructor(responses: readonly FakeResponse[], clock = new NodeClock()) {
    this.adapters.responses = [...responses];
    this.#requests = new V1Requests({ http: this.adapters.http, random: new NodeRandom(), clock }, OPTIONS);
  }

  read(): Promise<CanaryReadResult> {
    return this.#requests.read('x');
  }

  put(): Promise<CanaryWriteResult> {
    return this.#requests.put('x', Buffer.from('1'), 'sha-256=:x:', { kind: 'none' });
  }

  remove(): Promise<CanaryWriteResult> {
    return this.#requests.remove('x', { kind: 'none' });
  }
}

describe('a response from a proxy', () => {
  test.each([
    [200, 'error', 'unknown', 'unknown'],
    [404, 'error', 'error', 'error'],
    [412, 'error', 'error', 'error'],
    [502, 'unavailable', 'unknown', 'unknown'],
  ])(
    'with status %d is not mistaken for a response from the store',
    async (status, expectedRead, expectedPut, expectedDelete) => {
      const client = new TestClient([htmlResponse(status)]);
      expect([(await client.read()).kind, (await client.put()).kind, (await client.remove()).kind]).toEqual([
        expectedRead,
        expectedPut,
        expectedDelete,
      ]);
    },
  );
});

describe('a write', () => {
  const getKeyTimestamps = ({ adapters }: TestClient): readonly number[] =>
    adapters.requests.map(({ headers }) =>
      Number.parseInt(headers['idempotency-key']?.replace('-', '').slice(0, 12) ?? '', 16),
    );
  const futureTimestampResponse = jsonResponse(
    400,
    { code: 'DHT_ERR_KEY_TIME_AHEAD', outcome: 'not-applied' },
    { date: 'Thu, 01 Jan 1970 00:01:00 GMT' },
  );

  test('has a unique idempotency key that contains the current time', async () => {
    const clock = new NodeClock();
    clock.wallNow = () => 5 as WallMs;
    const client = new TestClient([jsonResponse(204, null)], clock);
    await client.remove();
    await client.remove();
    expect(getKeyTimestamps(client)).toEqual([5, 5]);
    expect(new Set(client.adapters.requests.map(({ headers }) => headers['idempotency-key'])).size).toBe(2);
  });

  test("is retried once, using the node's clock, if its idempotency key has a future timestamp", async () => {
    const client = new TestClient([futureTimestampResponse, jsonResponse(204, null), futureTimestampResponse]);
    expect(await client.remove()).toMatchObject({ kind: 'ok' });
    expect(await client.remove()).toMatchObject({ kind: 'error', reason: 'DHT_ERR_KEY_TIME_AHEAD' });
    expect(getKeyTimestamps(client).map((ms) => ms < 70_000)).toEqual([false, true, true, true]);
  });

  test('is resent without an idempotency key if the node rejects the key as too old', async () => {
    const client = new TestClient([
      jsonResponse(409, { code: 'DHT_ERR_EARLIER_TRY_UNKNOWN', outcome: 'unknown' }),
      jsonResponse(204, null),
    ]);
    expect(await client.remove()).toMatchObject({ kind: 'ok' });
    expect(client.adapters.requests.map(({ headers }) => headers['idempotency-key'] !== undefined)).toEqual([
      true,
      false,
    ]);
  });
});
