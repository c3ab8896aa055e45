/** Tests the fields that `mc admin trace` prints without --verbose. */
import { expect, test } from '@jest/globals';
import { toTraceInfo } from '../../../../../src/compat/minio/admin/trace-call.ts';
import { createTraceEntry } from '../../../../support/test-tracer.ts';

const ORIGIN = { kind: 'request', node: 'dht2:7401', host: 'dht2', drive: 'dht2:/mnt/d2' } as const;

test('the server has the name that mc admin info shows', () => {
  expect(toTraceInfo({ ...ORIGIN, ...createTraceEntry() }, 9000)).toHaveProperty('nodename', 'dht2:9000');
});

test.each([
  [{ query: 'acl=' }, 'acl='],
  [{ query: 'acl=', reason: 'Denied by the bucket policy.' }, 'acl=# Denied by the bucket policy.'],
])('the query of %j is %j', (entry, rawquery) => {
  expect(toTraceInfo({ ...ORIGIN, ...createTraceEntry(entry) }, 9000)).toHaveProperty(
    'http.request.rawquery',
    rawquery,
  );
});
