/** Memory limits for request bodies that are buffered whole. */
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { expect, test } from '@jest/globals';
import { S3Gateway } from '../support/s3-gateway.ts';

const BODY = `<Delete><Object><Key>a</Key></Object></Delete>`.padEnd(4_000_000);

test('a user cannot buffer more than 32 MiB of documents, and does not use up the limit of others', async () => {
  const gateway = await S3Gateway.start();
  const credential = await gateway.addUser('anna');
  await gateway.send('PUT', '/files');
  const headers = { authorization: `Bearer ${credential.id}:${credential.secret}`, 'content-length': BODY.length };
  const held = Array.from({ length: 9 }, () =>
    request(`http://${gateway.host}/files?delete`, { method: 'POST', headers, agent: false }),
  );
  try {
    const statuses = held.map(
      (one) =>
        new Promise<number | undefined>((resolve) => {
          one.on('error', () => resolve(undefined)).on('response', (response) => resolve(response.resume().statusCode));
          one.write(BODY.slice(0, -1));
        }),
    );
    expect(await Promise.race(statuses)).toBe(503);
    expect((await gateway.send('POST', '/files?delete', { body: BODY })).status).toBe(200);
    for (const one of held) one.end(' ');
    await Promise.all(statuses);
    expect((await gateway.send('POST', '/files?delete', { credential, body: BODY })).status).toBe(200);
  } finally {
    for (const one of held) one.destroy();
    await gateway.stop();
  }
}, 20_000);

test('DeleteObjects responses count against the limit until the client has read them', async () => {
  const gateway = await S3Gateway.start();
  const credential = await gateway.addUser('anna');
  await gateway.send('PUT', '/files');
  // The response repeats the key, with six bytes for each quote.
  const body = `<Delete><Object><Key>${'"'.repeat(3_000_000)}</Key></Object></Delete>`;
  const headers = { authorization: `Bearer ${credential.id}:${credential.secret}` };
  const held = request(`http://${gateway.host}/files?delete`, { method: 'POST', headers, agent: false });
  try {
    const [unread] = (await once(held.end(body), 'response')) as [IncomingMessage];
    expect((await gateway.send('POST', '/files?delete', { credential, body })).status).toBe(503);
    await once(unread.resume(), 'end');
    expect((await gateway.send('POST', '/files?delete', { credential, body })).status).toBe(200);
  } finally {
    held.destroy();
    await gateway.stop();
  }
}, 20_000);
