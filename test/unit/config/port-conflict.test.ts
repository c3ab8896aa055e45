import { describe, expect, test } from '@jest/globals';
import { findPortConflict } from '../../../src/config/port-conflict.ts';

describe('port conflicts', () => {
  const checkPorts = (...ports: readonly (number | null)[]): string | null =>
    findPortConflict(ports.map((port, index) => ({ flag: `--${index}`, host: '127.0.0.1', port })));

  test('reports duplicates, ignoring ephemeral and disabled ports', () => {
    expect(checkPorts(1, 2, 1)).toBe('--0 and --2 are both set to 1; use different ports');
    expect([checkPorts(1, 2, 3), checkPorts(0, 0, 0), checkPorts(1, null, null)]).toEqual([null, null, null]);
  });

  test('allows the same port on different interfaces', () => {
    const checkHosts = (...hosts: readonly string[]): string | null =>
      findPortConflict(hosts.map((host, index) => ({ flag: `--${index}`, host, port: 1 })));
    expect(checkHosts('127.0.0.1', '10.0.0.1')).toBeNull();
    expect(checkHosts('127.0.0.1', '::')).not.toBeNull();
  });
});
