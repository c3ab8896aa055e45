import { parseSignature } from '../../../../src/api/http/auth/signature.ts';
import { parseToken } from '../../../../src/cli/commands/connection/connection-settings.ts';
import type { HttpClientRequest } from '../../../../src/common/ports/http-client.ts';

/**
 * Whether a server would accept the request's signature for the token, and the request does not reveal its secret.
 *
 * @param token - ACCESS_KEY:SECRET_KEY, or the operator token.
 */
export function isSignedWith(
  request: Pick<HttpClientRequest, 'method' | 'url' | 'headers'> | undefined,
  token: string,
): boolean {
  if (request === undefined) return false;
  const { method, headers } = request;
  const { pathname: path, search } = new URL(request.url);
  const nowMs = Date.parse(headers['x-amz-date']?.replace(/(....)(..)(..T..)(..)/, '$1-$2-$3:$4:') ?? '');
  const signature = parseSignature({ method, path, query: search.slice(1), headers, hostBucket: '' }, nowMs);
  const { id, secret } = parseToken(token);
  const isRevealed = Object.values(headers).some((value) => value.endsWith(` ${token}`));
  return signature?.keyId === id && signature.verify(secret) !== null && !isRevealed;
}
