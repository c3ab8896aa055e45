import { describe, expect, test } from '@jest/globals';
import { formatAddress } from '../../../../src/common/domain/node-address.ts';
import { formatCode } from '../../../../src/common/domain/erasure-code.ts';
import { expandRanges, findOwnHosts, parseDeployment } from '../../../../src/compat/minio/server/server-hosts.ts';
import { chooseCode } from '../../../../src/compat/minio/server/storage-class.ts';

const listHosts = (args: string, port = 9000): string[] =>
  parseDeployment(args.split(' '), port).hosts.map(
    (host) => `${formatAddress(host)} ${host.peerPort} ${host.directories.join(' ')}`,
  );

test.each([
  ['/d{1...3}', '/d1 /d2 /d3'],
  ['/d{08...10}', '/d08 /d09 /d10'],
  ['/d{9...10}', '/d9 /d10'],
  ['/d{0...1}/{a...b}', '/d0/a /d0/b /d1/a /d1/b'],
  ['/{name}', '/{name}'],
])('%s expands to %s', (pattern, expected) => {
  expect(expandRanges(pattern).join(' ')).toBe(expected);
});

describe('the drive arguments', () => {
  test.each([
    ['/a /b', ['localhost:9000 7400 /a /b']],
    ['http://M{1...2}/d{1...2}/', ['m1:9000 7400 /d1 /d2', 'm2:9000 7400 /d1 /d2']],
    ['https://[::1]:9000/a https://m/a https://[::1]/b', ['[::1]:9000 7400 /a /b', 'm:9000 7400 /a']],
    ['http://m:900{1...2}/d', ['m:9001 31101 /d', 'm:9002 31201 /d']],
    // These prefer the same block, and the next one contains an S3 port.
    ['http://m:9001/a http://m:9128/b http://m:31250/c', ['m:9001 31101 /a', 'm:9128 31301 /b', 'm:31250 20801 /c']],
  ])('%s name the hosts %j', (args, hosts) => {
    expect(listHosts(args)).toEqual(hosts);
  });

  test('keep the ports of the existing hosts when a pool is appended', () => {
    const pool = 'http://m:900{1...4}/d';
    expect(listHosts(`${pool} http://m:91{28...31}/d`).slice(0, 4)).toEqual(listHosts(pool));
  });

  test.each([
    ['/d{1..4}', 'write it as {1...4}'],
    ['/d{4...1}', 'ascending'],
    ['/d{1...99999999999}', 'at most 1000 drives'],
    ['/d{1...100}', 'at most 99 drives'],
    ['/a /a/', 'same or nested'],
    ['/a/b /a', 'same or nested'],
    ['/a http://m/a', 'all directories'],
    ['http://m/a https://n/a', 'all directories'],
    ['http://m/', 'invalid drive'],
    ['http://m:0/a', 'invalid drive'],
    ['s3://m/a', 'invalid drive'],
    ['http://user:hunter2@m/a', '"http://...@m/a"'],
  ])('%s are rejected', (args, message) => {
    expect(() => listHosts(args)).toThrow(message);
  });
});

test.each([
  ['its host name, before DNS has it', 'minio-1', {}, ['minio-1.svc']],
  ['its host name, despite a stale record', 'minio-1', { 'minio-10.svc': '10.0.0.1' }, ['minio-1.svc']],
  ['its qualified host name', 'MINIO-10.svc.cluster.local', {}, ['minio-10.svc']],
  ['its address', '3f1c9a', { 'minio-1.svc': '10.0.0.2', 'minio-10.svc': '10.0.0.1' }, ['minio-10.svc']],
  ['nothing else', 'minio', { 'minio-1.svc': '10.0.0.2' }, []],
])('a host recognizes itself by %s', async (_title, hostName, records: Record<string, string>, expected) => {
  const { hosts } = parseDeployment(['http://minio-1.svc/d', 'http://minio-10.svc/d'], 9000);
  const resolve = (host: string): Promise<string | null> => Promise.resolve(records[host] ?? null);
  const own = await findOwnHosts(hosts, { hostName, resolve, isOwnAddress: (address) => address === '10.0.0.1' });
  expect(own.map(({ host }) => host)).toEqual(expected);
});

describe('the code', () => {
  test.each<[number[], number | null, string | null]>([
    [[1], null, null],
    [[1], 0, null],
    [[2], null, '1+1'],
    [[3], null, null],
    [[4], null, '2+2'],
    [[1, 1, 1, 1, 1], null, '3+2'],
    [[7], null, '4+2'],
    [[2, 2, 2], null, '4+2'],
    [[3, 3, 2], null, '4+2'],
    [[3, 3, 3], null, '6+3'],
    [[2, 2, 2, 2], null, '6+2'],
    [[16], null, '6+2'],
    [[3], 1, '2+1'],
    [[4], 1, '3+1'],
    [[3, 3, 3], 2, '4+2'],
    [[2, 2, 2, 2], 3, '5+3'],
    [[2, 2, 2, 2], 4, '4+4'],
    [[4, 4, 4, 4], 4, '5+4'],
  ])('of the drives %j with the parity %s is %s', (drives, parity, expected) => {
    const code = chooseCode(drives, parity);
    expect(code && formatCode(code)).toBe(expected);
  });

  test.each<[number[], number]>([
    [[1], 1],
    [[4], 0],
    [[4], 3],
    [[4, 4, 4, 4], 5],
  ])('of the drives %j cannot have the parity %s', (drives, parity) => {
    expect(() => chooseCode(drives, parity)).toThrow(`EC:${parity} cannot be honored`);
  });
});
