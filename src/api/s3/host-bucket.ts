import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { getRequestHost } from '../http/request/request-target.ts';

/** Returns a function that gives the bucket of a virtual-hosted-style request, or "" for a path-style one. */
export function createHostBucketResolver(...domains: readonly string[]): (req: HttpRequest) => string {
  if (domains.length === 0) return () => '';
  const splitHost = createHostSplitter(domains);
  return (req) => splitHost(getRequestHost(req))?.bucket ?? '';
}

/**
 * Returns a function that splits a Host header at the longest domain that matches, or returns null if none does. A
 * domain itself has the bucket "", even if it lies under another one.
 */
export function createHostSplitter(
  domains: readonly string[],
): (host: string) => { readonly bucket: string; readonly domain: string } | null {
  const longestFirst = domains.map((each) => each.toLowerCase().replace(/\.$/, '')).sort((a, b) => b.length - a.length);
  return (header) => {
    const host = header.toLowerCase().replace(/\.?(?::\d*)?$/, '');
    const domain = longestFirst.find((each) => host === each || host.endsWith(`.${each}`));
    return domain === undefined ? null : { bucket: host.slice(0, -domain.length - 1), domain };
  };
}
