/** Expands a user's grants, which are shorthand for the Allow statements of an identity policy. */
import { listActions, type Action } from './actions.ts';
import type { UserPermission } from '../../common/domain/identity/permissions.ts';
import { IS_UPLOAD_OPTION, IS_VERSIONED } from './condition-keys.ts';
import { createLikeCondition, type Condition } from './policy-condition.ts';
import { ARN_PREFIX, type Policy, type Statement } from './policy-parser.ts';
import type { Grant } from './principal.ts';
import type { Pattern } from './wildcard.ts';

/** Actions that a permission allows under the same conditions. */
interface Rule {
  readonly permission: UserPermission;
  readonly actions: ReadonlySet<Action>;
  readonly conditions: readonly Condition[];
}

/** Not a valid bucket name. The ARN of the /v1 name `a.txt` is therefore `arn:aws:s3:::/a.txt`. */
export const BUILT_IN_BUCKET_NAME = '';

const LIST_ACTIONS = new Set<Action>(['s3:ListBucket', 's3:ListBucketVersions', 's3:ListBucketMultipartUploads']);

/**
 * `backup` allows only what leaves every existing version intact. Writes and deletes qualify only in a versioned
 * bucket. Retagging is excluded because it could make a lifecycle rule expire the version.
 */
const RULES: readonly Rule[] = [
  ...(['list', 'read', 'write', 'delete', 'administer'] as const).map((name) => createRule(name, listActions(name))),
  createRule('backup', [...listActions('list'), ...listActions('read')]),
  createRule('backup', ['s3:AbortMultipartUpload', 's3:ListMultipartUploadParts']),
  createRule('backup', ['s3:PutObject', 's3:DeleteObject'], IS_VERSIONED),
  createRule('backup', ['s3:PutObjectTagging'], IS_UPLOAD_OPTION),
];

/** Every request of a user shares the cached record's array. */
const expansions = new WeakMap<readonly Grant[], Policy>();

export function expandGrants(grants: readonly Grant[]): Policy {
  let policy = expansions.get(grants);
  if (policy === undefined) expansions.set(grants, (policy = toStatements(grants)));
  return policy;
}

/**
 * Splits a /v1 name or prefix at its first slash. A name that does not start with a segment is in the built-in
 * bucket, so that the ARN of no other bucket matches it.
 */
export function splitResource(name: string): readonly [bucket: string, key: string] {
  const at = name.indexOf('/');
  return at > 0 ? [name.slice(0, at), name.slice(at + 1)] : [BUILT_IN_BUCKET_NAME, name];
}

function toStatements(grants: readonly Grant[]): Policy {
  const select = (...wanted: UserPermission[]): string[] =>
    grants
      .filter(({ permissions }) => wanted.some((name) => permissions.includes(name)))
      .map(({ resource }) => resource);
  const statements = [
    ...RULES.map(({ permission, actions, conditions }) =>
      allow(actions, select(permission).flatMap(toArns), conditions),
    ),
    ...allowPrefixListings(select('list', 'backup')),
    // A grant on one bucket does not allow creating it.
    allow(new Set(['s3:CreateBucket']), select('administer').includes('') ? toArns('') : [], []),
  ];
  return statements.filter(({ resources }) => resources.length > 0);
}

/** A grant covers every key under its prefix, and the bucket itself if the prefix is empty. */
function toArns(resource: string): readonly Pattern[] {
  if (resource === '') return [startingWith(ARN_PREFIX)];
  const [bucket, prefix] = splitResource(resource);
  const keys = startingWith(`${ARN_PREFIX}${bucket}/${prefix}`);
  if (!resource.includes('/')) return [keys, startingWith(ARN_PREFIX + resource)];
  return prefix === '' ? [keys, [[ARN_PREFIX + bucket]]] : [keys];
}

/** A grant on a prefix also covers the listings within that prefix. */
function allowPrefixListings(resources: readonly string[]): Policy {
  const prefixGrants = resources.map(splitResource).filter(([, prefix]) => prefix !== '');
  return [...Map.groupBy(prefixGrants, ([bucket]) => bucket)].map(([bucket, entries]) => {
    const prefixes = entries.map(([, prefix]) => startingWith(prefix));
    return allow(LIST_ACTIONS, [[[ARN_PREFIX + bucket]]], [createLikeCondition('s3:prefix', prefixes)]);
  });
}

function createRule(permission: UserPermission, actions: readonly Action[], requiredKey?: string): Rule {
  const conditions = requiredKey === undefined ? [] : [createLikeCondition(requiredKey, [[['true']]])];
  return { permission, actions: new Set(actions), conditions };
}

function allow(
  actions: ReadonlySet<Action>,
  resources: readonly Pattern[],
  conditions: readonly Condition[],
): Statement {
  return { isDeny: false, principals: ['*'], actions, isNotAction: false, resources, isNotResource: false, conditions };
}

/** Wildcards and variables in `text` are literal. */
function startingWith(text: string): Pattern {
  return [[text], []];
}
