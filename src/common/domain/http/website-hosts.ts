/**
 * Keeps the host names of websites apart from those of the console and the APIs. A separate port is not enough, because
 * browsers share cookies between ports, and a bucket's creator chooses the name of its site.
 */

export interface WebsiteHosts {
  /** The bucket photos is served at photos.DOMAIN. */
  readonly domains: readonly string[];
  /** The names of the console and the APIs, and trusted origins. "*.x" matches any subdomain of x. */
  readonly reserved: readonly string[];
}

/** Two or more labels. Browsers take a name that ends in a number for an IPv4 address. */
const QUALIFIED_NAME = /^(?:[\w-]+\.)+[a-z][\w-]*$/;

/** Returns the name of the bucket that a Host header selects, or null if no site may be served under it. */
export function findWebsiteBucket(header: string, { domains, reserved }: WebsiteHosts): string | null {
  const host = normalizeHost(header);
  if (!QUALIFIED_NAME.test(host) || reserved.some((pattern) => matchesHost(host, pattern))) return null;
  const domain = findWebsiteDomain(host, domains);
  if (domain !== null) return host.slice(0, -domain.length - 1);
  return host.endsWith('.localhost') ? null : host;
}

/** Returns the longest domain of which the Host header names a subdomain, or null. */
export function findWebsiteDomain(header: string, domains: readonly string[]): string | null {
  const host = normalizeHost(header);
  const matching = domains.map(normalizeHost).filter((domain) => host.endsWith(`.${domain}`));
  return matching.sort((a, b) => b.length - a.length)[0] ?? null;
}

/** Returns an error message if a domain cannot hold websites, otherwise null. */
export function findWebsiteConflict({ domains, reserved }: WebsiteHosts): string | null {
  for (const domain of domains.map(normalizeHost)) {
    if (domain === 'localhost' || !QUALIFIED_NAME.test(`bucket.${domain}`))
      return `--website-domain "${domain}" must be a domain name other than localhost, such as web.localhost`;
    const overlap = reserved.find((name) => matchesHost(domain, name) || normalizeHost(name).endsWith(`.${domain}`));
    if (overlap !== undefined)
      return (
        `--website-domain "${domain}" overlaps "${overlap}", which is a name of the console or the S3 API, or an ` +
        'allowed host. Give websites a domain of their own'
      );
  }
  return null;
}

function matchesHost(host: string, pattern: string): boolean {
  const name = normalizeHost(pattern);
  return name.startsWith('*.') ? host.endsWith(name.slice(1)) : host === name;
}

function normalizeHost(header: string): string {
  return header.toLowerCase().replace(/\.?(?::\d*)?$/, '');
}
