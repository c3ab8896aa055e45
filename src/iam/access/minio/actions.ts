/** MinIO has coarser actions than AWS: one of them authorizes requests that need different actions in dht. */
import { isDeepStrictEqual } from 'node:util';
import { RESOURCE_ACTIONS, toVersionedAction, type Action } from '../actions.ts';
import { ARN_PREFIX } from '../policy-parser.ts';
import { matchesWildcard, parsePattern } from '../wildcard.ts';
import { extendSelection, select, type Selection, type Statement } from './statement.ts';

/** MinIO authorizes these with s3:GetBucketPolicy. */
export const SETTING_READS: readonly Action[] = [
  's3:GetBucketAcl',
  's3:GetAccelerateConfiguration',
  's3:GetBucketLogging',
  's3:GetBucketRequestPayment',
  's3:GetBucketWebsite',
];
const SETTING_ACTIONS: Readonly<Partial<Record<Action, readonly Action[]>>> = {
  's3:PutBucketPolicy': ['s3:PutBucketAcl', 's3:PutBucketOwnershipControls', 's3:PutBucketPublicAccessBlock'],
  's3:GetBucketPolicy': SETTING_READS,
};
/** Pairs of an action, and another one whose requests MinIO authorizes with the first. */
const IMPLICATIONS = RESOURCE_ACTIONS.flatMap((action) =>
  (SETTING_ACTIONS[action] ?? [toVersionedAction(action)])
    .filter((implied) => implied !== action)
    .map((implied) => [action, implied] as const),
);
/** MinIO accepts the second action of these pairs in a policy, but an Allow of it has no effect. */
const IGNORED_ALLOWS = IMPLICATIONS.filter(([, implied]) => /Version(?:Tagging)?$/.test(implied));
/** Omits the permanent deletion of a version, and the changes of access, which have no effect in MinIO. */
const MINIO_ACTIONS_BY_ACTION = new Map<Action, Action>([
  ['s3:GetObjectVersion', 's3:GetObject'],
  ['s3:GetObjectVersionTagging', 's3:GetObjectTagging'],
  ['s3:PutObjectVersionTagging', 's3:PutObjectTagging'],
  ['s3:DeleteObjectVersionTagging', 's3:DeleteObjectTagging'],
  ...SETTING_READS.map((action) => [action, 's3:GetBucketPolicy'] as const),
]);
const UPLOAD_OPTIONS: readonly Action[] = ['s3:PutObjectTagging', 's3:PutObjectLegalHold'];

/**
 * Returns the actions of which any one authorizes a request in MinIO.
 *
 * @param isUploadOption - Whether the action sets an attribute of the object that is being uploaded.
 */
export function listMinioActions(action: Action, isUploadOption: boolean): readonly Action[] {
  if (isUploadOption) return UPLOAD_OPTIONS.includes(action) ? ['s3:PutObject'] : [];
  return action === 's3:ListBucketVersions'
    ? [action, 's3:ListBucket']
    : [MINIO_ACTIONS_BY_ACTION.get(action) ?? action];
}

/** Extends the actions that a statement denies or excepts from an Allow. Returns it and the statements to add. */
export function extendExcludedActions(statement: Statement): readonly Statement[] {
  const { isDeny, actions } = statement;
  if (isDeny && actions.isNegated) {
    const denied = IMPLICATIONS.filter(
      ([action, implied]) => coversInMinio(actions, action) && !covers(actions, implied),
    ).map(([, implied]) => implied);
    return denied.length === 0 ? [statement] : [statement, { ...statement, actions: select(denied) }];
  }
  if (!isDeny && !actions.isNegated) return [statement];
  const missing = IMPLICATIONS.filter(([action]) => coversInMinio(actions, action) === isDeny)
    .flat()
    .filter((action) => covers(actions, action) !== isDeny);
  return [missing.length === 0 ? statement : { ...statement, actions: extendSelection(actions, missing) }];
}

/** MinIO matches an `admin:` action against the resource "/", which "arn:aws:s3:::*" covers. */
export function listAdminDenials({ isDeny, actions, resources }: Statement): readonly Statement[] {
  const isDenied =
    isDeny &&
    !resources.isNegated &&
    !resources.names.includes('*') &&
    covers(resources, `${ARN_PREFIX}/`) &&
    (actions.isNegated ? covers(actions, 'admin:*') : actions.names.includes('*'));
  return isDenied ? [{ isDeny, actions: select(['admin:*']), resources: select([]), tests: [] }] : [];
}

/**
 * MinIO requires the plain action for a request with a version ID. So an Allow keeps the action for versions only if
 * the policy allows the plain one as broadly. Otherwise, the narrower statements that allow the plain one get it.
 */
export function confineVersionActions(allow: Statement, statements: readonly Statement[]): readonly Statement[] {
  const { actions } = allow;
  const broader = [allow, ...statements.filter((other) => isAsBroad(other, allow))];
  const isAllowed = (action: Action): boolean => broader.some((it) => coversInMinio(it.actions, action));
  const removed = IGNORED_ALLOWS.filter(([action, implied]) => covers(actions, implied) && !isAllowed(action));
  const added = IGNORED_ALLOWS.filter(
    ([action, implied]) => covers(actions, action) && !covers(actions, implied) && isAllowed(implied),
  );
  const toImplied = ([, implied]: readonly [Action, Action]): Action => implied;
  const extended = actions.isNegated ? allow : { ...allow, actions: extendSelection(actions, added.map(toImplied)) };
  return removeActions(extended, removed.map(toImplied));
}

/** Whether `other` is an Allow that certainly applies to every resource and request that `allow` applies to. */
function isAsBroad({ isDeny, resources, tests }: Statement, allow: Statement): boolean {
  const isCovered = (resource: string): boolean =>
    resources.names.some((it) => it === resource || (it.endsWith('*') && resource.startsWith(it.slice(0, -1))));
  return (
    !isDeny &&
    !resources.isNegated &&
    (allow.resources.isNegated ? [`${ARN_PREFIX}*`] : allow.resources.names).every(isCovered) &&
    (tests.length === 0 || isDeepStrictEqual(tests, allow.tests))
  );
}

/** Returns no statement if no action remains. A wildcard that matches a removed action is expanded. */
export function removeActions(statement: Statement, removed: readonly string[]): readonly Statement[] {
  const { actions } = statement;
  if (!removed.some((action) => covers(actions, action))) return [statement];
  if (actions.isNegated) return [{ ...statement, actions: extendSelection(actions, removed) }];
  if (actions.names.includes('s3:*') || actions.names.includes('*'))
    return [{ ...statement, actions: select(removed, true) }];
  const remaining = actions.names.flatMap((name) => {
    const isMatch = createActionMatcher([name]);
    return removed.some(isMatch) ? RESOURCE_ACTIONS.filter((it) => isMatch(it) && !removed.includes(it)) : [name];
  });
  return remaining.length === 0 ? [] : [{ ...statement, actions: select(remaining) }];
}

/** Statements are compared in pairs, so each one's patterns are parsed only once. */
const matchers = new WeakMap<Selection, (action: string) => boolean>();

export function covers(selection: Selection, action: string): boolean {
  const isNamed = matchers.get(selection) ?? createActionMatcher(selection.names);
  matchers.set(selection, isNamed);
  return isNamed(action) !== selection.isNegated;
}

/** In MinIO, s3:GetObjectVersion also matches s3:GetObject, but a wildcard for it does not. */
function coversInMinio(actions: Selection, action: string): boolean {
  const isAlias = action === 's3:GetObject' && actions.names.includes('s3:GetObjectVersion');
  return isAlias ? !actions.isNegated : covers(actions, action);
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
