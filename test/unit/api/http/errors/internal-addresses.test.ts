import { expect, test } from '@jest/globals';
import { hideAddresses } from '../../../../../src/api/http/errors/internal-addresses.ts';

test.each([
  ['localhost:7400: no reply', '[address]: no reply'],
  ['waiting for dht-0.dht.prod.svc:7400, minio2:7401.', 'waiting for [address], [address].'],
  ['connect ECONNREFUSED 10.1.2.3:8080', 'connect ECONNREFUSED [address]'],
  ['it is at 10.1.2.3.', 'it is at [address].'],
  ['([fd00::7]:7400)', '([address])'],
  ['connect ECONNREFUSED ::1:8080', 'connect ECONNREFUSED [address]'],
  ['fd00:1:2:3:4:5:6:7:7400 and fe80::1', '[address] and [address]'],
  ['http://keycloak/realms/a/certs returned status 502', '[address] returned status 502'],
  ['The issuer is not "https://idp.internal".', 'The issuer is not "[address]".'],
  ['getaddrinfo ENOTFOUND keycloak.internal', 'getaddrinfo ENOTFOUND [address]'],
  ['Host: idp. is not in the altnames: DNS:*.corp', 'Host: [address]. is not in the altnames: DNS:[address]'],
])('hides the addresses in %j', (message, expected) => {
  expect(hideAddresses(message)).toBe(expected);
});

test.each([
  'The token expired at 2026-12-29T20:15:43.000Z. Retry after 20:15.',
  'Use arn:aws:iam::000000000000:role/a or arn:aws:s3:::cafe/* with s3:GetObject.',
  '1 of 3 replicas replied in release 0.4.0. See docs/operations/lost-data.md.',
])('leaves %j as it is', (message) => {
  expect(hideAddresses(message)).toBe(message);
});
