/**
 * Binds a server to the interface that a setting names: for peers, gateway and admin port.
 *
 * "::" is every interface, IPv4 too, and IPv4 alone where the system has no IPv6. A name is bound by the first of its
 * addresses that this machine can bind, IPv4 first, because peers dial IPv4 first (name-resolver.ts).
 */
import { lookup } from 'node:dns/promises';
import { isIP, type Server } from 'node:net';
import { codeOf } from './error-code.ts';

/** The address is of a family that this system doesn't have, or of another machine. */
const NOT_HERE: readonly unknown[] = ['EAFNOSUPPORT', 'EADDRNOTAVAIL', 'EPROTONOSUPPORT'];

/** The port really bound: a free one for 0. Rejects with the platform's error code and what to do. */
export async function bindServer(server: Server, host: string, port: number): Promise<number> {
  const addresses = await addressesOf(host);
  for (const [index, address] of addresses.entries()) {
    try {
      return await listen(server, address, port);
    } catch (error) {
      const code = codeOf(error);
      if (index + 1 < addresses.length && NOT_HERE.includes(code)) continue;
      const why = code === 'EADDRINUSE' ? `another process uses this port (${code})` : String(error);
      throw Object.assign(new Error(`cannot listen on port ${port} of ${host}: ${why}`, { cause: error }), { code });
    }
  }
  throw Object.assign(new Error(`cannot listen on ${host}: it has no address`), { code: 'ENOTFOUND' });
}

async function addressesOf(host: string): Promise<readonly string[]> {
  if (host === '::') return ['::', '0.0.0.0'];
  if (isIP(host) !== 0) return [host];
  const found = await lookup(host, { all: true, order: 'ipv4first' }).catch((error: unknown) => {
    const message = `cannot listen on "${host}": this name doesn't resolve; give an IP address of this machine`;
    throw Object.assign(new Error(message, { cause: error }), { code: codeOf(error) });
  });
  return found.map(({ address }) => address);
}

function listen(server: Server, host: string, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ host, port }, () => {
      server.off('error', reject);
      const bound = server.address();
      resolve(typeof bound === 'object' && bound !== null ? bound.port : port);
    });
  });
}
