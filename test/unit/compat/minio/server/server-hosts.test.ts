import { describe, expect, test } from '@jest/globals';
import { formatAddress } from '../../../../../src/common/domain/cluster/node-address.ts';
import { formatCode } from '../../../../../src/common/domain/bodies/erasure-code.ts';
import { expandRanges, findOwnHosts, parseDeployment } from '../../../../../src/compat/minio/server/server-hosts.ts';
import { chooseCode } from '../../../../../src/compat/minio/server/storage-class.ts';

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

// Measured with MinIO RELEASE.2025-01-20T14-49-07Z, which refuses 17 drives.
test.each([
  ['/d{1...7}', [7]],
  ['/d{1...17}', [16]],
  ['/d{1...18}', [9]],
  ['/d{1...20}', [10]],
  ['/d{1...32}', [16]],
  ['/h{1...2}/d{1...9}', [6]],
  ['/h{1...3}/d{1...7}', [3]],
  ['/h{1...4}/d{1...5}', [4]],
  ['/h{1...5}/d{1...4}', [10]],
  ['/h{1...7}/d{1...4}', [14]],
  ['/a{1...4} /b{1...8}', [4, 8]],
  ['/a /b /c /d /e /f', [6]],
])('%s has erasure sets of %j drives', (args, sizes) => {
  expect(parseDeployment(args.split(' '), 9000).setSizes).toEqual(sizes);
});

describe('the code', () => {
  const choose = (args: readonly string[], parity: number | null = null, setSize: number | null = null) =>
    chooseCode(parseDeployment(args, 9000), { parity, setSize });
  const toUrls = (drives: readonly number[]): string[] =>
    drives.flatMap((count, host) => expandRanges(`http://h${host}/d{1...${count}}`));

  test.each<[number[], number | null, string | null]>([
    [[1], null, null],
    [[1], 0, null],
    [[2], null, '1+1'],
    [[3], null, null],
    [[4], null, '2+2'],
    [[1, 1, 1, 1, 1], null, '3+2'],
    [[3, 3], null, '3+3'],
    [[2, 2, 2], null, '3+3'],
    [[7], null, '4+3'],
    [[4, 4], null, '4+4'],
    [[2, 2, 2, 2], null, '4+4'],
    [[3, 3, 3], null, '5+4'],
    [[5, 5], null, '6+4'],
    [[6, 2, 2], null, '4+4'],
    [[16], null, '12+4'],
    [[17], null, '12+4'],
    [[4, 4, 4, 4], null, '12+4'],
    [[4, 4, 4], null, '8+4'],
    [[5, 5, 5], null, '8+4'],
    [[8, 8], null, '12+4'],
    [[4, 2, 2], null, '4+4'],
    [[10, 1, 1], null, '8+4'],
    [[16], 1, '15+1'],
    [[16], 8, '8+8'],
    [[4, 4, 4, 4], 5, '11+5'],
    [[6, 5, 5], 5, '10+5'],
    [[3], 1, '2+1'],
    [[4], 1, '3+1'],
    [[3, 3, 3], 2, '4+2'],
    [[2, 2, 2, 2], 3, '5+3'],
    [[4, 4, 4, 4], 2, '6+2'],
  ])('of the drives %j with the parity %s is %s', (drives, parity, expected) => {
    const code = choose(toUrls(drives), parity);
    expect(code && formatCode(code)).toBe(expected);
  });

  test.each<[string, number | null, number | null, string | null]>([
    ['http://h{1...2}/d{1...9}', null, null, '3+3'],
    ['http://h{1...3}/d{1...7}', null, null, '8+4'],
    ['http://a/d{1...3} http://b/d{1...3}', null, null, '4+2'],
    ['http://a/d{1...2} http://b/d{1...2} http://c/d{1...2}', null, null, '3+3'],
    ['http://a/d{1...4} http://b/d{1...4} http://c/d{1...4}', null, null, '2+2'],
    ['http://h{1...2}/a http://h{1...2}/b http://h{1...2}/c http://h{1...2}/d http://h{1...2}/e', null, null, '4+4'],
    ['http://h{1...2}/a http://h{1...2}/b', 1, null, '1+1'],
    ['/a{1...4} /b{1...8}', null, null, '6+2'],
    ['/a{1...4} /b{1...4}', 3, null, '3+3'],
    ['/d{1...12}', null, 6, '3+3'],
    ['/d{1...6}', null, 3, '2+1'],
    ['/d{1...6}', null, 2, '1+1'],
    ['/d{1...24}', null, null, '8+4'],
    ['/d{1...32}', 2, 8, '6+2'],
    ['/a{1...16} /b{1...16}', 6, null, '10+6'],
    ['/d{1...6}', null, 16, '3+3'],
    ['http://h:900{1...3}/d{1...3}', 2, null, '4+2'],
    ['http://h{1...3}:900{1...3}/d', 2, null, '4+2'],
  ])('of %s with the parity %s and the set size %s is %s', (args, parity, setSize, expected) => {
    const code = choose(args.split(' '), parity, setSize);
    expect(code && formatCode(code)).toBe(expected);
  });

  test("survives a host wherever MinIO's erasure sets do, and never has less parity", () => {
    const failures: string[] = [];
    for (let hosts = 2; hosts <= 16; hosts++)
      for (let drives = 2; drives <= 16; drives++) {
        const pool = `http://h{1...${hosts}}/d{1...${drives}}`;
        const [setSize = 0] = parseDeployment([pool], 9000).setSizes;
        const parity = Math.min(4, Math.floor(setSize / 2));
        const { dataShards = 0, parityShards = 0 } = choose([pool]) ?? {};
        const survives = Math.ceil((dataShards + parityShards) / hosts) <= parityShards;
        if (parityShards < parity || (Math.ceil(setSize / hosts) <= parity && !survives)) failures.push(pool);
      }
    expect(failures).toEqual([]);
  });

  test("has MinIO's capacity, unless only a narrower code survives one of three or more hosts", () => {
    const failures: string[] = [];
    for (let hosts = 2; hosts <= 16; hosts++)
      for (let drives = 2; drives <= 16; drives++) {
        const pool = `http://h{1...${hosts}}/d{1...${drives}}`;
        const [setSize = 0] = parseDeployment([pool], 9000).setSizes;
        const parity = Math.min(4, Math.floor(setSize / 2));
        const { dataShards = 0, parityShards = 0 } = choose([pool]) ?? {};
        const isEqual = parityShards * setSize === parity * (dataShards + parityShards);
        if (isEqual !== (hosts === 2 || Math.ceil(setSize / hosts) <= parity)) failures.push(pool);
      }
    expect(failures).toEqual([]);
  });

  test.each<[number[], number]>([
    [[1], 1],
    [[4], 0],
    [[4], 3],
    [[4, 4, 4, 4], 9],
    [[8, 8, 8, 8], 9],
  ])('of the drives %j cannot have the parity %s', (drives, parity) => {
    expect(() => choose(toUrls(drives), parity)).toThrow(`EC:${parity} cannot be honored`);
  });
});
