import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { encodeKeyPath } from '../../common/domain/http/url-path.ts';
import { CreateShareLink } from '../../common/operations/console.ts';
import { splitName } from '../../model/buckets/bucket.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { invalidRequest } from '../http/routing/json-requests.ts';
import { parseQueryText } from '../http/request/object-name.ts';
import { buildPresignedQuery } from '../http/auth/signature.ts';
import type { SessionHandlers } from './session-handlers.ts';
import { createHostSplitter } from '../s3/host-bucket.ts';

export interface ShareLinkOptions {
  /** The gateway URL for share links. If null, it is derived from the Host header. */
  readonly publicUrl: string | null;
  readonly httpPort: () => number;
  readonly isTls: boolean;
  readonly region: string;
  /** The domains of virtual-hosted-style requests. */
  readonly s3Domains: readonly string[];
}

export function implementShareLinks(sessions: SessionHandlers, options: ShareLinkOptions): Implementation {
  return implement(CreateShareLink, async ({ body }, context) => {
    const object = parseSharedObject(body.path);
    context.audit?.set(object);
    const origin = resolveGatewayUrl(context.req, options);
    const path = `/${object.bucket}/${encodeKeyPath(object.key)}`;
    // With authentication disabled, the URL needs no signature.
    if (context.session === null) return { url: origin + path };
    const seconds = Math.floor(body.seconds);
    const key = await sessions.findSigningKey(context, seconds);
    const request = { path, host: new URL(origin).host, region: options.region, seconds, nowMs: context.wallNow() };
    return { url: `${origin}${path}?${buildPresignedQuery(key, request)}` };
  });
}

/** Parses a percent-encoded `/BUCKET/KEY`. */
function parseSharedObject(path: string): { readonly bucket: string; readonly key: string } {
  const object = splitName(parseQueryText(path.slice(1), path.length * 3) ?? '');
  if (object === null) throw invalidRequest('path must be /BUCKET/KEY, percent-encoded.');
  if (object.key === '.' || object.key === '..')
    throw invalidRequest(`The key "${object.key}" cannot be part of a URL. Rename the object to share it.`);
  return object;
}

function resolveGatewayUrl(req: HttpRequest, { publicUrl, httpPort, isTls, s3Domains }: ShareLinkOptions): string {
  if (publicUrl !== null) return publicUrl;
  const consoleHost = (req.headers.host ?? 'localhost').replace(/:\d+$/, '');
  // Under the S3 domain, the gateway would interpret the console's host name as a bucket.
  const host = createHostSplitter(s3Domains)(consoleHost)?.domain ?? consoleHost;
  return `http${isTls ? 's' : ''}://${host}:${httpPort()}`;
}
