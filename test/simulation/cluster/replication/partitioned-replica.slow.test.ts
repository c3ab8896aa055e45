/** Reads must not block on a partitioned replica, even before the failure detector marks that replica as suspect. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { Scenario } from '../../../support/scenario.ts';
import { buildStreamingPut } from '../../../support/builders.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3', 'node:4'];
/** Two 20 ms hedging delays and two 10 ms round trips, plus a margin. */
const MAX_READ_MS = 100;

async function read(scenario: Scenario, reader: SimNode, i: number, bytes: number): Promise<void> {
  const result = await scenario.getInstance(reader).service.objects.get({ name: `file ${i}`, wantBody: true });
  if (result.kind !== 'found') throw new Error(`file ${i} through ${reader.name}: ${result.kind}`);
  expect([result.record.body.size, result.body?.length ?? null]).toEqual([
    bytes,
    bytes > MAX_INLINE_BODY_BYTES ? null : bytes,
  ]);
}

test.each([
  ['small', 100],
  ['large', MAX_INLINE_BODY_BYTES + 1],
])('reading a %s object stays within the latency bound when one replica is partitioned', async (_size, bytes) => {
  const scenario = new Scenario(ALL_RULES);
  const slowReads: string[] = [];
  const violations = await scenario.run(async () => {
    const nodes = await scenario.bootstrap(NODE_NAMES);
    const [first] = nodes;
    for (const node of nodes) await scenario.put(node, `warm up ${node.name}`, 'x');
    for (let i = 0; i < 24; i++) {
      const chunks: (Buffer | null)[] = [Buffer.alloc(bytes, i), null];
      const outcome = await scenario
        .getInstance(assertDefined(first, 'a node'))
        .objects.putStream(
          buildStreamingPut(
            `file ${i}`,
            { next: () => Promise.resolve(chunks.shift() ?? null) },
            { expectedSize: bytes },
          ),
        );
      expect(outcome.kind).toBe('stored');
    }
    for (const node of nodes) for (let i = 0; i < 24; i++) await read(scenario, node, i, bytes);
    await scenario.sleep(1_000);
    const [a, b, c, d] = nodes as [SimNode, SimNode, SimNode, SimNode];
    for (const other of [b, c, d]) {
      scenario.network.block(a.name, other.name);
      scenario.network.block(other.name, a.name);
    }
    const reads: Promise<void>[] = [];
    for (const reader of [b, c, d]) {
      for (let i = 0; i < 24; i++) {
        const startMs = scenario.sim.clock.nowMs();
        reads.push(
          read(scenario, reader, i, bytes).then(() => {
            const elapsedMs = scenario.sim.clock.nowMs() - startMs;
            if (elapsedMs > MAX_READ_MS) slowReads.push(`file ${i} through ${reader.name}: ${elapsedMs} ms`);
          }),
        );
      }
    }
    await Promise.all(reads);
  });
  expect(violations).toEqual([]);
  expect(slowReads).toEqual([]);
});
