import { expect, test } from '@jest/globals';
import type { LiveRecord } from '../../../../src/common/domain/stored-object.ts';
import { encodeAttributes, type Attributes } from '../../../../src/model/objects/attributes.ts';
import type { Bucket } from '../../../../src/model/objects/bucket.ts';
import { defaultRetention, isLocked } from '../../../../src/model/objects/object-lock.ts';

const NOW = Date.UTC(2026, 0, 1);
const until = (mode: string, ms: number): Attributes => ({ 'retention-mode': mode, 'retain-until': String(ms) });

test.each<readonly [string, Attributes, boolean, boolean]>([
  ['no lock', {}, false, false],
  ['a legal hold', { 'legal-hold': 'ON' }, true, true],
  ['a released legal hold', { 'legal-hold': 'OFF' }, false, false],
  ['governance', until('GOVERNANCE', NOW + 1), true, false],
  ['compliance', until('COMPLIANCE', NOW + 1), true, true],
  ['expired compliance retention', until('COMPLIANCE', NOW), false, false],
  ['a legal hold with governance retention', { ...until('GOVERNANCE', NOW + 1), 'legal-hold': 'ON' }, true, true],
])('%s', (_name, attributes, hasBody, isHeldWithBypass) => {
  const record = { meta: encodeAttributes(attributes) } as LiveRecord;
  expect([isLocked(record, NOW, false), isLocked(record, NOW, true)]).toEqual([hasBody, isHeldWithBypass]);
});

test('a new object inherits the default retention of its bucket', () => {
  const bucket = (unit: 'Days' | 'Years') =>
    ({ objectLock: { default: { mode: 'COMPLIANCE', unit, count: 1 } } }) as unknown as Bucket;
  expect(defaultRetention(bucket('Days'), NOW)).toEqual(until('COMPLIANCE', Date.UTC(2026, 0, 2)));
  expect(defaultRetention(bucket('Years'), NOW)).toEqual(until('COMPLIANCE', Date.UTC(2027, 0, 1)));
  expect(defaultRetention({ objectLock: { default: null } } as Bucket, NOW)).toEqual({});
});
