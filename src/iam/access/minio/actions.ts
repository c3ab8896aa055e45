/** MinIO has coarser actions than AWS: one of them authorizes requests that need different actions in dht. */
import type { JsonObject } from '../../../common/domain/http/json-values.ts';
import { RESOURCE_ACTIONS, toVersionedAction, type Action } from '../actions.ts';
import { ARN_PREFIX } from '../policy-parser.ts';
import { matchesWildcard, parsePattern } from '../wildcard.ts';

const SETTING_ACTIONS: Readonly<Partial<Record<Action, readonly Action[]>>> = {
  's3:PutBucketPolicy': ['s3:PutBucketAcl', 's3:PutBucketOwnershipControls', 's3:PutBucketPublicAccessBlock'],
  's3:GetBucketPolicy': [
    's3:GetBucketAcl',
    's3:GetAccelerateConfiguration',
    's3:GetBucketLogging',
    's3:GetBucketRequestPayment',
    's3:GetBucketWebsite',
  ],
};
/** Pairs of an action, and another one whose requests MinIO authorizes with the first. */
const IMPLICATIONS = RESOURCE_ACTIONS.flatMap((action) =>
  (SETTING_ACTIONS[action] ?? [toVersionedAction(action)])
    .filter((implied) => implied !== action)
    .map((implied) => [action, implied] as const),
);
/** MinIO accepts the second action of these pairs in a policy, but an Allow of it has no effect. */
const IGNORED_ALLOWS = IMPLICATIONS.filter(([, implied]) => /Version(?:Tagging)?$/.test(implied));

/** Extends the actions that a statement denies or excepts from an Allow. Returns it and the statements to add. */
export function extendExcludedActions(statement: JsonObject): readonly JsonObject[] {
  const element = 'NotAction' in statement ? 'NotAction' : 'Action';
  const isDeny = statement['Effect'] === 'Deny';
  const names = toStrings(statement[element]);
  const [isNamed, isNamedInMinio] = [createActionMatcher(names), createMinioMatcher(names)];
  if (isDeny && element === 'NotAction') {
    const Action = IMPLICATIONS.filter(([action, implied]) => isNamed(implied) && !isNamedInMinio(action));
    const { Sid: _sid, NotAction: _names, ...rest } = statement;
    return Action.length === 0 ? [statement] : [statement, { ...rest, Action: Action.map(([, implied]) => implied) }];
  }
  if (!isDeny && element === 'Action') return [statement];
  const missing = IMPLICATIONS.filter(([action]) => isNamedInMinio(action))
    .flat()
    .filter((action) => !isNamed(action));
  return [missing.length === 0 ? statement : { ...statement, [element]: [...new Set([...names, ...missing])] }];
}

/** MinIO matches an `admin:` action against the resource "/", which "arn:aws:s3:::*" covers. */
export function listAdminDenials(statement: JsonObject): readonly JsonObject[] {
  const resources = toStrings(statement['Resource']);
  const isDenied =
    statement['Effect'] === 'Deny' &&
    !resources.includes('*') &&
    createActionMatcher(resources)(`${ARN_PREFIX}/`) &&
    ('NotAction' in statement ? coversAction(statement, 'admin:*') : toStrings(statement['Action']).includes('*'));
  return isDenied ? [{ Effect: 'Deny', Action: ['admin:*'] }] : [];
}

/** `mc cp` and `mc cat` read the current version by its ID, which MinIO allows with s3:GetObject. */
export function allowVersionReads(statement: JsonObject): JsonObject {
  if (statement['Effect'] !== 'Allow' || !('Action' in statement)) return statement;
  if (!coversAction(statement, 's3:GetObject') || coversAction(statement, 's3:GetObjectVersion')) return statement;
  return { ...statement, Action: [...toStrings(statement['Action']), 's3:GetObjectVersion'] };
}

/**
 * MinIO requires the plain action for a request with a version ID. So an Allow keeps the action for versions only if
 * the policy allows the plain one as broadly. Otherwise, the narrower statements that allow the plain one get it.
 */
export function confineVersionActions(allow: JsonObject, statements: readonly JsonObject[]): readonly JsonObject[] {
  const broader = [allow, ...statements.filter((other) => isAsBroad(other, allow))];
  const isAllowed = (action: Action): boolean => broader.some((it) => coversAction(it, action, createMinioMatcher));
  const removed = IGNORED_ALLOWS.filter(([action, implied]) => coversAction(allow, implied) && !isAllowed(action));
  const added = IGNORED_ALLOWS.filter(
    ([action, implied]) => coversAction(allow, action) && !coversAction(allow, implied) && isAllowed(implied),
  );
  const Action = [...toStrings(allow['Action']), ...added.map(([, implied]) => implied)];
  const extended = added.length > 0 && 'Action' in allow ? { ...allow, Action } : allow;
  return removeActions(
    extended,
    removed.map(([, implied]) => implied),
  );
}

/** Whether `other` is an Allow that certainly applies to every resource and request that `allow` applies to. */
function isAsBroad(other: JsonObject, allow: JsonObject): boolean {
  const patterns = toStrings(other['Resource']);
  const isCovered = (resource: string): boolean =>
    patterns.some((it) => it === resource || (it.endsWith('*') && resource.startsWith(it.slice(0, -1))));
  return (
    other['Effect'] === 'Allow' &&
    (other['Condition'] === undefined || JSON.stringify(other['Condition']) === JSON.stringify(allow['Condition'])) &&
    toStrings(allow['Resource'] ?? `${ARN_PREFIX}*`).every(isCovered)
  );
}

/** Returns no statement if no action remains. A wildcard that matches a removed action is expanded. */
export function removeActions(statement: JsonObject, removed: readonly string[]): readonly JsonObject[] {
  if (!removed.some((action) => coversAction(statement, action))) return [statement];
  const { Action: named, NotAction: excepted, ...rest } = statement;
  const names = toStrings(named);
  if (excepted !== undefined || names.includes('s3:*') || names.includes('*'))
    return [{ ...rest, NotAction: [...toStrings(excepted), ...removed] }];
  const remaining = names.flatMap((name) => {
    const isMatch = createActionMatcher([name]);
    return removed.some(isMatch) ? RESOURCE_ACTIONS.filter((it) => isMatch(it) && !removed.includes(it)) : [name];
  });
  return remaining.length === 0 ? [] : [{ ...statement, Action: [...new Set(remaining)] }];
}

export function coversAction(statement: JsonObject, action: string, createMatcher = createActionMatcher): boolean {
  const isNegated = 'NotAction' in statement;
  return createMatcher(toStrings(statement[isNegated ? 'NotAction' : 'Action']))(action) !== isNegated;
}

/** In MinIO, s3:GetObjectVersion also matches s3:GetObject, but a wildcard for it does not. */
function createMinioMatcher(names: readonly string[]): (action: string) => boolean {
  return createActionMatcher(names.includes('s3:GetObjectVersion') ? [...names, 's3:GetObject'] : names);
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

export function toStrings(value: unknown): readonly string[] {
  return [value].flat().filter((item) => typeof item === 'string');
}
