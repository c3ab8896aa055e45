import { describe, expect, test } from '@jest/globals';
import type { Action } from '../../../../src/iam/access/actions.ts';
import {
  evaluatePolicy,
  parsePolicy,
  parseStoredPolicy,
  isPublicPolicy,
  type Policy,
  type PolicyResult,
} from '../../../../src/iam/access/policy.ts';
import { ANONYMOUS, type Principal } from '../../../../src/iam/access/principal.ts';

const BUCKET = 'arn:aws:s3:::photos';
const ANNA: Principal = { kind: 'user', name: 'anna', grants: [], mayCreateBuckets: false, roles: [] };

type Elements = Readonly<Record<string, unknown>>;
const statement = (elements: Elements = {}): Elements => ({
  Effect: 'Allow',
  Principal: '*',
  Action: 's3:GetObject',
  Resource: `${BUCKET}/*`,
  ...elements,
});

function createPolicy(...statements: readonly Elements[]): Policy {
  const policy = parsePolicy(JSON.stringify({ Version: '2012-10-17', Statement: statements }), 'photos');
  if (typeof policy === 'string') throw new Error(policy);
  return policy;
}

interface RequestOverrides {
  readonly principal?: Principal;
  readonly action?: Action;
  readonly key?: string | null;
  readonly values?: Readonly<Record<string, readonly string[]>>;
}
const evaluate = (policy: Policy, { values = {}, ...input }: RequestOverrides = {}): PolicyResult =>
  evaluatePolicy(policy, {
    principal: ANONYMOUS,
    action: 's3:GetObject',
    bucket: 'photos',
    key: 'a.jpg',
    conditionValues: (name) => values[name] ?? [],
    ...input,
  });

describe('statements', () => {
  test.each<readonly [string, Elements, RequestOverrides, PolicyResult]>([
    ['matches the named action and resource', {}, {}, 'allow'],
    ['does not match another action', {}, { action: 's3:PutObject' }, 'none'],
    ['an object resource does not match the bucket', {}, { action: 's3:ListBucket', key: null }, 'none'],
    ['Action supports wildcards and is case-insensitive', { Action: 'S3:get*' }, {}, 'allow'],
    ['NotAction matches unlisted actions', { Action: undefined, NotAction: 's3:PutObject' }, {}, 'allow'],
    ['NotAction excludes listed actions', { Action: undefined, NotAction: 's3:Get*' }, {}, 'none'],
    ['Resource supports wildcards', { Resource: `${BUCKET}/?.j*` }, {}, 'allow'],
    ['Resource is case-sensitive', { Resource: `${BUCKET}/A.jpg` }, {}, 'none'],
    ['NotResource matches unlisted resources', { Resource: undefined, NotResource: `${BUCKET}/b*` }, {}, 'allow'],
    ['NotResource excludes listed resources', { Resource: undefined, NotResource: `${BUCKET}/a*` }, {}, 'none'],
    ['an empty NotAction or NotResource is ignored', { NotAction: [], NotResource: null }, {}, 'allow'],
    ['an empty NotResource adds no resource', { Resource: `${BUCKET}/b*`, NotResource: [] }, {}, 'none'],
    ['an empty Resource is ignored, as MinIO returns it', { Resource: [], NotResource: `${BUCKET}/b*` }, {}, 'allow'],
    [
      'Principal matches the named user',
      { Principal: { AWS: 'arn:aws:iam:::user/anna' } },
      { principal: ANNA },
      'allow',
    ],
    [
      'Principal does not match another user',
      { Principal: { AWS: 'arn:aws:iam:::user/bert' } },
      { principal: ANNA },
      'none',
    ],
    ['Principal does not match a suffix of the name', { Principal: { AWS: 'joanna' } }, { principal: ANNA }, 'none'],
    ['a named Principal does not match anonymous clients', { Principal: { AWS: 'anna' } }, {}, 'none'],
  ])('%s', (_name, elements, input, expected) => {
    expect(evaluate(createPolicy(statement(elements)), input)).toBe(expected);
  });

  test('a Deny overrides an Allow in either order', () => {
    const [allow, deny] = [statement({ Action: '*' }), statement({ Effect: 'Deny' })];
    for (const policy of [createPolicy(allow, deny), createPolicy(deny, allow)]) {
      expect(evaluate(policy)).toBe('deny');
      expect(evaluate(policy, { action: 's3:PutObject' })).toBe('allow');
    }
  });
});

describe('an unknown client address', () => {
  const onAddress = (operator: string, value: unknown = '10.0.0.0/8'): Elements => ({
    Condition: { [operator]: { 'aws:SourceIp': value } },
  });

  test.each<Elements>([
    ...['IpAddress', 'NotIpAddress', 'IpAddressIfExists', 'StringLike', 'StringNotEquals'].map((it) => onAddress(it)),
    ...['ForAllValues:IpAddress', 'ForAnyValue:NotIpAddress'].map((it) => onAddress(it)),
    ...[true, false].map((value) => onAddress('Null', value)),
    { Condition: { StringEquals: { 'aws:Referer': "${aws:SourceIp, 'a'}" } } },
    { Condition: { StringNotEquals: { 'aws:Referer': '${aws:sourceip}' } } },
    { Resource: `${BUCKET}/\${aws:SourceIp}.jpg` },
    { Resource: undefined, NotResource: `${BUCKET}/\${aws:SourceIp}.jpg` },
  ])('fails an Allow and meets a Deny with %j', (elements) => {
    const request = { values: { 'aws:Referer': ['a'] } };
    expect(evaluate(createPolicy(statement(elements)), request)).toBe('none');
    expect(evaluate(createPolicy(statement({ ...elements, Effect: 'Deny' })), request)).toBe('deny');
  });

  test('does not extend a Deny to other resources', () => {
    const denial = statement({ ...onAddress('IpAddress'), Effect: 'Deny', Resource: `${BUCKET}/private/*` });
    expect(evaluate(createPolicy(statement(), denial))).toBe('allow');
  });
});

describe('conditions', () => {
  const KEY = 'aws:Referer';
  const isConditionMet = (operator: string, policyValue: unknown, requestValues: readonly string[]): boolean =>
    evaluate(createPolicy(statement({ Condition: { [operator]: { [KEY]: policyValue } } })), {
      values: { [KEY]: requestValues },
    }) === 'allow';

  test('condition keys are case-insensitive', () => {
    const Condition = { StringEquals: { 'AWS:referer': 'a', 's3:existingobjecttag/Color': 'red' } };
    const values = { [KEY]: ['a'], 's3:ExistingObjectTag/Color': ['red'] };
    expect(evaluate(createPolicy(statement({ Condition })), { values })).toBe('allow');
  });

  test.each<readonly [string, unknown, string, boolean]>([
    ['StringEquals', 'a', 'a', true],
    ['StringEquals', 'a', 'A', false],
    ['StringEquals', ['a', 'b'], 'b', true],
    ['StringNotEquals', ['a', 'b'], 'b', false],
    ['StringNotEquals', ['a', 'b'], 'c', true],
    ['StringEqualsIgnoreCase', 'a', 'A', true],
    ['StringEquals', 'a*', 'ab', false],
    ['StringEquals', 'a*?', 'a*?', true],
    ['StringNotEqualsIgnoreCase', 'A', 'a', false],
    ['ArnNotLike', 'a*', 'b', true],
    ['NumericNotEquals', [1, 2], '2', false],
    ['DateEquals', '2026-01-01T00:00:00', '2026-01-01T01:00:00+01:00', true],
    ['StringLike', 'a*c', 'abbc', true],
    ['StringLike', 'a*c', 'abb', false],
    ['StringNotLike', 'a*c', 'abbc', false],
    ['Bool', false, 'false', true],
    ['IpAddress', '10.0.0.0/8', '10.1.1.1', true],
    ['IpAddress', ['192.168.0.0/16', '10.0.0.0/8'], '10.1.1.1', true],
    ['NotIpAddress', ['192.168.0.0/16', '10.0.0.0/8'], '10.1.1.1', false],
    ['NotIpAddress', '192.168.0.0/16', '10.1.1.1', true],
    ['NumericLessThan', 10, '9', true],
    ['NumericLessThan', 10, '10', false],
    ['NumericLessThan', 10, '', false],
    ['NumericLessThanEquals', 10, '10', true],
    ['NumericGreaterThan', 10, '9', false],
    ['NumericEquals', 10, '10.0', true],
    ['DateGreaterThan', '2026-01-01T00:00:00Z', '2026-01-01T00:00:01Z', true],
    ['DateLessThan', '2026-01-01T00:00:00Z', '1767225601', false],
    ['Null', true, 'a', false],
    ['Null', false, 'a', true],
  ])('%s %j against %s: %s', (operator, policyValue, requestValue, expected) => {
    expect(isConditionMet(operator, policyValue, [requestValue])).toBe(expected);
  });

  test.each([
    ['StringEquals', false],
    ['StringNotEquals', true],
    ['StringEqualsIfExists', true],
    ['ForAllValues:StringEquals', true],
    ['ForAnyValue:StringEquals', false],
    ['ForAnyValue:StringNotEquals', false],
    ['ForAnyValue:StringEqualsIfExists', true],
    ['ForAllValues:StringNotEquals', true],
  ])('%s with a missing key: %s', (operator, expected) => {
    expect(isConditionMet(operator, 'a', [])).toBe(expected);
  });

  test('ForAllValues and ForAnyValue apply to multivalued keys', () => {
    expect(isConditionMet('ForAllValues:StringEquals', ['a', 'b'], ['a', 'b'])).toBe(true);
    expect(isConditionMet('ForAllValues:StringEquals', ['a', 'b'], ['a', 'c'])).toBe(false);
    expect(isConditionMet('ForAnyValue:StringEquals', ['a', 'b'], ['a', 'c'])).toBe(true);
    expect(isConditionMet('ForAnyValue:StringNotEquals', ['a', 'b'], ['a', 'c'])).toBe(true);
    expect(isConditionMet('ForAllValues:StringNotEquals', ['a', 'b'], ['a', 'c'])).toBe(false);
    expect(isConditionMet('StringNotEquals', ['a', 'b'], ['a', 'c'])).toBe(false);
  });

  test('every condition of a statement must hold', () => {
    const Condition = {
      StringEquals: { 'aws:Referer': 'a', 'aws:UserAgent': 'b' },
      Bool: { 'aws:SecureTransport': 'true' },
    };
    const values = { 'aws:Referer': ['a'], 'aws:UserAgent': ['b'], 'aws:SecureTransport': ['true'] };
    const policy = createPolicy(statement({ Condition }));
    expect(evaluate(policy, { values })).toBe('allow');
    for (const name of Object.keys(values))
      expect(evaluate(policy, { values: { ...values, [name]: ['other'] } })).toBe('none');
  });

  test('an unknown condition value makes the result unknown, unless another statement denies the request', () => {
    const tagStatement = statement({ Condition: { StringEquals: { 's3:ExistingObjectTag/a': 'b' } } });
    const request = { principal: ANONYMOUS, action: 's3:GetObject', bucket: 'photos', key: 'a' } as const;
    const evaluateUnknown = (...statements: readonly Elements[]): PolicyResult =>
      evaluatePolicy(createPolicy(...statements), { ...request, conditionValues: () => undefined });
    expect(evaluateUnknown(tagStatement)).toBe('unknown');
    expect(evaluateUnknown({ ...tagStatement, Effect: 'Deny' }, statement())).toBe('unknown');
    expect(evaluateUnknown(statement(), { ...tagStatement, Effect: 'Deny' })).toBe('unknown');
    expect(evaluateUnknown(tagStatement, statement({ Effect: 'Deny' }))).toBe('deny');
  });
});

test.each<readonly [string, unknown]>([
  ['is not JSON', '{'],
  ['is not a JSON object', []],
  ['no Statement', {}],
  ['"Statment"', { Statment: [statement()] }],
  ['"Conditions"', { Statement: [statement({ Conditions: {} })] }],
  ['Allow or Deny', { Statement: [statement({ Effect: 'allow' })] }],
  ['needs a Principal', { Statement: [statement({ Principal: undefined })] }],
  ['Principal type', { Statement: [statement({ Principal: { AWS: '*', Service: 'x' } })] }],
  ['Unknown action', { Statement: [statement({ Action: 'ec2:*' })] }],
  ['Unknown action', { Statement: [statement({ Action: ['s3:GetObject', 's3:GetObjects'] })] }],
  ['Unknown action', { Statement: [statement({ Action: 's3:Fetch*' })] }],
  ['no Action', { Statement: [statement({ Action: [] })] }],
  ['not in the bucket', { Statement: [statement({ Resource: 'arn:aws:s3:::photos2/*' })] }],
  ['not in the bucket', { Statement: [statement({ Resource: [`${BUCKET}/*`, 'arn:aws:s3:::other'] })] }],
  ['Unsupported condition operator', { Statement: [statement({ Condition: { StringMatches: { a: 'b' } } })] }],
  ['Unsupported condition operator', { Statement: [statement({ Condition: { toString: { a: 'b' } } })] }],
  ['has no Resource', { Statement: [statement({ Resource: [], NotResource: [] })] }],
  ['has no Action', { Statement: [statement({ Action: undefined, NotAction: [] })] }],
  ['both Action and NotAction', { Statement: [statement({ NotAction: 's3:GetObject' })] }],
  ['invalid value', { Statement: [statement({ Condition: { IpAddress: { 'aws:Referer': '10.0.0.0/33' } } })] }],
  ['invalid value', { Statement: [statement({ Condition: { NumericLessThan: { 'aws:Referer': 'x' } } })] }],
  ['invalid value', { Statement: [statement({ Condition: { DateLessThan: { 'aws:Referer': 'soon' } } })] }],
  ['invalid value', { Statement: [statement({ Condition: { Bool: { 'aws:SecureTransport': 'no' } } })] }],
  ['"aws:SourceVpce"', { Statement: [statement({ Condition: { StringEquals: { 'aws:SourceVpce': 'b' } } })] }],
  ['"s3:x-amz-alc"', { Statement: [statement({ Condition: { StringNotEquals: { 's3:x-amz-alc': 'b' } } })] }],
  ['"s3:ExistingObjectTag"', { Statement: [statement({ Condition: { Null: { 's3:ExistingObjectTag': true } } })] }],
  ['has no values', { Statement: [statement({ Condition: { StringEquals: { 'aws:Referer': [] } } })] }],
  ['has no values', { Statement: [statement({ Condition: { StringEquals: { 'aws:Referer': {} } } })] }],
])('rejects an invalid policy: %s (%j)', (message, policy) => {
  expect(parsePolicy(typeof policy === 'string' ? policy : JSON.stringify(policy), 'photos')).toContain(message);
});

describe('a stored policy that fails current validation', () => {
  const parseStored = (...statements: readonly Elements[]): Policy =>
    parseStoredPolicy(JSON.stringify({ Statement: statements }), 'photos');

  test.each([
    { StringEquals: { 'aws:SourceVpce': 'a' } },
    { StringNotEqualsIfExists: { 'aws:SourceVpce': 'a' } },
    { StringMatches: { 'aws:Referer': 'a' } },
    { IpAddress: { 'aws:SourceIp': 'home' } },
  ])('an unsupported condition matches in a Deny but not in an Allow: %j', (Condition) => {
    expect(evaluate(parseStored(statement(), statement({ Effect: 'Deny', Condition })))).toBe('deny');
    expect(evaluate(parseStored(statement({ Condition })))).toBe('none');
    const putOnlyDeny = { Effect: 'Deny', Action: 's3:PutObject', Condition };
    expect(evaluate(parseStored(statement(), statement(putOnlyDeny)))).toBe('allow');
  });

  test('supported conditions are still evaluated', () => {
    const Condition = { StringEquals: { 'aws:SourceVpce': 'a', 'aws:Referer': 'b' } };
    const policy = parseStored(statement(), statement({ Effect: 'Deny', Condition }));
    expect(evaluate(policy, { values: { 'aws:Referer': ['b'] } })).toBe('deny');
    expect(evaluate(policy, { values: { 'aws:Referer': ['c'] } })).toBe('allow');
  });

  test('an unparsable policy denies everything', () => {
    expect(evaluate(parseStoredPolicy('{', 'photos'))).toBe('deny');
  });
});

test.each<readonly [boolean, Elements]>([
  [true, {}],
  [true, { Principal: { AWS: '*' } }],
  [true, { Condition: { StringLike: { 'aws:Referer': '*' } } }],
  [true, { Condition: { IpAddress: { 'aws:SourceIp': '0.0.0.0/0' } } }],
  [true, { Action: '*', Condition: { StringEquals: { 's3:x-amz-acl': 'private' } } }],
  [true, { Condition: { StringEquals: { 'aws:Referer': 'https://example.org/' } } }],
  [true, { Condition: { StringEquals: { 'aws:UserAgent': 'app' } } }],
  [true, { Condition: { StringEquals: { 'aws:SecureTransport': 'true' } } }],
  [true, { Condition: { IpAddress: { 'aws:Referer': '10.0.0.1' } } }],
  [true, { Condition: { IpAddress: { 'aws:SourceIp': ['10.0.0.1', '10.0.0.0/7'] } } }],
  [true, { Condition: { IpAddress: { 'aws:SourceIp': '2001:db8::/31' } } }],
  [true, { Condition: { IpAddress: { 'aws:SourceIp': Array.from({ length: 256 }, (_, i) => `${i}.0.0.0/8`) } } }],
  [true, { Condition: { NotIpAddress: { 'aws:SourceIp': '10.0.0.1' } } }],
  [true, { Condition: { IpAddressIfExists: { 'aws:SourceIp': '10.0.0.1' } } }],
  [true, { Condition: { 'ForAllValues:StringEquals': { 'aws:username': 'anna' } } }],
  [true, { Condition: { StringLike: { 'aws:username': ['anna', 'a*'] } } }],
  [true, { Condition: { StringEquals: { 'aws:username': '${aws:username}' } } }],
  [true, { Condition: { StringEquals: { 'aws:userid': 'anonymous' } } }],
  [true, { Condition: { Null: { 'aws:username': 'true' } } }],
  [false, { Condition: { StringEquals: { 'aws:username': 'anna' } } }],
  [false, { Condition: { IpAddress: { 'aws:SourceIp': ['192.168.0.0/16', '2001:db8::/32'] } } }],
  [false, { Principal: { AWS: 'anna' } }],
  [false, { Effect: 'Deny' }],
  [false, { Condition: { IpAddress: { 'aws:SourceIp': '10.0.0.0/8' } } }],
  // These are public because a request can satisfy the condition by omitting the header.
  [true, { Condition: { StringEqualsIfExists: { 'aws:Referer': 'example' } } }],
  [true, { Condition: { 'ForAllValues:StringEquals': { 'aws:Referer': 'example' } } }],
  [true, { Condition: { StringLike: { 'aws:Referer': '**' } } }],
])('is public: %s (%j)', (isPublic, elements) => {
  expect(isPublicPolicy(createPolicy(statement(elements)))).toBe(isPublic);
});

const parseStatement = (elements: Elements): Policy | string =>
  parsePolicy(JSON.stringify({ Version: '2012-10-17', Statement: statement(elements) }), 'photos');

test.each<readonly [string, Elements]>([
  ['"NotPrincipal"', { Principal: undefined, NotPrincipal: { AWS: 'anna' } }],
  ['Invalid principal', { Principal: { AWS: 'arn:aws:iam:::user/*' } }],
  ['Invalid principal', { Principal: { AWS: 'arn:aws:iam:::role/anna' } }],
  ['Invalid principal', { Principal: { AWS: 'arn:aws:iam::123456789012:user/anna' } }],
  ['Invalid principal', { Principal: { AWS: 'other:user/anna' } }],
  ['Invalid principal', { Effect: 'Deny', Principal: { AWS: 'arn:aws:iam::123456789012:root' } }],
  ['Unsupported policy variable', { Resource: `${BUCKET}/\${aws:PrincipalTag/team}` }],
  ['Unsupported policy variable', { Condition: { StringLike: { 'aws:Referer': '${s3:RequestObjectTagKeys}' } } }],
  ['Malformed policy variable', { Resource: `${BUCKET}/\${aws:username` }],
  ['invalid value', { Condition: { StringLike: { 'aws:Referer': '${' } } }],
  ['invalid value', { Condition: { DateLessThan: { 'aws:CurrentTime': 'May 1' } } }],
  ['has no keys', { Condition: { StringMatches: {} } }],
  ['operator', { Condition: { NullIfExists: { 'aws:Referer': 'true' } } }],
  ['operator', { Condition: { NumericNotLessThan: { 'aws:EpochTime': 1 } } }],
  ['not in the bucket', { Resource: `${BUCKET}/` }],
  ['does not apply to the actions', { Condition: { StringNotLike: { 's3:prefix': 'a/*' } } }],
  ['does not apply to the actions', { Condition: { StringEquals: { 's3:VersionId': 'null' } } }],
  ['does not apply to the actions', { Action: '*', Condition: { StringLike: { 's3:prefix': 'a/*' } } }],
  ['does not apply to any resource', { Effect: 'Deny', Resource: BUCKET }],
  ['does not apply to any resource', { Effect: 'Deny', Action: ['s3:GetObject', 's3:ListBucket'] }],
  ['does not apply to any resource', { Effect: 'Deny', Action: 's3:CreateBucket', Resource: '*' }],
  ['does not apply to any resource', { Effect: 'Deny', Resource: undefined, NotResource: `${BUCKET}/*` }],
  ['No action applies', { Effect: 'Deny', Action: undefined, NotAction: '*' }],
])('rejects a statement that would not be enforced: %s (%j)', (message, elements) => {
  expect(parseStatement(elements)).toContain(message);
});

test.each<Elements>([
  { Resource: BUCKET },
  { Effect: 'Deny', Action: 's3:*', Resource: BUCKET },
  { Effect: 'Deny', Action: ['s3:GetObject', 's3:ListBucket'], Resource: `${BUCKET}*` },
  { Effect: 'Deny', Resource: 'arn:aws:s3:::*/private/*.pdf' },
  { Effect: 'Deny', Resource: undefined, NotResource: `${BUCKET}/public/*` },
  { Effect: 'Deny', Action: ['s3:AbortMultipartUpload', 's3:BypassGovernanceRetention'] },
  {
    Effect: 'Deny',
    Action: ['s3:ListBucketMultipartUploads', 's3:PutBucketObjectLockConfiguration'],
    Resource: BUCKET,
  },
])('accepts %j', (elements) => {
  expect(parseStatement(elements)).toHaveLength(1);
});

test('rejects an unknown Version and duplicate keys', () => {
  const body = JSON.stringify(statement({ Sid: '"Effect":{' })).slice(1, -1);
  expect(parsePolicy(`{"Statement":[{${body}},{${body}}]}`, 'photos')).toHaveLength(2);
  expect(parsePolicy(`{"Version":"2012-10-18","Statement":{${body}}}`, 'photos')).toContain('Version');
  expect(parsePolicy(`{"Statement":{"\\u0045ffect" : "Deny",${body}}}`, 'photos')).toContain('Duplicate key');
  expect(parsePolicy(`{"Statement":{${body}},"Statement":{${body}}}`, 'photos')).toContain('Duplicate key');
});

describe('principals', () => {
  const RECREATED_ANNA: Principal = { ...ANNA, id: 'anna~2' };
  const parseStored = (elements: Elements, ids: readonly (readonly [string, string])[] = []): Policy =>
    parseStoredPolicy(JSON.stringify({ Statement: statement(elements) }), 'photos', ids);

  test('CanonicalUser can be combined with AWS', () => {
    const policy = createPolicy(statement({ Principal: { AWS: 'bert', CanonicalUser: 'anna' } }));
    expect(evaluate(policy, { principal: ANNA })).toBe('allow');
  });

  test('an account principal grants nothing', () => {
    const policy = createPolicy(statement({ Principal: { AWS: 'arn:aws:iam::anna:root' } }));
    expect(evaluate(policy, { principal: ANNA })).toBe('none');
  });

  test('a re-created user is subject to Deny statements for the deleted user, but not to Allow statements', () => {
    const Principal = { AWS: 'anna' };
    expect(evaluate(parseStored({ Principal }), { principal: RECREATED_ANNA })).toBe('none');
    expect(evaluate(parseStored({ Principal }, [['anna', 'anna~2']]), { principal: RECREATED_ANNA })).toBe('allow');
    expect(
      evaluate(parseStored({ Principal, Effect: 'Deny' }, [['anna', 'anna~9']]), { principal: RECREATED_ANNA }),
    ).toBe('deny');
  });

  test('a stored policy fails closed on invalid elements, and still accepts ARNs with account IDs', () => {
    const input = { principal: ANNA };
    for (const elements of [{ Principal: { AWS: 'arn:aws:iam:::user/*' } }, { Principal: 'anna', Action: 'ec2:*' }]) {
      expect(evaluate(parseStored({ ...elements, Effect: 'Deny' }), input)).toBe('deny');
      expect(evaluate(parseStored(elements), input)).not.toBe('allow');
    }
    expect(evaluate(parseStored({ Principal: { AWS: 'arn:aws:iam::1:user/anna' } }), input)).toBe('allow');
    const Statement = statement({ Effect: 'Deny', Resource: `${BUCKET}/\${unknown}` });
    expect(evaluate(parseStoredPolicy(JSON.stringify({ Version: '2012-10-17', Statement }), 'photos'))).toBe('deny');
  });
});

describe('policy variables', () => {
  test.each<readonly [string, RequestOverrides, PolicyResult]>([
    ['${aws:username}/*', { principal: ANNA, key: 'anna/a' }, 'allow'],
    ['${AWS:UserId}/*', { principal: ANNA, key: 'anna/a' }, 'allow'],
    ['${aws:PrincipalType}/*', { key: 'Anonymous/a' }, 'allow'],
    ['${aws:username}/*', { principal: ANNA, key: 'bert/a' }, 'none'],
    ['${aws:username}*', { key: 'a' }, 'none'],
    ['${aws:username}/*', { key: '${aws:username}/a' }, 'none'],
    ["${aws:username, 'guest'}/*", { key: 'guest/a' }, 'allow'],
    ["${aws:username, 'guest'}/*", { principal: ANNA, key: 'guest/a' }, 'none'],
    ['${*}${?}${$}', { key: '*?$' }, 'allow'],
    ['${*}', { key: 'a' }, 'none'],
    ['${aws:UserAgent}', { key: 'a', values: { 'aws:UserAgent': ['*'] } }, 'none'],
    ['${aws:UserAgent}', { key: 'a', values: { 'aws:UserAgent': ['?'] } }, 'none'],
  ])('%s for %j: %s', (key, input, expected) => {
    expect(evaluate(createPolicy(statement({ Resource: `${BUCKET}/${key}` })), input)).toBe(expected);
  });

  test('variables are expanded in condition values', () => {
    const Condition = { StringNotLike: { 's3:prefix': '${aws:username}/*' } };
    const policy = createPolicy(statement({ Effect: 'Deny', Action: 's3:ListBucket', Resource: BUCKET, Condition }));
    const listing = { action: 's3:ListBucket', key: null, values: { 's3:prefix': ['anna/'] } } as const;
    expect(evaluate(policy, { ...listing, principal: ANNA })).toBe('none');
    expect(evaluate(policy, listing)).toBe('deny');
  });

  test.each([undefined, '2008-10-17'])('variables are literal text in policy Version %s', (Version) => {
    const text = JSON.stringify({ Version, Statement: statement({ Resource: `${BUCKET}/\${aws:username}` }) });
    const policy = parsePolicy(text, 'photos') as Policy;
    expect(evaluate(policy, { principal: ANNA, key: 'anna' })).toBe('none');
    expect(evaluate(policy, { principal: ANNA, key: '${aws:username}' })).toBe('allow');
  });
});

test.each(['s3:prefix', 's3:x-amz-acl', 's3:x-amz-server-side-encryption', 's3:RequestObjectTag/a', 's3:VersionId'])(
  'a GetObject cannot satisfy a condition on %s',
  (key) => {
    const policy = createPolicy(statement({ Action: '*', Resource: '*', Condition: { StringEquals: { [key]: 'a' } } }));
    expect(evaluate(policy, { values: { [key]: ['a'] } })).toBe('none');
  },
);

test('a preliminary check, made before all condition values are known, does not deny on unknown values', () => {
  const Condition = { StringEquals: { 'aws:Referer': 'a' } };
  const request = { principal: ANNA, action: 's3:GetObject', bucket: 'photos', key: 'a', isProvisional: true } as const;
  const policy = createPolicy(statement({ Condition }), statement({ Effect: 'Deny', Condition }));
  expect(evaluatePolicy(policy, { ...request, conditionValues: () => undefined })).toBe('allow');
  expect(evaluatePolicy(policy, { ...request, conditionValues: () => ['a'] })).toBe('deny');
});

describe('the work limit for wildcard matching', () => {
  const key = 'a'.repeat(1024);

  test('is sufficient for 20 KB of prefix and suffix patterns', () => {
    const Resource = Array.from({ length: 600 }, (_, i) => (i % 2 === 0 ? `${BUCKET}/a${i}/*` : `${BUCKET}/*.${i}`));
    expect(evaluate(createPolicy(statement({ Effect: 'Deny', Resource }), statement()), { key })).toBe('allow');
  });

  test.each<Elements>([
    { Resource: Array.from({ length: 35 }, () => `${BUCKET}/*${'a?'.repeat(250)}b*`) },
    { Condition: { StringLike: { 'aws:Referer': Array.from({ length: 2500 }, () => '*a?b*') } } },
  ])('denies the request when the limit is exceeded (%#)', (elements) => {
    const policy = createPolicy(statement({ Effect: 'Deny', ...elements }), statement());
    expect(evaluate(policy, { key, values: { 'aws:Referer': ['a'.repeat(16_384)] } })).toBe('deny');
    expect(evaluate(policy, { key: 'a', values: { 'aws:Referer': ['a'] } })).toBe('allow');
  });
});

describe('a request with thousands of values', () => {
  const tagKeys = Array.from({ length: 4000 }, (_, i) => i.toString(36));
  const misses = tagKeys.map(() => '_');
  const longVariable = `\${s3:RequestObjectTag/${'k'.repeat(15_000)}}`;

  test.each([
    { against: 'thousands of patterns', Effect: 'Deny', operator: 'ForAnyValue:StringLike', patterns: misses },
    { against: 'a negated condition', Effect: 'Allow', operator: 'ForAllValues:StringNotLike', patterns: misses },
    {
      against: 'a variable with a long name',
      Effect: 'Deny',
      operator: 'ForAnyValue:StringLike',
      patterns: [`${longVariable}_`],
    },
  ])('is denied soon after it exhausts the budget against $against', ({ Effect, operator, patterns }) => {
    const Condition = { [operator]: { 's3:RequestObjectTagKeys': patterns } };
    const policy = createPolicy(statement({ Effect, Action: 's3:PutObject', Condition }));
    const sharedBudget = { steps: 1_000_000 };
    const request = { principal: ANNA, action: 's3:PutObject', bucket: 'photos', key: 'a', sharedBudget } as const;
    expect(evaluatePolicy(policy, { ...request, conditionValues: () => tagKeys })).toBe('deny');
    expect(sharedBudget.steps).toBeGreaterThan(0);
  });
});
