/** Many writers on one key through healthy nodes all succeed, exactly once, with a bounded number of Paxos rounds. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { equalBallots, ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { RegisterChange, Registers } from '../../../../src/common/domain/registers/register-update.ts';
import type { ObjectRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const NAME = 'counter';
const WRITERS = 64;
const WRITES_PER_WRITER = 3;

/** Increments the counter. Calls `onAttempt` for each Paxos round that reaches its change function. */
type Writer = (registers: Registers, onAttempt: () => void) => Promise<string>;

const getCount = (record: ObjectRecord | null): number => (record?.kind === 'object' ? Number(record.value) : 0);

function increment(record: ObjectRecord | null): RegisterChange {
  const value = String(getCount(record) + 1);
  return { kind: 'write', value, contentType: '', meta: [], body: 'none', hasWork: false, isHidden: false };
}

async function readRecord(registers: Registers): Promise<ObjectRecord | null> {
  const outcome = await registers.get({ name: NAME, wantBody: false });
  if (outcome.kind === 'unavailable') throw new Error(outcome.detail);
  return outcome.kind === 'found' ? outcome.record : null;
}

const updateOnce: Writer = async (registers, onAttempt) => {
  const outcome = await registers.update({
    name: NAME,
    opId: null,
    change: ({ record }) => (onAttempt(), increment(record)),
  });
  return 'code' in outcome ? outcome.code : outcome.kind;
};

const readThenSwap: Writer = (registers, onAttempt) =>
  registers.serialize(NAME, async (onConflict) => {
    for (;;) {
      const expected = await readRecord(registers);
      const outcome = await registers.update({
        name: NAME,
        opId: null,
        change: ({ record }) => {
          onAttempt();
          const isUnchanged = equalBallots(record?.version ?? ZERO_BALLOT, expected?.version ?? ZERO_BALLOT);
          return isUnchanged ? increment(expected) : { kind: 'keep' };
        },
      });
      if (outcome.kind !== 'kept') return 'code' in outcome ? outcome.code : outcome.kind;
      await onConflict();
    }
  });

const updateSerialized: Writer = (registers, onAttempt) =>
  registers.serialize(NAME, () => updateOnce(registers, onAttempt));

test.each<[string, readonly Writer[]]>([
  ['single updates', [updateOnce]],
  ['read-then-swap loops', [readThenSwap]],
  ['both', [updateSerialized, readThenSwap]],
])('64 writers on three nodes all succeed with %s', async (_, writers) => {
  await runOnThreeNodes(async (scenario, nodes) => {
    const getRegisters = (i: number): Registers =>
      scenario.getInstance(assertDefined(nodes[i % nodes.length], 'a node')).service.objects;
    const outcomes: string[] = [];
    const finishedOn: number[] = [];
    let attempts = 0;
    const runWriter = async (i: number): Promise<void> => {
      const writer = assertDefined(writers[i % writers.length], 'a writer');
      for (let n = 0; n < WRITES_PER_WRITER; n++) {
        outcomes.push(await writer(getRegisters(i), () => attempts++));
        finishedOn.push(i % nodes.length);
      }
    };
    await Promise.all(Array.from({ length: WRITERS }, (__, i) => runWriter(i)));
    const total = WRITERS * WRITES_PER_WRITER;
    expect(outcomes).toEqual(Array<string>(total).fill('written'));
    expect(getCount(await readRecord(getRegisters(0)))).toBe(total);
    expect(attempts).toBeLessThan(1.1 * total);
    // No node starves: each has had about a third of the writes by the halfway point.
    const firstHalf = finishedOn.slice(0, total / 2);
    for (const i of nodes.keys()) expect(firstHalf.filter((node) => node === i).length).toBeGreaterThan(total / 7);
  });
});
