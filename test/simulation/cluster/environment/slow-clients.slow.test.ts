/** Clients that pause their uploads, or that a proxy hides. */
import { expect, test } from '@jest/globals';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';

const CHUNK_BYTES = 256 * 1024;

test.each([
  [1, 'while'],
  [1, 'after'],
  [3, 'while'],
  [3, 'after'],
])('an upload to %i nodes resumes %s its idle sessions close', async (count, when) => {
  await runOnNodes(count, async (scenario, nodes) => {
    const isSuspended = (): boolean =>
      nodes.some(({ disk }) => disk.files().some(([path]) => path.includes('/staging/')));
    // The pause precedes the last chunk, which is sent at once instead of waiting for the rest of a batch.
    const pauses = [
      () => Promise.resolve(),
      async () => {
        // Closing a session starts by moving its file, and ends only after the fsyncs.
        while (!isSuspended()) await scenario.sleep(0.5);
        if (when === 'after') await scenario.sleep(70_000);
      },
    ];
    const size = pauses.length * CHUNK_BYTES;
    const next = async (): Promise<Buffer | null> => {
      const pause = pauses.shift();
      await pause?.();
      return pause === undefined ? null : Buffer.alloc(CHUNK_BYTES, 'x');
    };
    const [coordinator] = nodes.map((node) => scenario.getInstance(node).service);
    const outcome = await coordinator?.objects.stage('file', { next });
    expect(outcome).toMatchObject({ kind: 'staged', body: { descriptor: { size } } });
  });
});

test('every member shows one warning about unknown client addresses, and stays healthy', async () => {
  await runOnThreeNodes(async (scenario, nodes) => {
    const services = nodes.map((node) => scenario.getInstance(node).service as DhtNode);
    for (const service of services.slice(1)) service.reportUnknownClientAddress();
    await scenario.sleep(5_000);
    for (const service of services) {
      await service.refreshReports();
      const { warnings, health } = service.ring();
      expect(warnings.filter((warning) => warning.includes('DHT_TRUSTED_PROXIES'))).toHaveLength(1);
      expect(health).toBe('healthy');
    }
  });
});
