/** Rewrites the conditions of a statement so that dht evaluates them as MinIO does. */
import { isJsonObject, type JsonObject } from '../../../common/domain/http/json-values.ts';
import { REQUEST_TAG } from '../condition-keys.ts';
import { isConditionMet, parseCondition, type Condition } from '../policy-condition.ts';
import { coversAction, toStrings } from './actions.ts';

export type Test = readonly [operator: string, key: string, values: unknown];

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
const USER_VARIABLE = /(?<=\$\{ *)(?:aws:userid|ldap:username)\b/gi;
const TAGGING_ACTIONS = ['s3:PutObject', 's3:PutObjectTagging', 's3:PutObjectVersionTagging'];
const EXISTING_TAG = /^s3:ExistingObjectTag\//i;

export function renameUserKeys(original: JsonObject): JsonObject {
  const statement = JSON.parse(JSON.stringify(original).replace(USER_VARIABLE, 'aws:username')) as JsonObject;
  const rename = ([operator, key, values]: Test): Test[] => [[operator, key.replace(USER_KEY, 'aws:username'), values]];
  return replaceTests(statement, rename) ?? statement;
}

/** Returns null if the conditions never hold in MinIO. A condition that dht cannot parse is left as it is. */
export function translateConditions(statement: JsonObject, isBucketPolicy: boolean): JsonObject | null {
  const emptyKeys = isBucketPolicy ? EMPTY_ANONYMOUS_KEYS : EMPTY_KEYS;
  return replaceTests(statement, (test) => translateTest(translateOperator(test), emptyKeys));
}

/** MinIO negates the result of a set operator, whereas AWS negates the test of each value. */
function translateOperator([operator, key, values]: Test): Test {
  if (operator === 'BinaryEquals')
    return ['StringEquals', key, toStrings(values).map((value) => Buffer.from(value, 'base64').toString())];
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
export function findLaxKey(statement: JsonObject, isBucketPolicy: boolean): string | null {
  const isLax = (condition: Condition, values: readonly string[]): boolean =>
    holds(condition, values) === (statement['Effect'] === 'Allow');
  const names = toStrings(statement['Action']);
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
export function listNewTagDenials(deny: JsonObject): readonly JsonObject[] {
  const tests = listTests(deny);
  const Action = TAGGING_ACTIONS.filter((action) => coversAction(deny, action));
  if (Action.length === 0 || !tests.some(([, key]) => EXISTING_TAG.test(key))) return [];
  const { Sid: _sid, NotAction: _names, ...rest } = deny;
  const renamed = tests.map(([operator, key, values]): Test => [
    operator,
    key.replace(EXISTING_TAG, REQUEST_TAG),
    values,
  ]);
  return [withTests({ ...rest, Action }, renamed)];
}

/** Evaluates the selected conditions for a request that lacks their keys. Returns null if one does not hold. */
export function assumeAbsent(statement: JsonObject, isSelected: (test: Test) => boolean): JsonObject | null {
  return replaceTests(statement, (test) => {
    const condition = parseTest(test);
    if (condition === null || !isSelected(test)) return [test];
    return holds(condition, []) ? [] : null;
  });
}

export function addTest(statement: JsonObject, test: Test): JsonObject {
  return withTests(statement, [...listTests(statement), test]);
}

function replaceTests(statement: JsonObject, replace: (test: Test) => readonly Test[] | null): JsonObject | null {
  const tests = listTests(statement);
  const replacements = tests.map(replace);
  if (replacements.includes(null)) return null;
  const replaced = replacements.flatMap((replacement) => replacement ?? []);
  return JSON.stringify(replaced) === JSON.stringify(tests) ? statement : withTests(statement, replaced);
}

export function withTests({ Condition: _old, ...statement }: JsonObject, tests: readonly Test[]): JsonObject {
  const blocks = new Map<string, Map<string, unknown>>();
  for (const [operator, key, values] of tests) {
    const block = blocks.get(operator) ?? new Map<string, unknown>();
    // Keys are case-insensitive, so another test of the same key can have another spelling.
    let spelling = key;
    for (let i = 1; block.has(spelling) && i <= key.length; i++)
      spelling = key.slice(0, i).toUpperCase() + key.slice(i);
    blocks.set(operator, block.set(spelling, values));
  }
  const entries = [...blocks].map(([operator, block]) => [operator, Object.fromEntries(block)] as const);
  return entries.length === 0 ? statement : { ...statement, Condition: Object.fromEntries(entries) };
}

function listTests({ Condition: blocks }: JsonObject): readonly Test[] {
  return Object.entries(isJsonObject(blocks) ? blocks : {}).flatMap(([operator, block]) =>
    Object.entries(isJsonObject(block) ? block : {}).map(([key, values]): Test => [operator, key, values]),
  );
}

function listConditions(statement: JsonObject): readonly Condition[] {
  return listTests(statement).flatMap((test) => parseTest(test) ?? []);
}

function parseTest([operator, key, values]: Test): Condition | null {
  const condition = parseCondition(operator, key, [values].flat().map(String), true);
  return typeof condition === 'string' ? null : condition;
}

function holds(condition: Condition, values: readonly string[]): boolean {
  return isConditionMet(condition, values, { budget: { steps: Infinity }, resolve: () => null });
}
