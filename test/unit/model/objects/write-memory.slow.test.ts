import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { BUDGET_BYTES } from '../../../../src/api/http/admission/memory-budget.ts';
import { RequestBody } from '../../../../src/api/http/bodies/request-body.ts';
import { BULK_WRITE_BYTES, estimateDocumentBytes } from '../../../../src/api/http/admission/request-memory.ts';
import { S3Gateway } from '../../../support/s3-gateway.ts';

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/files');
});

afterEach(() => gateway.stop());

/** `wait` blocks its callers until `release` rejects them, and `count` is the number of calls. */
function createBarrier(): { readonly wait: () => Promise<never>; readonly release: () => void; count: number } {
  const rejects: ((error: Error) => void)[] = [];
  let isReleased = false;
  const barrier = {
    count: 0,
    wait: (): Promise<never> => {
      barrier.count++;
      return isReleased ? Promise.reject(new Error('released')) : new Promise((_, reject) => rejects.push(reject));
    },
    release: (): void => {
      isReleased = true;
      for (const reject of rejects) reject(new Error('released'));
    },
  };
  return barrier;
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
const UPLOAD = `/files/a?uploadId=${'0'.repeat(32)}`;
const PART = '<Part><PartNumber>1</PartNumber><ETag>a</ETag></Part>';

test.each([
  ['CompleteMultipartUpload', 'POST', UPLOAD, `<CompleteMultipartUpload>${PART}</CompleteMultipartUpload>`],
  ['AbortMultipartUpload', 'DELETE', UPLOAD, ''],
  ['DeleteObjects', 'POST', '/files?delete', '<Delete><Object><Key>a</Key></Object></Delete>'],
])("one user's %s requests fill half of the memory, and leave room for others", async (_name, method, target, body) => {
  const limit = Math.floor(BUDGET_BYTES / 2 / (BULK_WRITE_BYTES + estimateDocumentBytes(body.length)));
  const barrier = createBarrier();
  jest.spyOn(gateway.store.uploads, 'complete').mockImplementation(barrier.wait);
  jest.spyOn(gateway.store.uploads, 'get').mockImplementation(barrier.wait);
  jest.spyOn(gateway.store.objects, 'delete').mockImplementation(barrier.wait);
  const credential = await gateway.addUser('other');
  const grants = [{ resource: 'files/', permissions: ['write', 'delete'] }] as const;
  await gateway.identities.saveUser({ name: 'other', grants, mayCreateBuckets: false, roles: [] }, 'any');
  const responses = Array.from({ length: 36 }, () => gateway.send(method, target, { body }));
  while (barrier.count < limit) await sleep(5);
  await sleep(100);
  const runningForOneUser = barrier.count;
  responses.push(...Array.from({ length: 10 }, () => gateway.send(method, target, { body, credential })));
  while (barrier.count < runningForOneUser + 10) await sleep(5);
  await sleep(100);
  const running = barrier.count;
  barrier.release();
  await Promise.all(responses);
  expect([runningForOneUser, running, barrier.count]).toEqual([limit, limit + 10, 46]);
});

test("a document counts against its user's limit until the handler returns", async () => {
  const barrier = createBarrier();
  const complete = jest.spyOn(gateway.store.uploads, 'complete').mockImplementation(barrier.wait);
  const body = `<CompleteMultipartUpload>${PART}</CompleteMultipartUpload>`.padEnd(4 * 2 ** 20);
  const send = (): ReturnType<S3Gateway['send']> => gateway.send('POST', UPLOAD, { body });
  const responses = [];
  while (responses.length < 3) {
    responses.push(send());
    while (barrier.count < responses.length) await sleep(1);
  }
  complete.mockRestore();
  const acquire = jest.spyOn(gateway.memoryBudget, 'acquire');
  const queued = send();
  while (acquire.mock.calls.length === 0) await sleep(1);
  const { usedBytes } = gateway.memoryBudget;
  barrier.release();
  await Promise.all(responses);
  expect(usedBytes).toBe(3 * (BULK_WRITE_BYTES + estimateDocumentBytes(body.length)));
  expect((await queued).code).toBe('NoSuchUpload');
});

test('a rejected copy closes its source', async () => {
  await gateway.send('PUT', '/files/a', { body: Buffer.alloc(2 ** 20) });
  const { reader } = gateway.store;
  const get = reader.get.bind(reader);
  const cancel = jest.fn();
  const open = () => ({ next: () => Promise.resolve(null), cancel });
  jest.spyOn(reader, 'get').mockImplementation(async (...args) => ({ ...(await get(...args)), open }));
  const headers = { 'x-amz-copy-source': 'files/a', 'if-match': 'other' };
  expect((await gateway.send('PUT', '/files/b', { headers })).code).toBe('NoSuchKey');
  expect(cancel).toHaveBeenCalled();
});

test('queued usage counts of a bucket are coalesced', async () => {
  const find = jest.spyOn(gateway.store.buckets, 'find');
  await Promise.all(Array.from({ length: 10 }, () => gateway.store.jobs.recountUsage('files')));
  await gateway.store.jobs.recountUsage('files');
  expect(find).toHaveBeenCalledTimes(2);
});

test('an aws-chunked body does not retain its framing', async () => {
  const free = jest.spyOn(RequestBody.prototype, 'free');
  const chunk = `1;chunk-signature=${'0'.repeat(64)}\r\n \r\n`;
  const headers = { 'x-amz-content-sha256': 'STREAMING-UNSIGNED-PAYLOAD-TRAILER' };
  const body = `${chunk.repeat(5000)}0\r\n\r\n`;
  const next = jest.spyOn(RequestBody.prototype, 'next');
  const { code } = await gateway.send('POST', UPLOAD, { headers, body });
  // The last read reports the end of the body.
  expect([code, free.mock.calls.length]).toEqual(['MalformedXML', next.mock.calls.length - 1]);
});
