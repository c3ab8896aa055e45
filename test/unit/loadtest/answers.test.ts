import { expect, test } from '@jest/globals';
import { isWithoutRetryAfter, readAnswer, writeAnswer, type HttpAnswer } from '../../../loadtest/lib/answers.ts';

const createResponse = (
  status: number,
  overrides: Partial<HttpAnswer> & { readonly headers?: Readonly<Record<string, string>>; readonly body?: string } = {},
): HttpAnswer => ({
  status,
  mayHaveArrived: true,
  header: (name) => overrides.headers?.[name] ?? null,
  text: () => overrides.body ?? '',
  error: '',
  ...overrides,
});

test('classifies a write as not applied only if the server reports so or the request was never sent', () => {
  expect(writeAnswer(createResponse(503, { body: '{"outcome":"not-applied"}' })).kind).toBe('not-applied');
  expect(writeAnswer(createResponse(503, { body: '{"outcome":"unknown"}' })).kind).toBe('unknown');
  expect(writeAnswer(createResponse(500)).kind).toBe('unknown');
  expect(writeAnswer(createResponse(0)).kind).toBe('unknown');
  expect(writeAnswer(createResponse(0, { mayHaveArrived: false })).kind).toBe('not-applied');
  expect(writeAnswer(createResponse(412)).kind).toBe('not-applied');
  expect(writeAnswer(createResponse(201, { headers: { 'x-dht-version': 'v' } }))).toEqual({
    kind: 'acknowledged',
    version: 'v',
  });
});

test('classifies a read as found, absent or unavailable', () => {
  const body = (): { readonly size: number; readonly sha256: string } => ({ size: 3, sha256: 'x' });
  expect(
    readAnswer(createResponse(200, { headers: { 'x-dht-version': 'v', 'x-dht-meta-generation': '7' } }), body),
  ).toEqual({
    kind: 'found',
    version: 'v',
    generation: 7,
    size: 3,
    sha256: 'x',
  });
  expect(readAnswer(createResponse(404), body).kind).toBe('absent');
  for (const status of [0, 500, 503]) expect(readAnswer(createResponse(status), body).kind).toBe('unavailable');
});

test('detects retryable failures that lack a Retry-After header', () => {
  expect(isWithoutRetryAfter(createResponse(503, { headers: { 'retry-after': '1' } }))).toBe(false);
  for (const status of [0, 429, 500, 503]) expect(isWithoutRetryAfter(createResponse(status))).toBe(true);
  for (const status of [200, 404, 412]) expect(isWithoutRetryAfter(createResponse(status))).toBe(false);
});
