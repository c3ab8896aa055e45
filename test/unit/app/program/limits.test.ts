import { expect, test } from '@jest/globals';
import { parseSettings } from '../../../../src/app/config/parse-settings.ts';
import { getConfiguredConnectionLimits } from '../../../../src/app/program/limits.ts';
import type { ConnectionLimits } from '../../../../src/platform/runtime/connection-limits.ts';

const TLS = ['--tls-cert-file', 'tls.crt', '--tls-key-file', 'tls.key'];

function getLimits(args: readonly string[]): ConnectionLimits {
  const outcome = parseSettings(args, {});
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  return getConfiguredConnectionLimits(outcome.settings);
}

test("by default, the worst-case memory of TLS handshakes is below half of the Helm chart's 1 GiB limit", () => {
  // Measured memory use of a connection that stalls just before the end of a 128 KiB ClientHello.
  const handshakeKiB = 250;
  const { gateway, console, handshakes } = getLimits(TLS);
  expect((gateway + console + handshakes) * handshakeKiB).toBeLessThanOrEqual(512 * 1024);
});

test('the default limit is higher without TLS', () => {
  expect(getLimits([]).gateway).toBeGreaterThan(getLimits(TLS).gateway);
});

test.each([[[]], [TLS]])('--http-connections-max overrides the default (%j)', (args) => {
  expect(getLimits([...args, '--http-connections-max', '20000']).gateway).toBe(20_000);
});
