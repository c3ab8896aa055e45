/**
 * In an identity policy, MinIO matches the resources of a bucket-level action against "BUCKET/", so that "BUCKET/*"
 * also covers the bucket. dht follows AWS, where it does not. MinIO's bucket policies follow AWS too.
 *
 * The translation follows MinIO wherever that denies more. An Allow gains only `IMPLIED_ACTIONS` (evaluation.ts): a key
 * for a bucket's objects could otherwise publish the bucket, and that would outlast the key.
 */
import { getResourceType, KNOWN_ACTIONS, RESOURCE_ACTIONS } from '../actions.ts';
import { ARN_PREFIX } from '../policy-parser.ts';
import { covers, createActionMatcher, removeActions } from './actions.ts';
import { extendSelection, select, type Statement } from './statement.ts';

const BUCKET_ACTIONS = [...KNOWN_ACTIONS, 's3:HeadBucket'].filter((action) => getResourceType(action) !== 'object');
const isImplied = createActionMatcher([
  's3:CreateBucket',
  's3:Get*Configuration',
  's3:GetBucket*',
  's3:HeadBucket',
  's3:List*Bucket*',
  's3:PutBucketTagging',
]);
/** The bucket-level actions that an Allow of "BUCKET/*" covers. MinIO shows a quota only to administrators. */
export const IMPLIED_ACTIONS: ReadonlySet<string> = new Set(
  BUCKET_ACTIONS.filter((action) => isImplied(action) && action !== 's3:GetBucketQuota'),
);
/** They change a bucket's access or protection, or delete it. A new action is protected unless it is implied. */
export const PROTECTED_ACTIONS = RESOURCE_ACTIONS.filter(
  (action) => getResourceType(action) === 'bucket' && !IMPLIED_ACTIONS.has(action),
);
const ALL_BUCKETS = select([`${ARN_PREFIX}*`]);

/** Adds the bucket ARNs that MinIO implies to the Deny statements and exceptions of an identity policy. */
export function addBucketResources(statements: readonly Statement[]): readonly Statement[] {
  const translations = statements.map((statement) =>
    statement.isDeny || statement.resources.isNegated ? translateStatement(statement) : ([statement] as const),
  );
  const added = mergeResources(translations.flatMap(([, ...rest]) => rest));
  return [...translations.map(([extended]) => extended), ...added];
}

/** Keeps the patterns that match no bucket in MinIO from allowing, or excepting from a Deny, a bucket's actions. */
export function confineToObjects(statement: Statement): readonly Statement[] {
  const { isDeny, resources } = statement;
  const names = new Set(isDeny === resources.isNegated ? resources.names : []);
  const forObjects = new Set([...names].filter((arn) => isBucketSuffix(arn) && !names.has(`${arn}/*`)));
  const actions = forObjects.size > 0 ? listBucketActions(statement) : [];
  if (actions.length === 0) return [statement];
  // A final "?" matches the slash.
  const others = [...names]
    .filter((arn) => !forObjects.has(arn) || arn.endsWith('?'))
    .map((arn) => (forObjects.has(arn) ? `${arn.slice(0, -1)}/` : arn));
  if (isDeny)
    return [
      statement,
      { ...statement, actions: select(actions), resources: others.length > 0 ? select(others, true) : ALL_BUCKETS },
    ];
  const confined = removeActions({ ...statement, resources: select([...forObjects]) }, actions);
  return [...(others.length > 0 ? [{ ...statement, resources: select(others) }] : []), ...confined];
}

/** Whether it is a pattern such as "*-logs", which matches a bucket's name, but not the name with a slash. */
function isBucketSuffix(arn: string): boolean {
  return arn.startsWith(ARN_PREFIX) && !arn.includes('/') && !arn.endsWith('*') && hasWildcard(arn);
}

/** For a pattern that matches "BUCKET/", returns the part before the character that matches the slash. */
function findBucketArn(arn: string): string | null {
  let end = arn.length;
  while (arn[end - 1] === '*') end--;
  const bucket = arn.slice(0, end - 1);
  const isBucket = bucket.startsWith(ARN_PREFIX) && bucket !== ARN_PREFIX && !bucket.includes('/');
  return isBucket && (arn[end - 1] === '/' || arn[end - 1] === '?') ? bucket : null;
}

function hasWildcard(arn: string): boolean {
  return arn.includes('*') || arn.includes('?');
}

/** Returns the statement's replacement, followed by the statements to add. */
function translateStatement(statement: Statement): readonly [Statement, ...Statement[]] {
  const { isDeny, resources } = statement;
  const buckets = [
    ...new Set(resources.names.flatMap((arn) => findBucketArn(arn) ?? [])).difference(new Set(resources.names)),
  ];
  const actions = buckets.length === 0 ? [] : listBucketActions(statement);
  if (actions.length === 0) return [statement];
  // A bucket ARN with a wildcard also matches objects: "*-logs" matches "photos/old-logs".
  const { exact = [], wildcard = [] } = Object.groupBy(buckets, (arn) => (hasWildcard(arn) ? 'wildcard' : 'exact'));
  const extend = (arns: readonly string[]): Statement => ({
    ...statement,
    resources: extendSelection(resources, arns),
  });
  const add = (names: readonly string[], arns: readonly string[]): readonly Statement[] =>
    names.length === 0 || arns.length === 0
      ? []
      : [{ ...statement, actions: select(names), resources: select(arns, resources.isNegated) }];
  if (!resources.isNegated) return [extend(exact), ...add(actions, wildcard)];
  // Excluding too much from an Allow is safe, and so is excluding too little from a Deny.
  if (!isDeny) return [extend([...exact, ...wildcard])];
  if (exact.length === 0 || !actions.some((action) => IMPLIED_ACTIONS.has(action))) return [statement];
  const stillDenied = PROTECTED_ACTIONS.filter((action) => actions.includes(action));
  return [extend(exact), ...add(stillDenied, resources.names)];
}

/** Merges the statements that differ only in their Resource, because policies and session tokens have a size limit. */
function mergeResources(statements: readonly Statement[]): readonly Statement[] {
  const merged = new Map<string, Statement>();
  for (const statement of statements) {
    const { resources } = statement;
    const key = JSON.stringify({ ...statement, resources: resources.isNegated && resources });
    merged.set(key, {
      ...statement,
      resources: select([...(merged.get(key)?.resources.names ?? []), ...resources.names], resources.isNegated),
    });
  }
  return [...merged.values()];
}

function listBucketActions({ actions }: Statement): readonly string[] {
  return BUCKET_ACTIONS.filter((action) => covers(actions, action));
}
