/**
 * The gateway's bearer tokens. A file has one `name:token` a line; a request shows a token, or is signed with it as S3
 * has it, and the name stands for it in the log. Names are on no metric: anyone may read those.
 *
 * A name may have several tokens, so that a new one can be given out before the old one goes. Tokens are compared in a
 * time that tells nothing about them: all digests are looked at, each as a whole.
 * Source: [RFC 6750] "Authorization Request Header Field"; [RFC 7617] "The 'Basic' Authentication Scheme".
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { RIGHTS } from '../../model/access/actions.ts';
import { owner, type User } from '../../model/access/principal.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { isGuessable } from '../../common/domain/guessable-secret.ts';
import type { KnownKey } from '../../model/identity/identities.ts';

/** Characters of a token at least: of random letters and digits, 16 are 95 bits. */
const TOKEN_CHARACTERS_MIN = 16;
const TOKEN_CHARACTERS_MAX = 512;
/** Each request looks at all of them. */
const TOKENS_MAX = 1000;
const NAME = /^[A-Za-z0-9._-]{1,64}$/;
const TOKEN = /^[A-Za-z0-9._~+/-]+=*$/;
const BEARER = /^Bearer +(\S+) *$/i;
const BASIC = /^Basic +([\w+/]+=*) *$/i;

/** Whoever has the token of this name owns the service: users and keys too. Others have all buckets and objects. */
export const OWNER_TOKEN = 'first';

export interface BearerToken {
  readonly name: string;
  /** SHA-256 of the token. */
  readonly digest: Buffer;
  /** The token itself, which signatures need: a function, so that nothing prints it by mistake. */
  readonly reveal: () => string;
}

/** The tokens of a file. Throws DHT_ERR_SETTING_INVALID with the number of the wrong line, never with its text. */
export function parseBearerTokens(text: string): readonly BearerToken[] {
  const tokens = new Map<string, BearerToken>();
  text.split(/\r?\n/).forEach((line, i) => {
    if (line.trim() === '') return;
    const refuse = (detail: string): never => {
      throw new DhtError('DHT_ERR_SETTING_INVALID', `the gateway tokens file, line ${i + 1}: ${detail}`);
    };
    const at = line.indexOf(':');
    const name = line.slice(0, Math.max(at, 0)).trim();
    const token = line.slice(at + 1).trim();
    if (!NAME.test(name))
      refuse('a line is name:token, the name 1 to 64 letters, digits, dots, dashes and underscores');
    if (token.length < TOKEN_CHARACTERS_MIN || token.length > TOKEN_CHARACTERS_MAX)
      refuse(
        `the token of ${name} has ${token.length} characters, allowed are ${TOKEN_CHARACTERS_MIN} to ` +
          `${TOKEN_CHARACTERS_MAX}`,
      );
    if (!TOKEN.test(token))
      refuse(`the token of ${name} has characters other than letters, digits and -._~+/ with = at the end`);
    if (isGuessable(token, TOKEN_CHARACTERS_MIN * 0.75))
      refuse(`the token of ${name} can be guessed; make one with: openssl rand -hex 32`);
    const digest = digestOf(token);
    if (tokens.has(digest.toString('hex'))) refuse(`the token of ${name} is there twice`);
    tokens.set(digest.toString('hex'), { name, digest, reveal: () => token });
  });
  if (tokens.size === 0)
    throw new DhtError('DHT_ERR_SETTING_INVALID', 'the gateway tokens file has no token: nobody could use the gateway');
  if (tokens.size > TOKENS_MAX)
    throw new DhtError(
      'DHT_ERR_SETTING_INVALID',
      `the gateway tokens file has ${tokens.size} tokens, at most ${TOKENS_MAX} are allowed`,
    );
  return [...tokens.values()];
}

export interface ShownToken {
  readonly token: string;
  /** What came with it as a name; null: nothing. */
  readonly name: string | null;
  /** A browser that knows it adds it to each request, whichever page makes it. */
  readonly isSentByBrowsers: boolean;
}

/** What a request shows as a bearer token, or as the password to any name; null: neither. */
export function shownToken({ headers: { authorization } }: IncomingMessage): ShownToken | null {
  if (authorization === undefined) return null;
  const bearer = BEARER.exec(authorization)?.[1];
  if (bearer !== undefined) return { token: bearer, name: null, isSentByBrowsers: false };
  const [, name = '', password] =
    /^([^:]*):(.+)$/.exec(Buffer.from(BASIC.exec(authorization)?.[1] ?? '', 'base64').toString()) ?? [];
  return password === undefined ? null : { token: password, name, isSentByBrowsers: true };
}

/** The user whom a line of the file belongs to. */
export function tokenUser(name: string): User {
  if (name === OWNER_TOKEN) return owner(name);
  return { kind: 'user', name, grants: [{ resource: '', rights: RIGHTS }], mayCreateBuckets: true, roles: ['see'] };
}

/** For clients of S3 the name is the access key, and the token its secret. Null: there is no such name. */
export function tokenKey(id: string, tokens: readonly BearerToken[]): KnownKey | null {
  const found = tokens.find(({ name }) => name === id);
  return found === undefined ? null : { id, user: tokenUser(id), secret: found.reveal() };
}

/** The name that stands before the token; null when it is none of them. */
export function ownerOf(token: string, tokens: readonly BearerToken[]): string | null {
  const digest = digestOf(token);
  let found: string | null = null;
  for (const known of tokens) if (timingSafeEqual(known.digest, digest)) found = known.name;
  return found;
}

export function isSameToken(one: string, other: string): boolean {
  return timingSafeEqual(digestOf(one), digestOf(other));
}

function digestOf(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}
