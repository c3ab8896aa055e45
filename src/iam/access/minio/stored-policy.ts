/**
 * A record stores the translation of a policy, which every release enforces, and beside it the text as it was written.
 * Tools such as Terraform compare what they read with what they wrote.
 */
import { hash } from 'node:crypto';
import { isJsonObject } from '../../../common/domain/http/json-values.ts';
import type { WrittenPolicy } from '../../../common/domain/identity/written-policy.ts';
import { canonicalizePolicy } from '../canonical-policy.ts';
import { formatPrefix, parseRange } from '../ip-range.ts';
import { MAX_IDENTITY_POLICY_BYTES, parseStoredIdentityPolicy } from '../identity-policy.ts';
import { readPolicy } from './statement.ts';
import { ON_IMPORT, ON_SERVER, translatePolicy, type TranslationOptions } from './translation.ts';

export interface StoredPolicy {
  /** JSON with AWS's semantics. */
  readonly document: string;
  readonly written?: WrittenPolicy | null | undefined;
}

/** Keeps the text of an imported bucket policy in which no statement has an effect. */
const EMPTY_BUCKET_POLICY = '{"Statement":[]}';
/** By condition operator. A falsy result means that the value is compared as it was written. */
const VALUE_PARSERS: readonly (readonly [RegExp, (text: string) => string | number | null])[] = [
  [/^(?:Not)?IpAddress/, parsePrefix],
  [/^Date/, (text) => (text.includes('T') ? Date.parse(text) : null)],
  [/^Numeric/, Number],
  [/^(?:Bool|Null)/, (text) => text.toLowerCase()],
];

export function pairWithText(document: string, text: string): { document: string; written: WrittenPolicy } {
  return { document, written: { ...(text !== document && { text }), digest: computeDigest(document) } };
}

/** Returns the policy as its author wrote it. */
export function getWrittenText(stored: StoredPolicy): string {
  return findWrittenText(stored) ?? stored.document;
}

/** Whether `text` is the policy that `stored` was translated from, in any spelling. */
export function isTranslationOf(stored: StoredPolicy, text: string): boolean {
  const written = findWrittenText(stored);
  if (written === null || text.length > Math.max(written.length, MAX_IDENTITY_POLICY_BYTES)) return false;
  // The comparison is too slow for deeply nested JSON.
  if (typeof readPolicy(text) === 'string') return false;
  try {
    // Only MinIO writes an empty version, for a policy that has none.
    const defaults = written.includes('"Version":""') && { Version: '' };
    // MinIO ignores the principals of an identity policy, and does not store them.
    const hasPrincipals = written.includes('Principal"');
    const revive = (name: string, value: unknown): unknown =>
      name === 'Principal' && !hasPrincipals ? undefined : reduceToMeaning(name, value);
    const describe = (json: string, header: object | false): string =>
      canonicalizePolicy(JSON.stringify({ ...header, ...(JSON.parse(json, revive) as object) }));
    return describe(written, false) === describe(text, defaults);
  } catch {
    return false;
  }
}

/** MinIO stores the parsed values of conditions, and only one of the statements that differ only in Sid. */
function reduceToMeaning(name: string, value: unknown): unknown {
  if (/^(?:Sid|I[Dd])$/.test(name) && typeof value === 'string') return undefined;
  const [, parse] = VALUE_PARSERS.find(([operator]) => operator.test(name)) ?? [];
  if (parse === undefined || !isJsonObject(value)) return value;
  const reduce = (item: unknown): unknown => parse(String(item)) || item;
  return Object.fromEntries(Object.entries(value).map(([key, items]) => [key, [items].flat().map(reduce)]));
}

function parsePrefix(text: string): string | null {
  const range = parseRange(text);
  return range && formatPrefix(range);
}

/**
 * Returns what to store for a policy that a client of MinIO writes, or an error message. Writing the same policy again
 * keeps its translation, so that an init script does not undo a conversion's.
 *
 * @param existing - The policy that is being replaced.
 */
export function translateWrite(
  text: string,
  existing: StoredPolicy | null,
  options: TranslationOptions = ON_SERVER,
): ReturnType<typeof pairWithText> | string {
  if (existing === null || !isTranslationOf(existing, text)) {
    const { document, error } = translatePolicy(text, options);
    return error ?? pairWithText(document ?? EMPTY_BUCKET_POLICY, text);
  }
  if (options.bucket !== undefined || !lacksMinioMeaning(existing)) return pairWithText(existing.document, text);
  // The record does not say whether a conversion has restricted it, so it gains only what MinIO allows.
  const { document, error } = translatePolicy(text, { ...ON_IMPORT, previous: existing.document });
  return error ?? pairWithText(document ?? existing.document, text);
}

/** Whether an identity policy is stored without the mark for MinIO's meaning, so that it allows less. */
function lacksMinioMeaning({ document }: StoredPolicy): boolean {
  const allows = parseStoredIdentityPolicy(document).filter(({ isDeny }) => !isDeny);
  return allows.length > 0 && !allows.some(({ isMinio }) => isMinio);
}

function findWrittenText({ document, written }: StoredPolicy): string | null {
  return written && written.digest === computeDigest(document) ? (written.text ?? document) : null;
}

function computeDigest(document: string): string {
  return hash('sha256', document, 'base64url');
}
