/** Sends a browser that opens the S3 endpoint to the console, as MinIO does. */
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { hasRequestBody } from '../../api/http/bodies/body-collector.ts';
import { getRequestHost } from '../../api/http/request/request-target.ts';

export interface ConsoleRedirect {
  /** The console's public URL. If null, it is the request's host with the console's port. */
  readonly url: string | null;
  readonly isTls: boolean;
  /** Returns 0 until the console listens. */
  readonly getPort: () => number;
}

/**
 * Returns the console's URL if a browser navigates to "/" without credentials, and otherwise null. A query could be a
 * signature or an STS call, and a request with an Origin comes from a script, which expects an S3 response.
 */
export function findConsoleLocation(req: HttpRequest, { url, isTls, getPort }: ConsoleRedirect): string | null {
  const { method, headers } = req;
  if (req.url !== '/' || (method !== 'GET' && method !== 'HEAD') || hasRequestBody(req)) return null;
  if (headers['user-agent']?.includes('Mozilla') !== true) return null;
  if (headers.authorization !== undefined || headers.origin !== undefined) return null;
  if (url !== null) return url;
  const [, host] = /^([\w.-]+|\[[\da-f:.]+\])(?::\d*)?$/i.exec(getRequestHost(req)) ?? [];
  return host === undefined || getPort() === 0 ? null : `http${isTls ? 's' : ''}://${host}:${getPort()}/`;
}
