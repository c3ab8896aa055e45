import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { encodeCursor, parseCursor } from '../../src/common/domain/list-cursor.ts';
import { S3Gateway } from '../support/s3-gateway.ts';

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
});

afterEach(() => gateway.stop());

test.each([
  ['name', ''],
  ['name', '\0'],
  ['prefix', '\0bucket/'],
] as const)('a forged cursor (%s %j) does not disclose internal keys, which start with NUL', async (kind, text) => {
  await gateway.send('PUT', '/files');
  for (const key of ['a', 'b']) await gateway.send('PUT', `/files/${key}`, { body: 'x' });
  const { id, secret } = await gateway.addUser('lister', [{ resource: '', permissions: ['list'] }]);
  const target = `/v1/objects?limit=1&cursor=${encodeCursor({ kind, text })}`;
  const page = (await (await gateway.sendWithToken('GET', target, { key: `${id}:${secret}` })).json()) as {
    cursor: string;
  };
  expect(parseCursor(page.cursor)?.text).toBe('files/a');
});
