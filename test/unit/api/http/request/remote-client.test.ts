import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { expect, test } from '@jest/globals';
import { IP_RANGES } from '../../../../../src/config/value-types.ts';
import {
  getDirectClient,
  isForwardedFromRemote,
  resolveClient,
  type RemoteClient,
} from '../../../../../src/api/http/request/remote-client.ts';

function resolve(remoteAddress: string, headers: IncomingHttpHeaders, socket: object = {}): RemoteClient {
  const req = { headers, socket: { remoteAddress, ...socket } } as IncomingMessage;
  return resolveClient(getDirectClient(req), headers, ['10.0.0.0/8', 'fd00::/8']);
}

test.each<IncomingHttpHeaders>([
  { 'x-forwarded-for': '10.0.0.9', 'x-forwarded-proto': 'https' },
  { 'x-forwarded-for': '' },
  { 'x-forwarded-host': 'example.org' },
  { 'x-real-ip': '10.0.0.9' },
  { 'cf-connecting-ip': '10.0.0.9' },
  { forwarded: 'for=10.0.0.9;proto=https' },
  { via: '1.1 proxy' },
])("%j from an untrusted peer makes the address unknown, and limits use the peer's", (headers) => {
  const client = resolve('::ffff:127.0.0.1', headers);
  expect(client).toEqual({ address: '127.0.0.1', scheme: 'http', unknownReason: 'untrusted-peer' });
  expect(isForwardedFromRemote({ headers } as IncomingMessage)).toBe(true);
});

test.each([
  [{}, true],
  [{ 'x-forwarded-for': '192.168.1.7, 192.0.2.1', 'x-real-ip': '192.0.2.1' }, true],
  [{ 'x-forwarded-for': 'unknown, 192.0.2.1', forwarded: 'for=_a', 'cf-connecting-ip': '203.0.113.7' }, true],
  [{ 'x-forwarded-for': '203.0.113.7, 2001:db8::1' }, true],
  [{ 'x-forwarded-for': 'unknown, 192.168.1.7, 172.16.0.1' }, true],
  [{ 'x-forwarded-for': '192.0.2.1', 'x-real-ip': '203.0.113.7' }, false],
  [{ 'x-forwarded-for': '192.168.0.1', 'x-real-ip': '192.168.0.2' }, false],
  [{ 'x-forwarded-for': '192.0.2.1, 192.168.0.1, 100.64.0.1' }, false],
  [{ 'x-forwarded-for': 'malformed, fe80::1' }, false],
  [{ 'x-forwarded-for': '192.0.2.1, 10.0.0.2', 'x-real-ip': '10.0.0.2' }, true],
  [{ 'x-forwarded-for': '2001:db8::1', forwarded: 'for="[2001:db8::1]:80";proto=https' }, true],
  [{ 'x-forwarded-for': 'unknown' }, false],
  [{ 'x-forwarded-proto': 'https' }, false],
  [{ 'x-real-ip': '192.0.2.1' }, false],
  [{ 'x-forwarded-for': '192.0.2.1, 192.168.0.1' }, false],
  [{ 'x-forwarded-for': '192.168.0.1', 'x-real-ip': '192.0.2.1' }, false],
  [{ 'x-forwarded-for': '192.168.0.1', forwarded: 'For=192.0.2.1' }, false],
  [{ 'x-forwarded-for': `192.0.2.1${', 10.0.0.2'.repeat(20)}` }, false],
])('with %j from a trusted proxy, the address is known: %s', (headers, isKnown) => {
  expect(resolve('10.0.0.1', headers).unknownReason === undefined).toBe(isKnown);
});

test.each([{ 'x-forwarded-proto': 'http' }, { forwarded: 'proto=http' }])(
  'TLS from a proxy that reports %j is not secure',
  (headers) => {
    expect(resolve('192.0.2.1', headers, { encrypted: true }).scheme).toBe('http');
  },
);

test('a link-local client has no zone in its address, so that it matches address ranges', () => {
  expect(resolve('fe80::1%eth0', {}).address).toBe('fe80::1');
});

test.each([
  [undefined, '10.0.0.1'],
  ['203.0.113.7', '203.0.113.7'],
  ['192.0.2.1, 203.0.113.7, 10.0.0.2', '203.0.113.7'],
  ['10.0.0.9, 203.0.113.7:51234', '203.0.113.7'],
  ['[2001:DB8::1]:443,fd00::1', '2001:db8::1'],
  ['10.0.0.3, 10.0.0.2', '10.0.0.3'],
  ['10.0.0.9, unknown', '10.0.0.1'],
  ['', '10.0.0.1'],
])('X-Forwarded-For %j from a trusted proxy is charged to the address %j', (header, address) => {
  expect(resolve('::ffff:10.0.0.1', { 'x-forwarded-for': header }).address).toBe(address);
});

test.each([
  ['https', {}, 'https'],
  ['https, http', {}, 'http'],
  ['http', { encrypted: true }, 'http'],
  [undefined, { encrypted: true }, 'https'],
])('X-Forwarded-Proto %j on the socket %j resolves to the scheme %s', (header, socket, scheme) => {
  expect(resolve('10.0.0.1', { 'x-forwarded-proto': header }, socket).scheme).toBe(scheme);
});

test('--trusted-proxies accepts only addresses and CIDR ranges', () => {
  expect(IP_RANGES.schema.parse('10.0.0.0/8, ::1')).toEqual(['10.0.0.0/8', '::1']);
  for (const text of ['proxy.example', '10.0.0.0/33', '10.0.0.0/', '*'])
    expect(IP_RANGES.schema.safeParse(text).success).toBe(false);
});
