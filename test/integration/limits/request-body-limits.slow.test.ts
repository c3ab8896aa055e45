/** Memory limits for request bodies that are fully buffered. */
import { once } from 'node:events';
import { request, type ClientRequest, type IncomingMessage } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, jest, test } from '@jest/globals';
import { S3Gateway } from '../../support/s3-gateway.ts';
import { estimateBatchDeleteBytes, estimateDocumentBytes } from '../../../src/api/http/admission/request-memory.ts';

async function startGateway() {
  const gateway = await S3Gateway.start();
  const credential = await gateway.addUser('anna');
  await gateway.send('PUT', '/files');
  const post = (length: number): ClientRequest => {
    const headers = { authorization: `Bearer ${credential.id}:${credential.secret}`, 'content-length': length };
    const options = { method: 'POST', headers, agent: false };
    return request(`http://${gateway.host}/files?delete`, options).on('error', () => undefined);
  };
  return { gateway, post };
}

test("a user's XML bodies wait for that user's share of the memory, independently of other users", async () => {
  const { gateway, post } = await startGateway();
  const body = `<Delete><Object><Key>a</Key></Object></Delete>`.padEnd(4_000_000);
  const acquire = jest.spyOn(gateway.memoryBudget, 'acquire');
  const pendingRequests = Array.from({ length: 5 }, () => post(body.length));
  try {
    const responses = pendingRequests.map((pendingRequest) => once(pendingRequest, 'response'));
    for (const pendingRequest of pendingRequests) pendingRequest.write(body.slice(0, -1));
    while (acquire.mock.calls.length < pendingRequests.length) await sleep(5);
    expect(gateway.memoryBudget.usedBytes).toBe(
      2 * (estimateDocumentBytes(body.length) + estimateBatchDeleteBytes(body.length)),
    );
    expect((await gateway.send('POST', '/files?delete', { body })).status).toBe(200);
    for (const pendingRequest of pendingRequests) pendingRequest.end(' ');
    const statuses = (await Promise.all(responses)).map(([response]) => (response as IncomingMessage).statusCode);
    expect(new Set(statuses)).toEqual(new Set([200]));
  } finally {
    await gateway.stop();
  }
}, 20_000);

test('a DeleteObjects response counts against the budget until the client has read it', async () => {
  const { gateway, post } = await startGateway();
  // The response echoes each key and version ID, and each escaped quote takes six bytes.
  const text = '"'.repeat(1100);
  const body = `<Delete>${`<Object><Key>${text}</Key><VersionId>${text}</VersionId></Object>`.repeat(1000)}</Delete>`;
  try {
    const [response] = (await once(post(body.length).end(body), 'response')) as [IncomingMessage];
    expect(gateway.memoryBudget.usedBytes).toBe(Number(response.headers['content-length']));
    await once(response.resume(), 'end');
    while (gateway.memoryBudget.usedBytes > 0) await sleep(5);
  } finally {
    await gateway.stop();
  }
}, 20_000);

test('a bucket configuration reserves memory for a tree of empty elements', async () => {
  const { gateway } = await startGateway();
  const rule = `<Rule><Status/><Filter>${'<Tag><Key/><Value/></Tag>'.repeat(100)}</Filter></Rule>`;
  const body = `<LifecycleConfiguration>${rule.repeat(10)}</LifecycleConfiguration>`;
  const acquire = jest.spyOn(gateway.memoryBudget, 'acquire');
  try {
    expect((await gateway.send('PUT', '/files?lifecycle', { body })).status).toBe(400);
    // The tree alone takes 16 bytes of heap per byte of this document.
    expect(acquire.mock.calls[0]?.[1]).toBeGreaterThan(20 * body.length);
  } finally {
    await gateway.stop();
  }
}, 20_000);

test('stalled forms reserve no memory, and a nearly full heap then rejects only anonymous requests', async () => {
  const { gateway } = await startGateway();
  const url = `http://${gateway.host}/files`;
  const headers = {
    'content-type': 'multipart/form-data; boundary=b',
    'content-length': 10_000,
    expect: '100-continue',
  };
  const forms = Array.from({ length: 8 }, () =>
    request(url, { method: 'POST', headers, agent: false }).on('error', () => undefined),
  );
  try {
    await Promise.all(forms.map((form) => once(form, 'continue')));
    expect(gateway.memoryBudget.usedBytes).toBe(0);
    expect((await fetch(url, { method: 'HEAD' })).status).toBe(403);
    jest.spyOn(gateway.memoryBudget, 'isHeapNearlyFull').mockReturnValue(true);
    expect((await fetch(url, { method: 'HEAD' })).status).toBe(503);
    expect((await gateway.send('HEAD', '/files')).status).toBe(200);
  } finally {
    for (const form of forms) form.destroy();
    await gateway.stop();
  }
}, 20_000);
