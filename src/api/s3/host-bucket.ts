import type { IncomingMessage } from 'node:http';
import { getRequestHost } from '../http/request-target.ts';

/** Returns a function that gives the bucket of a virtual-hosted-style request, or "" for a path-style one. */
export function createHostBucketResolver(domain: string | null): (req: IncomingMessage) => string {
  if (domain === null) return () => '';
  const normalize = (host: string): string => host.toLowerCase().replace(/\.?(?::\d*)?$/, '');
  const suffix = `.${domain.toLowerCase().replace(/\.$/, '')}`;
  return (req) => {
    const host = normalize(getRequestHost(req));
    return host.endsWith(suffix) ? host.slice(0, -suffix.length) : '';
  };
}
