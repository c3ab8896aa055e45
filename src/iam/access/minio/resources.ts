/**
 * In an identity policy, MinIO matches the resources of a bucket-level action against "BUCKET/", so that "BUCKET/*"
 * also covers the bucket. dht follows AWS, where it does not. MinIO's bucket policies follow AWS too.
 *
 * The translation follows MinIO wherever that denies more. An import also allows more, but only `IMPLIED_PATTERNS`: a
 * key for a bucket's objects could otherwise publish the bucket, and that would outlast the key.
 */
import type { JsonObject } from '../../../common/domain/http/json-values.ts';
import { getResourceType, KNOWN_ACTIONS, RESOURCE_ACTIONS } from '../actions.ts';
import { ARN_PREFIX } from '../policy-parser.ts';
import { createActionMatcher, removeActions, toStrings } from './actions.ts';

const BUCKET_ACTIONS = [...KNOWN_ACTIONS, 's3:HeadBucket'].filter((action) => getResourceType(action) !== 'object');
/** The bucket-level actions that an Allow of "BUCKET/*" covers. Wildcards keep a policy small. */
const IMPLIED_PATTERNS = [
  's3:CreateBucket',
  's3:Get*Configuration',
  's3:GetBucket*',
  's3:HeadBucket',
  's3:List*Bucket*',
  's3:PutBucketTagging',
].map((pattern) => ({ pattern, actions: BUCKET_ACTIONS.filter(createActionMatcher([pattern])) }));
const IMPLIED_ACTIONS = new Set(IMPLIED_PATTERNS.flatMap(({ actions }) => actions));
/** They change a bucket's access or protection, or delete it. A new action is protected unless it is implied. */
export const PROTECTED_ACTIONS = RESOURCE_ACTIONS.filter(
  (action) => getResourceType(action) === 'bucket' && !IMPLIED_ACTIONS.has(action),
);
/** Captures the part before the character that matches the slash. */
const BUCKET_WITH_SLASH = new RegExp(`^(${ARN_PREFIX}[^/]+)[/?]\\**$`);
const ALL_BUCKETS = { Resource: [`${ARN_PREFIX}*`] };
/** Matches a pattern such as "*-logs", which matches a bucket's name, but not the name with a slash. */
const BUCKET_SUFFIX = new RegExp(`^${ARN_PREFIX}[^/]*[*?][^/]*(?<!\\*)$`);

/**
 * Adds the bucket ARNs that MinIO implies to the statements of an identity policy.
 *
 * @param mayAllow - Whether the result may allow more than the statements do on AWS.
 */
export function addBucketResources(statements: readonly JsonObject[], mayAllow: boolean): readonly JsonObject[] {
  const existing = new Set(statements.map((statement) => JSON.stringify(statement)));
  const translations = statements.map((statement) =>
    mayAllow || (statement['Effect'] === 'Deny') !== 'NotResource' in statement
      ? translateStatement(statement)
      : ([statement] as const),
  );
  const added = mergeResources(translations.flatMap(([, ...rest]) => rest));
  return [...translations.map(([extended]) => extended), ...added.filter((it) => !existing.has(JSON.stringify(it)))];
}

/** Keeps the patterns that match no bucket in MinIO from allowing, or excepting from a Deny, a bucket's actions. */
export function confineToObjects(statement: JsonObject): readonly JsonObject[] {
  const isDeny = statement['Effect'] === 'Deny';
  const element = isDeny ? 'NotResource' : 'Resource';
  const resources = toStrings(statement[element]);
  const isForObjects = (arn: string): boolean => BUCKET_SUFFIX.test(arn) && !resources.includes(`${arn}/*`);
  const Action = resources.some(isForObjects) ? listBucketActions(statement) : [];
  if (Action.length === 0) return [statement];
  // A final "?" matches the slash.
  const others = resources
    .filter((arn) => !isForObjects(arn) || arn.endsWith('?'))
    .map((arn) => (isForObjects(arn) ? `${arn.slice(0, -1)}/` : arn));
  const { Effect, Condition } = statement;
  if (isDeny)
    return [statement, { Effect, Action, Condition, ...(others.length > 0 ? { NotResource: others } : ALL_BUCKETS) }];
  const forObjects = removeActions({ ...statement, Resource: resources.filter(isForObjects) }, Action);
  return [...(others.length > 0 ? [{ ...statement, Resource: others }] : []), ...forObjects];
}

/** Returns the statement's replacement, followed by the statements to add. */
function translateStatement(statement: JsonObject): readonly [JsonObject, ...JsonObject[]] {
  const element = 'NotResource' in statement ? 'NotResource' : 'Resource';
  const resources = toStrings(statement[element]);
  const buckets = [...new Set(resources.flatMap((resource) => BUCKET_WITH_SLASH.exec(resource)?.[1] ?? []))].filter(
    (bucket) => !resources.includes(bucket),
  );
  const actions = buckets.length === 0 ? [] : listBucketActions(statement);
  if (actions.length === 0) return [statement];
  // A bucket ARN with a wildcard also matches objects: "*-logs" matches "photos/old-logs".
  const { exact = [], wildcard = [] } = Object.groupBy(buckets, (arn) => (/[*?]/.test(arn) ? 'wildcard' : 'exact'));
  const { Effect, Condition } = statement;
  const extend = (arns: readonly string[]): JsonObject =>
    arns.length === 0 ? statement : { ...statement, [element]: [...resources, ...arns] };
  const add = (Action: readonly string[], arns: readonly string[]): readonly JsonObject[] =>
    Action.length === 0 || arns.length === 0 ? [] : [{ Effect, Action, [element]: arns, Condition }];
  const implied = actions.filter((action) => IMPLIED_ACTIONS.has(action));
  if (element === 'NotResource') {
    // Excluding too much from an Allow is safe, and so is excluding too little from a Deny.
    if (Effect === 'Allow') return [extend([...exact, ...wildcard])];
    if (implied.length === 0 || exact.length === 0) return [statement];
    const stillDenied = PROTECTED_ACTIONS.filter((action) => actions.includes(action));
    return [extend(exact), ...add(stillDenied, resources)];
  }
  if (Effect === 'Deny' || implied.length === actions.length) return [extend(exact), ...add(actions, wildcard)];
  return [statement, ...add(abbreviate(implied), buckets)];
}

function abbreviate(impliedActions: readonly string[]): readonly string[] {
  const names = IMPLIED_PATTERNS.flatMap(({ pattern, actions }) => {
    const named = actions.filter((action) => impliedActions.includes(action));
    return named.length === actions.length ? pattern : named;
  });
  return [...new Set(names)];
}

/** Merges the statements that differ only in their Resource, because policies and session tokens have a size limit. */
function mergeResources(statements: readonly JsonObject[]): readonly JsonObject[] {
  const groups = Map.groupBy(statements, (statement) => JSON.stringify({ ...statement, Resource: undefined }));
  return [...groups.values()].map((group) => {
    const Resource = [...new Set(group.flatMap((statement) => toStrings(statement['Resource'])))];
    return { ...group[0], ...(Resource.length > 0 && { Resource }) };
  });
}

function listBucketActions(statement: JsonObject): readonly string[] {
  const isNegated = 'NotAction' in statement;
  const isNamed = createActionMatcher(toStrings(statement[isNegated ? 'NotAction' : 'Action']));
  return BUCKET_ACTIONS.filter((action) => isNamed(action) !== isNegated);
}
