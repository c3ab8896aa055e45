/** Memory limits for request bodies that are fully buffered. */
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { expect, test } from '@jest/globals';
import { S3Gateway } from '../support/s3-gateway.ts';

const BODY = `<Delete><Object><Key>a</Key></Object></Delete>`.padEnd(4_000_000);

test('each user can buffer at most 32 MiB of XML bodies, independently of other users', async () => {
  const gateway = await S3Gateway.start();
  const credential = await gateway.addUser('anna');
  await gateway.send('PUT', '/files');
  const headers = { authorization: `Bearer ${credential.id}:${credential.secret}`, 'content-length': BODY.length };
  const pendingRequests = Array.from({ length: 9 }, () =>
    request(`http://${gateway.host}/files?delete`, { method: 'POST', headers, agent: false }),
  );
  try {
    const statuses = pendingRequests.map(
      (pendingRequest) =>
        new Promise<number | undefined>((resolve) => {
          pendingRequest
            .on('error', () => resolve(undefined))
            .on('response', (response) => resolve(response.resume().statusCode));
          pendingRequest.write(BODY.slice(0, -1));
        }),
    );
    expect(await Promise.race(statuses)).toBe(503);
    expect((await gateway.send('POST', '/files?delete', { body: BODY })).status).toBe(200);
    for (const pendingRequest of pendingRequests) pendingRequest.end(' ');
    await Promise.all(statuses);
    expect((await gateway.send('POST', '/files?delete', { credential, body: BODY })).status).toBe(200);
  } finally {
    for (const pendingRequest of pendingRequests) pendingRequest.destroy();
    await gateway.stop();
  }
}, 20_000);

test('DeleteObjects responses count against the limit until the client has read them', async () => {
  const gateway = await S3Gateway.start();
  const credential = await gateway.addUser('anna');
  await gateway.send('PUT', '/files');
  // The response echoes the key, and each escaped quote takes six bytes.
  const body = `<Delete><Object><Key>${'"'.repeat(3_000_000)}</Key></Object></Delete>`;
  const headers = { authorization: `Bearer ${credential.id}:${credential.secret}` };
  const pendingRequest = request(`http://${gateway.host}/files?delete`, { method: 'POST', headers, agent: false });
  try {
    const [unreadResponse] = (await once(pendingRequest.end(body), 'response')) as [IncomingMessage];
    expect((await gateway.send('POST', '/files?delete', { credential, body })).status).toBe(503);
    await once(unreadResponse.resume(), 'end');
    expect((await gateway.send('POST', '/files?delete', { credential, body })).status).toBe(200);
  } finally {
    pendingRequest.destroy();
    await gateway.stop();
  }
}, 20_000);
