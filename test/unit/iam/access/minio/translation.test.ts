/** test/e2e/minio-volume/policies.release.ts checks the same rules against a real MinIO. */
import { describe, expect, test } from '@jest/globals';
import type { Action } from '../../../../../src/iam/access/actions.ts';
import { deniesService, parseStoredIdentityPolicy } from '../../../../../src/iam/access/identity-policy.ts';
import { evaluateAsMinio } from '../../../../../src/iam/access/minio/evaluation.ts';
import {
  ON_IMPORT,
  ON_SERVER,
  translatePolicy,
  type TranslationOptions,
} from '../../../../../src/iam/access/minio/translation.ts';
import type { Policy } from '../../../../../src/iam/access/policy-parser.ts';
import { evaluatePolicy, parseStoredPolicy, type PolicyRequest } from '../../../../../src/iam/access/policy.ts';
import { ANONYMOUS, createAdminUser, type Principal } from '../../../../../src/iam/access/principal.ts';

const ARN = 'arn:aws:s3:::';
const on = (Effect: string, resource: string): object => ({ Effect, Action: 's3:*', Resource: ARN + resource });
const ALLOW_ALL = on('Allow', '*');
const BUCKET_IMPORT = { ...ON_IMPORT, bucket: 'photos' };
const BUCKET_SERVER = { ...ON_SERVER, bucket: 'photos' };
const toText = (...Statement: readonly object[]): string => JSON.stringify({ Version: '2012-10-17', Statement });
const createStatement = (Effect: string, Action: unknown, rest = {}): object => ({
  ...{ Effect, Principal: '*', Action, Resource: `${ARN}photos/*` },
  ...rest,
});
const allow = (actions: unknown, rest = {}): object => createStatement('Allow', actions, rest);
const deny = (actions: unknown, rest = {}): object => createStatement('Deny', actions, rest);

interface Probe {
  readonly action?: Action;
  readonly path?: string;
  readonly values?: Readonly<Record<string, readonly string[]>>;
  readonly principal?: Principal;
}

function allows(policy: Policy, request: PolicyRequest): boolean {
  const result = evaluatePolicy(policy, request);
  return (result === 'none' ? evaluateAsMinio(policy, request) : result) === 'allow';
}

/** By default, the caller is anonymous for a bucket policy, and reads photos/a. */
function isAllowed(options: TranslationOptions, statements: readonly object[], probe: Probe = {}): boolean {
  const { document, error } = translatePolicy(toText(...statements), options);
  expect(error).toBeNull();
  if (document === null) return false;
  const { action = 's3:GetObject', path = 'photos/a', values = {} } = probe;
  const { principal = options.bucket === undefined ? createAdminUser('anna') : ANONYMOUS } = probe;
  const policy =
    options.bucket === undefined ? parseStoredIdentityPolicy(document) : parseStoredPolicy(document, 'photos');
  const [bucket = '', key = null] = path.split('/');
  const conditionValues = (name: string): readonly string[] => values[name] ?? [];
  return allows(policy, { principal, action, bucket, key, conditionValues });
}

const PATHS = ['/photos', '/photos/a', '/other', '/other/photos'];

function listAllowed(options: TranslationOptions, ...statements: readonly object[]): string[] {
  const getAction = (path: string): Action => (path.includes('/', 1) ? 's3:GetObject' : 's3:ListBucket');
  return PATHS.filter((path) => isAllowed(options, statements, { action: getAction(path), path: path.slice(1) }));
}

test.each([
  ['photos/*', ['/photos', '/photos/a']],
  ['photos/**', ['/photos', '/photos/a']],
  ['*tos/*', ['/photos', '/photos/a']],
  ['photos/', ['/photos']],
  ['photos?', ['/photos']],
  ['photos/?*', ['/photos/a']],
  ['photos/a*', ['/photos/a']],
])('an Allow or Deny on %s covers %j', (resource, covered) => {
  for (const options of [ON_IMPORT, ON_SERVER]) {
    expect(listAllowed(options, on('Allow', resource))).toEqual(covered);
    expect(listAllowed(options, ALLOW_ALL, on('Deny', resource))).toEqual(PATHS.filter((it) => !covered.includes(it)));
  }
});

test('an imported Allow of a pattern that matches only the name of a bucket does not cover it', () => {
  expect(listAllowed(ON_IMPORT, on('Allow', '*tos'))).toEqual(['/other/photos']);
  const statement = { Effect: 'Deny', Action: 's3:*', NotResource: `${ARN}*tos` };
  expect(listAllowed(ON_SERVER, ALLOW_ALL, statement)).toEqual(['/other/photos']);
});

test.each([
  ['Allow', 'photos/*', ['/other', '/other/photos']],
  ['Deny', 'photos/*', ['/photos', '/photos/a']],
  // These allow less than MinIO does.
  ['Allow', '*tos/*', ['/other']],
  ['Deny', '*tos/*', ['/photos/a']],
])('%s with the NotResource %s leaves %j', (Effect, resource, allowed) => {
  const statement = { Effect, Action: 's3:*', NotResource: [ARN + resource] };
  expect(listAllowed(ON_IMPORT, statement, ...(Effect === 'Deny' ? [ALLOW_ALL] : []))).toEqual(allowed);
});

describe("the actions that change a bucket's access or protection, or delete it", () => {
  const PROTECTED = (
    'DeleteBucket DeleteBucketPolicy PutBucketAcl PutBucketCORS PutBucketNotification ' +
    'PutBucketObjectLockConfiguration PutBucketOwnershipControls PutBucketPolicy PutBucketPublicAccessBlock ' +
    'PutBucketQuota PutBucketVersioning PutEncryptionConfiguration PutLifecycleConfiguration ' +
    'PutReplicationConfiguration PutBucketWebsite DeleteBucketWebsite'
  )
    .split(' ')
    .map((name) => `s3:${name}` as Action);
  const OBJECTS = `${ARN}photos/*`;
  const translate = (...statements: object[]): string =>
    translatePolicy(toText(...statements), ON_IMPORT).document ?? '';
  const filterAllowed = (actions: readonly Action[], text: string): readonly Action[] => {
    const request = { principal: createAdminUser('photos'), bucket: 'photos', key: null, conditionValues: () => [] };
    const policy = parseStoredIdentityPolicy(text);
    return actions.filter((action) => allows(policy, { ...request, action }));
  };

  describe.each<[string, object[]]>([
    ['s3:*', [on('Allow', 'photos/*')]],
    ['*', [{ Effect: 'Allow', Action: '*', Resource: OBJECTS }]],
    ['wildcard actions', [{ Effect: 'Allow', Action: ['s3:*Bucket*', 's3:Put*'], Resource: OBJECTS }]],
    ['named actions', [{ Effect: 'Allow', Action: [...PROTECTED, 's3:ListBucket'], Resource: OBJECTS }]],
    ['NotAction', [{ Effect: 'Allow', NotAction: 's3:DeleteObject', Resource: OBJECTS }]],
    ['a wildcard bucket', [on('Allow', '*/*')]],
    ['a variable', [on('Allow', '${aws:username}/*')]],
    ['a Deny of everything else', [ALLOW_ALL, { Effect: 'Deny', Action: 's3:*', NotResource: OBJECTS }]],
  ])('under a policy for its objects with %s', (_title, statements) => {
    const text = translate(...statements);

    test('are not allowed', () => expect(filterAllowed(PROTECTED, text)).toEqual([]));

    test('do not include listing', () => expect(filterAllowed(['s3:ListBucket'], text)).toEqual(['s3:ListBucket']));
  });

  test('do not include creating the bucket and reading its settings', () => {
    const actions: Action[] = ['s3:CreateBucket', 's3:GetBucketLocation', 's3:GetLifecycleConfiguration'];
    expect(filterAllowed(actions, translate(on('Allow', 'photos/*')))).toEqual(actions);
  });

  test('are allowed by a policy that names the bucket', () => {
    const statement = { Effect: 'Allow', Action: 's3:*', Resource: [OBJECTS, `${ARN}photos`] };
    expect(filterAllowed(PROTECTED, translate(statement))).toEqual(PROTECTED);
  });

  test.each(['photos/*', '*tos/*'])('are denied by a Deny of %s', (resource) => {
    expect(filterAllowed(PROTECTED, translate(ALLOW_ALL, on('Deny', resource)))).toEqual([]);
  });

  test('keep the condition of their statement', () => {
    const Condition = { StringEquals: { 'aws:username': 'other' } };
    const text = translate(on('Allow', 'other/*'), { ...on('Allow', 'photos/*'), Condition });
    expect(filterAllowed(['s3:ListBucket'], text)).toEqual([]);
  });
});

describe('on a running server', () => {
  test("a bucket policy's Allow stays as it is", () => {
    const Condition = { Null: { 'aws:Referer': 'false' } };
    const text = JSON.stringify({ Statement: [allow('s3:GetObject', { Condition }), allow('s3:*')] }, null, 2);
    expect(translatePolicy(text, BUCKET_SERVER).document).toBe(text);
  });

  test('a Deny still covers what it covers on AWS', () => {
    const statements = [allow('s3:*'), deny('s3:GetObject', { Condition: { Null: { 'aws:Referer': 'true' } } })];
    expect([isAllowed(BUCKET_SERVER, statements), isAllowed(BUCKET_IMPORT, statements)]).toEqual([false, true]);
  });

  test.each(['{', toText(allow('s3:Unknown')), toText(allow('s3:*')).replace('"Effect"', '"Effect":"Deny","Effect"')])(
    '%s is rejected',
    (text) => expect(translatePolicy(text, ON_SERVER)).toMatchObject({ document: null, error: expect.any(String) }),
  );
});

describe.each([ON_SERVER, ON_IMPORT, BUCKET_SERVER, BUCKET_IMPORT])(
  'a Deny covers what it does in MinIO (%j)',
  (options) => {
    const when = (Condition: object, action = 's3:GetObject'): object => deny(action, { Condition });
    const tagKeys = (...keys: string[]): Probe => ({
      action: 's3:PutObject',
      values: { 's3:RequestObjectTagKeys': keys },
    });

    test.each<[object, Probe]>([
      [deny('s3:GetObject'), { action: 's3:GetObjectVersion' }],
      [deny('s3:GetObjectVersion'), {}],
      [deny('s3:*Object'), { action: 's3:DeleteObjectVersion' }],
      [deny('s3:PutObjectTagging'), { action: 's3:PutObjectVersionTagging' }],
      [deny(undefined, { NotAction: 's3:DeleteObjectVersion' }), { action: 's3:DeleteObjectVersion' }],
      [deny('s3:GetBucketPolicy', { Resource: `${ARN}photos` }), { action: 's3:GetBucketAcl', path: 'photos' }],
      [when({ StringEquals: { 'aws:Referer': '' } }), {}],
      [when({ StringLike: { 'aws:UserAgent': '*' } }), {}],
      [when({ Null: { 'aws:Referer': 'false' } }), {}],
      [when({ 'ForAnyValue:StringNotEquals': { 's3:RequestObjectTagKeys': 'a' } }, 's3:PutObject'), tagKeys()],
      [
        when({ StringEquals: { 's3:ExistingObjectTag/k': 'v' } }, 's3:PutObjectTagging'),
        { action: 's3:PutObjectTagging', values: { 's3:RequestObjectTag/k': ['v'] } },
      ],
    ])('%j', (statement, probe) => {
      const everything = allow('s3:*', { Resource: [`${ARN}photos`, `${ARN}photos/*`] });
      const results = [[everything], [everything, statement]].map((statements) =>
        isAllowed(options, statements, probe),
      );
      expect(results).toEqual([true, false]);
    });
  },
);

test.each([
  [{ Action: '*' }, true],
  [{ NotAction: 's3:GetObject' }, true],
  [{ NotAction: 'admin:*' }, false],
  [{ Action: 's3:*' }, false],
])('a Deny of %j on all buckets takes the admin role: %s', (elements, isDenied) => {
  const { document } = translatePolicy(toText({ Effect: 'Deny', Resource: `${ARN}*`, ...elements }), ON_SERVER);
  expect(deniesService(parseStoredIdentityPolicy(document), 'admin')).toBe(isDenied);
});

test.each([ON_SERVER, ON_IMPORT])('a Deny that dht cannot apply to service accounts is an error (%j)', (options) => {
  const translate = (type: string): unknown =>
    translatePolicy(toText(deny('s3:*', { Condition: { StringEquals: { 'aws:principaltype': type } } })), options)
      .error;
  expect(['AssumedRole', 'User', 'Anonymous'].map(translate)).toEqual([expect.any(String), null, null]);
});

test.each([ON_SERVER, ON_IMPORT])("aws:userid is the user's name, also beside a test of that (%j)", (options) => {
  const principal = { ...createAdminUser('anna'), id: 'anna~1' };
  const check = (username: string, userid: string): boolean => {
    const Condition = { StringEquals: { 'aws:username': username, 'aws:userid': userid } };
    return isAllowed(options, [allow('s3:GetObject', { Condition })], { principal });
  };
  expect([check('anna', 'anna'), check('bert', 'anna'), check('anna', 'bert')]).toEqual([true, false, false]);
});

describe('an import', () => {
  const version = { action: 's3:GetObjectVersion', values: { 's3:VersionId': ['1'] } } as const;
  const when = (Condition: object): object[] => [allow('s3:GetObject', { Condition })];

  test.each<[string, object[], Probe, boolean]>([
    ['only a version action', [allow('s3:DeleteObjectVersion')], { action: 's3:DeleteObjectVersion' }, false],
    ['a wildcard for them', [allow('s3:*Version*')], { action: 's3:PutObjectVersionTagging' }, false],
    [
      'both actions',
      [allow('s3:DeleteObjectVersion'), allow('s3:DeleteObject')],
      { action: 's3:DeleteObjectVersion' },
      true,
    ],
    [
      'the plain action on fewer keys',
      [allow('s3:DeleteObjectVersion'), allow('s3:DeleteObject', { Resource: `${ARN}photos/b*` })],
      { action: 's3:DeleteObjectVersion' },
      false,
    ],
    ['an empty value', when({ StringNotEquals: { 'aws:Referer': '' } }), {}, false],
    ['an empty version ID', when({ StringEquals: { 's3:versionid': '' } }), {}, true],
    ['an empty version ID', when({ StringEquals: { 's3:versionid': '' } }), version, false],
    ['a test for a missing value', when({ Null: { 'aws:Referer': true } }), {}, false],
    [
      'a number that is missing',
      [allow('s3:*', { Resource: `${ARN}photos`, Condition: { NumericNotEquals: { 's3:max-keys': 1 } } })],
      { action: 's3:ListBucket', path: 'photos' },
      false,
    ],
    ['binary values', when({ BinaryEquals: { 'aws:Referer': btoa('a') } }), { values: { 'aws:Referer': ['a'] } }, true],
    ['an unknown variable', [allow('s3:GetObject', { Resource: `${ARN}photos/\${a}` })], { path: 'photos/${a}' }, true],
    ['a Deny of unknown actions', [allow('s3:*'), deny(['s3:Unknown', 's3:CreateBucket', 's3:PutObject'])], {}, true],
    ['a Deny of unknown actions', [allow('s3:*'), deny(['s3:Unknown', 's3:GetObject'])], {}, false],
  ])('decides as MinIO does with %s (%#)', (_title, statements, probe, expected) => {
    for (const options of [ON_IMPORT, BUCKET_IMPORT]) expect(isAllowed(options, statements, probe)).toBe(expected);
  });

  test('lets no anonymous client read by version ID with s3:GetObject', () => {
    expect(isAllowed(BUCKET_IMPORT, [allow('s3:GetObject')], version)).toBe(false);
  });

  test.each<[object[]]>([
    [[allow('s3:GetObject', { Principal: { AWS: 'arn:aws:iam:::user/anna' } })]],
    [when({ StringEquals: { 'aws:username': 'anna' } })],
    [[allow('s3:GetObject'), deny('s3:*', { Condition: { StringEquals: { 'aws:principaltype': 'Anonymous' } } })]],
    [[allow('s3:GetObject'), deny('s3:*', { Condition: { StringNotEquals: { 'aws:userid': 'anna' } } })]],
  ])('gives a user nothing through the bucket policy %j', (statements) => {
    expect(isAllowed(BUCKET_IMPORT, statements, { principal: createAdminUser('anna') })).toBe(false);
  });

  test.each([{}, { Condition: { StringLike: { 'aws:username': '*' } } }])(
    "binds only anonymous clients by a bucket policy's Deny with %j",
    (elements) => {
      const text = toText(deny('s3:*', elements));
      const policy = parseStoredPolicy(translatePolicy(text, BUCKET_IMPORT).document ?? '', 'photos');
      const request = { action: 's3:GetObject', bucket: 'photos', key: 'a', conditionValues: () => [] } as const;
      const results = [ANONYMOUS, createAdminUser('anna')].map((principal) =>
        evaluatePolicy(policy, { ...request, principal }),
      );
      expect(results).toEqual(['deny', 'none']);
    },
  );

  test('drops the Deny of a bucket policy for a user, who need not exist', () => {
    const text = toText(allow('s3:GetObject'), deny('s3:*', { Principal: { AWS: 'arn:aws:iam::1:user/gone' } }));
    expect(translatePolicy(text, BUCKET_IMPORT)).toMatchObject({
      document: toText(allow('s3:GetObject', { Condition: { StringEquals: { 'aws:PrincipalType': 'Anonymous' } } })),
      problems: [expect.stringContaining('only to anonymous')],
    });
  });

  test('fails rather than drop a Deny that dht cannot enforce', () => {
    const text = toText(allow('s3:*'), deny('s3:GetObject', { Condition: { StringEquals: { 'aws:groups': 'a' } } }));
    expect(translatePolicy(text, ON_IMPORT)).toMatchObject({ document: null, error: expect.any(String) });
  });

  test('lets no anonymous client set a retention', () => {
    expect(isAllowed(BUCKET_IMPORT, [allow('s3:*')], { action: 's3:PutObjectRetention' })).toBe(false);
  });
});
