/**
 * Release 0.3.0 wrote collections-v1.json, with all IVs zero. Never regenerate it: a failure means that existing
 * records or configuration files have become unreadable, or that older nodes cannot read new records.
 */
import { readFileSync } from 'node:fs';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { ConfigImportJson } from '../../../src/common/domain/http/configuration-types.ts';
import { SYSTEM_PREFIX } from '../../../src/common/domain/registers/partition.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

const { records, configFile } = JSON.parse(readFileSync(new URL('collections-v1.json', import.meta.url), 'utf8')) as {
  records: Record<string, string>;
  configFile: object;
};
const DOCUMENT = '{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"s3:*","Resource":"*"}]}';
const HOOK = { name: 'hook', endpoint: 'https://hook.example/a', authToken: 'token', ca: null };

let gateway: S3Gateway;

beforeEach(async () => {
  const body = Buffer.from('<ListAllMyBucketsResult/>');
  gateway = await S3Gateway.start({ send: () => Promise.resolve({ status: 200, headers: new Map(), body }) });
  await load('keyring');
  jest.spyOn(NodeRandom.prototype, 'hex').mockImplementation((byteCount) => '00'.repeat(byteCount));
});

afterEach(async () => {
  jest.restoreAllMocks();
  await gateway.stop();
});

async function load(name: string, text = records[name] ?? ''): Promise<void> {
  await new Documents(gateway.registers).write(SYSTEM_PREFIX + name, JSON.parse(text), { kind: 'none' });
}

function readStored(name: string): string | undefined {
  return gateway.registers.entries.get(SYSTEM_PREFIX + name)?.body.toString();
}

async function importFile(): Promise<string[]> {
  const request = { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}`, body: JSON.stringify({ file: configFile }) };
  const response = await gateway.sendWithToken('POST', '/v1/config/import', request);
  const { entries } = (await response.json()) as ConfigImportJson;
  return entries.map(({ outcome, kind, name }) => `${outcome} ${kind} ${name}`);
}

test('writes the same bytes as release 0.3.0', async () => {
  const { identities, notifications, replication } = gateway;
  await identities.policies.save({ name: 'deny', document: DOCUMENT, managedBy: 'declaration' });
  await identities.groups.save({ name: 'staff', policies: ['deny'] });
  await identities.groups.save({ name: 'gone' });
  await identities.groups.delete('gone');
  await notifications.targets.add(HOOK, false);
  await notifications.targets.add({ name: 'open', endpoint: 'http://open.example', authToken: null, ca: null }, false);
  const connection = { endpoint: 'https://s3.example', region: 'us-east-1', key: { id: 'id', secret: 'secret' } };
  await replication.targets.add('offsite', connection, false);
  expect(Object.fromEntries(Object.keys(records).map((name) => [name, readStored(name)]))).toEqual(records);
});

test('reads the records of release 0.3.0, and finds them equal to those in its configuration file', async () => {
  for (const name of Object.keys(records)) await load(name);
  expect(await gateway.notifications.targets.find('hook')).toEqual(HOOK);
  expect(await gateway.identities.groups.isRevoked('gone')).toBe(true);
  expect(await importFile()).toEqual(
    expect.arrayContaining(
      ['policy deny', 'group staff', 'target offsite', 'webhook hook', 'webhook open'].map((id) => `unchanged ${id}`),
    ),
  );
});

test('imports a configuration file of release 0.3.0', async () => {
  await importFile();
  for (const [name, text] of Object.entries(records))
    expect([name, JSON.parse(readStored(name) ?? 'null')]).toEqual([name, JSON.parse(text)]);
});

test('the token of a webhook whose stored endpoint was edited does not decrypt', async () => {
  await load('webhook/hook', records['webhook/hook']?.replace('hook.example', 'evil.example'));
  await expect(gateway.notifications.targets.find('hook')).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DAMAGED' });
});
