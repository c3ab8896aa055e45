/**
 * Gateway bearer tokens. The tokens file has one `name:token` per line. A request either presents a token or uses it as
 * the secret key of an AWS signature. Logs contain only the name. Metrics are public, so they contain neither the name
 * nor the token.
 *
 * A name may have several tokens, to allow rotation. Lookups run in constant time by comparing every digest in full.
 * Source: [RFC 6750] "Authorization Request Header Field"; [RFC 7617] "The 'Basic' Authentication Scheme".
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { USER_PERMISSIONS } from '../../model/access/actions.ts';
import { createAdminUser, RESERVED_USER_NAMES, type User } from '../../model/access/principal.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { isGuessable } from '../../common/domain/guessable-secret.ts';
import type { ResolvedAccessKey } from '../../model/identity/identities.ts';

/** 16 random alphanumeric characters have 95 bits of entropy. */
const MIN_TOKEN_LENGTH = 16;
const MAX_TOKEN_LENGTH = 512;
/** Every lookup scans all tokens. */
const MAX_TOKENS = 1000;
const NAME_PATTERN = /^[A-Za-z0-9._-]{1,64}$/;
const TOKEN_PATTERN = /^[A-Za-z0-9._~+/-]+=*$/;
const BEARER = /^Bearer +(\S+) *$/i;
const BASIC = /^Basic +([\w+/]+=*) *$/i;

/**
 * The token with this name has the admin role. Other tokens can access all buckets and objects, but not users or keys.
 */
export const ADMIN_TOKEN_NAME = 'first';

export interface BearerToken {
  readonly name: string;
  /** SHA-256 of the token. */
  readonly digest: Buffer;
  /**
   * Returns the plaintext token for signature verification. This is a function so that serializing the object cannot
   * leak the token.
   */
  readonly reveal: () => string;
}

/**
 * Parses the tokens file.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID with the line number, but never the token.
 */
export function parseBearerTokens(text: string): readonly BearerToken[] {
  const tokens = new Map<string, BearerToken>();
  text.split(/\r?\n/).forEach((line, i) => {
    if (line.trim() === '') return;
    const fail = (detail: string): never => {
      throw new DhtError('DHT_ERR_SETTING_INVALID', `Invalid gateway tokens file, line ${i + 1}: ${detail}`);
    };
    const colonIndex = line.indexOf(':');
    const name = line.slice(0, Math.max(colonIndex, 0)).trim();
    const token = line.slice(colonIndex + 1).trim();
    if (!NAME_PATTERN.test(name))
      fail('expected name:token, where the name is 1 to 64 letters, digits, dots, dashes or underscores');
    if (token.length < MIN_TOKEN_LENGTH || token.length > MAX_TOKEN_LENGTH)
      fail(
        `the token of ${name} has ${token.length} characters, expected ${MIN_TOKEN_LENGTH} to ` + `${MAX_TOKEN_LENGTH}`,
      );
    if (!TOKEN_PATTERN.test(token))
      fail(`the token of ${name} has characters other than letters, digits, -._~+/ and trailing =`);
    if (isGuessable(token, MIN_TOKEN_LENGTH * 0.75))
      fail(`the token of ${name} is too weak; generate one with: openssl rand -hex 32`);
    const digest = hashToken(token);
    if (tokens.has(digest.toString('hex'))) fail(`the token of ${name} is a duplicate`);
    tokens.set(digest.toString('hex'), { name, digest, reveal: () => token });
  });
  if (tokens.size === 0) throw new DhtError('DHT_ERR_SETTING_INVALID', 'The gateway tokens file has no tokens.');
  if (tokens.size > MAX_TOKENS)
    throw new DhtError(
      'DHT_ERR_SETTING_INVALID',
      `The gateway tokens file has ${tokens.size} tokens (limit ${MAX_TOKENS}).`,
    );
  return [...tokens.values()];
}

export interface PresentedToken {
  readonly token: string;
  /** The Basic user name, or null for a bearer token. */
  readonly name: string | null;
  /** True for Basic credentials, which a browser attaches to every request regardless of the originating page. */
  readonly isBasicAuth: boolean;
}

/** Extracts a bearer token or Basic password from the Authorization header. Returns null if there is neither. */
export function parseAuthorizationToken({ headers: { authorization } }: IncomingMessage): PresentedToken | null {
  if (authorization === undefined) return null;
  const bearer = BEARER.exec(authorization)?.[1];
  if (bearer !== undefined) return { token: bearer, name: null, isBasicAuth: false };
  const [, name = '', password] =
    /^([^:]*):(.+)$/.exec(Buffer.from(BASIC.exec(authorization)?.[1] ?? '', 'base64').toString()) ?? [];
  return password === undefined ? null : { token: password, name, isBasicAuth: true };
}

/** Shared, so that they are expanded to statements only once. */
const TOKEN_GRANTS = [{ resource: '', permissions: USER_PERMISSIONS }];

/** Returns the user for a token name. */
export function createTokenUser(name: string): User {
  if (name === ADMIN_TOKEN_NAME) return createAdminUser(name);
  return {
    kind: 'user',
    name,
    // With its name as its ID, this token would own the buckets of a built-in principal, and could remove their Deny.
    ...(RESERVED_USER_NAMES.includes(name) && { id: `token:${name}` }),
    grants: TOKEN_GRANTS,
    mayCreateBuckets: true,
    roles: ['viewer'],
  };
}

/** Looks up a token as an S3 access key: the name is the key ID and the token is the secret key. */
export function findTokenKey(id: string, tokens: readonly BearerToken[]): ResolvedAccessKey | null {
  const match = tokens.find(({ name }) => name === id);
  return match === undefined ? null : { id, user: createTokenUser(id), secret: match.reveal() };
}

export function findTokenName(token: string, tokens: readonly BearerToken[]): string | null {
  const digest = hashToken(token);
  let match: string | null = null;
  for (const candidate of tokens) if (timingSafeEqual(candidate.digest, digest)) match = candidate.name;
  return match;
}

/** Compares in constant time, even if the lengths differ. */
export function isSameToken(a: string, b: string): boolean {
  return timingSafeEqual(hashToken(a), hashToken(b));
}

function hashToken(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}
