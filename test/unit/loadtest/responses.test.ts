import { expect, test } from '@jest/globals';
import {
  isFailureWithoutRetryAfter,
  toReadResult,
  toWriteResult,
  type HttpResponse,
} from '../../../loadtest/lib/responses.ts';

const createResponse = (
  status: number,
  overrides: Partial<HttpResponse> & {
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: string;
  } = {},
): HttpResponse => ({
  status,
  mayHaveArrived: true,
  header: (name) => overrides.headers?.[name] ?? null,
  text: () => overrides.body ?? '',
  error: '',
  ...overrides,
});

test('classifies a write as not applied only if the server reports that outcome or the request was never sent', () => {
  expect(toWriteResult(createResponse(503, { body: '{"outcome":"not-applied"}' })).kind).toBe('not-applied');
  expect(toWriteResult(createResponse(503, { body: '{"outcome":"unknown"}' })).kind).toBe('unknown');
  expect(toWriteResult(createResponse(500)).kind).toBe('unknown');
  expect(toWriteResult(createResponse(0)).kind).toBe('unknown');
  expect(toWriteResult(createResponse(0, { mayHaveArrived: false })).kind).toBe('not-applied');
  expect(toWriteResult(createResponse(412)).kind).toBe('not-applied');
  expect(toWriteResult(createResponse(201, { headers: { 'x-dht-version': 'v' } }))).toEqual({
    kind: 'acknowledged',
    version: 'v',
  });
});

test('classifies a read as found, absent or unavailable', () => {
  const body = (): { readonly size: number; readonly sha256: string } => ({ size: 3, sha256: 'x' });
  expect(
    toReadResult(createResponse(200, { headers: { 'x-dht-version': 'v', 'x-dht-meta-generation': '7' } }), body),
  ).toEqual({
    kind: 'found',
    version: 'v',
    generation: 7,
    size: 3,
    sha256: 'x',
  });
  expect(toReadResult(createResponse(404), body).kind).toBe('absent');
  for (const status of [0, 500, 503]) expect(toReadResult(createResponse(status), body).kind).toBe('unavailable');
});

test('detects retryable failures that lack a Retry-After header', () => {
  expect(isFailureWithoutRetryAfter(createResponse(503, { headers: { 'retry-after': '1' } }))).toBe(false);
  for (const status of [0, 429, 500, 503]) expect(isFailureWithoutRetryAfter(createResponse(status))).toBe(true);
  for (const status of [200, 404, 412]) expect(isFailureWithoutRetryAfter(createResponse(status))).toBe(false);
});
