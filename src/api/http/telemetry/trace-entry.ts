/**
 * Builds a request's trace entry. Headers and query parameters appear only if they are listed here, bodies never do,
 * and all text is bounded and safe to print.
 */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import type { TracedRequest, TraceOrigin } from '../../../common/domain/status/trace.ts';
import type { AuditSummary } from './audit-log.ts';
import { parseRequestTarget } from '../request/request-target.ts';
import type { RequestTrace } from './request-trace.ts';

/** The watcher's node adds the rest. */
export type TraceEntry = Omit<TracedRequest, 'kind' | keyof TraceOrigin>;
type Measurements = Pick<
  TraceEntry,
  'time' | 'requestId' | 'api' | 'remote' | 'durationMs' | 'firstByteMs' | 'receivedBytes' | 'sentBytes'
>;

export interface TraceRecorder {
  isRecording(): boolean;
  record(entry: TraceEntry): void;
}

const toSet = (...lines: string[]): ReadonlySet<string> => new Set(lines.join(' ').split(' '));

const REQUEST_HEADERS = toSet(
  'host user-agent origin expect content-length content-type content-encoding transfer-encoding range',
  'if-match if-none-match if-modified-since if-unmodified-since x-amz-date x-amz-decoded-content-length',
  'x-amz-acl x-amz-storage-class x-amz-metadata-directive x-amz-server-side-encryption',
);
const RESPONSE_HEADERS = toSet(
  'content-length content-type content-range etag last-modified retry-after',
  'x-amz-request-id x-amz-version-id x-amz-delete-marker',
);
const PARAMETERS = toSet(
  'prefix delimiter marker start-after key-marker version-id-marker max-keys max-parts max-uploads list-type',
  'encoding-type versionId uploadId partNumber',
);
/** Listed without a value. */
const SUBRESOURCES = toSet(
  'acl attributes cors delete encryption legal-hold lifecycle location notification object-lock policy replication',
  'retention tagging uploads versioning versions website',
);
const MAX_PARAMETERS = 40;
/** A client that encodes a presigned URL twice, or drops its "?", moves the credentials into a path or a value. */
const MISPLACED_CREDENTIALS =
  /(signature|credential|security-token|IdentityToken|LDAPPassword|customer-key|AWSAccessKeyId)(?:=|%(?:25)*3d).*/is;
const UNSAFE_CHARACTERS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;
/** A failed condition of a POST policy quotes its value, which can be a session token or an SSE-C key. */
const POLICY_CONDITION = /\[(?:"[\w-]{1,20}", "(\$[\w-]{1,64})")?.*/s;
/** The status that nginx and MinIO report if the client has disconnected. */
const CLIENT_CLOSED = 499;

export function buildTraceEntry(
  req: HttpRequest,
  summary: AuditSummary,
  trace: RequestTrace,
  measured: Measurements,
): TraceEntry {
  const { fields, result } = summary;
  const { responseHeaders } = trace;
  const reason = trace.explain(summary);
  const { path, query } = parseRequestTarget(req.url ?? '');
  const decodedPath = decodePath(path);
  const isVirtualHost = fields.bucket && decodedPath === `/${fields.key ?? ''}`;
  const status = result?.status ?? CLIENT_CLOSED;
  const optional = (text: string | null | undefined, bytes?: number) => (text ? sanitize(text, bytes) : undefined);
  return {
    ...measured,
    remote: sanitize(measured.remote),
    operation: fields.operation ?? 'Unknown',
    method: req.method ?? '',
    path: sanitize(isVirtualHost ? `/${fields.bucket}${decodedPath}` : decodedPath, 2048),
    query: sanitize(filterQuery(query), 2048),
    bucket: optional(fields.bucket),
    user: optional(fields.user),
    accessKeyId: optional(fields.accessKeyId),
    status,
    error: status === CLIENT_CLOSED ? (result?.error ?? 'ClientDisconnected') : result?.error,
    reason: optional(status < 500 ? reason?.replace(POLICY_CONDITION, '$1') : reason, 512),
    requestHeaders: filterHeaders(Object.entries(req.headers), REQUEST_HEADERS),
    responseHeaders: filterHeaders(
      responseHeaders.flatMap((name, i) => (i % 2 === 0 ? [[name, responseHeaders[i + 1]] as const] : [])),
      RESPONSE_HEADERS,
    ),
  };
}

function decodePath(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

function filterQuery(query: string): string {
  const parameters = query.split('&', MAX_PARAMETERS).flatMap((parameter) => {
    const [name = ''] = parameter.split('=', 1);
    return PARAMETERS.has(name) ? [parameter] : SUBRESOURCES.has(name) ? [`${name}=`] : [];
  });
  return parameters.join('&');
}

function filterHeaders(
  headers: readonly (readonly [string, unknown])[],
  allowed: ReadonlySet<string>,
): Record<string, string> {
  return Object.fromEntries(
    headers.flatMap(([name, value]) => (allowed.has(name) ? [[name, sanitize(String(value))]] : [])),
  );
}

/** Percent-encodes what a terminal would interpret, since `mc` prints the text as it is. */
function sanitize(text: string, maxBytes = 200): string {
  const safe = text
    .slice(0, maxBytes + 1)
    .replace(MISPLACED_CREDENTIALS, '$1…')
    .replace(UNSAFE_CHARACTERS, encodeURIComponent)
    .toWellFormed();
  return Buffer.byteLength(safe) <= maxBytes ? safe : `${Buffer.from(safe).toString('utf8', 0, maxBytes)}…`;
}
