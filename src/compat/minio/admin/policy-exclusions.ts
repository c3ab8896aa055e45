/**
 * Keeps the restrictions of a MinIO policy in force. MinIO has coarser actions, applies "BUCKET/*" to the bucket too,
 * expands variables in a policy of any version, and uses the user's name as aws:userid. dht follows AWS, so the same
 * Deny would cover less.
 */
import type { JsonObject } from '../../../common/domain/http/json-values.ts';
import { parseIdentityPolicy } from '../../../iam/access/identity-policy.ts';
import { addImpliedActions, createActionMatcher } from '../../../iam/access/implied-actions.ts';
import { omitEmptyLists } from '../../../iam/access/policy-parser.ts';
import { addBucketResources } from './bucket-resources.ts';

/** The condition key or the policy variable, in compact JSON. */
const USER_ID = /(?<=")aws:userid(?=":)|(?<=\$\{ *)aws:userid\b/gi;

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

function extendStatement(original: JsonObject): JsonObject {
  const statement = omitEmptyLists(original);
  return statement['Effect'] === 'Allow' && 'Action' in statement
    ? allowVersionReads(statement)
    : addImpliedActions(statement);
}

/** `mc cp` and `mc cat` read the current version by its ID, which MinIO allows with s3:GetObject. */
function allowVersionReads(statement: JsonObject): JsonObject {
  const names = [statement['Action']].flat().map(String);
  const isNamed = createActionMatcher(names);
  if (!isNamed('s3:GetObject') || isNamed('s3:GetObjectVersion')) return statement;
  return { ...statement, Action: [...names, 's3:GetObjectVersion'] };
}
