/** Looks up the credentials that a request presents: an access key, or temporary credentials with a session token. */
import { hash, timingSafeEqual } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import type { Principal } from '../../../iam/access/principal.ts';
import type { Credential, Freshness, ResolvedAccessKey } from '../../../iam/identity/identities.ts';
import type { SessionClaims } from '../../../iam/sts/session-token.ts';
import type { ResolvedSession, SessionRejection, Sessions } from '../../../iam/sts/sessions.ts';
import { redactKeyId, type AuditFields } from '../telemetry/audit-log.ts';
import { S3Error, type S3Code } from '../errors/s3-error.ts';
import { getAudit } from '../request/request-context.ts';

/** The header, query parameter or form field of a session token. */
export const SESSION_TOKEN_HEADER = 'x-amz-security-token';

const SESSION_ERRORS: Readonly<Record<SessionRejection, readonly [S3Code, string]>> = {
  invalid: ['InvalidToken', 'The session token is malformed or does not belong to this access key ID.'],
  expired: ['ExpiredToken', 'The session token has expired.'],
  revoked: ['InvalidToken', 'The session was revoked: its parent key, user or provider is no longer valid.'],
};

const BEARER = /^Bearer +(\S+) *$/i;
const BASIC = /^Basic +([\w+/]+=*) *$/i;

/** An access key in plain form. The operator token is a secret without an ID. */
export interface PlainCredential extends Credential {
  /** True for Basic credentials, which a browser attaches to every request regardless of the originating page. */
  readonly isBasicAuth: boolean;
}

/**
 * Parses "Bearer ID:SECRET", "Bearer SECRET" (the ID is then "") or Basic credentials. Returns null for anything else.
 *
 * @see [RFC 6750] "Authorization Request Header Field"; [RFC 7617] "The 'Basic' Authentication Scheme"
 */
export function parsePlainCredential({ headers: { authorization } }: HttpRequest): PlainCredential | null {
  if (authorization === undefined) return null;
  const bearer = BEARER.exec(authorization)?.[1];
  const text = bearer ?? Buffer.from(BASIC.exec(authorization)?.[1] ?? '', 'base64').toString();
  const colonIndex = text.indexOf(':');
  const [id, secret] = [text.slice(0, Math.max(colonIndex, 0)), text.slice(colonIndex + 1)];
  const isBasicAuth = bearer === undefined;
  return isBasicAuth && (colonIndex < 0 || secret === '') ? null : { id, secret, isBasicAuth };
}

/** Compares in constant time, even if the lengths differ. */
export function isSameToken(a: string, b: string): boolean {
  return timingSafeEqual(hash('sha256', a, 'buffer'), hash('sha256', b, 'buffer'));
}

/** Returns "" if there is none. Some clients send an empty token with a permanent access key. */
export function getSessionToken(headers: IncomingHttpHeaders): string {
  return String(headers[SESSION_TOKEN_HEADER] ?? '');
}

/**
 * Looks up temporary credentials, and records them in the request's audit entry.
 *
 * @param sessions - If undefined, no token is valid.
 */
export async function findAndAuditSession(
  req: HttpRequest,
  sessions: Pick<Sessions, 'find'> | undefined,
  { id, token }: Pick<ResolvedSession, 'id' | 'token'>,
  freshness?: Freshness,
): Promise<ResolvedSession | S3Error> {
  const audit = getAudit(req);
  audit?.set({ accessKeyId: redactKeyId(id) });
  const session = (await sessions?.find(id, token, freshness)) ?? 'invalid';
  if (typeof session === 'string') return new S3Error(...SESSION_ERRORS[session]);
  audit?.set(describeSession(session.claims));
  return session;
}

/** Returns a function that looks the session up again, and yields null once it has ended. */
export function createSessionFinder(
  sessions: Pick<Sessions, 'find'> | undefined,
  token: string,
  freshness?: Freshness,
): (id: string) => Promise<ResolvedAccessKey | null> {
  return async (id) => {
    const session = await sessions?.find(id, token, freshness);
    return typeof session === 'object' ? session : null;
  };
}

/** Identifies a federated user, whose name may be neither unique nor stable. */
export function describeSubject(principal: Principal): AuditFields {
  if (principal.kind !== 'user' || principal.displayName === undefined) return {};
  return { provider: principal.name.split(':', 1)[0], subject: principal.subject };
}

export function describeSession({ name, parent }: SessionClaims): AuditFields {
  return parent.kind === 'key'
    ? { sessionName: name, parentAccessKeyId: parent.id }
    : { sessionName: name, provider: parent.provider, subject: parent.subject };
}
