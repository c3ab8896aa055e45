/** MinIO accepts actions and conditions that can never apply in dht, whose parser rejects them. */
import { KNOWN_ACTIONS, MINIO_ACTIONS, toEnforcedAction } from '../actions.ts';
import { appliesTo } from '../condition-keys.ts';
import { isOtherServiceAction } from '../identity-policy.ts';
import { createResourceTest } from '../policy-parser.ts';
import { parsePattern } from '../wildcard.ts';
import { covers, createActionMatcher } from './actions.ts';
import { assumeAbsent } from './conditions.ts';
import { select, type Statement } from './statement.ts';

/** In dht, only roles allow these. */
const ADMIN_ACTION = /^(?:admin|kms):/;

/**
 * @param bucket - That of a bucket policy.
 * @returns What remains of the statement, or null if it can never apply.
 */
export function removeInapplicable(
  original: Statement,
  bucket: string | undefined,
): { readonly statement: Statement | null; readonly droppedActions: readonly string[] } {
  const { isDeny, actions, resources } = original;
  const patterns = resources.names.map((name) => parsePattern(name, { hasWildcards: true, hasVariables: true }) ?? []);
  const hasResource = bucket === undefined ? () => true : createResourceTest(patterns, resources.isNegated, bucket);
  const isKept = (name: string): boolean => {
    if (bucket === undefined && isOtherServiceAction(name))
      return isDeny || actions.isNegated || !ADMIN_ACTION.test(name);
    const named = listNamedActions(name, bucket !== undefined);
    return isDeny && !actions.isNegated ? named.some(hasResource) : named.length > 0;
  };
  const { kept = [], dropped = [] } = Object.groupBy(actions.names, (name) => (isKept(name) ? 'kept' : 'dropped'));
  if (kept.length === 0 && !actions.isNegated) return { statement: null, droppedActions: dropped };
  const statement = { ...original, actions: kept.length === 0 ? select(['s3:*']) : select(kept, actions.isNegated) };
  if (bucket === undefined) return { statement, droppedActions: dropped };
  const { names, isNegated } = statement.actions;
  const enforced = select(
    names.map((name) => toEnforcedAction(name, isDeny && !isNegated)),
    isNegated,
  );
  const applicable = KNOWN_ACTIONS.filter((action) => covers(enforced, action) && hasResource(action));
  const isAbsent = (key: string): boolean => !applicable.some((action) => appliesTo(key, action));
  return { statement: applicable.length === 0 ? null : assumeAbsent(statement, isAbsent), droppedActions: dropped };
}

function listNamedActions(name: string, isBucketPolicy: boolean): readonly string[] {
  if (!/^(?:s3:|\*$)/i.test(name)) return [];
  const isNamed = createActionMatcher([name]);
  // In a bucket policy, a wildcard does not stand for an action that only MinIO has.
  return [...KNOWN_ACTIONS.filter(isNamed), ...MINIO_ACTIONS.filter(isBucketPolicy ? (it) => it === name : isNamed)];
}
