/**
 * In an identity policy, MinIO matches the resources of a bucket-level action against "BUCKET/", so that "BUCKET/*"
 * also covers the bucket. dht follows AWS, where it does not. MinIO's bucket policies follow AWS too.
 */
import { getResourceType, KNOWN_ACTIONS } from '../../../iam/access/actions.ts';
import { parseIdentityPolicy } from '../../../iam/access/identity-policy.ts';
import { createActionMatcher } from '../../../iam/access/implied-actions.ts';
import { ARN_PREFIX, parseStatements, type JsonObject } from '../../../iam/access/policy-parser.ts';

const BUCKET_ACTIONS = KNOWN_ACTIONS.filter((action) => getResourceType(action) !== 'object');
/** Captures the part before the character that matches the slash. */
const BUCKET_WITH_SLASH = new RegExp(`^(${ARN_PREFIX}[^/]+)[/?]\\**$`);

/**
 * Adds the bucket ARNs that MinIO implies to an identity policy.
 *
 * @returns JSON. It is `text` itself if nothing has to be added, or if the policy is invalid.
 */
export function addBucketResources(text: string): string {
  if (typeof parseIdentityPolicy(text) === 'string') return text;
  const statements = parseStatements(text, false).statements as readonly JsonObject[];
  const existing = new Set(statements.map((statement) => JSON.stringify(statement)));
  const isNew = (statement: JsonObject): boolean => !existing.has(JSON.stringify(statement));
  const translated = statements.flatMap((statement) => {
    const [extended, ...added] = translateStatement(statement);
    return [extended, ...added.filter(isNew)];
  });
  return translated.some(isNew) ? JSON.stringify({ ...(JSON.parse(text) as object), Statement: translated }) : text;
}

/** A bucket ARN with a wildcard also matches objects: "*-logs" matches "photos/old-logs". */
function translateStatement(statement: JsonObject): readonly [JsonObject, ...JsonObject[]] {
  const element = 'NotResource' in statement ? 'NotResource' : 'Resource';
  const resources = toStrings(statement[element]);
  const buckets = resources
    .flatMap((resource) => BUCKET_WITH_SLASH.exec(resource)?.[1] ?? [])
    .filter((bucket) => !resources.includes(bucket));
  const actions = buckets.length === 0 ? [] : listBucketActions(statement);
  if (actions.length === 0) return [statement];
  const { exact = [], wildcard = [] } = Object.groupBy(new Set(buckets), (arn) =>
    /[*?]/.test(arn) ? 'wildcard' : 'exact',
  );
  const { Effect, Condition } = statement;
  // Excluding too much from an Allow is safe, and so is excluding too little from a Deny.
  const added = element === 'NotResource' && Effect === 'Allow' ? [...exact, ...wildcard] : exact;
  const extended = added.length === 0 ? statement : { ...statement, [element]: [...resources, ...added] };
  if (element === 'NotResource' || wildcard.length === 0) return [extended];
  return [extended, { Effect, Action: actions, Resource: wildcard, Condition }];
}

function listBucketActions(statement: JsonObject): readonly string[] {
  const isNegated = 'NotAction' in statement;
  const isNamed = createActionMatcher(toStrings(statement[isNegated ? 'NotAction' : 'Action']));
  return BUCKET_ACTIONS.filter((action) => isNamed(action) !== isNegated);
}

function toStrings(value: unknown): readonly string[] {
  return [value].flat().filter((item) => typeof item === 'string');
}
