import { describe, expect, test } from '@jest/globals';
import { computeFloor, type Purpose } from '../../../../src/storage/space/floors.ts';
import { FILE_STEP_BYTES, SpaceLedger, type SpaceSample } from '../../../../src/storage/space/space-ledger.ts';

const MIB = 2 ** 20;

/** The volume has a reserve of 1,000 bytes and no ballast left. Inline copies have a floor of up to 100 bytes. */
function createLedger(freeBytes: number, nodeCount = 1) {
  const usage = {
    appendedPosition: 0,
    durablePosition: 0,
    usedBytes: 0,
    indexBytes: 0,
    storedBytes: 0,
    reclaimableBytes: 0,
    isHeldByBackup: false,
    checkpointBytes: 0,
    headroomBytes: 0,
    mergeBytes: 0,
    backlogBytes: 0,
    deletionBytes: 200,
  };
  const base = { freeBytes, reserveBytes: 1000, ballastBytes: 0, ballastTargetBytes: 200, isUnderPressure: true };
  const ledger = new SpaceLedger(nodeCount, { ...base, writeMark: 0 });
  ledger.connect(usage);
  const sample = (changes: Partial<SpaceSample>): void =>
    ledger.recordSample({ ...base, writeMark: ledger.markWrites(), ...changes });
  /** Samples the volume, and returns the bytes that inline copies can then take. */
  const drain = (changes: Partial<SpaceSample>): number => {
    sample(changes);
    const start = usage.appendedPosition;
    for (; ['ample', 'low'].includes(ledger.getDeleteAllowance('inline-copy', 1)); usage.appendedPosition++)
      ledger.recordInlineCopy(1);
    return usage.appendedPosition - start;
  };
  const sync = (): void => void (usage.durablePosition = usage.appendedPosition);
  return { ledger, usage, sample, drain, sync };
}

test('with the default sizes, each purpose can use space that the one before it must leave', () => {
  const inputs = {
    freeBytes: 256 * MIB,
    reserveBytes: 1024 * MIB,
    committedBytes: 0,
    neededBallastBytes: 256 * MIB,
    checkpointBytes: 16 * MIB,
    headroomBytes: 32 * MIB,
    copiedBytes: Infinity,
  };
  const compute = (...purposes: Purpose[]): number[] => purposes.map((each) => computeFloor(each, inputs) / MIB);
  expect(compute('upload', 'scan', 'transfer', 'file-copy', 'reclaim', 'checkpoint')).toEqual([
    1024, 512, 384, 64, 48, 32,
  ]);
  expect(compute('inline-copy', 'delete', 'priority-delete')).toEqual([160, 16, 4]);
});

describe('the step of body files', () => {
  /** Twice the floor of `transfer` and one step. */
  const AMPLE_BYTES = 160 * MIB;

  /** Writes 1 MiB at a time, and returns the numbers of the writes that need a check. */
  const listChecks = (ledger: SpaceLedger, count: number): number[] =>
    Array.from({ length: count }, (_, i) => i).filter(() => !ledger.recordFileWrite(MIB));

  test('needs one check while space is ample, and still counts every write', () => {
    const { ledger } = createLedger(1024 * MIB);
    expect([listChecks(ledger, 40), ledger.unsampledBytes]).toEqual([[0, 17, 34], 40 * MIB]);
  });

  test('gives way to a check of every write near the floors', () => {
    const { ledger } = createLedger(AMPLE_BYTES + FILE_STEP_BYTES + MIB);
    expect(listChecks(ledger, 20)).toEqual([0, 17, 18, 19]);
  });

  test('leaves as much to each other node of the volume', () => {
    const { ledger } = createLedger(AMPLE_BYTES + 2 * FILE_STEP_BYTES, 2);
    expect(listChecks(ledger, 3)).toEqual([0, 1, 2]);
  });

  test.each(['a sample', 'a grant', 'the log'])('ends early because of %s', (cause) => {
    const { ledger, usage, sample } = createLedger(AMPLE_BYTES + 2 * FILE_STEP_BYTES);
    expect(listChecks(ledger, 2)).toEqual([0]);
    if (cause === 'a sample') sample({ freeBytes: AMPLE_BYTES });
    else if (cause === 'a grant') ledger.tryReserve(FILE_STEP_BYTES);
    else usage.appendedPosition += FILE_STEP_BYTES;
    expect(listChecks(ledger, 2)).toEqual([0, 1]);
  });
});

test('writes count against the free space until a sample includes them', () => {
  const { ledger, usage, sample, sync } = createLedger(5000);
  const before = ledger.getSpareBytes('upload');
  ledger.recordFileWrite(300);
  usage.appendedPosition += 100;
  expect(ledger.getSpareBytes('upload')).toBe(before - 400);
  sample({ freeBytes: 4700 });
  expect(ledger.getSpareBytes('upload')).toBe(before - 400);
  sync();
  sample({ freeBytes: 4600 });
  expect(ledger.getSpareBytes('upload')).toBe(before - 400);
});

describe('a grant', () => {
  test('keeps its space from other jobs, but not from a checkpoint, until it is released', () => {
    const { ledger } = createLedger(800);
    const grant = ledger.tryReserve(600);
    expect([ledger.tryReserve(101), ledger.getSpareBytes('checkpoint')]).toEqual([null, 700]);
    grant?.release();
    expect(ledger.tryReserve(700)).not.toBeNull();
  });

  test('is not counted again as it is written', () => {
    const { ledger, usage } = createLedger(5000);
    const grant = ledger.tryReserve(600);
    const before = ledger.getSpareBytes('upload');
    usage.appendedPosition += 200;
    grant?.consume(200);
    expect(ledger.getSpareBytes('upload')).toBe(before);
  });

  test.each([
    ['another program takes its space', { freeBytes: 600 }, 0],
    ['the checkpoint grows', { freeBytes: 800 }, 101],
  ])('is no longer covered if %s', (_, changes, checkpointBytes) => {
    const { ledger, usage, sample } = createLedger(800);
    const grant = ledger.tryReserve(600);
    expect(grant?.isCovered()).toBe(true);
    usage.checkpointBytes = checkpointBytes;
    sample(changes);
    expect(grant?.isCovered()).toBe(false);
  });
});

describe('inline copies', () => {
  test('leave their floor, even if a sample misses the latest of them', () => {
    const { ledger, drain, sync } = createLedger(1000);
    expect([drain({}), drain({}), ledger.isReserveExhausted]).toEqual([900, 0, false]);
    sync();
    expect([drain({ freeBytes: 100 }), ledger.isReserveExhausted]).toEqual([0, true]);
    expect(drain({ freeBytes: 150 })).toBe(50);
  });

  test('get half of the space below their floor, once per period of pressure', () => {
    const { drain, sync } = createLedger(80);
    expect(drain({})).toBe(40);
    sync();
    expect([drain({ freeBytes: 40 }), drain({ freeBytes: 40, isUnderPressure: false })]).toEqual([0, 20]);
  });

  test("get their node's share of the free space, and its ballast", () => {
    expect(createLedger(1000, 4).drain({ ballastBytes: 200 })).toBe(250 + 200 - 100);
  });
});

describe('deletes', () => {
  test('wait for reclamation after a quarter of what is left', () => {
    const { ledger, usage, sample } = createLedger(800);
    usage.mergeBytes = 1000;
    const allowances = [0, 150, 201].map((usedBytes) => {
      usage.usedBytes = usedBytes;
      sample({ freeBytes: 800 - usedBytes });
      return ledger.getDeleteAllowance('delete');
    });
    ledger.renewStep();
    expect([...allowances, ledger.getDeleteAllowance('delete')]).toEqual(['ample', 'low', 'spent', 'ample']);
  });

  test('are refused only after reclamation has failed to restore their floor', () => {
    const { ledger, sample } = createLedger(800);
    sample({ freeBytes: 40 });
    expect(ledger.getDeleteAllowance('delete')).toBe('spent');
    ledger.renewStep();
    expect([ledger.getDeleteAllowance('delete'), ledger.getDeleteAllowance('priority-delete')]).toEqual([
      'exhausted',
      'ample',
    ]);
    sample({ freeBytes: 800 });
    expect(ledger.getDeleteAllowance('delete')).not.toBe('exhausted');
  });
});
