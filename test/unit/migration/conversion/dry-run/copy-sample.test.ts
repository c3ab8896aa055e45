import { expect, test } from '@jest/globals';
import { CopySample } from '../../../../../src/migration/conversion/dry-run/copy-sample.ts';
import type { MinioKey } from '../../../../../src/migration/sources/minio-volume/minio-volume.ts';

const [KIB, MIB, GIB] = [2 ** 10, 2 ** 20, 2 ** 30];
const BUDGET_BYTES = 512 * MIB;
/** These take three times as long. */
const COLD_VERSIONS = 1_000;

type Population = readonly (readonly [count: number, size: number])[];

/** The name of a key is its size. */
function createKey(key: string): MinioKey {
  return { key, versions: [{ size: Number(key), problem: null }] } as unknown as MinioKey;
}

const POPULATIONS: readonly [string, Population][] = [
  ['few objects', [[20, 4 * KIB]]],
  ['many small objects', [[60_000, 4 * KIB]]],
  ['medium objects', [[40_000, 300 * KIB]]],
  ['one huge object', [[1, 900 * GIB]]],
  [
    'a few huge objects behind many small ones',
    [
      [40_000, 100],
      [3, 20 * GIB],
    ],
  ],
];

test.each(POPULATIONS)('the estimate for %s fits slow and fast machines, within its budget', async (_, population) => {
  for (const [versionMs, mibMs] of [
    [0.3, 20],
    [10, 2],
  ] as const) {
    const getMs = (versions: number, bytes: number): number =>
      (versions + 2 * Math.min(versions, COLD_VERSIONS)) * versionMs + (bytes / MIB) * mibMs;
    let seed = 1;
    const sample = new CopySample((count) => (seed = (seed * 48_271) % 0x7fffffff) % count);
    for (const [count, size] of population) for (let i = 0; i < count; i++) sample.add('b', createKey(String(size)));
    let [copiedVersions, copiedBytes] = [0, 0];
    const monotonicNow = (): number => getMs(copiedVersions, copiedBytes);
    const estimateMs = await sample.estimate({
      clock: { monotonicNow },
      volume: { readKey: (_bucket, key) => Promise.resolve(createKey(key)) },
      budgetBytes: BUDGET_BYTES,
      copy: (keys) => {
        const beforeMs = monotonicNow();
        for (const { size } of keys.flatMap(({ versions }) => versions)) {
          copiedVersions++;
          copiedBytes += size;
        }
        return Promise.resolve(monotonicNow() - beforeMs);
      },
    });
    const actualMs = getMs(
      population.reduce((sum, [count]) => sum + count, 0),
      population.reduce((sum, [count, size]) => sum + count * size, 0),
    );
    expect(Math.max(estimateMs / actualMs, actualMs / estimateMs)).toBeLessThan(1.5);
    expect(copiedBytes).toBeLessThanOrEqual(BUDGET_BYTES);
    expect(monotonicNow()).toBeLessThan(300_000);
  }
});
