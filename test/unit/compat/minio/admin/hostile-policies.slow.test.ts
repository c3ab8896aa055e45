import aws4 from 'aws4';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { IMPORTED_POLICY_HEADER } from '../../../../../src/common/domain/identity/written-policy.ts';
import { ImportIam } from '../../../../../src/common/operations/identities.ts';
import { NO_PERMISSIONS } from '../../../../../src/compat/minio/admin/accounts.ts';
import { listHostilePolicies } from '../../../../support/hostile-policies.ts';
import { scaled } from '../../../../support/long-run.ts';
import { ROOT_KEY, S3Gateway } from '../../../../support/s3-gateway.ts';
import { cipher, createZip, startAdminApi, type AdminFixture } from './admin-fixture.ts';

/** Quadratic work takes over ten seconds for some of these policies. The margin allows for a slow machine. */
const CPU_MS_MAX = 6000;
/** The short form sends each route a different part of the variants of every shape. */
const VARIANT_STEP = scaled(8, 1);
const POLICY_BYTES = 20_000;
const SESSION_POLICY_BYTES = 2048;
const EXPORT_FILES = ['users', 'groups', 'svcaccts', 'user_mappings', 'group_mappings'];
const HEADERS = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };

let api: AdminFixture;
let gateway: S3Gateway;

beforeAll(async () => {
  [api, gateway] = await Promise.all([startAdminApi(), S3Gateway.start(undefined, undefined, undefined, true)]);
  for (const server of [gateway, api.gateway]) await server.send('PUT', '/photos');
  await api.identities.saveUser({ name: 'anna', ...NO_PERMISSIONS }, 'create');
  await api.call('PUT add-service-account', {
    body: { targetUser: 'anna', accessKey: 'robot', secretKey: 'secret-key' },
  });
});
afterAll(() => Promise.all([api.stop(), gateway.stop()]));

async function sendKeyPolicy(line: string, fields: string): Promise<{ status: number }> {
  return await api.call(line, { body: await cipher.encrypt(ROOT_KEY.secret, Buffer.from(`{${fields}}`)) });
}

function assumeRole(Policy: string): Promise<Response> {
  const body = new URLSearchParams({ Action: 'AssumeRole', Version: '2011-06-15', Policy }).toString();
  const credentials = { accessKeyId: ROOT_KEY.id, secretAccessKey: ROOT_KEY.secret };
  const { headers } = aws4.sign({ service: 'sts', host: gateway.host, path: '/', body }, credentials);
  return fetch(`http://${gateway.host}/`, { method: 'POST', headers: headers as Record<string, string>, body });
}

function importPolicy(text: string): Promise<Response> {
  const files = { ...Object.fromEntries(EXPORT_FILES.map((name) => [name, '{}'])), policies: `{"hostile":${text}}` };
  const zip = createZip(Object.entries(files).map(([name, json]) => [`iam-assets/${name}.json`, json]));
  const body = JSON.stringify({ zip: zip.toString('base64'), dryRun: true, offset: 0 });
  return fetch(`http://${api.host}${ImportIam.path}`, { method: 'POST', headers: HEADERS, body });
}

const ROUTES: [route: string, send: (text: string) => Promise<{ status: number }>][] = [
  ['add-canned-policy', (text) => api.call('PUT add-canned-policy?name=own', { body: Buffer.from(text) })],
  ['add-service-account', (text) => sendKeyPolicy('PUT add-service-account', `"policy":${text}`)],
  [
    'update-service-account',
    (text) => sendKeyPolicy('POST update-service-account?accessKey=robot', `"newPolicy":${text}`),
  ],
  ['PutBucketPolicy', (body) => gateway.send('PUT', '/photos?policy', { body })],
  ["PutBucketPolicy with AWS's semantics", (body) => api.gateway.send('PUT', '/photos?policy', { body })],
  [
    'PutBucketPolicy of an import',
    (body) => gateway.send('PUT', '/photos?policy', { body, headers: { [IMPORTED_POLICY_HEADER]: 'true' } }),
  ],
  ['AssumeRole', assumeRole],
  ['ImportIam', importPolicy],
];

test.each(ROUTES)('%s accepts or rejects each hostile policy promptly', async (route, send) => {
  const bytes = route === 'AssumeRole' ? SESSION_POLICY_BYTES : POLICY_BYTES;
  const offset = ROUTES.findIndex(([name]) => name === route);
  // Shifting by the shape gives each route every kind of variant.
  const isSent = (i: number): boolean => (i + Math.floor(i / 8) + offset) % VARIANT_STEP === 0;
  const results = [];
  for (const [title, text] of listHostilePolicies('photos', bytes).filter((_, i) => isSent(i))) {
    const start = process.cpuUsage();
    const { status } = await send(text);
    results.push({ title, status, cpuMs: process.cpuUsage(start).user / 1000 });
  }
  expect(results.filter(({ status, cpuMs }) => status >= 500 || cpuMs > CPU_MS_MAX)).toEqual([]);
  expect(results.some(({ status }) => status < 300)).toBe(true);
});
