/** Generates policies for MinIO, and the requests that show what they allow. No request changes another's outcome. */
import type { Fields, Request } from '../clients/differential/endpoint.ts';
import { SeededRandom, toXml } from '../clients/differential/seeded-workload.ts';

export const TAGGED = { 'x-amz-tagging': 'k=v' };
const toTagging = (value: string): string =>
  toXml('Tagging', toXml('TagSet', toXml('Tag', toXml('Key', 'k') + toXml('Value', value))));
const MISSING_VERSION = '11111111-1111-4111-8111-111111111111';

/** In each folder, "plain" and "tagged" are only read, "label" is only tagged, and "out" is written and deleted. */
export const OBJECT_NAMES = ['plain', 'tagged', 'label', 'out'];
export const listFolders = (user: string): readonly string[] => ['', 'dir/', `${user}/`];

const toActions = (names: string): readonly string[] => names.split(' ').map((name) => `s3:${name}`);
const OBJECT_ACTIONS = toActions(
  'GetObject GetObject PutObject PutObject DeleteObject DeleteObject GetObjectVersion DeleteObjectVersion ' +
    'GetObjectTagging PutObjectTagging GetObjectVersionTagging PutObjectVersionTagging AbortMultipartUpload ' +
    'ListMultipartUploadParts * * Get* *Object *Version* PutObject*',
);
const BUCKET_ACTIONS = toActions(
  'ListBucket ListBucket ListBucketVersions ListBucketMultipartUploads GetBucketLocation GetBucketPolicy ' +
    'PutBucketPolicy PutBucketTagging PutBucketVersioning GetLifecycleConfiguration * * List* GetBucket*',
);
const OBJECT_PATHS = [
  '/*',
  '/*',
  '/*',
  '*',
  '/dir/*',
  '/*/?ut',
  '/plain',
  '/*ed',
  '/${aws:username}/*',
  '/${aws:userid}/*',
];
const CONDITIONS = [
  { StringEquals: { 'aws:Referer': 'https://app.example/' } },
  { StringNotLike: { 'aws:Referer': 'https://*.example/*' } },
  { StringEquals: { 'aws:Referer': '' } },
  { StringNotEquals: { 'aws:Referer': '' } },
  { StringLike: { 'aws:Referer': '*' } },
  { Null: { 'aws:Referer': 'true' } },
  { Null: { 'aws:Referer': 'false' } },
  { 'ForAllValues:StringEquals': { 'aws:Referer': 'https://app.example/' } },
  { BinaryEquals: { 'aws:Referer': btoa('https://app.example/') } },
  { IpAddress: { 'aws:SourceIp': '127.0.0.0/8' } },
  { NotIpAddress: { 'aws:SourceIp': '127.0.0.0/8' } },
  { Bool: { 'aws:SecureTransport': 'false' } },
  { StringLike: { 'aws:userid': 'user-?' } },
  { StringNotEquals: { 'aws:username': '' } },
  { StringEquals: { 'aws:principaltype': 'Anonymous' } },
  { StringNotEquals: { 's3:authType': 'REST-HEADER' } },
  { DateGreaterThan: { 'aws:CurrentTime': '2020-01-01T00:00:00Z' } },
];
/** MinIO accepts these only with certain actions. */
const ACTION_CONDITIONS = [
  ['s3:ListBucket', { StringLike: { 's3:prefix': ['dir/*', '${aws:username}/*'] } }],
  ['s3:ListBucket', { StringNotEquals: { 's3:prefix': 'dir/' } }],
  ['s3:ListBucket', { NumericNotEquals: { 's3:max-keys': '500' } }],
  ['s3:GetObject', { StringEquals: { 's3:ExistingObjectTag/k': 'v' } }],
  ['s3:GetObject', { StringEquals: { 's3:versionid': '' } }],
  ['s3:DeleteObject', { StringNotEquals: { 's3:versionid': '' } }],
  ['s3:PutObject', { StringEquals: { 's3:RequestObjectTag/k': 'v' } }],
  ['s3:PutObject', { 'ForAnyValue:StringNotEquals': { 's3:RequestObjectTagKeys': 'k' } }],
  ['s3:PutObject', { 'ForAllValues:StringNotEquals': { 's3:RequestObjectTagKeys': 'other' } }],
  ['s3:PutObject', { Null: { 's3:x-amz-copy-source': 'false' } }],
] as const;

export class PolicyGenerator extends SeededRandom {
  /** MinIO may reject the result. Most policies allow much, so that their restrictions show. */
  generatePolicy(bucket: string, kind: 'identity' | 'bucket'): string {
    const arn = `arn:aws:s3:::${bucket}`;
    const everything = { Effect: 'Allow', Action: ['s3:*'], Resource: [arn, `${arn}/*`] };
    const isBroad = this.randomInt(2) === 0;
    const statements = Array.from({ length: 2 + this.randomInt(2) }, (_, i) =>
      this.#generateStatement(arn, isBroad || (i > 0 && this.randomInt(3) === 0) ? 'Deny' : 'Allow'),
    );
    const Statement = [...(isBroad ? [everything] : []), ...statements].map((statement, i) => {
      const Principal = i > 0 && this.randomInt(8) === 0 ? { AWS: ['arn:aws:iam:::user/outsider'] } : '*';
      return { ...statement, ...(kind === 'bucket' && { Principal }) };
    });
    return JSON.stringify({ Version: '2012-10-17', Statement });
  }

  #generateStatement(arn: string, Effect: string): object {
    const special = this.randomInt(5) === 0 ? this.pick(ACTION_CONDITIONS) : null;
    const isOnBucket = special === null ? this.randomInt(3) === 0 : special[0] === 's3:ListBucket';
    const actions = special === null ? this.pickSome(isOnBucket ? BUCKET_ACTIONS : OBJECT_ACTIONS, 3) : [special[0]];
    const suffixPattern = `arn:aws:s3:::*${arn.slice(-4)}`;
    const paths = (isOnBucket ? ['', '', '/*'] : OBJECT_PATHS).map((path) => arn + path);
    const resources = this.pickSome([...paths, ...paths, ...(isOnBucket ? [suffixPattern] : [])], 2);
    const Condition = special?.[1] ?? (this.randomInt(3) === 0 ? this.pick<object>(CONDITIONS) : undefined);
    return {
      Effect,
      [special === null && this.randomInt(7) === 0 ? 'NotAction' : 'Action']: actions,
      [this.randomInt(7) === 0 ? 'NotResource' : 'Resource']: resources,
      Condition,
    };
  }

  /** @param versionIds - Of the current version of each key. */
  generateRequest(bucket: string, user: string, versionIds: ReadonlyMap<string, string>): Request {
    const folder = this.pick(listFolders(user));
    const [key, label, out] = [folder + this.pick(['plain', 'tagged']), `${folder}label`, `${folder}out`];
    const pickVersion = (name: string): Fields => this.pickOptional(2, { versionId: versionIds.get(name) ?? '' });
    const source = this.pick(listFolders(user)) + this.pick(['plain', 'tagged']);
    const sourceVersion = this.pick(['', `?versionId=${versionIds.get(source) ?? ''}`]);
    const copy = { 'x-amz-copy-source': `/${bucket}/${source}${sourceVersion}` };
    const listing = {
      ...this.pickOptional(2, { prefix: folder || 'p' }),
      ...this.pickOptional(3, { 'max-keys': '400' }),
    };
    const tags = this.pickOptional(3, TAGGED);
    const onBucket = (operation: string, method: string, name: string, body = ''): Request => ({
      ...{ operation, method, body },
      query: { [name]: '' },
    });
    const request = this.pick<Request>([
      { operation: 'GetObject', method: 'GET', key, query: pickVersion(key) },
      { operation: 'GetObject', method: 'GET', key, query: pickVersion(key) },
      { operation: 'HeadObject', method: 'HEAD', key, query: pickVersion(key) },
      { operation: 'PutObject', method: 'PUT', key: out, body: 'data', headers: tags },
      { operation: 'CopyObject', method: 'PUT', key: out, headers: copy },
      { operation: 'DeleteObject', method: 'DELETE', key: out },
      { operation: 'DeleteObject', method: 'DELETE', key: out, query: { versionId: MISSING_VERSION } },
      { operation: 'GetObjectTagging', method: 'GET', key, query: { tagging: '', ...pickVersion(key) } },
      {
        operation: 'PutObjectTagging',
        method: 'PUT',
        key: label,
        query: { tagging: '', ...pickVersion(label) },
        body: toTagging('v'),
      },
      { operation: 'CreateMultipartUpload', method: 'POST', key: out, query: { uploads: '' }, headers: tags },
      this.pick<Request>([
        {
          operation: 'UploadPart',
          method: 'PUT',
          key: out,
          query: { uploadId: 'missing', partNumber: '1' },
          body: 'a',
        },
        { operation: 'ListParts', method: 'GET', key: out, query: { uploadId: 'missing' } },
        { operation: 'AbortMultipartUpload', method: 'DELETE', key: out, query: { uploadId: 'missing' } },
        onBucket('ListMultipartUploads', 'GET', 'uploads'),
      ]),
      { operation: 'ListObjectsV2', method: 'GET', query: { 'list-type': '2', ...listing } },
      { operation: 'ListObjectVersions', method: 'GET', query: { versions: '', ...listing } },
      this.pick([
        { operation: 'HeadBucket', method: 'HEAD' },
        onBucket('GetBucketLocation', 'GET', 'location'),
        onBucket('GetBucketPolicy', 'GET', 'policy'),
        onBucket('GetBucketAcl', 'GET', 'acl'),
        onBucket('GetBucketLifecycleConfiguration', 'GET', 'lifecycle'),
      ]),
      this.pick([
        // Both servers authorize before they reject this body.
        onBucket('PutBucketPolicy', 'PUT', 'policy', '{'),
        onBucket('PutBucketTagging', 'PUT', 'tagging', toTagging('v')),
        onBucket('PutBucketVersioning', 'PUT', 'versioning', VERSIONING),
      ]),
    ]);
    return {
      ...request,
      headers: { ...request.headers, ...this.pickOptional(2, { referer: 'https://app.example/' }) },
    };
  }
}

export const VERSIONING = toXml('VersioningConfiguration', toXml('Status', 'Enabled'));
