import { expect, test } from '@jest/globals';
import { checkPostPolicy, getLengthRange, parsePostPolicy } from '../../../../src/api/s3/post-policy.ts';

const NOW = Date.UTC(2026, 0, 1);
const encode = (policy: unknown): string => Buffer.from(JSON.stringify(policy)).toString('base64');
const policy = parsePostPolicy(
  encode({
    expiration: '2026-01-01T00:00:00Z',
    conditions: [{ bucket: 'photos' }, ['starts-with', '$key', 'anna/'], ['content-length-range', 1, 10]],
  }),
);
const FORM = { bucket: 'photos', key: 'anna/a.jpg', policy: 'x', 'x-amz-signature': 'x' };

test.each<readonly [string, Readonly<Record<string, string>>, number, string | null]>([
  ['accepts a form that meets every condition', {}, NOW, null],
  ['rejects an expired policy', {}, NOW + 1, 'expired'],
  ['rejects a key outside the allowed prefix', { key: 'bert/a.jpg' }, NOW, 'Condition failed'],
  ['rejects another bucket', { bucket: 'other' }, NOW, 'Condition failed'],
  ['rejects a field without a condition', { acl: 'public-read' }, NOW, 'Extra input fields: acl'],
])('%s', (_name, overrides, now, expectedError) => {
  const check = (): void => {
    checkPostPolicy(policy, new Map(Object.entries({ ...FORM, ...overrides })), now);
  };
  if (expectedError === null) expect(check).not.toThrow();
  else expect(check).toThrow(expectedError);
});

test('content-length-range bounds the file size', () => {
  expect(getLengthRange(policy)).toEqual({ min: 1, max: 10 });
});

test.each([
  [[]],
  [{ conditions: [{ a: 'b' }] }],
  [{ expiration: 'soon', conditions: [{ a: 'b' }] }],
  [{ expiration: '2026-01-01T00:00:00Z', conditions: [] }],
  [{ expiration: '2026-01-01T00:00:00Z', conditions: [['like', '$key', 'a']] }],
  [{ expiration: '2026-01-01T00:00:00Z', conditions: [['content-length-range', 2, 1]] }],
])('rejects the invalid policy %j', (document) => {
  expect(() => parsePostPolicy(encode(document))).toThrow('Invalid Policy');
});
