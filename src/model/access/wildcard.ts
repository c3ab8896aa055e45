/**
 * Wildcard patterns and policy variables.
 * Source: [IAM] "IAM policy elements: Variables and tags".
 */

/** `${key}` or `${key, 'fallback'}`. */
export interface Variable {
  readonly key: string;
  readonly fallback: string | null;
}

const ANY_CHARACTER = Symbol('?');
type Token = string | typeof ANY_CHARACTER;

/** The text between the `*` wildcards of a pattern. A pattern without `*` has one segment. */
export type Pattern = readonly (readonly (Token | Variable)[])[];

export interface PatternSyntax {
  readonly hasWildcards: boolean;
  readonly hasVariables: boolean;
}

/** Steps that matching may still take, roughly one per character compared. Negative once exhausted. */
export interface Budget {
  steps: number;
}

/** Charged per comparison, so that many short ones are not free. */
const CALL_STEPS = 8;
const VARIABLE = /^\$\{([^,'${}]+)(?:, *'([^']*)' *)?\}$/;

/** @returns Null if a `${` does not start a well-formed variable. */
export function parsePattern(text: string, { hasWildcards, hasVariables }: PatternSyntax): Pattern | null {
  let segment: (Token | Variable)[] = [];
  const segments = [segment];
  for (const [i, part] of text.split(hasVariables ? /(\$\{[^}]*\}?|[*?])/ : /([*?])/).entries()) {
    if (part === '') continue;
    if (i % 2 === 0 || (part.length === 1 && !hasWildcards)) segment.push(part);
    else if (part === '?') segment.push(ANY_CHARACTER);
    else if (part === '*') segments.push((segment = []));
    else if (/^\$\{[*?$]\}$/.test(part)) segment.push(part.charAt(2));
    else {
      const [, key, fallback = null] = VARIABLE.exec(part) ?? [];
      if (key === undefined) return null;
      segment.push({ key: key.trim(), fallback });
    }
  }
  return segments;
}

export function listVariables(pattern: Pattern): readonly Variable[] {
  return pattern.flat().filter((token) => typeof token === 'object');
}

/**
 * Matches the whole text. The value of a variable is literal text, never a wildcard, and a variable without a value
 * matches nothing. The result is meaningless if the budget is exhausted afterwards.
 */
export function matchesWildcard(
  pattern: Pattern,
  text: string,
  budget: Budget = { steps: Infinity },
  resolve: (variable: Variable) => string | null = () => null,
): boolean {
  let at = 0;
  for (const [i, unresolved] of pattern.entries()) {
    const segment: Token[] = [];
    budget.steps -= CALL_STEPS * (1 + unresolved.length);
    for (const token of unresolved) {
      const value = typeof token === 'object' ? resolve(token) : token;
      if (value === null) return false;
      segment.push(value);
    }
    // The leftmost match of a middle segment is always the best one, so there is no backtracking.
    if (i === 0) at = matchAt(segment, text, 0, budget);
    else if (i < pattern.length - 1) at = search(segment, text, at, budget);
    else {
      const start = findSuffixStart(segment, text);
      at = start < at ? -1 : matchAt(segment, text, start, budget);
    }
    if (at < 0 || budget.steps < 0) return false;
  }
  return at === text.length;
}

/** Whether the pattern can match some text that is longer than `prefix` and starts with it. */
export function canExtend(pattern: Pattern, prefix: string): boolean {
  let at = 0;
  for (const token of pattern[0] ?? []) {
    if (typeof token === 'object') return true;
    const length = token === ANY_CHARACTER ? 1 : token.length;
    if (token !== ANY_CHARACTER && !token.startsWith(prefix.slice(at, at + length))) return false;
    at += length;
  }
  return pattern.length > 1 || at > prefix.length;
}

/** Returns the end of the match, or -1. */
function matchAt(segment: readonly Token[], text: string, start: number, budget: Budget): number {
  let at = start;
  for (const token of segment) {
    const length = token === ANY_CHARACTER ? characterLength(text, at) : token.length;
    budget.steps -= CALL_STEPS;
    if (at + length > text.length) return -1;
    budget.steps -= length;
    if (token !== ANY_CHARACTER && !text.startsWith(token, at)) return -1;
    at += length;
  }
  return at;
}

/** Returns the end of the leftmost match at or after `from`, or -1. */
function search(segment: readonly Token[], text: string, from: number, budget: Budget): number {
  const [first] = segment;
  // Search for one character only, so that the cost of indexOf is linear and can be charged to the budget.
  const needle = typeof first === 'string' ? first.charAt(0) : '';
  for (let at = from; at <= text.length && budget.steps >= 0; at += characterLength(text, at)) {
    const candidate = text.indexOf(needle, at);
    budget.steps -= CALL_STEPS + (candidate < 0 ? text.length : candidate) - at;
    if (candidate < 0) return -1;
    at = candidate;
    const end = matchAt(segment, text, at, budget);
    if (end >= 0) return end;
  }
  return -1;
}

/** Where the segment must start in order to end with the text. Negative if the text is too short. */
function findSuffixStart(segment: readonly Token[], text: string): number {
  return segment.reduceRight<number>(
    (end, token) => end - (token === ANY_CHARACTER ? characterLength(text, end - 2) : token.length),
    text.length,
  );
}

/** In UTF-16 code units. */
function characterLength(text: string, at: number): number {
  return (text.codePointAt(at) ?? 0) > 0xffff ? 2 : 1;
}
