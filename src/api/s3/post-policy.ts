/**
 * The signed policy of a POST Object form: an expiration time and conditions on the form fields. Every field must be
 * covered by a condition, so that the holder of the form cannot add fields.
 * Source: [S3] "POST policy".
 */
import { S3Error } from '../../model/objects/s3-error.ts';

export interface PostPolicy {
  readonly expiresMs: number;
  readonly conditions: readonly Condition[];
}

type Condition =
  | { readonly kind: 'eq' | 'starts-with'; readonly field: string; readonly value: string }
  | { readonly kind: 'length'; readonly min: number; readonly max: number };

const DATE = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z$/;
const MAX_CONTENT_TYPES = 16;
/** Fields that need no condition. */
const EXEMPT_FIELDS: readonly string[] = ['policy', 'x-amz-signature', 'signature', 'awsaccesskeyid', 'file', 'submit'];

/**
 * Parses a base64-encoded policy.
 *
 * @throws S3Error InvalidPolicyDocument.
 */
export function parsePostPolicy(text: string): PostPolicy {
  const invalidPolicy = (detail: string): S3Error => new S3Error('InvalidPolicyDocument', `Invalid Policy: ${detail}`);
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(text, 'base64').toString('utf8'));
  } catch {
    throw invalidPolicy('Invalid JSON.');
  }
  if (typeof value !== 'object' || value === null) throw invalidPolicy('Invalid JSON.');
  const { expiration, conditions } = value as Readonly<Record<string, unknown>>;
  const expiresMs = typeof expiration === 'string' && DATE.test(expiration) ? Date.parse(expiration) : NaN;
  if (Number.isNaN(expiresMs)) throw invalidPolicy('Missing or invalid expiration.');
  if (!Array.isArray(conditions) || conditions.length === 0) throw invalidPolicy('Missing conditions.');
  return {
    expiresMs,
    conditions: (conditions as readonly unknown[]).flatMap((condition) => {
      const parsed = parseCondition(condition);
      if (parsed === null) throw invalidPolicy('Invalid condition.');
      return parsed;
    }),
  };
}

function parseCondition(condition: unknown): readonly Condition[] | null {
  if (Array.isArray(condition)) {
    const [operator, first, second] = condition as readonly unknown[];
    const kind = typeof operator === 'string' ? operator.toLowerCase() : '';
    if (condition.length !== 3) return null;
    if (kind === 'content-length-range') {
      const [min, max] = [parseLength(first), parseLength(second)];
      return min >= 0 && max >= min ? [{ kind: 'length', min, max }] : null;
    }
    if ((kind !== 'eq' && kind !== 'starts-with') || typeof first !== 'string' || typeof second !== 'string')
      return null;
    return first.startsWith('$') ? [{ kind, field: first.slice(1).toLowerCase(), value: second }] : null;
  }
  if (typeof condition !== 'object' || condition === null) return null;
  const entries = Object.entries(condition as Readonly<Record<string, unknown>>);
  if (entries.length === 0 || entries.some(([, value]) => typeof value !== 'string')) return null;
  return entries.map(([field, value]) => ({ kind: 'eq', field: field.toLowerCase(), value: String(value) }));
}

function parseLength(value: unknown): number {
  return typeof value === 'number' || (typeof value === 'string' && /^\d+$/.test(value)) ? Number(value) : NaN;
}

/** Browsers use the last type of a list, so "image/png,text/html" must not satisfy a condition on "image/". */
function startsWith(field: string, actual: string, prefix: string): boolean {
  if (field !== 'content-type' || prefix === '' || prefix.includes(',')) return actual.startsWith(prefix);
  const types = actual.split(',', MAX_CONTENT_TYPES + 1);
  return types.length <= MAX_CONTENT_TYPES && types.every((type) => type.trimStart().startsWith(prefix));
}

/** @throws S3Error AccessDenied if the policy has expired, a condition fails, or a field has no condition. */
export function checkPostPolicy(
  { expiresMs, conditions }: PostPolicy,
  fields: ReadonlyMap<string, string>,
  nowMs: number,
): void {
  const deny = (detail: string): never => {
    throw new S3Error('AccessDenied', `Invalid according to Policy: ${detail}`);
  };
  if (expiresMs < nowMs) deny('Policy expired.');
  const covered = new Set<string>();
  for (const condition of conditions) {
    if (condition.kind === 'length') continue;
    const { kind, field, value } = condition;
    const actual = fields.get(field) ?? '';
    if (kind === 'eq' ? actual !== value : !startsWith(field, actual, value))
      deny(`Policy Condition failed: ["${kind}", "$${field}", "${value}"]`);
    covered.add(field);
  }
  for (const field of fields.keys())
    if (!covered.has(field) && !EXEMPT_FIELDS.includes(field) && !/^x-(?:ignore|amz-checksum)-/.test(field))
      deny(`Extra input fields: ${field}`);
}

/** Returns the allowed file size in bytes: the intersection of all content-length-range conditions. */
export function lengthRange({ conditions }: PostPolicy): { readonly min: number; readonly max: number } {
  let range = { min: 0, max: Infinity };
  for (const condition of conditions)
    if (condition.kind === 'length')
      range = { min: Math.max(range.min, condition.min), max: Math.min(range.max, condition.max) };
  return range;
}
