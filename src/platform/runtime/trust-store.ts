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

/** Returns undefined for Node's defaults. The first call parses all roots, which a start should not wait for. */
export function getClientContext(): SecureContext | undefined {
  if (authorities === null) return undefined;
  return (context ??= createSecureContext({
    ca: [...new Set([...authorities, ...getCACertificates('default'), ...getCACertificates('system')])],
    // As in Go, a trusted certificate need not be a root. Operators often provide an intermediate or a leaf.
    allowPartialTrustChain: true,
  }));
}
