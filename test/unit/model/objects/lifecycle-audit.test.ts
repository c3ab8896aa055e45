/** The lifecycle worker reports each of its actions for the audit log. */
import { expect, test } from '@jest/globals';
import { DAY_MS, type LifecycleRule } from '../../../../src/model/objects/lifecycle-rules.ts';
import { LifecycleWorker, type LifecycleAction } from '../../../../src/model/objects/lifecycle-worker.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, LEGAL_HOLD, buildLifecycleRule, StoreFixture } from '../../../support/store-fixture.ts';

const EXPIRE = { expiration: { days: 1 } };
const NONCURRENT = { noncurrent: { days: 1, kept: 0 } };

function setUp(rule: Partial<LifecycleRule>): Promise<StoreFixture> {
  return StoreFixture.create({ versioning: 'enabled', lifecycle: [buildLifecycleRule(rule)] });
}

async function scan(fixture: StoreFixture): Promise<LifecycleAction[]> {
  await fixture.advance(2 * DAY_MS);
  const actions: LifecycleAction[] = [];
  const { registers, buckets, objects, uploads } = fixture.node;
  const deps = { registers, buckets, objects, uploads, owns: () => true, clock: fixture.clock, log: silentLog };
  const onAction = (action: LifecycleAction): void => void actions.push(action);
  await new LifecycleWorker({ ...deps, onAction }, { scanIntervalMs: DAY_MS, dayMs: DAY_MS }).scan();
  return actions;
}

test('reports expirations and aborts, but not a version that it keeps', async () => {
  const fixture = await setUp({ ...EXPIRE, ...NONCURRENT, abortUploadsDays: 1 });
  await fixture.put('locked', LEGAL_HOLD);
  const versionId = await fixture.put('old');
  await fixture.put('new');
  const { id: uploadId } = await fixture.startUpload('part');
  const common = { bucket: BUCKET, key: 'a', outcome: 'success' };
  expect(await scan(fixture)).toMatchObject([
    { ...common, operation: 'DeleteObject', deleteMarker: true, createdVersionId: expect.any(String) },
    { ...common, operation: 'DeleteObject', versionId },
    { ...common, operation: 'AbortMultipartUpload', uploadId },
  ]);
});

test.each([EXPIRE, NONCURRENT])('reports a deletion under %j whose outcome is unknown', async (rule) => {
  const fixture = await setUp(rule);
  for (const body of ['old', 'new']) await fixture.put(body);
  const timeOut = () => Promise.resolve({ kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: '' } as const);
  Object.assign(fixture.registers, { put: timeOut, delete: timeOut });
  expect(await scan(fixture)).toMatchObject([{ key: 'a', outcome: 'unknown' }]);
});
