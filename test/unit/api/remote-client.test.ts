import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { expect, test } from '@jest/globals';
import { IP_RANGES } from '../../../src/app/config/value-types.ts';
import { getDirectClient, getForwardedClient, type RemoteClient } from '../../../src/api/http/remote-client.ts';

function resolveClient(remoteAddress: string, headers: IncomingHttpHeaders, socket: object = {}): RemoteClient {
  const req = { headers, socket: { remoteAddress, ...socket } } as IncomingMessage;
  return getForwardedClient(req, ['10.0.0.0/8', 'fd00::/8']) ?? getDirectClient(req);
}

test('forwarding headers from an untrusted peer are ignored', () => {
  const headers = { 'x-forwarded-for': '10.0.0.9', 'x-forwarded-proto': 'https' };
  expect(resolveClient('::ffff:203.0.113.7', headers)).toEqual({ address: '203.0.113.7', scheme: 'http' });
});

test('a link-local client has no zone in its address, so that it matches address ranges', () => {
  expect(resolveClient('fe80::1%eth0', {}).address).toBe('fe80::1');
});

test.each([
  [undefined, '10.0.0.1'],
  ['203.0.113.7', '203.0.113.7'],
  ['192.0.2.1, 203.0.113.7, 10.0.0.2', '203.0.113.7'],
  ['10.0.0.9, 203.0.113.7:51234', '203.0.113.7'],
  ['[2001:DB8::1]:443,fd00::1', '2001:db8::1'],
  ['10.0.0.3, 10.0.0.2', '10.0.0.3'],
  ['10.0.0.9, unknown', null],
  ['', null],
])('X-Forwarded-For %j from a trusted proxy resolves to the client address %j', (header, address) => {
  expect(resolveClient('::ffff:10.0.0.1', { 'x-forwarded-for': header }).address).toBe(address);
});

test.each([
  ['https', {}, 'https'],
  ['https, http', {}, 'http'],
  ['http', { encrypted: true }, 'http'],
  [undefined, { encrypted: true }, 'https'],
])('X-Forwarded-Proto %j on the socket %j resolves to the scheme %s', (header, socket, scheme) => {
  expect(resolveClient('10.0.0.1', { 'x-forwarded-proto': header }, socket).scheme).toBe(scheme);
});

test('--trusted-proxies accepts only addresses and CIDR ranges', () => {
  expect(IP_RANGES.schema.parse('10.0.0.0/8, ::1')).toEqual(['10.0.0.0/8', '::1']);
  for (const text of ['proxy.example', '10.0.0.0/33', '10.0.0.0/', '*'])
    expect(IP_RANGES.schema.safeParse(text).success).toBe(false);
});
