/** Under the profile `minio`, a copy source names the object that it names in MinIO RELEASE.2025-01-20. */
import { afterAll, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import type { S3Profile } from '../../../src/common/domain/cluster/s3-profile.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { resolveS3Defaults } from '../../../src/model/buckets/s3-defaults.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

const KEYS = ['a', 'a b', 'a+b', 'a?b', '50% off', '1+1%20=%', 'a#%', 'a\t%20b', '5%?versionId=null', 'é+'];

let gateway: S3Gateway;
let profile: S3Profile = 'minio';
let oldVersionId: string;
const auditLines: string[] = [];

beforeAll(async () => {
  gateway = await S3Gateway.start(undefined, undefined, (line) => auditLines.push(line));
  const input = { corsOrigins: null, staleUploadMs: null, dayMs: 86_400_000, requiresAuthentication: true };
  jest.spyOn(gateway.store, 'getS3Defaults').mockImplementation(() => resolveS3Defaults(profile, input));
  await gateway.send('PUT', '/files', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  oldVersionId = String((await gateway.send('PUT', '/files/a%2Bb', { body: 'old' })).headers['x-amz-version-id']);
  for (const key of KEYS) await gateway.send('PUT', `/files/${encodeURIComponent(key)}`, { body: key });
});
beforeEach(() => void (profile = 'minio'));
afterAll(() => gateway.stop());

/** Returns the content of the copy, or the error code. */
async function copy(source: string, { id, secret }: Credential = ROOT_KEY, query = ''): Promise<string> {
  const headers = { 'x-amz-copy-source': Buffer.from(source).toString('latin1') };
  const response = await gateway.sendWithToken('PUT', `/files/copy${query}`, { key: `${id}:${secret}`, headers });
  return /<Code>(\w+)/.exec(await response.text())?.[1] ?? (await gateway.send('GET', '/files/copy')).text;
}

test.each([
  ['files/a+b', 'a+b'],
  ['/files/a%2Bb', 'a+b'],
  ['files/a b', 'a b'],
  ['files/a%20b', 'a b'],
  ['files/é+', 'é+'],
  ['files/%C3%A9+', 'é+'],
  ['files/a%3Fb', 'a?b'],
  ['files/a?b', 'a'],
  ['files/a?b=%', 'a'],
  ['files/a#b', 'a'],
  ['http://host:9000/files/a+b', 'a+b'],
  // These are no URLs, so nothing in them is decoded or removed.
  ['files/50% off', '50% off'],
  ['files/1+1%20=%', '1+1%20=%'],
  ['files/a#%', 'a#%'],
  ['files/a\t%20b', 'a\t%20b'],
  ['files/5%?versionId=null', '5%?versionId=null'],
  ['files/a+b?versionId=ID', 'old'],
  ['files/a+b?x=1&versionId=ID#y', 'old'],
  ['files/a+b?versionId=', 'a+b'],
  ['files/a+b#?versionId=ID', 'a+b'],
  ['files/a%ff', 'InvalidURI'],
  ['///files/a', 'InvalidArgument'],
])('%j copies %j', async (source, expected) => {
  expect(await copy(source.replace('ID', oldVersionId))).toBe(expected);
});

test('UploadPartCopy reads the source in the same way', async () => {
  const id = /<UploadId>(.*?)</.exec((await gateway.send('POST', '/files/copy?uploads')).text)?.[1];
  await copy('files/50% off', ROOT_KEY, `?partNumber=1&uploadId=${id}`);
  expect((await gateway.send('GET', `/files/copy?uploadId=${id}`)).text).toContain('<Size>7</Size>');
});

test('the profile aws decodes a plus sign, and rejects an invalid escape', async () => {
  profile = 'aws';
  expect([await copy('files/a+b'), await copy('files/50% off')]).toEqual(['a b', 'InvalidURI']);
});

test.each([
  { Action: 's3:GetObject', Resource: ['arn:aws:s3:::files/a+b', 'arn:aws:s3:::files/a'] },
  {
    Action: 's3:PutObject',
    Resource: 'arn:aws:s3:::files/*',
    Condition: { StringEquals: { 's3:x-amz-copy-source': ['files/a+b', 'files/a'] } },
  },
])('a Deny on $Action and the audit log see the name that is copied', async (statement) => {
  const grants = [{ resource: 'files', permissions: ['read', 'write'] }] as const;
  const user = await gateway.addUser(statement.Action.slice(3).toLowerCase(), grants);
  const body = JSON.stringify({ Version: '2012-10-17', Statement: [{ Effect: 'Deny', Principal: '*', ...statement }] });
  await gateway.send('PUT', '/files?policy', { body });
  auditLines.length = 0;
  const results = [await copy('files/a+b', user), await copy('files/a?b', user), await copy('files/a b', user)];
  await gateway.send('DELETE', '/files?policy');
  expect(results).toEqual(['AccessDenied', 'AccessDenied', 'a b']);
  expect(auditLines.flatMap((line) => /"sourceKey":"(.*?)"/.exec(line)?.[1] ?? [])).toEqual(['a+b', 'a', 'a b']);
});
