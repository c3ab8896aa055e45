/**
 * Keeps the restrictions of a MinIO policy in force. MinIO authorizes a request with a version ID by the unversioned
 * action, applies "BUCKET/*" to the bucket too, expands variables in a policy of any version, and uses the user's name
 * as aws:userid. dht follows AWS, so the same Deny would cover less.
 */
import { RESOURCE_ACTIONS, toVersionedAction } from '../../../model/access/actions.ts';
import { parseIdentityPolicy } from '../../../model/access/identity-policy.ts';
import type { JsonObject } from '../../../model/access/policy-parser.ts';
import { addBucketResources, createActionMatcher } from './bucket-resources.ts';

/** The condition key or the policy variable, in compact JSON. */
const USER_ID = /(?<=")aws:userid(?=":)|(?<=\$\{ *)aws:userid\b/gi;
/** In MinIO, only a bucket policy can open a bucket to others. */
const SHARING_ACTIONS = ['s3:PutBucketAcl', 's3:PutBucketPublicAccessBlock'];

/** Returns the JSON text unchanged if it is invalid, or if it needs no addition. */
export function extendExclusions(text: string): string {
  if (typeof parseIdentityPolicy(text) === 'string') return text;
  const original = JSON.parse(text) as JsonObject & { readonly Statement: JsonObject | JsonObject[] };
  const { Statement: statements } = original;
  const extended = JSON.stringify({
    ...original,
    ...(text.includes('${') && { Version: '2012-10-17' }),
    Statement: Array.isArray(statements) ? statements.map(extendStatement) : extendStatement(statements),
  }).replace(USER_ID, 'aws:username');
  return addBucketResources(extended === JSON.stringify(original) ? text : extended);
}

function extendStatement(statement: JsonObject): JsonObject {
  const element = statement['Effect'] === 'Deny' ? 'Action' : 'NotAction';
  const names = [statement[element] ?? []].flat().map(String);
  const missing = findImpliedActions(names);
  return missing.length === 0 ? statement : { ...statement, [element]: [...names, ...missing] };
}

function findImpliedActions(names: readonly string[]): readonly string[] {
  const isNamed = createActionMatcher(names);
  const versioned = RESOURCE_ACTIONS.filter(isNamed).map(toVersionedAction);
  return [...versioned, ...(isNamed('s3:PutBucketPolicy') ? SHARING_ACTIONS : [])].filter((action) => !isNamed(action));
}
