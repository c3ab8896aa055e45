/** Short ranges of a large coded body, which need no probes. Source: docs/internals/erasure-coding/reads.md#reads. */
import { afterEach, expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { OPERATION_DEADLINE_MS } from '../../../../src/common/domain/limits.ts';
import type { ByteRange, GetOutcome, GetRequest } from '../../../../src/common/domain/registers/object-operation.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { commitBody, stageText } from '../../../support/staged-writes.ts';
import { flipEverywhere } from '../../harness/body-damage.ts';
import type { SimNode } from '../../harness/sim-node.ts';

const CELL = BODY_LIMITS.chunkBytes;
/** The last stripe has cells of 501 bytes. */
const TEXT = generateText('video', 4 * CELL + 1001);
/** In the second cell of shard 1. Large enough that freeing its buffer takes effect. */
const RANGE = { offset: 3 * CELL + 7, length: CELL / 4 };

interface Cast {
  readonly scenario: CodedScenario;
  /** By shard number. */
  readonly replicas: readonly [SimNode, SimNode, SimNode, SimNode];
  /** The fetches and probes between nodes so far. */
  readonly calls: string[];
  readonly get: (node: SimNode, predictRange?: GetRequest['predictRange']) => Promise<GetOutcome>;
  readonly write: (node: SimNode, text: string) => Promise<void>;
}

async function run(script: (cast: Cast) => Promise<void>): Promise<void> {
  const scenario = new CodedScenario('2+2', { tuning: { bodies: BODY_LIMITS } });
  const get: Cast['get'] = (node, predictRange = () => RANGE) =>
    scenario.getInstance(node).service.objects.get({ name: 'x', wantBody: true, predictRange });
  const write: Cast['write'] = async (node, text) => {
    const registers = scenario.getInstance(node).service.objects;
    expect((await commitBody(registers, await stageText(registers, 'x', text))).kind).toBe('written');
  };
  const violations = await scenario.runOnCluster(async ([first]) => {
    await write(first as SimNode, TEXT);
    await scenario.waitUntilComplete('x');
    await scenario.sleep(1_000);
    const calls: string[] = [];
    scenario.hold((message) => {
      if (message.kind === 'shard-read') calls.push(message.kind);
      if (message.kind === 'chunk-fetch') calls.push(message.length === 0 ? 'probe' : 'fetch');
      return false;
    });
    await script({ scenario, replicas: scenario.listReplicas('x') as unknown as Cast['replicas'], calls, get, write });
  });
  expect(violations).toEqual([]);
}

/** Frees each chunk, as a response does. */
async function expectRange(outcome: GetOutcome, range: ByteRange = RANGE, text = TEXT): Promise<void> {
  if (outcome.kind !== 'found') throw new Error(outcome.kind);
  const reader = outcome.open(range);
  let received = '';
  for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
    received += String(chunk);
    reader.free?.(chunk);
  }
  expect(received === text.slice(range.offset, range.offset + range.length)).toBe(true);
}

afterEach(() => void jest.restoreAllMocks());

test('a range in one cell travels with the quorum read, and one across cells takes a fetch for each', () =>
  run(async ({ replicas: [, , parity], calls, get }) => {
    for (const [range, expected] of [
      [RANGE, ['shard-read']],
      [{ offset: CELL - 10, length: 10 }, ['shard-read']],
      [{ offset: 4 * CELL + 501, length: 500 }, ['shard-read']],
      [{ offset: CELL - 10, length: 11 }, ['fetch', 'fetch']],
      [{ offset: 4 * CELL + 500, length: 2 }, ['fetch', 'fetch']],
    ] as const) {
      await expectRange(await get(parity, () => range), range);
      expect(calls.splice(0)).toEqual(expected);
    }
  }));

test('the prefetched bytes go to one reader, and only for the same range', () =>
  run(async ({ replicas, get }) => {
    const other = { ...RANGE, offset: RANGE.offset + 1 };
    for (const node of replicas) {
      const outcome = await get(node);
      const chunk = outcome.kind === 'found' ? await outcome.open(RANGE).next() : null;
      await expectRange(outcome);
      expect(String(chunk) === TEXT.slice(RANGE.offset, RANGE.offset + RANGE.length)).toBe(true);
      await expectRange(await get(node), other);
      // As for an encrypted object, whose record shows that the prediction was wrong.
      await expectRange(await get(node, (_, record) => (record === undefined ? RANGE : null)), other);
    }
  }));

test('a replica that missed an overwrite does not return the range of its own record', () =>
  run(async ({ scenario, replicas: [stale, writer], get, write }) => {
    const accepts = scenario.hold(({ kind }, _, to) => kind === 'accept' && to === stale.name);
    const text = generateText('newer', TEXT.length);
    await write(writer, text);
    await expectRange(await get(stale), RANGE, text);
    accepts.drop();
  }));

test('a damaged range is decoded from other shards', () =>
  run(async ({ scenario, replicas: [reader, victim], get }) => {
    flipEverywhere([victim], assertDefined(scenario.getSummary(victim, 'x')?.bodyId, 'the body'), CELL + 100);
    await expectRange(await get(reader));
  }));

test('a late range is hedged, and its reply is then ignored', () =>
  run(async ({ scenario, replicas: [reader, slow], get }) => {
    const replies = scenario.hold(({ kind }, from) => kind === 'chunk-fetch-reply' && from === slow.name);
    const startMs = scenario.sim.clock.nowMs();
    const outcome = await get(reader);
    await expectRange(outcome);
    expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(1_500);
    replies.release();
    await scenario.sleep(100);
    await expectRange(outcome);
  }));

test('the lookup fails in time if too few shards reply', () =>
  run(async ({ scenario, replicas: [reader], get }) => {
    const replies = scenario.hold(({ kind }) => kind === 'chunk-fetch-reply');
    const startMs = scenario.sim.clock.nowMs();
    expect(await get(reader)).toMatchObject({ kind: 'unavailable' });
    expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(OPERATION_DEADLINE_MS + 5_000);
    replies.release();
  }));
