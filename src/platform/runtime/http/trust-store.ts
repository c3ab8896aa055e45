/** The authorities that every HTTP client of this process trusts, unless it is given its own. */
import { createSecureContext, getCACertificates, type SecureContext } from 'node:tls';

let authorities: readonly string[] | null = null;
let context: SecureContext | undefined;

/**
 * Trusts these PEM certificates and the system's, in addition to Node's roots and NODE_EXTRA_CA_CERTS. Call it before
 * the first request.
 */
export function trustAuthorities(certificates: readonly string[]): void {
  authorities = certificates;
  context = undefined;
}

/** Returns the argument of `trustAuthorities`, for another thread. */
export function getTrustedAuthorities(): readonly string[] | null {
  return authorities;
}

/** Returns undefined for Node's defaults. The first call parses all roots, which a start should not wait for. */
export function getClientContext(): SecureContext | undefined {
  if (authorities === null) return undefined;
  return (context ??= createClientContext({ ca: null, cert: null, key: null }));
}

/** Returns a context with an optional client certificate. `ca` replaces the trusted authorities. All are PEM. */
export function createClientContext({ ca, cert, key }: Record<'ca' | 'cert' | 'key', string | null>): SecureContext {
  return createSecureContext({
    ca: ca ?? listAuthorities(),
    cert: cert ?? undefined,
    key: key ?? undefined,
    // As in Go, a trusted certificate need not be a root. Operators often provide an intermediate or a leaf.
    allowPartialTrustChain: true,
  });
}

function listAuthorities(): string[] | undefined {
  if (authorities === null) return undefined;
  return [...new Set([...authorities, ...getCACertificates('default'), ...getCACertificates('system')])];
}
