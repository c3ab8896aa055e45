/**
 * The bearer token of `mc admin prometheus generate`: a JWT that names an access key and is signed with its secret key.
 * The client creates it offline, so the key is looked up for every request.
 */
import { createHmac } from 'node:crypto';
import * as z from 'zod';
import type { DelegatedCredential } from '../../api/http/auth/authenticator.ts';
import { isSameToken } from '../../api/http/auth/credentials.ts';
import { parseJsonObject } from '../../iam/oidc/jwt.ts';

const BEARER_JWT = /^Bearer +(([\w-]+)\.([\w-]+))\.([\w-]+) *$/i;
const headerSchema = z.object({ alg: z.literal('HS512') });
/** Times are Unix seconds. */
const claimsSchema = z.object({
  iss: z.literal('prometheus'),
  sub: z.string(),
  exp: z.number().default(Infinity),
  nbf: z.number().default(0),
});

/** Returns null unless the Authorization header has such a token, and it is within its validity period. */
export function parsePrometheusToken(authorization: string, nowMs: number): DelegatedCredential | null {
  const [, signed = '', header = '', payload = '', signature = ''] = BEARER_JWT.exec(authorization) ?? [];
  const decode = (part: string): unknown => parseJsonObject(Buffer.from(part, 'base64url'));
  const claims = claimsSchema.safeParse(decode(payload)).data;
  if (claims === undefined || !headerSchema.safeParse(decode(header)).success) return null;
  if (claims.exp * 1000 <= nowMs || claims.nbf * 1000 > nowMs) return null;
  return {
    id: claims.sub,
    verify: (secret) => isSameToken(signature, createHmac('sha512', secret).update(signed).digest('base64url')),
  };
}
