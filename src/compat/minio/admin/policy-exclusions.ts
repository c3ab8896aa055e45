/**
 * Keeps the restrictions of a MinIO policy in force. MinIO authorizes a request with a version ID by the unversioned
 * action, applies "BUCKET/*" to the bucket too, and expands variables in a policy of any version. dht follows AWS, so
 * the same Deny would cover less.
 */
import { RESOURCE_ACTIONS, toVersionedAction } from '../../../model/access/actions.ts';
import { parseIdentityPolicy } from '../../../model/access/identity-policy.ts';
import type { JsonObject } from '../../../model/access/policy-parser.ts';
import { addBucketResources, createActionMatcher } from './bucket-resources.ts';

/** Returns the JSON text unchanged if it is invalid, or if it needs no addition. */
export function extendExclusions(text: string): string {
  if (typeof parseIdentityPolicy(text) === 'string') return text;
  const original = JSON.parse(text) as JsonObject & { readonly Statement: JsonObject | JsonObject[] };
  const { Statement: statements } = original;
  const extended = JSON.stringify({
    ...original,
    ...(text.includes('${') && { Version: '2012-10-17' }),
    Statement: Array.isArray(statements) ? statements.map(extendStatement) : extendStatement(statements),
  });
  return addBucketResources(extended === JSON.stringify(original) ? text : extended);
}

function extendStatement(statement: JsonObject): JsonObject {
  const element = statement['Effect'] === 'Deny' ? 'Action' : 'NotAction';
  const names = [statement[element] ?? []].flat().map(String);
  const missing = findVersionedActions(names);
  return missing.length === 0 ? statement : { ...statement, [element]: [...names, ...missing] };
}

function findVersionedActions(names: readonly string[]): readonly string[] {
  const isNamed = createActionMatcher(names);
  return RESOURCE_ACTIONS.filter(isNamed)
    .map(toVersionedAction)
    .filter((action) => !isNamed(action));
}
