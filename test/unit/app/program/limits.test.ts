import { expect, test } from '@jest/globals';
import { parseSettings } from '../../../../src/config/parse-settings.ts';
import { getConfiguredConnectionLimits } from '../../../../src/app/program/limits.ts';
import { FairShares } from '../../../../src/common/pacing/fair-shares.ts';
import {
  capConcurrentRequests,
  fitConnectionLimits,
  type ConnectionLimits,
} from '../../../../src/platform/runtime/network/connection-limits.ts';

const TLS = ['--tls-cert-file', 'tls.crt', '--tls-key-file', 'tls.key'];
const WEBSITE = ['--website-port', '8081'];

function getLimits(args: readonly string[]): ConnectionLimits {
  const outcome = parseSettings(args, {});
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  return getConfiguredConnectionLimits(outcome.settings);
}

test("by default, the worst-case memory of TLS handshakes is below half of the Helm chart's 1 GiB limit", () => {
  // Measured memory use of a connection that stalls just before the end of a 128 KiB ClientHello.
  const handshakeKiB = 250;
  for (const { gateway, website = 0, console, handshakes } of [getLimits(TLS), getLimits([...TLS, ...WEBSITE])])
    expect((gateway + website + console + handshakes) * handshakeKiB).toBeLessThanOrEqual(512 * 1024);
});

// A stalled download is evicted only for a new request, which needs a connection.
test.each([1024, 4096, 2 ** 20])('downloads cannot occupy every website connection with %d open files', (files) => {
  for (const args of [[], TLS, ['--http-connections-max', '64']]) {
    const { website = 0, ...others } = fitConnectionLimits(files, getLimits([...args, ...WEBSITE]));
    const requests = new FairShares(capConcurrentRequests(others.gateway, Infinity));
    while (requests.canAcquire(`${requests.used}`, ['anonymous'])) requests.acquire(`${requests.used}`, ['anonymous']);
    expect(requests.used).toBeLessThan(0.9 * website);
    expect(Object.values(others).reduce((sum, limit) => sum + limit, website)).toBeLessThanOrEqual(0.75 * files);
  }
});

test('the default limit is higher without TLS', () => {
  expect(getLimits([]).gateway).toBeGreaterThan(getLimits(TLS).gateway);
});

test.each([[[]], [TLS]])('--http-connections-max overrides the default (%j)', (args) => {
  expect(getLimits([...args, '--http-connections-max', '20000']).gateway).toBe(20_000);
});
