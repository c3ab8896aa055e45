/** Lost records through the gateway: each one is named, and fails nothing else. */
import { hash } from 'node:crypto';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { SYSTEM_PREFIX } from '../../../src/common/domain/registers/partition.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
});
afterEach(() => gateway.stop());

test.each([
  ['webhooks', ['webhook/a']],
  ['targets', ['target/a']],
  ['keys?user=anna', ['key/a', 'user-key/anna/a/0']],
])('GET /v1/%s names a lost record', async (route, records) => {
  const documents = new Documents(gateway.registers);
  for (const record of records) {
    await documents.write(SYSTEM_PREFIX + record, {}, { kind: 'none' });
    gateway.registers.loseRecord(SYSTEM_PREFIX + record);
  }
  const response = await gateway.sendWithToken('GET', `/v1/${route}`, { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}` });
  expect(await response.json()).toMatchObject({ lost: ['a'] });
});

test.each([
  [false, []],
  [true, ['b DataLost']],
])('DeleteObjects continues past a lost record (versioned: %s)', async (isVersioned, errors) => {
  await gateway.send('PUT', '/photos', { headers: { 'x-amz-bucket-object-lock-enabled': String(isVersioned) } });
  const keys = ['a', 'b', 'c'];
  for (const key of keys) await gateway.send('PUT', `/photos/${key}`, { body: key });
  gateway.registers.loseRecord('photos/b');
  const body = `<Delete>${keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('')}</Delete>`;
  const headers = { 'content-md5': hash('md5', body, 'base64') };
  const { text } = await gateway.send('POST', '/photos?delete', { body, headers });
  expect([...text.matchAll(/<Key>(\w)<\/Key><Code>(\w+)/g)].map(([, key, code]) => `${key} ${code}`)).toEqual(errors);
  const reads = await Promise.all(keys.map((key) => gateway.send('GET', `/photos/${key}`)));
  expect(reads.map(({ code }) => code)).toEqual(['NoSuchKey', isVersioned ? 'DataLost' : 'NoSuchKey', 'NoSuchKey']);
});
