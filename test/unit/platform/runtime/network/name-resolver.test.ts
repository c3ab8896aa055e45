import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { countLookups, NameResolver, resolvePeer } from '../../../../../src/platform/runtime/network/name-resolver.ts';
import { NodeNetwork } from '../../../../../src/platform/runtime/network/node-network.ts';
import { RecordingMeter } from '../../../../support/recording-meter.ts';

const directory = mkdtempSync(path.join(tmpdir(), 'dht-resolver-'));
afterAll(() => rmSync(directory, { recursive: true }));

/** @param records - An address or an error code for each name in DNS. */
function createResolver(hosts: string, resolvConf: string, records: Readonly<Record<string, string>>) {
  const root = mkdtempSync(path.join(directory, 'etc-'));
  const [hostsPath, resolvConfPath] = [path.join(root, 'hosts'), path.join(root, 'resolv.conf')];
  writeFileSync(hostsPath, hosts);
  writeFileSync(resolvConfPath, resolvConf);
  const query = (separator: string) => (name: string) => {
    const record = records[name] ?? 'ENOTFOUND';
    const code = record.startsWith('E') ? record : 'ENODATA';
    return record.includes(separator)
      ? Promise.resolve([record])
      : Promise.reject(Object.assign(new Error(code), { code }));
  };
  /** Each getaddrinfo call stays pending until the test replies. */
  const calls: ((addresses: readonly string[]) => void)[] = [];
  const resolver = new NameResolver({
    hostsPath,
    resolvConfPath,
    createDnsClient: () => ({ resolve4: query('.'), resolve6: query(':') }),
    getaddrinfo: () => new Promise((resolve) => calls.push(resolve)),
  });
  return { resolve: (host: string) => resolver.resolve(host, false), calls, hostsPath };
}

test('the hosts file precedes DNS, and IPv4 precedes IPv6', async () => {
  const { resolve } = createResolver('fd00::1 a\n# 10.0.0.9 a\n10.0.0.1\tother A # b\n', '', { a: '10.0.0.2' });
  expect(await resolve('a.')).toEqual(['10.0.0.1', 'fd00::1']);
});

test.each([
  ['myhost', 'MyHost', '10.0.0.5', '10.0.0.5'],
  ['myhost', 'myhost', 'lan', '10.0.0.1'],
  ['myhost', 'myhost', '::', '127.0.1.1'],
  ['myhost', 'other', '10.0.0.5', '127.0.1.1'],
  ['lan', 'lan', '10.0.0.5', '10.0.0.1'],
  ['localhost', 'localhost', '10.0.0.5', '127.0.0.1'],
])('the peer %s of %s, which listens on %s, is at %s', async (peer, name, listenHost, address) => {
  const { resolve } = createResolver('127.0.1.1 myhost\n10.0.0.1 lan', '', {});
  expect(await resolvePeer(peer, { name, listenHost }, async (host) => (await resolve(host))[0])).toBe(address);
});

test('a change to the hosts file takes effect at once', async () => {
  const { resolve, hostsPath } = createResolver('10.0.0.1 a', '', {});
  await resolve('a');
  writeFileSync(hostsPath, '10.0.0.22 a');
  expect(await resolve('a')).toEqual(['10.0.0.22']);
});

test.each([
  ['a.b', '', '10.0.0.1'],
  ['a.b', 'options ndots:5', '10.0.0.2'],
  ['six', '', 'fd00::6'],
])('resolves %s through the search list with "%s"', async (name, options, address) => {
  const records = { 'a.b': '10.0.0.1', 'a.b.svc': '10.0.0.2', 'six.svc': 'fd00::6' };
  const { resolve } = createResolver('', `search ns.svc svc\n${options}`, records);
  expect(await resolve(name)).toEqual([address]);
});

test('lookups that hang hold at most two threads, and delay no name that DNS knows', async () => {
  const { resolve, calls } = createResolver('', '', { good: '10.0.0.1' });
  for (let i = 0; i < 40; i++) void resolve(`host-${i % 20}`);
  await setImmediate();
  expect(await resolve('good')).toEqual(['10.0.0.1']);
  expect(calls.length).toBeLessThanOrEqual(2);
});

test('queued names get their turn at getaddrinfo, once each', async () => {
  const { resolve, calls } = createResolver('', '', { a: 'ETIMEOUT', b: 'ESERVFAIL' });
  const results = Promise.all(['a', 'b', 'c', 'c'].map(resolve));
  for (let i = 0; i < 3; i++) {
    await setImmediate();
    calls[i]?.([`10.0.0.${i}`]);
  }
  expect((await results).flat()).toEqual(['10.0.0.0', '10.0.0.1', '10.0.0.2', '10.0.0.2']);
});

test('the queue for getaddrinfo is bounded', async () => {
  const { resolve } = createResolver('', '', {});
  for (let i = 0; i < 100; i++) resolve(`host-${i}`).catch(() => {});
  await expect(resolve('last')).rejects.toMatchObject({ code: 'EAI_AGAIN' });
});

test('NodeNetwork counts a failed lookup, and none for localhost', async () => {
  const meter = new RecordingMeter();
  const network = new NodeNetwork({ secret: null, onLookup: countLookups(meter) });
  expect(await network.lookup('localhost')).toBe('127.0.0.1');
  await expect(network.lookup('no-such-name.invalid')).rejects.toThrow();
  const count = (result: string): number => meter.value('dht_peer_dns_lookups_total', { result });
  // The failure type depends on whether a DNS server is reachable.
  expect([count('ok'), count('nxdomain') + count('timeout') + count('error')]).toEqual([0, 1]);
});
