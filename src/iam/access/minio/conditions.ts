/** Rewrites the conditions of a statement so that dht evaluates them as MinIO does. */
import { isDeepStrictEqual } from 'node:util';
import { REQUEST_TAG } from '../condition-keys.ts';
import { isConditionMet, parseCondition, type Condition } from '../policy-condition.ts';
import { covers } from './actions.ts';
import { mapTexts, select, type Statement, type Test } from './statement.ts';

/** If a request lacks one of these, its value is "" in MinIO, but absent in dht. */
const EMPTY_KEYS = ['aws:Referer', 'aws:UserAgent', 's3:VersionId'];
/** The same, but only anonymous requests lack them. */
const EMPTY_ANONYMOUS_KEYS = [...EMPTY_KEYS, 'aws:username', 's3:authType', 's3:signatureversion'];
/** MinIO's values for a service account or session of a user, and of root. In dht, these are of the type "User". */
const DERIVED_PRINCIPAL_TYPES = ['AssumedRole', 'Account'];
/** MinIO has values for these keys in requests with these actions, and dht has none. */
const MINIO_ONLY_VALUES = [
  [/^s3:x-amz-server-side-encryption-customer-algorithm$/, 's3:GetObject'],
  [/^s3:RequestObjectTag/, 's3:PutBucketTagging'],
] as const;
/** The other names that MinIO has for aws:username. */
const USER_KEY = /^(?:aws:userid|ldap:username)$/i;
const USER_VARIABLE = /\$\{ *(?:aws:userid|ldap:username)\b/gi;
const TAGGING_ACTIONS = ['s3:PutObject', 's3:PutObjectTagging', 's3:PutObjectVersionTagging'];
const EXISTING_TAG = /^s3:ExistingObjectTag\//i;

export function renameUserKeys(original: Statement): Statement {
  const statement = mapTexts(original, (text) => text.replace(USER_VARIABLE, () => '${aws:username'));
  const rename = ([operator, key, values]: Test): Test[] => [[operator, key.replace(USER_KEY, 'aws:username'), values]];
  return replaceTests(statement, rename) ?? statement;
}

/** Returns null if the conditions never hold in MinIO. A condition that dht cannot parse is left as it is. */
export function translateConditions(statement: Statement, isBucketPolicy: boolean): Statement | null {
  const emptyKeys = isBucketPolicy ? EMPTY_ANONYMOUS_KEYS : EMPTY_KEYS;
  return replaceTests(statement, (test) => translateTest(translateOperator(test), emptyKeys));
}

/** MinIO negates the result of a set operator, whereas AWS negates the test of each value. */
function translateOperator([operator, key, values]: Test): Test {
  if (operator === 'BinaryEquals')
    return ['StringEquals', key, values.map((value) => Buffer.from(value, 'base64').toString())];
  const [, set, negated] =
    /^(ForAllValues|ForAnyValue):(StringNot(?:Equals|EqualsIgnoreCase|Like))$/.exec(operator) ?? [];
  if (negated === undefined) return [operator, key, values];
  return [set === 'ForAllValues' ? `ForAnyValue:${negated}` : negated, key, values];
}

function translateTest(test: Test, emptyKeys: readonly string[]): readonly Test[] | null {
  const condition = parseTest(test);
  if (condition === null || condition.isIfExists) return [test];
  const [operator, key, values] = test;
  const isEmpty = emptyKeys.includes(condition.key);
  if (isEmpty && operator === 'Null') return holds(condition, ['']) ? [] : null;
  const isMetIfAbsent = holds(condition, []);
  const isMetInMinio = isEmpty ? holds(condition, ['']) : isMetIfAbsent && !/^(?:Numeric|Date)/.test(operator);
  if (isMetInMinio === isMetIfAbsent) return [test];
  return isMetInMinio ? [[`${operator}IfExists`, key, values]] : [test, ['Null', key, ['false']]];
}

/**
 * Returns the key of a condition that depends on values which only MinIO has, if the statement would therefore allow
 * more or deny less in dht.
 */
export function findLaxKey(statement: Statement, isBucketPolicy: boolean): string | null {
  const isLax = (condition: Condition, values: readonly string[]): boolean =>
    holds(condition, values) === !statement.isDeny;
  const names = statement.actions.isNegated ? [] : statement.actions.names;
  const found = listConditions(statement).find((condition) =>
    condition.key === 'aws:PrincipalType'
      ? !isBucketPolicy &&
        isLax(condition, ['User']) &&
        DERIVED_PRINCIPAL_TYPES.some((type) => !isLax(condition, [type]))
      : isLax(condition, []) && MINIO_ONLY_VALUES.some(([key, it]) => key.test(condition.key) && names.includes(it)),
  );
  return found?.key ?? null;
}

/** For a request that sets tags, MinIO's s3:ExistingObjectTag has the new ones. Returns a Deny of those, if needed. */
export function listNewTagDenials(deny: Statement): readonly Statement[] {
  const actions = TAGGING_ACTIONS.filter((action) => covers(deny.actions, action));
  if (actions.length === 0 || !deny.tests.some(([, key]) => EXISTING_TAG.test(key))) return [];
  const tests = deny.tests.map(([operator, key, values]): Test => [
    operator,
    key.replace(EXISTING_TAG, REQUEST_TAG),
    values,
  ]);
  return [{ ...deny, actions: select(actions), tests }];
}

/** Evaluates the conditions on keys that no request has. Returns null if one does not hold. */
export function assumeAbsent(statement: Statement, isAbsent: (key: string) => boolean): Statement | null {
  return replaceTests(statement, (test) => {
    const condition = parseTest(test);
    if (condition === null || !isAbsent(condition.key)) return [test];
    return holds(condition, []) ? [] : null;
  });
}

/** Returns the same statement if no test changes. */
function replaceTests(statement: Statement, replace: (test: Test) => readonly Test[] | null): Statement | null {
  const replacements = statement.tests.map(replace);
  if (replacements.includes(null)) return null;
  const tests = replacements.flatMap((replacement) => replacement ?? []);
  return isDeepStrictEqual(tests, statement.tests) ? statement : { ...statement, tests };
}

function listConditions({ tests }: Statement): readonly Condition[] {
  return tests.flatMap((test) => parseTest(test) ?? []);
}

function parseTest([operator, key, values]: Test): Condition | null {
  const condition = parseCondition(operator, key, values, true);
  return typeof condition === 'string' ? null : condition;
}

function holds(condition: Condition, values: readonly string[]): boolean {
  return isConditionMet(condition, values, { budget: { steps: Infinity }, resolve: () => null });
}
