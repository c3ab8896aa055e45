/**
 * A node's "no" as its clients read it. What another server sends in its place, such as a proxy's error page, is
 * none, whatever its status: a 404 alone doesn't say that an object is absent.
 * Source: [RFC 9457] "Problem Details for HTTP APIs".
 */
export interface ProblemDocument {
  /** Of the error catalogue of the node, which may be newer. */
  readonly code: string;
  readonly title: string;
  readonly detail: string;
  readonly requestId: string;
  readonly retryable: boolean;
  /** Of a write: `not-applied` or `unknown`. */
  readonly outcome: string | null;
}

/** Null: it doesn't come from a node. */
export function parseProblem(body: Buffer): ProblemDocument | null {
  let value: unknown;
  try {
    value = JSON.parse(body.toString('utf8'));
  } catch {
    return null;
  }
  if (typeof value !== 'object' || value === null) return null;
  const { code, title, detail, requestId, retryable, outcome } = value as Readonly<Record<string, unknown>>;
  if (typeof code !== 'string' || !/^DHT_ERR_[A-Z_]+$/.test(code)) return null;
  const text = (member: unknown): string => (typeof member === 'string' ? member : '');
  return {
    code,
    title: text(title),
    detail: text(detail),
    requestId: text(requestId),
    retryable: retryable === true,
    outcome: text(outcome) || null,
  };
}
