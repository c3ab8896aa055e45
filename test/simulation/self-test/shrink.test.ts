import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { describe, expect, test } from '@jest/globals';
import type { PlannedFault } from '../harness/fault-plan.ts';
import { readRunCase, writeCase } from '../../support/case-file.ts';
import type { RunCase } from '../harness/run-case.ts';
import { seedToCase } from '../harness/swarm-run.ts';
import { Shrinker, normalizeViolation } from '../harness/shrink.ts';
import { HEALTHY_NETWORK } from '../harness/sim-network.ts';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';

const crashAt = (atMs: number): PlannedFault => ({ atMs, fault: { kind: 'crash', victim: atMs, downMs: 100 } });
const ORIGINAL_CASE: RunCase = {
  ...seedToCase(1, ['readWriteBack']),
  operations: Array.from({ length: 40 }, (_, i) => ({ atMs: i, client: i % 4, kind: 'list' })),
  plan: {
    initialNodes: 3,
    membersMin: 3,
    durationMs: 1000,
    network: { ...HEALTHY_NETWORK, lossProbability: 0.1 },
    faults: Array.from({ length: 12 }, (_, i) => crashAt(i)),
    livenessMode: null,
    disaster: null,
    addsFallbackFaults: true,
  },
};

function shrink(findViolation: (runCase: RunCase) => string | null, runsMax = 500): Promise<RunCase | null> {
  return new Shrinker(
    {
      findViolation: (runCase) => Promise.resolve(findViolation(runCase)),
      onProgress: () => {},
    },
    { runsMax, timingVariations: 2 },
  ).shrink(ORIGINAL_CASE);
}

const hasFaults = (runCase: RunCase, ...required: number[]): boolean =>
  required.every((atMs) => runCase.plan.faults.some((fault) => fault.atMs === atMs));
const hasOperations = (runCase: RunCase, ...required: number[]): boolean =>
  required.every((atMs) => runCase.operations.some((operation) => operation.atMs === atMs));

describe('shrinking', () => {
  test('keeps only the required faults and operations, and removes unneeded network faults', async () => {
    const minimized = await shrink((runCase) =>
      hasFaults(runCase, 3, 8) && hasOperations(runCase, 5, 39) ? '"a" was lost at 17' : null,
    );
    expect(minimized?.plan.faults.map(({ atMs }) => atMs)).toEqual([3, 8]);
    expect(minimized?.operations.map(({ atMs }) => atMs)).toEqual([5, 39]);
    expect(minimized?.plan.network).toEqual(HEALTHY_NETWORK);
    expect(minimized?.plan.addsFallbackFaults).toBe(false);
  });

  test('does not accept a different failure as a reproduction', async () => {
    const minimized = await shrink((runCase) =>
      hasFaults(runCase, 3) ? 'node:1 lost "a"' : runCase.plan.faults.length < 5 ? 'node:2 exited unexpectedly' : null,
    );
    expect(hasFaults(assertDefined(minimized, 'a failing case'), 3)).toBe(true);
  });

  test('retries a smaller case with different timing (salt) before discarding it', async () => {
    const minimized = await shrink((runCase) =>
      hasFaults(runCase, 3) && (runCase.plan.faults.length === 12 || runCase.salt % 2 === 1) ? 'lost' : null,
    );
    expect(minimized?.plan.faults).toHaveLength(1);
    expect(minimized?.salt).toBe(1);
  });

  test('returns null for a passing case and respects the run limit', async () => {
    expect(await shrink(() => null)).toBeNull();
    let runs = 0;
    await shrink((runCase) => {
      runs++;
      return hasFaults(runCase, 3, 8) ? 'lost' : null;
    }, 20);
    expect(runs).toBeLessThanOrEqual(21);
  });

  test('compares violations ignoring names and numbers', () => {
    expect(normalizeViolation('node:3 accepted "file 2" without holding its body c4735d09 (49159 bytes)')).toBe(
      normalizeViolation('node:12 accepted "x" without holding its body 00735d0f (16 bytes)'),
    );
    expect(normalizeViolation('node:3 exited unexpectedly: EIO')).not.toBe(
      normalizeViolation('"a" is not linearizable'),
    );
  });

  test('round-trips a case through a file', async () => {
    const directory = mkdtempDisposableSync(path.join(tmpdir(), 'dht-case-'));
    const file = path.join(directory.path, 'case.json');
    try {
      await writeCase(file, ORIGINAL_CASE);
      expect(readRunCase(file)).toEqual(ORIGINAL_CASE);
      await writeCase(file, { seed: 1 });
      expect(() => readRunCase(file)).toThrow('no "salt"');
    } finally {
      directory.remove();
    }
  });
});
