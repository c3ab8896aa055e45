import { expect, test } from '@jest/globals';
import { parseSettings } from '../../../src/config/parse-settings.ts';
import { DEFAULT_SETTINGS } from '../../../src/config/settings.ts';
import { getWebsiteHosts } from '../../../src/config/website-settings.ts';
import { findWebsiteBucket } from '../../../src/common/domain/http/website-hosts.ts';

function findError(args: string): string | null {
  const outcome = parseSettings(args.split(' '), {});
  return outcome.kind === 'invalid' ? outcome.message : null;
}

test.each([
  ['--website-domain example.net', 'requires --website-port'],
  ['--website-port 8080', '--http-port and --website-port'],
  ['--website-port 81 --website-domain localhost', 'other than localhost'],
  ['--website-port 81 --website-domain 10.0.0.1', 'must be a domain name'],
  ['--website-port 81 --website-domain example.net --s3-domain EXAMPLE.net.', 'overlaps'],
  ['--website-port 81 --website-domain web.example.net --s3-domain example.net', 'overlaps'],
  ['--website-port 81 --website-domain example.net --public-url https://s3.example.net', 'overlaps'],
  ['--website-port 81 --website-domain example.net --host node.example.net', 'overlaps'],
  ['--website-port 81 --website-domain web.example.net --allowed-hosts *.example.net', 'overlaps'],
])('%s is refused', (args, message) => expect(findError(args)).toContain(message));

test('a domain beside those of the S3 API is accepted', () => {
  expect(findError('--website-port 81 --website-domain web.example.net --s3-domain s3.example.net')).toBeNull();
});

test.each([
  ['docs.example.net', 'docs'],
  ['docs.eu.example.net:81', 'docs'],
  ['example.net', 'example.net'],
  ['console.example.com', null],
  ['10.0.0.1:81', null],
  ['10.0x1', null],
  ['[::1]:81', null],
  ['minio', null],
  ['', null],
])('the host "%s" selects the bucket %s', (host, bucket) => {
  const settings = { ...DEFAULT_SETTINGS, websiteDomain: ['example.net', 'eu.example.net'] };
  expect(findWebsiteBucket(host, getWebsiteHosts(settings, ['https://console.example.com/ui/']))).toBe(bucket);
});
