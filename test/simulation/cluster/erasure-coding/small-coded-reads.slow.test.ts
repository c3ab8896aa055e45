/**
 * Shards that arrive with the ballots of a quorum read.
 * Source: docs/internals/erasure-coding/writes.md#small-bodies.
 */
import { expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import type { BodyReader } from '../../../../src/common/domain/registers/object-operation.ts';
import { ReadAheadBudget } from '../../../../src/kv/bodies/read/body-reader.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { commitBody, readText, stageText } from '../../../support/staged-writes.ts';
import { flipEverywhere } from '../../harness/body-damage.ts';
import type { SimNode } from '../../harness/sim-node.ts';

const TEXT = generateText('thumbnail', 32 * 1024 + 1);

interface Cast {
  readonly scenario: CodedScenario;
  /** By shard number. */
  readonly replicas: readonly [SimNode, SimNode, SimNode, SimNode];
  readonly read: (node: SimNode) => Promise<string>;
  readonly write: (node: SimNode, text: string) => Promise<void>;
}

async function run(script: (cast: Cast) => Promise<void>): Promise<void> {
  const scenario = new CodedScenario('2+2', { tuning: { bodies: BODY_LIMITS } });
  const read: Cast['read'] = async (node) => (await readText(scenario.getInstance(node).service.objects, 'x')).text;
  const write: Cast['write'] = async (node, text) => {
    const registers = scenario.getInstance(node).service.objects;
    expect((await commitBody(registers, await stageText(registers, 'x', text))).kind).toBe('written');
  };
  const violations = await scenario.runOnCluster(async ([first]) => {
    await write(first as SimNode, TEXT);
    await scenario.waitUntilComplete('x');
    await scenario.sleep(1_000);
    await script({ scenario, replicas: scenario.listReplicas('x') as unknown as Cast['replicas'], read, write });
  });
  expect(violations).toEqual([]);
}

test('every replica reads a small body without a second round', () =>
  run(async ({ scenario, replicas, read }) => {
    const kinds: string[] = [];
    scenario.hold(({ kind }) => {
      if (kind === 'shard-read' || kind === 'chunk-fetch') kinds.push(kind);
      return false;
    });
    for (const node of replicas) expect(await read(node)).toBe(TEXT);
    expect(kinds).toEqual(replicas.map(() => 'shard-read'));
  }));

test.each([BODY_LIMITS.chunkBytes - 1, 400_001, 2 * BODY_LIMITS.chunkBytes])(
  'one stripe of %i bytes takes no second round if it is read whole, and can be opened again',
  (size) =>
    run(async ({ scenario, replicas, write }) => {
      const text = generateText('photo', size);
      await write(replicas[0], text);
      await scenario.waitUntilComplete('x');
      await scenario.sleep(1_000);
      let fetchCount = 0;
      scenario.hold(({ kind }) => kind === 'chunk-fetch' && ++fetchCount < 0);
      for (const node of replicas) {
        fetchCount = 0;
        const request = { name: 'x', wantBody: true, readsWhole: true } as const;
        const outcome = await scenario.getInstance(node).service.objects.get(request);
        if (outcome.kind !== 'found') throw new Error(outcome.kind);
        const reader = outcome.open({ offset: 0, length: text.length });
        const chunk = assertDefined(await reader.next(), 'the chunk');
        expect([String(chunk) === text, fetchCount]).toEqual([true, 0]);
        reader.free?.(chunk);
        expect(String(await outcome.open({ offset: 5, length: 100 }).next())).toBe(text.slice(5, 105));
      }
    }),
);

test('whole stripes stay within the read-ahead budget, and return it however the read ends', () =>
  run(async ({ scenario, replicas: [node], write }) => {
    const text = generateText('photo', 400_001);
    await write(node, text);
    await scenario.waitUntilComplete('x');
    await scenario.sleep(1_000);
    const reserve = jest.spyOn(ReadAheadBudget.prototype, 'reserve');
    const open = async (): Promise<() => BodyReader> => {
      const outcome = await scenario
        .getInstance(node)
        .service.objects.get({ name: 'x', wantBody: true, readsWhole: true });
      if (outcome.kind !== 'found') throw new Error(outcome.kind);
      return () => outcome.open({ offset: 0, length: text.length });
    };
    const [read, canceled, unopened] = [(await open())(), (await open())(), await open()];
    const budget = reserve.mock.contexts[0] as ReadAheadBudget;
    reserve.mockRestore();
    const maxBytes = budget.availableBytes + 3 * text.length;
    expect([String(await read.next()) === text, await read.next()]).toEqual([true, null]);
    read.cancel();
    canceled.cancel();
    expect(budget.availableBytes).toBe(maxBytes - text.length);
    await scenario.sleep(2_000);
    expect(budget.availableBytes).toBe(maxBytes);
    budget.reserve(maxBytes);
    for (const reader of [unopened(), (await open())()]) expect((await reader.next())?.length).toBe(200_001);
    expect(budget.availableBytes).toBe(0);
  }));

test('a replica that missed an overwrite does not return the shards of its own record', () =>
  run(async ({ scenario, replicas: [stale, writer], read, write }) => {
    const accepts = scenario.hold(({ kind }, _, to) => kind === 'accept' && to === stale.name);
    const text = generateText('newer', TEXT.length);
    await write(writer, text);
    expect(await read(stale)).toBe(text);
    accepts.drop();
  }));

test('a damaged shard is skipped, and the read has it rebuilt', () =>
  run(async ({ scenario, replicas: [reader, victim], read }) => {
    flipEverywhere([victim], assertDefined(scenario.getSummary(victim, 'x')?.bodyId, 'the body'), 100);
    expect(await read(reader)).toBe(TEXT);
    await scenario.sleep(10_000);
    expect(scenario.findShard(victim, 'x')?.index).toBe(1);
  }));

test('a replica whose shard is late still completes the quorum while another is down', () =>
  run(async ({ scenario, replicas: [reader, slow, , down], read }) => {
    down.crash();
    scenario.hold(({ kind }, _, to) => kind === 'shard-read' && to === slow.name);
    let text = '';
    void read(reader).then((result) => (text = result));
    await scenario.sleep(500);
    expect(text).toBe(TEXT);
  }));
