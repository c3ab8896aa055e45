/** Disk use and replica failures during large uploads, on real processes. */
import { execFileSync } from 'node:child_process';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { findClusterProblem, pollUntilHealthy } from '../../support/cluster-health.ts';
import { RealCluster, type RealNode } from '../../support/real-cluster.ts';
import { BUCKET, generateHugeBody, hashStream, type Source } from '../demo/sources.ts';
import { getDigest, putSource } from '../demo/transfer.ts';

const UPLOAD_MIB = 1024;
const HEALTH_TIMEOUT_MS = 300_000;
/** The client hears nothing while the body is restaged, which can take long on a busy machine. */
const IDLE_TIMEOUT_MS = 180_000;

/** Runs `interrupt` after this fraction of the body has been sent. */
function interruptAt(source: Source, fraction: number, interrupt: () => void): Source {
  async function* generate(): AsyncGenerator<Buffer> {
    let remainingBytes = Math.ceil(fraction * source.size);
    for await (const block of source.open() as AsyncIterable<Buffer>) {
      yield block;
      if (remainingBytes > 0 && remainingBytes <= block.length) interrupt();
      remainingBytes -= block.length;
    }
  }
  return { ...source, open: () => Readable.from(generate(), { highWaterMark: 1 }) };
}

describe.each([
  ['2+1', 3],
  ['4+2', 6],
])('a %s cluster', (code, width) => {
  let cluster: RealCluster;
  const getNode = (i: number): RealNode => cluster.nodes[i % width] as RealNode;
  const waitUntilHealthy = (): Promise<number> =>
    pollUntilHealthy(() => findClusterProblem(cluster.nodes, width), HEALTH_TIMEOUT_MS);
  /** Counts allocated blocks, so that the logs, indexes and directories are included. */
  const measureDiskUse = (): number =>
    Number.parseInt(execFileSync('du', ['-sk', `${cluster.directory}/data`], { encoding: 'utf8' }), 10) * 1024;

  beforeAll(async () => {
    cluster = await RealCluster.create({ usesCompiledBuild: true });
    await cluster.bootstrap(width, ['--code', code]);
    await waitUntilHealthy();
    expect((await fetch(`${getNode(0).url}/${BUCKET}`, { method: 'PUT' })).status).toBe(200);
  }, HEALTH_TIMEOUT_MS);

  afterAll(() => cluster.stop(), HEALTH_TIMEOUT_MS);

  test('stores 64 MiB objects in at most 1.55 times their size', async () => {
    const before = measureDiskUse();
    const sources = cluster.nodes.map((_, seed) => generateHugeBody(64, seed));
    for (const [i, source] of sources.entries())
      expect((await putSource(`${getNode(i).url}/${BUCKET}/sized-${i}`, source, true)).status).toBe(200);
    await waitUntilHealthy();
    const ratio = (measureDiskUse() - before) / sources.reduce((sum, { size }) => sum + size, 0);
    console.log(`${code} stores ${ratio.toFixed(4)} bytes per byte`);
    expect(ratio).toBeGreaterThanOrEqual(1.5);
    expect(ratio).toBeLessThanOrEqual(1.55);
  });

  // Every upload has the same key, so each slot is killed once. The last one is killed at the end of the body.
  test.each([...Array(width).keys()])(`completes a ${UPLOAD_MIB} MiB PUT if node %d is killed`, async (i) => {
    const [victim, coordinator] = [getNode(i), getNode(i + 1)];
    const source = generateHugeBody(UPLOAD_MIB, i);
    const upload = interruptAt(source, (i + 1) / width, () => victim.kill('SIGKILL'));
    const startMs = performance.now();
    const response = await putSource(`${coordinator.url}/${BUCKET}/large`, upload, true, IDLE_TIMEOUT_MS);
    expect(response).toEqual({ status: 200, text: '' });
    console.log(`${code}, node ${i}: the PUT took ${Math.round(performance.now() - startMs)} ms`);
    expect(await victim.exited).toBeNull();
    const expected = { status: 200, bytes: source.size, sha256: await hashStream(source.open()) };
    expect(await getDigest(`${getNode(i + 2).url}/${BUCKET}/large`)).toEqual(expected);
    // This spares the victim a rebuild.
    expect((await fetch(`${coordinator.url}/${BUCKET}/large`, { method: 'DELETE' })).status).toBe(204);
    cluster.start(victim, ['--join', coordinator.name]);
    await waitUntilHealthy();
  });
});
