/** Maps an action of a MinIO policy to the other actions that it covers there, but not on AWS or in dht. */
import type { JsonObject } from '../../common/domain/http/json-values.ts';
import { RESOURCE_ACTIONS, toVersionedAction, type Action } from './actions.ts';
import { matchesWildcard, parsePattern } from './wildcard.ts';

/** In MinIO, only the policy can open a bucket to others. */
const BUCKET_ACCESS_ACTIONS: readonly Action[] = [
  's3:PutBucketAcl',
  's3:PutBucketOwnershipControls',
  's3:PutBucketPublicAccessBlock',
];

/** Extends the Action of a Deny, or the NotAction of an Allow. The result never allows more than the original. */
export function addImpliedActions(statement: JsonObject): JsonObject {
  const element = statement['Effect'] === 'Deny' ? 'Action' : 'NotAction';
  const names = [statement[element] ?? []].flat().map(String);
  const isNamed = createActionMatcher(names);
  const missing = RESOURCE_ACTIONS.filter(isNamed)
    .flatMap((action) => (action === 's3:PutBucketPolicy' ? BUCKET_ACCESS_ACTIONS : toVersionedAction(action)))
    // In MinIO, s3:GetObjectVersion also matches s3:GetObject, but a wildcard for it does not.
    .concat(names.includes('s3:GetObjectVersion') ? ['s3:GetObject'] : [])
    .filter((action) => !isNamed(action));
  return missing.length === 0 ? statement : { ...statement, [element]: [...names, ...missing] };
}

/** Returns a test for whether any of the action names, which may have wildcards, matches an action. */
export function createActionMatcher(names: readonly string[]): (action: string) => boolean {
  const exactNames = new Set(names.map((name) => name.toLowerCase()));
  const patterns = [...exactNames]
    .filter((name) => /[*?]/.test(name))
    .map((name) => parsePattern(name, { hasWildcards: true, hasVariables: false }) ?? []);
  return (action) => {
    const name = action.toLowerCase();
    return exactNames.has(name) || patterns.some((pattern) => matchesWildcard(pattern, name));
  };
}
