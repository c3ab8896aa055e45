import { expect, test } from '@jest/globals';
import { countLookups, NameResolver, type LookupResult } from '../../../../src/platform/runtime/name-resolver.ts';
import { NodeNetwork } from '../../../../src/platform/runtime/node-network.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';

function createCountingResolver(): { readonly resolver: NameResolver; readonly getCounts: () => readonly number[] } {
  const meter = new RecordingMeter();
  const resolver = new NameResolver(countLookups(meter));
  return {
    resolver,
    getCounts: () =>
      ['ok', 'nxdomain', 'timeout', 'error'].map((result) => meter.value('dht_peer_dns_lookups_total', { result })),
  };
}

test('IP addresses and localhost need no lookup', async () => {
  const { resolver, getCounts } = createCountingResolver();
  expect(await resolver.resolve('127.0.0.1')).toBe('127.0.0.1');
  expect(await resolver.resolve('::1')).toBe('::1');
  expect(await resolver.resolve('localhost')).toBe('127.0.0.1');
  expect(getCounts()).toEqual([0, 0, 0, 0]);
});

test('counts each failed lookup once and does not cache failures', async () => {
  const { resolver, getCounts } = createCountingResolver();
  for (const attempts of [1, 2]) {
    await expect(resolver.resolve('no-such-name.invalid')).rejects.toThrow();
    const [ok, ...failureCounts] = getCounts();
    expect(ok).toBe(0);
    // The failure type depends on whether a DNS server is reachable.
    expect(failureCounts.reduce((sum, count) => sum + count)).toBe(attempts);
  }
});

test('NodeNetwork.dial reports its DNS lookups', async () => {
  const results: LookupResult[] = [];
  const network = new NodeNetwork({
    secret: null,
    onLookup: (result) => {
      results.push(result);
    },
  });
  await expect(network.dial({ host: 'no-such-name.invalid', port: 1 }, 5_000)).rejects.toThrow();
  expect(results).toHaveLength(1);
  await expect(network.dial({ host: '127.0.0.1', port: 1 }, 5_000)).rejects.toThrow();
  expect(results).toHaveLength(1);
});
