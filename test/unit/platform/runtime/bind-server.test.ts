import { afterEach, expect, test } from '@jest/globals';
import { createServer, Server, type AddressInfo, type ListenOptions } from 'node:net';
import { bindServer } from '../../../../src/platform/runtime/bind-server.ts';

/** As on a kernel without IPv6 (ipv6.disable=1). */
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
const opened = <T extends Server>(server: T): T => {
  servers.push(server);
  return server;
};
afterEach(() => {
  for (const server of servers.splice(0)) server.close();
});

const addressOf = (server: Server): string => (server.address() as AddressInfo).address;

test('every interface is every IPv4 interface where the system has no IPv6', async () => {
  const server = opened(new Ipv4Server());
  const port = await bindServer(server, '::', 0);
  expect(port).toBeGreaterThan(0);
  expect(addressOf(server)).toBe('0.0.0.0');
});

test('an IPv6 address is not replaced by another one', async () => {
  await expect(bindServer(opened(new Ipv4Server()), '::1', 0)).rejects.toMatchObject({ code: 'EAFNOSUPPORT' });
});

test('a name is bound by its IPv4 address, which peers dial first', async () => {
  const server = opened(createServer());
  await bindServer(server, 'localhost', 0);
  expect(addressOf(server)).toBe('127.0.0.1');
});

test('a port in use is named', async () => {
  const port = await bindServer(opened(createServer()), '127.0.0.1', 0);
  await expect(bindServer(opened(createServer()), '127.0.0.1', port)).rejects.toMatchObject({
    code: 'EADDRINUSE',
    message: `cannot listen on port ${port} of 127.0.0.1: another process uses this port (EADDRINUSE)`,
  });
});

test('a name that does not resolve is named', async () => {
  await expect(bindServer(opened(createServer()), 'no.such.invalid', 0)).rejects.toMatchObject({
    code: expect.stringMatching(/ENOTFOUND|EAI_AGAIN/),
    message: `cannot listen on "no.such.invalid": this name doesn't resolve; give an IP address of this machine`,
  });
});
