/** The lifecycle job reports each of its actions for the audit log. */
import { expect, test } from '@jest/globals';
import { DAY_MS, type LifecycleRule } from '../../../../src/model/buckets/lifecycle-rules.ts';
import type { LifecycleAction } from '../../../../src/model/jobs/lifecycle.ts';
import { BUCKET, LEGAL_HOLD, buildLifecycleRule, StoreFixture } from '../../../support/store-fixture.ts';
import { JobNode } from './job-node.ts';

const EXPIRE = { expiration: { days: 1 } };
const NONCURRENT = { noncurrent: { days: 1, kept: 0 } };

function setUp(rule: Partial<LifecycleRule>): Promise<StoreFixture> {
  return StoreFixture.create({ versioning: 'enabled', lifecycle: [buildLifecycleRule(rule)] });
}

async function scan(fixture: StoreFixture): Promise<LifecycleAction[]> {
  await fixture.advance(2 * DAY_MS);
  const node = new JobNode(fixture);
  await node.jobs.runScan();
  return node.actions;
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
  fixture.registers.interceptUpdate = ({ name }, apply) =>
    name === `${BUCKET}/a` ? { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: '' } : apply();
  expect(await scan(fixture)).toMatchObject([{ key: 'a', outcome: 'unknown' }]);
});
