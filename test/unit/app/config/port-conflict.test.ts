import { describe, expect, test } from '@jest/globals';
import { portConflict } from '../../../../src/app/config/port-conflict.ts';

describe('ports of one node', () => {
  const conflict = (...ports: readonly (number | null)[]): string | null =>
    portConflict(ports.map((port, index) => ({ flag: `--${index}`, host: '127.0.0.1', port })));

  test('have to differ, but for those that are free or not in use', () => {
    expect(conflict(1, 2, 1)).toBe('--0 and --2 are both 1: give each a port of its own');
    expect([conflict(1, 2, 3), conflict(0, 0, 0), conflict(1, null, null)]).toEqual([null, null, null]);
  });

  test('may be the same on other interfaces', () => {
    const at = (...hosts: readonly string[]): string | null =>
      portConflict(hosts.map((host, index) => ({ flag: `--${index}`, host, port: 1 })));
    expect(at('127.0.0.1', '10.0.0.1')).toBeNull();
    expect(at('127.0.0.1', '::')).not.toBeNull();
  });
});
