import { afterEach, expect, test } from '@jest/globals';
import { createServer, Server, type AddressInfo, type ListenOptions } from 'node:net';
import { bindServer } from '../../../../../src/platform/runtime/network/bind-server.ts';

/** Simulates a kernel without IPv6 (ipv6.disable=1). */
class Ipv4Server extends Server {
  override listen(...args: unknown[]): this {
    const [options, onListening] = args as [ListenOptions, () => void];
    if (options.host?.includes(':') !== true) return super.listen(options, onListening);
    const error = Object.assign(new Error('listen EAFNOSUPPORT'), { code: 'EAFNOSUPPORT' });
    process.nextTick(() => this.emit('error', error));
    return this;
  }
}

const servers: Server[] = [];
const track = <T extends Server>(server: T): T => {
  servers.push(server);
  return server;
};
afterEach(() => {
  for (const server of servers.splice(0)) server.close();
});

const getAddress = (server: Server): string => (server.address() as AddressInfo).address;

test('"::" falls back to 0.0.0.0 without IPv6', async () => {
  const server = track(new Ipv4Server());
  const port = await bindServer(server, '::', 0);
  expect(port).toBeGreaterThan(0);
  expect(getAddress(server)).toBe('0.0.0.0');
});

test('a specific IPv6 address has no fallback', async () => {
  await expect(bindServer(track(new Ipv4Server()), '::1', 0)).rejects.toMatchObject({ code: 'EAFNOSUPPORT' });
});

test('binds to the IPv4 address of a host name', async () => {
  const server = track(createServer());
  await bindServer(server, 'localhost', 0);
  expect(getAddress(server)).toBe('127.0.0.1');
});

test('reports a port in use', async () => {
  const port = await bindServer(track(createServer()), '127.0.0.1', 0);
  await expect(bindServer(track(createServer()), '127.0.0.1', port)).rejects.toMatchObject({
    code: 'EADDRINUSE',
    message: `cannot listen on port ${port} of 127.0.0.1: the port is already in use (EADDRINUSE)`,
  });
});

test('reports a name that does not resolve', async () => {
  await expect(bindServer(track(createServer()), 'no.such.invalid', 0)).rejects.toMatchObject({
    code: expect.stringMatching(/ENOTFOUND|EAI_AGAIN/),
    message: 'cannot listen on "no.such.invalid": the name does not resolve; use a local IP address',
  });
});
