/**
 * Evaluates bucket policies and identity policies.
 * Source: [IAM] "Policy evaluation logic"; [S3] "Blocking public access to your Amazon S3 storage".
 */
import type { Action } from './actions.ts';
import { findClaimValues, hasToken, isClaimKey, resolveClaimVariable } from './claim-values.ts';
import {
  appliesTo,
  canonicalizeConditionKey,
  IS_UPLOAD_OPTION,
  IS_VERSIONED,
  type ConditionValues,
} from './condition-keys.ts';
import { ADDRESS_BITS, parseRange, type IpRange } from './ip-range.ts';
import { isConditionMet, type Condition, type MatchContext } from './policy-condition.ts';
import { ARN_PREFIX, type Policy, type Statement } from './policy-parser.ts';
import { ACCOUNT_ID } from './account.ts';
import { getCanonicalId, getPrincipalName, type Principal } from './principal.ts';
import {
  canExtend,
  findText,
  mapText,
  matchesWildcard,
  substituteVariables,
  widenVariables,
  type Budget,
  type Pattern,
  type Variable,
} from './wildcard.ts';

export type { ConditionValues } from './condition-keys.ts';
export {
  MAX_CACHED_POLICY_LENGTH,
  parsePolicy,
  parseStoredPolicy,
  type Policy,
  type PrincipalIds,
} from './policy-parser.ts';

/** `unknown`: the result depends on a condition value that is not known yet. */
export type PolicyResult = 'allow' | 'deny' | 'none' | 'unknown';

export interface PolicyRequest {
  readonly principal: Principal;
  readonly action: Action;
  /**
   * The request's main action, if `action` is an additional one that the request requires. Condition keys are selected
   * by the main action.
   */
  readonly primaryAction?: Action;
  readonly bucket: string;
  readonly key: string | null;
  /** "/a" and "a" may name the same object, so a statement that restricts either name restricts both. */
  readonly dropsLeadingSlash?: boolean | undefined;
  /** The request stands for every resource whose ARN starts with its own. A statement applies if it may to any. */
  readonly isPrefix?: boolean;
  readonly conditionValues: ConditionValues;
  readonly isVersioned?: boolean;
  /** The action sets the ACL, tags or lock of the object being uploaded. */
  readonly isUploadOption?: boolean;
  /**
   * If true, conditions with unknown values do not cause a denial. The caller must authorize again once the values are
   * known.
   */
  readonly isProvisional?: boolean;
  /** A CPU budget shared by several evaluations. MAX_EVALUATION_STEPS still applies to each evaluation. */
  readonly sharedBudget?: Budget | undefined;
}

/** CPU budget of one evaluation, about a millisecond. A step is roughly one compared character. */
export const MAX_EVALUATION_STEPS = 400_000;
/** The cost of copying one segment or token of a pattern. */
const STEPS_PER_SUBSTITUTION = 32;
/** The fixed cost of a statement and of each condition, some of which compare nothing. */
const STEPS_PER_TEST = 16;
const STEPS_PER_VARIABLE = 64;
/** An aws:SourceIp range with a shorter prefix makes a policy public. */
const MIN_IPV4_PREFIX = 8;
const MIN_IPV6_PREFIX = 32;
/** Stops a policy from covering the internet with many /8 ranges. */
const MAX_IPV4_ADDRESSES = 2 ** 28;

/** Evaluates a policy for a request. Returns "deny" if the evaluation exceeds its CPU budget. */
export function evaluatePolicy(policy: Policy, request: PolicyRequest): PolicyResult {
  if (policy.length === 0) return 'none';
  const { sharedBudget = { steps: Infinity } } = request;
  if (sharedBudget.steps < 0) return 'deny';
  const steps = Math.min(MAX_EVALUATION_STEPS, sharedBudget.steps);
  const evaluation = new Evaluation(request, { steps });
  const result = evaluateStatements(policy, request, evaluation);
  sharedBudget.steps -= steps - evaluation.budget.steps;
  return result;
}

function evaluateStatements(policy: Policy, request: PolicyRequest, evaluation: Evaluation): PolicyResult {
  let result: PolicyResult = 'none';
  for (const statement of policy) {
    const applies = evaluation.applies(statement) ?? (request.isProvisional === true ? !statement.isDeny : undefined);
    if (evaluation.budget.steps < 0) return 'deny';
    if (applies === undefined) result = 'unknown';
    else if (applies && statement.isDeny) return 'deny';
    else if (applies && result === 'none') result = 'allow';
  }
  return result;
}

export function matchesAction({ actions, isNotAction }: Statement, action: Action, budget?: Budget): boolean {
  if ('has' in actions) return actions.has(action);
  const name = action.toLowerCase();
  return actions.some((pattern) => matchesWildcard(pattern, name, budget)) !== isNotAction;
}

class Evaluation implements MatchContext {
  readonly budget: Budget;
  readonly #request: PolicyRequest;
  readonly #resource: string;
  readonly #values = new Map<string, readonly string[] | undefined>();
  #unknownValueCount = 0;
  /** How often a `jwt:` variable has had no value. */
  #missingClaimCount = 0;
  /** How often the variable aws:SourceIp has had no value. */
  #missingAddressCount = 0;

  constructor(request: PolicyRequest, budget: Budget) {
    this.budget = budget;
    this.#request = request;
    this.#resource = `${ARN_PREFIX}${request.bucket}${request.key === null ? '' : `/${request.key}`}`;
  }

  /** Returns undefined if the result depends on an unknown value. */
  applies(statement: Statement): boolean | undefined {
    const { isDeny, principals, conditions } = statement;
    const [id, name] = [getCanonicalId(this.#request.principal), getPrincipalName(this.#request.principal)];
    this.budget.steps -= STEPS_PER_TEST + principals.length;
    if (!principals.some((candidate) => candidate === '*' || candidate === id || (isDeny && candidate === name)))
      return false;
    if (!matchesAction(statement, this.#request.action, this.budget)) return false;
    this.budget.steps -= STEPS_PER_TEST * conditions.length;
    const tests = [
      () => this.#matchesResource(statement),
      ...conditions.map((condition) => () => this.#meetsCondition(condition, isDeny)),
    ];
    let isKnown = true;
    for (const test of tests) {
      const previousUnknownCount = this.#unknownValueCount;
      const isSatisfied = test();
      if (this.#unknownValueCount > previousUnknownCount) isKnown = false;
      else if (!isSatisfied) return false;
    }
    return isKnown ? true : undefined;
  }

  /** A missing claim or address never satisfies the condition of an Allow, and always satisfies that of a Deny. */
  #meetsCondition(condition: Condition, isDeny: boolean): boolean {
    const { key, operator, isNegated } = condition;
    if (this.#isMissingAddress(key)) return isDeny;
    if (isClaimKey(key) && this.#failsClosed(isDeny)) {
      const values = findClaimValues(this.#request.principal, key);
      if (values === null || (values === undefined && operator !== 'Null')) return isDeny;
    }
    const previousCount = this.#countMissingVariables(isDeny);
    const isMet = isConditionMet(condition, this.#getValues(key), this);
    const isUndecided = this.#countMissingVariables(isDeny) > previousCount && isDeny !== isNegated;
    return isUndecided ? isDeny : isMet;
  }

  /** Every client has an address. If the request lacks it, a proxy hides it, and it could be any. */
  #isMissingAddress(key: string): boolean {
    return key === 'aws:SourceIp' && this.#getValues(key).length === 0;
  }

  /** Returns how often a variable that must fail closed has had no value. */
  #countMissingVariables(isDeny: boolean): number {
    return this.#missingAddressCount + (this.#failsClosed(isDeny) ? this.#missingClaimCount : 0);
  }

  /** A Deny that describes some holders of tokens must not lock out every caller without one. */
  #failsClosed(isDeny: boolean): boolean {
    return !isDeny || hasToken(this.#request.principal);
  }

  /** In the resources of a Deny and the exceptions of an Allow, a missing claim or address stands for any value. */
  #matchesResource(statement: Statement): boolean {
    const { isDeny, resources, isNotResource } = statement;
    const previousCount = this.#countMissingVariables(isDeny);
    const isMatch = this.#matchesPatterns(statement);
    if (this.#countMissingVariables(isDeny) === previousCount || isDeny === isNotResource) return isMatch;
    const isMissing = (variable: Variable): boolean =>
      /^(?:jwt:|aws:SourceIp$)/i.test(variable.key) && this.resolve(variable) === null;
    for (const pattern of resources) this.#chargeCopy(pattern);
    return this.#matchesPatterns({ ...statement, resources: resources.map((it) => widenVariables(it, isMissing)) });
  }

  #matchesPatterns({ isDeny, resources, isNotResource }: Statement): boolean {
    const matches = (pattern: Pattern): boolean => matchesWildcard(pattern, this.#resource, this.budget, this.resolve);
    // Only the resources of a Deny and the exceptions of an Allow get the other name, so it never allows anything.
    const isRestriction = isNotResource ? !isDeny : isDeny;
    if (isRestriction && this.#request.dropsLeadingSlash === true && this.#matchesWithoutSlash(resources))
      return !isNotResource;
    if (this.#request.isPrefix !== true) return resources.some(matches) !== isNotResource;
    // Only a pattern that ends in "*" excludes everything under the prefix.
    if (isNotResource) return !resources.some((pattern) => pattern.at(-1)?.length === 0 && matches(pattern));
    return resources.some((pattern) => matches(pattern) || this.#extendsResource(pattern));
  }

  #matchesWithoutSlash(resources: readonly Pattern[]): boolean {
    const resource = hasLeadingSlash(this.#resource) ? mergeSlashes(this.#resource) : this.#resource;
    return resources.some((pattern) => {
      const shortPattern = hasLeadingSlash(findText(pattern, '/')) ? mapText(pattern, mergeSlashes) : pattern;
      if (shortPattern === pattern && resource === this.#resource) return false;
      if (shortPattern !== pattern) this.#chargeCopy(pattern);
      if (matchesWildcard(shortPattern, resource, this.budget, this.resolve)) return true;
      return this.#request.isPrefix === true && this.#extendsResource(shortPattern, resource);
    });
  }

  #extendsResource(pattern: Pattern, resource = this.#resource): boolean {
    this.#chargeCopy(pattern);
    return canExtend(substituteVariables(pattern, this.resolve) ?? [], resource);
  }

  #chargeCopy(pattern: Pattern): void {
    for (const segment of pattern) this.budget.steps -= STEPS_PER_SUBSTITUTION * (1 + segment.length);
  }

  readonly resolve = ({ key, fallback }: Variable): string | null => {
    this.budget.steps -= STEPS_PER_VARIABLE + key.length;
    const canonicalKey = canonicalizeConditionKey(key) ?? key;
    if (this.#isMissingAddress(canonicalKey)) {
      this.#missingAddressCount++;
      return null;
    }
    if (!isClaimKey(canonicalKey)) return this.#getValues(canonicalKey)[0] ?? fallback;
    const value = resolveClaimVariable(this.#request.principal, canonicalKey, fallback);
    if (value === null) this.#missingClaimCount++;
    return value;
  };

  #getValues(key: string): readonly string[] {
    if (!this.#values.has(key)) this.#values.set(key, getRequestValues(this.#request, key));
    const values = this.#values.get(key);
    if (values === undefined) this.#unknownValueCount++;
    return values ?? [];
  }
}

/** @param arn - An object's ARN, or the part of a pattern that has the slash after the bucket name. */
function hasLeadingSlash(arn: string): boolean {
  return /^[^/]*\/\//.test(arn);
}

/** A key that loses its leading slash also loses its repeated ones (`dropLeadingSlash`). */
function mergeSlashes(text: string): string {
  return text.replace(/\/{2,}/g, '/');
}

/**
 * Returns the values of a condition key, or undefined if they are not known yet. A key that does not apply to the
 * action has no values, so a client cannot satisfy a condition with a header that the operation ignores.
 */
export function getRequestValues(request: PolicyRequest, key: string): readonly string[] | undefined {
  const { principal, action, primaryAction, conditionValues } = request;
  const name = getPrincipalName(principal);
  if (key === 'aws:username') return name === null ? [] : [name];
  if (key === 'aws:userid') return [getCanonicalId(principal) ?? 'anonymous'];
  if (key === 'aws:PrincipalType') return [name === null ? 'Anonymous' : 'User'];
  if (key === 'aws:PrincipalAccount') return [name === null ? 'anonymous' : ACCOUNT_ID];
  if (key === 'aws:ResourceAccount' || key === 's3:ResourceAccount') return [ACCOUNT_ID];
  if (isClaimKey(key)) return findClaimValues(principal, key) ?? [];
  if (key === IS_VERSIONED) return [String(request.isVersioned)];
  if (key === IS_UPLOAD_OPTION) return [String(request.isUploadOption)];
  return appliesTo(key, primaryAction ?? action) ? conditionValues(key) : [];
}

/** Every authorization in a bucket with RestrictPublicBuckets asks, and a policy can have a thousand IP ranges. */
const publicStatuses = new WeakMap<Policy, boolean>();

/** A policy is public unless every Allow is limited to fixed users or to narrow IP ranges. */
export function isPublicPolicy(policy: Policy): boolean {
  const isPublic = publicStatuses.get(policy) ?? hasPublicAllow(policy);
  publicStatuses.set(policy, isPublic);
  return isPublic;
}

function hasPublicAllow(policy: Policy): boolean {
  let ipv4Addresses = 0;
  for (const { isDeny, principals, conditions } of policy) {
    if (isDeny || !principals.includes('*')) continue;
    // Negated, IfExists and ForAllValues conditions also match requests that omit the key.
    const restrictiveConditions = conditions.filter(
      (candidate) => !candidate.isNegated && !candidate.isIfExists && candidate.setOperator !== 'ForAllValues',
    );
    if (restrictiveConditions.some(isLimitedToFixedUsers)) continue;
    const ranges = restrictiveConditions.map(findNarrowRanges).find((found) => found !== null);
    if (ranges === undefined) return true;
    for (const { family, prefixLength } of ranges)
      if (family === 'ipv4') ipv4Addresses += 2 ** (ADDRESS_BITS.ipv4 - prefixLength);
  }
  return ipv4Addresses > MAX_IPV4_ADDRESSES;
}

function isLimitedToFixedUsers({ operator, key, values }: Condition): boolean {
  return (
    (key === 'aws:username' || key === 'aws:userid') &&
    operator.startsWith('String') &&
    values.every((value) => !/[*?$]|^anonymous$/i.test(value))
  );
}

/** Returns null unless the condition limits aws:SourceIp to narrow ranges. */
function findNarrowRanges({ operator, key, values }: Condition): readonly IpRange[] | null {
  if (operator !== 'IpAddress' || key !== 'aws:SourceIp') return null;
  const ranges = values.flatMap((value) => parseRange(value) ?? []);
  const isNarrow = ({ family, prefixLength }: IpRange): boolean =>
    prefixLength >= (family === 'ipv4' ? MIN_IPV4_PREFIX : MIN_IPV6_PREFIX);
  return ranges.every(isNarrow) ? ranges : null;
}
