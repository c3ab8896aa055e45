/**
 * One condition of a policy statement: an operator, a key and values.
 * Source: [IAM] "IAM JSON policy elements: Condition operators", "Single-valued vs. multivalued context keys".
 */
import { canonicalizeConditionKey } from './condition-keys.ts';
import { createRangeMatcher, parseIp, parseRange } from './ip-range.ts';
import { matchesWildcard, parsePattern, type Budget, type Pattern, type Variable } from './wildcard.ts';

export interface MatchContext {
  /** Remaining evaluation steps, which bound the CPU time spent on one request. */
  readonly budget: Budget;
  readonly resolve: (variable: Variable) => string | null;
}

/** Tests one value of the request against all values of a condition. */
type Matcher = (actual: string, context: MatchContext) => boolean;

export interface Condition {
  /** The operator without negation. For example, StringNotEquals is stored as StringEquals with `isNegated` set. */
  readonly operator: string;
  readonly isNegated: boolean;
  readonly isIfExists: boolean;
  readonly setOperator: 'ForAllValues' | 'ForAnyValue' | null;
  readonly key: string;
  readonly values: readonly string[];
  /** The values of a string operator. Empty for other operators. */
  readonly patterns: readonly Pattern[];
  readonly matchesAny: Matcher;
}

const OPERATOR_PATTERN = /^(?:(ForAllValues|ForAnyValue):)?([A-Za-z]+?)(IfExists)?$/;
const NEGATED_OPERATOR =
  /^(?:(?:String|Arn)Not(?:Equals|Like)|StringNotEqualsIgnoreCase|(?:Numeric|Date)NotEquals|NotIpAddress)$/;
const STRING_OPERATOR = /^(?:(?:String|Arn)(?:Equals|Like)|StringEqualsIgnoreCase)$/;
const COMPARISONS: ReadonlyMap<string, (actual: number, expected: number) => boolean> = new Map([
  ['Equals', (a: number, b: number) => a === b],
  ['LessThan', (a, b) => a < b],
  ['LessThanEquals', (a, b) => a <= b],
  ['GreaterThan', (a, b) => a > b],
  ['GreaterThanEquals', (a, b) => a >= b],
]);

/**
 * @param name - The operator as written, such as "ForAnyValue:StringLikeIfExists".
 * @returns The condition, or an error message.
 */
export function parseCondition(
  name: string,
  rawKey: string,
  rawValues: readonly string[],
  hasVariables: boolean,
): Condition | string {
  const [, set, base = '', ifExists] = OPERATOR_PATTERN.exec(name) ?? [];
  const isNegated = NEGATED_OPERATOR.test(base);
  const operator = isNegated ? base.replace('Not', '') : base;
  const key = canonicalizeConditionKey(rawKey);
  // The request's copy source is normalized to "bucket/key", so strip any leading slash from the policy's values.
  const values = key === 's3:x-amz-copy-source' ? rawValues.map((value) => value.replace(/^\//, '')) : rawValues;
  const isString = STRING_OPERATOR.test(operator);
  const syntax = { hasWildcards: !operator.startsWith('StringEquals'), hasVariables };
  const patterns = isString ? parseAll(values, (value) => parsePattern(value, syntax)) : [];
  const matchesAny = isString
    ? patterns && createStringMatcher(operator, patterns)
    : createTypedMatcher(operator, values);
  if (matchesAny === undefined || (operator === 'Null' && name !== 'Null'))
    return `Unsupported condition operator "${name}".`;
  if (key === null) return `Unsupported condition key "${rawKey}".`;
  if (values.length === 0) return `Condition ${name} on ${key} has no values.`;
  if (matchesAny === null || patterns === null) return `Condition ${name} on ${key} has an invalid value.`;
  const setOperator = set === 'ForAllValues' || set === 'ForAnyValue' ? set : null;
  return { operator, isNegated, isIfExists: ifExists !== undefined, setOperator, key, values, patterns, matchesAny };
}

/** Returns a StringLike condition on patterns that are already parsed. */
export function createLikeCondition(key: string, patterns: readonly Pattern[]): Condition {
  const operator = 'StringLike';
  const matchesAny = createStringMatcher(operator, patterns);
  return { operator, isNegated: false, isIfExists: false, setOperator: null, key, values: [], patterns, matchesAny };
}

/** @param actual - The request's values for the condition key. */
export function isConditionMet(condition: Condition, actual: readonly string[], context: MatchContext): boolean {
  const { operator, isNegated, isIfExists, setOperator, matchesAny } = condition;
  if (operator === 'Null') return matchesAny(String(actual.length === 0), context);
  if (actual.length === 0 && isIfExists) return true;
  // Both the request and the condition can have thousands of values. An exhausted budget denies the request anyway.
  const isMatch = (value: string): boolean => context.budget.steps >= 0 && matchesAny(value, context);
  if (setOperator === null) return actual.some(isMatch) !== isNegated;
  const isSatisfied = (value: string): boolean => isMatch(value) !== isNegated;
  return setOperator === 'ForAllValues' ? actual.every(isSatisfied) : actual.some(isSatisfied);
}

function createStringMatcher(operator: string, patterns: readonly Pattern[]): Matcher {
  if (operator !== 'StringEqualsIgnoreCase')
    return (actual, { budget, resolve }) =>
      patterns.some((pattern) => matchesWildcard(pattern, actual, budget, resolve));
  const lowerCased = patterns.map((pattern) =>
    pattern.map((segment) => segment.map((token) => (typeof token === 'string' ? token.toLowerCase() : token))),
  );
  return (actual, { budget, resolve }) => {
    const lowerCase = (value: string | null): string | null => {
      budget.steps -= value?.length ?? 0;
      return budget.steps < 0 ? null : (value?.toLowerCase() ?? null);
    };
    const text = lowerCase(actual) ?? '';
    return lowerCased.some((pattern) =>
      matchesWildcard(pattern, text, budget, (variable) => lowerCase(resolve(variable))),
    );
  };
}

/** Returns null if a value is invalid for the operator, and undefined if the operator is unknown. */
function createTypedMatcher(operator: string, values: readonly string[]): Matcher | null | undefined {
  if (operator === 'Bool' || operator === 'Null')
    return createMatcher(values, parseBoolean, parseBoolean, (expected) => (actual) => expected.includes(actual));
  if (operator === 'IpAddress') return createMatcher(values, parseRange, parseIp, createRangeMatcher);
  const [, type, comparison = ''] = /^(Numeric|Date)(.*)$/.exec(operator) ?? [];
  const compare = COMPARISONS.get(comparison);
  const parse = type === 'Date' ? parseTime : parseNumber;
  if (compare === undefined) return undefined;
  return createMatcher(
    values,
    parse,
    parse,
    (expected) => (actual) => expected.some((value) => compare(actual, value)),
  );
}

function createMatcher<Expected, Actual>(
  values: readonly string[],
  parseExpected: (text: string) => Expected | null,
  parseActual: (text: string) => Actual | null,
  createTest: (expected: readonly Expected[]) => (actual: Actual) => boolean,
): Matcher | null {
  const expected = parseAll(values, parseExpected);
  if (expected === null) return null;
  const test = createTest(expected);
  return (text, { budget }) => {
    budget.steps -= text.length + expected.length;
    const actual = budget.steps < 0 ? null : parseActual(text);
    return actual !== null && test(actual);
  };
}

/** Returns null if any value is invalid. */
function parseAll<T>(values: readonly string[], parse: (text: string) => T | null): readonly T[] | null {
  const parsed = values.map(parse).filter((value) => value !== null);
  return parsed.length === values.length ? parsed : null;
}

function parseBoolean(text: string): boolean | null {
  return /^(?:true|false)$/i.test(text) ? text.toLowerCase() === 'true' : null;
}

function parseNumber(text: string): number | null {
  return /^[+-]?\d+(?:\.\d+)?$/.test(text) ? Number(text) : null;
}

/** Parses epoch seconds or ISO 8601 to epoch milliseconds. A time without an offset is UTC. */
function parseTime(text: string): number | null {
  if (/^\d+$/.test(text)) return Number(text) * 1000;
  const iso = /^\d{4}-\d\d(?:-\d\d(T[\d:.]+(Z|[+-]\d\d:?\d\d)?)?)?$/.exec(text);
  const ms = iso === null ? NaN : Date.parse(iso[1] !== undefined && iso[2] === undefined ? `${text}Z` : text);
  return Number.isNaN(ms) ? null : ms;
}
