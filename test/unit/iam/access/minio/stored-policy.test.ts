import { expect, test } from '@jest/globals';
import { translateWrite, type StoredPolicy } from '../../../../../src/iam/access/minio/stored-policy.ts';
import { ON_IMPORT, ON_SERVER } from '../../../../../src/iam/access/minio/translation.ts';

const PUBLIC = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::photos/*' };
/** Has no effect in MinIO, so an import drops it. */
const FOR_USER = { ...PUBLIC, Principal: { AWS: ['eve'] }, Action: 's3:DeleteObject' };
const when = (operator: string, key: string, value: unknown): object[] => [
  { ...PUBLIC, Condition: { [operator]: { [key]: value } } },
];
const from = (range: string): object[] => when('IpAddress', 'aws:SourceIp', range);
const until = (time: string): object[] => when('DateLessThan', 'aws:CurrentTime', time);
const withSids = (...sids: string[]): object[] => sids.map((Sid) => ({ ...PUBLIC, Sid }));

/** Imports the statements as MinIO has stored them, and then writes them as an init script has them. */
function keepsImport(stored: object[], written: object[], header = {}): boolean {
  const toText = (statements: object[], rest = {}): string =>
    JSON.stringify({ Version: '2012-10-17', ...rest, Statement: [FOR_USER, ...statements] });
  const imported = translateWrite(toText(stored), null, { ...ON_IMPORT, bucket: 'photos' }) as StoredPolicy;
  const result = translateWrite(toText(written, header), imported, { ...ON_SERVER, bucket: 'photos' }) as StoredPolicy;
  expect(result.document).toEqual(expect.any(String));
  return result.document === imported.document;
}

test.each([
  ['an address', from('10.0.0.1/32'), from('10.0.0.1')],
  ['a range with host bits', from('10.0.0.0/8'), from('10.1.2.3/8')],
  ['an IPv6 range', from('2001:db8::/64'), from('2001:DB8:0:0::1/64')],
  ['a time', until('2040-01-01T00:00:00Z'), until('2040-01-01T00:00:00.000Z')],
  ['a number', when('NumericLessThan', 'aws:EpochTime', [7]), when('NumericLessThan', 'aws:EpochTime', '07')],
  ['a truth value', when('Null', 'aws:SourceIp', [false]), when('Null', 'aws:SourceIp', 'False')],
  ['a repeated statement', withSids('a'), withSids('a', 'b')],
])('writing a policy again keeps its import, although MinIO has respelled %s', (_name, stored, written) => {
  expect(keepsImport(stored, written, { Id: 'name' })).toBe(true);
});

test.each([
  ['a narrower range', from('10.0.0.0/8'), from('10.0.0.0/9')],
  ['another range', from('10.0.0.0/9'), from('10.128.0.0/9')],
  ['another IPv6 range', from('2001:db8::/64'), from('2001:db8:0:1::/64')],
  ['another principal', [PUBLIC], [{ ...PUBLIC, Principal: { AWS: ['eve'] } }]],
  ['another time', until('2040-01-01T00:00:00Z'), until('2040-01-01T00:00:01Z')],
  ['another text', when('StringEquals', 'aws:Referer', '7'), when('StringEquals', 'aws:Referer', '07')],
])('a policy with %s replaces the import', (_name, stored, written) => {
  expect(keepsImport(stored, written)).toBe(false);
});

test('the same holds for the principal of an identity policy, which MinIO does not store', () => {
  const toText = (statement: object): string => JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
  const imported = translateWrite(toText({ ...PUBLIC, Principal: undefined }), null, ON_IMPORT) as StoredPolicy;
  expect(translateWrite(toText(PUBLIC), imported)).toMatchObject({ document: imported.document });
});
