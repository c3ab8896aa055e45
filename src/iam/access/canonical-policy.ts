import { isJsonObject } from '../../common/domain/http/json-values.ts';

/** MinIO adds some of these with an empty value. */
const OPTIONAL_ELEMENT = /^(?:Sid|I[Dd]|(?:Not)?(?:Action|Resource)|Condition)$/;

/**
 * Returns a form for comparisons. MinIO returns a policy in another spelling than it was written in, and its lists in a
 * different order each time.
 *
 * @throws SyntaxError if the text is not JSON.
 */
export function canonicalizePolicy(text: string): string {
  return JSON.stringify(canonicalize(JSON.parse(text)));
}

function canonicalize(value: unknown): unknown {
  if (Array.isArray(value)) {
    const items = [...new Set(value.map((item) => JSON.stringify(canonicalize(item))))].sort();
    return JSON.parse(items.length === 1 ? items.join() : `[${items.join()}]`);
  }
  if (!isJsonObject(value)) return typeof value === 'number' || typeof value === 'boolean' ? String(value) : value;
  const entries = Object.entries(value).flatMap(([name, item]): (readonly [string, unknown])[] => {
    if (OPTIONAL_ELEMENT.test(name) && /^(?:""|\[\]|\{\}|null)$/.test(JSON.stringify(item))) return [];
    if (name === 'Principal' && item === '*') return [[name, { AWS: '*' }]];
    // MinIO returns a missing Version as "", which a bucket policy with variables is not stored with.
    if (name === 'Version' && item === '') return [[name, '2012-10-17']];
    return [[name === 'ID' ? 'Id' : name, canonicalize(item)]];
  });
  return Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)));
}
