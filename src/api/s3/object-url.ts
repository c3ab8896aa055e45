import { encodeKeyPath } from '../../common/domain/http/url-path.ts';
import { getRequestHost, parseRequestTarget } from '../http/request/request-target.ts';
import { getContext } from '../http/request/request-context.ts';
import { decodeText, type S3Request } from './s3-request.ts';

/**
 * Returns the URL of an object, with the scheme, host and addressing style that the client used.
 *
 * @param request - A request for the object or for its bucket.
 */
export function buildObjectUrl(request: S3Request, key: string): string {
  const { req, bucket } = request;
  const path = decodeText(parseRequestTarget(req.url ?? '').path);
  // The key may have lost a leading slash. A path that starts with the bucket never has two.
  const isVirtualHosted = path === `/${request.key}` || path.startsWith('//');
  const origin = `${getContext(req).remote.scheme}://${getRequestHost(req)}`;
  return `${origin}${isVirtualHosted ? '' : `/${bucket}`}/${encodeKeyPath(key)}`;
}
