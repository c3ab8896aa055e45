/**
 * Binds a server to a configured interface.
 *
 * "::" binds all IPv6 and IPv4 interfaces, falling back to IPv4 on systems without IPv6. A host name binds the first of
 * its addresses that is local. IPv4 is tried first, because peers prefer it when connecting (name-resolver.ts).
 */
import { createServer, type Server, type Socket } from 'node:net';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { resolveAllAddresses } from './name-resolver.ts';

/** The address family is unsupported, or the address is not local. */
const UNAVAILABLE_ADDRESS_CODES: readonly unknown[] = ['EAFNOSUPPORT', 'EADDRNOTAVAIL', 'EPROTONOSUPPORT'];

/** Idle time before TCP keepalive probes start. */
const TCP_KEEPALIVE_DELAY_MS = 60_000;

export interface OpenPort {
  readonly port: number;
  readonly close: () => void;
}

/**
 * Accepts connections without reading from them, so that they can move to another process or thread.
 *
 * @throws Error as `bindServer` does.
 */
export async function acceptConnections(
  host: string,
  port: number,
  onConnection: (socket: Socket) => void,
): Promise<OpenPort> {
  const server = createServer(
    { pauseOnConnect: true, noDelay: true, keepAlive: true, keepAliveInitialDelay: TCP_KEEPALIVE_DELAY_MS },
    (socket) => onConnection(socket.on('error', () => undefined)),
  );
  const boundPort = await bindServer(server, host, port);
  // A failed accept, such as EMFILE, must not crash the process.
  server.on('error', () => undefined);
  return { port: boundPort, close: () => void server.close() };
}

/**
 * @returns The bound port, which is ephemeral if `port` is 0.
 * @throws Error with the system error in `code`.
 */
export async function bindServer(server: Server, host: string, port: number): Promise<number> {
  const addresses = await resolveBindAddresses(host);
  for (const [index, address] of addresses.entries()) {
    try {
      return await listen(server, address, port);
    } catch (error) {
      const code = getErrnoCode(error);
      if (index + 1 < addresses.length && UNAVAILABLE_ADDRESS_CODES.includes(code)) continue;
      const reason = code === 'EADDRINUSE' ? `the port is already in use (${code})` : String(error);
      throw Object.assign(new Error(`cannot listen on port ${port} of ${host}: ${reason}`, { cause: error }), { code });
    }
  }
  throw Object.assign(new Error(`cannot listen on ${host}: it has no address`), { code: 'ENOTFOUND' });
}

/** Binds the port and releases it again. @throws Error as `bindServer` does. */
export async function checkPortIsFree(host: string, port: number): Promise<void> {
  const server = createServer((socket) => socket.destroy());
  await bindServer(server, host, port);
  await new Promise((resolve) => {
    server.close(resolve);
  });
}

async function resolveBindAddresses(host: string): Promise<readonly string[]> {
  if (host === '::') return ['::', '0.0.0.0'];
  return await resolveAllAddresses(host).catch((error: unknown) => {
    const message = `cannot listen on "${host}": the name does not resolve; use a local IP address`;
    throw Object.assign(new Error(message, { cause: error }), { code: getErrnoCode(error) });
  });
}

function listen(server: Server, host: string, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ host, port }, () => {
      server.off('error', reject);
      const boundAddress = server.address();
      resolve(typeof boundAddress === 'object' && boundAddress !== null ? boundAddress.port : port);
    });
  });
}
