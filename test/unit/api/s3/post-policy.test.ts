import { expect, test } from '@jest/globals';
import { checkPostPolicy, lengthRange, parsePostPolicy } from '../../../../src/api/s3/post-policy.ts';

const NOW = Date.UTC(2026, 0, 1);
const encoded = (policy: unknown): string => Buffer.from(JSON.stringify(policy)).toString('base64');
const policy = parsePostPolicy(
  encoded({
    expiration: '2026-01-01T00:00:00Z',
    conditions: [{ bucket: 'photos' }, ['starts-with', '$key', 'anna/'], ['content-length-range', 1, 10]],
  }),
);
const FORM = { bucket: 'photos', key: 'anna/a.jpg', policy: 'x', 'x-amz-signature': 'x' };

test.each<readonly [string, Readonly<Record<string, string>>, number, string | null]>([
  ['as the policy has it', {}, NOW, null],
  ['too late', {}, NOW + 1, 'expired'],
  ['with another key', { key: 'bert/a.jpg' }, NOW, 'Condition failed'],
  ['for another bucket', { bucket: 'other' }, NOW, 'Condition failed'],
  ['with a field more', { acl: 'public-read' }, NOW, 'Extra input fields: acl'],
])('a form %s', (_what, more, now, refusal) => {
  const check = (): void => {
    checkPostPolicy(policy, new Map(Object.entries({ ...FORM, ...more })), now);
  };
  if (refusal === null) expect(check).not.toThrow();
  else expect(check).toThrow(refusal);
});

test('a file has as many bytes as the policy allows', () => {
  expect(lengthRange(policy)).toEqual({ min: 1, max: 10 });
});

test.each([
  [[]],
  [{ conditions: [{ a: 'b' }] }],
  [{ expiration: 'soon', conditions: [{ a: 'b' }] }],
  [{ expiration: '2026-01-01T00:00:00Z', conditions: [] }],
  [{ expiration: '2026-01-01T00:00:00Z', conditions: [['like', '$key', 'a']] }],
  [{ expiration: '2026-01-01T00:00:00Z', conditions: [['content-length-range', 2, 1]] }],
])('%j is no policy', (wrong) => {
  expect(() => parsePostPolicy(encoded(wrong))).toThrow('Invalid Policy');
});
