import { expect, test } from '@jest/globals';
import {
  isLocked,
  NO_PROTECTION,
  type ObjectProtection,
  type ObjectVersion,
  type RetentionMode,
} from '../../../../src/model/records/object-version.ts';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, LEGAL_HOLD, StoreFixture } from '../../../support/store-fixture.ts';
import type { ConfirmedMs } from '../../../../src/common/domain/instant.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const NOW = Date.UTC(2026, 0, 1) as ConfirmedMs;
const until = (mode: RetentionMode, untilMs: number): Partial<ObjectProtection> => ({ retention: { mode, untilMs } });

test.each<readonly [string, Partial<ObjectProtection>, boolean, boolean]>([
  ['no lock', {}, false, false],
  ['a legal hold', LEGAL_HOLD, true, true],
  ['a released legal hold', { legalHold: 'OFF' }, false, false],
  ['governance', until('GOVERNANCE', NOW + 1), true, false],
  ['compliance', until('COMPLIANCE', NOW + 1), true, true],
  ['expired compliance retention', until('COMPLIANCE', NOW), false, false],
  ['a legal hold with governance retention', { ...until('GOVERNANCE', NOW + 1), ...LEGAL_HOLD }, true, true],
])('%s', (_name, protection, isHeld, isHeldWithBypass) => {
  const version = { kind: 'object', protection: { ...NO_PROTECTION, ...protection } } as ObjectVersion;
  expect([isLocked(version, NOW, false), isLocked(version, NOW, true)]).toEqual([isHeld, isHeldWithBypass]);
});

test.each([
  ['Days', 1],
  ['Years', 365],
] as const)('a new object without a retention inherits the default of its bucket, in %s', async (unit, days) => {
  const objectLock = { default: { mode: 'COMPLIANCE', unit, count: 1 } } as const;
  const fixture = await StoreFixture.create({ versioning: 'enabled', objectLock });
  const put = async (protection: Partial<ObjectProtection>): Promise<ObjectProtection> =>
    (await fixture.peer.objects.put(AUTHZ, buildPut('data', protection))).version.protection;
  expect(await put({})).toMatchObject(until('COMPLIANCE', fixture.clock.wallNow() + days * DAY_MS));
  expect(await put(until('GOVERNANCE', NOW))).toMatchObject(until('GOVERNANCE', NOW));
  await fixture.deleteVersion(await fixture.delete());
  await fixture.configure({ objectLock: { default: null } });
  expect(await put({})).toMatchObject({ retention: null });
});
