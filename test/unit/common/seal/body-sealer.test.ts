import { beforeAll, describe, expect, test } from '@jest/globals';
import { allocateChunk, countAllocatedChunks, freeBody } from '../../../../src/common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../../../src/common/domain/limits.ts';
import { BodySealer } from '../../../../src/common/seal/body-sealer.ts';
import { reclaimLeakedChunks } from '../../../support/chunk-pool.ts';
import { fc } from '../../../support/property-testing.ts';
import {
  arbitraryUpload,
  computeExpectedOutcome,
  createUpload,
  generateData,
  seal,
  sealInSteps,
  SIGNING,
  type Upload,
} from '../../../support/sealed-uploads.ts';

beforeAll(reclaimLeakedChunks);

/** @param abortAfter - For each upload, the number of pushes after which it is aborted, if it has that many. */
function expectInterleavedUploads(
  uploads: readonly Upload[],
  schedule: readonly number[],
  abortAfter: readonly (number | null)[],
): void {
  const allocatedCount = countAllocatedChunks();
  const running = uploads.map((upload, i) => {
    const sealer = new BodySealer(upload.plan);
    return { upload, sealer, steps: sealInSteps(sealer, upload), stepsLeft: abortAfter[i] ?? Infinity };
  });
  for (let turn = 0; running.length > 0; turn++) {
    const index = (turn + (schedule[turn % schedule.length] ?? 0)) % running.length;
    const current = running[index] as (typeof running)[number];
    const step = current.stepsLeft-- === 0 ? null : current.steps.next();
    if (step === null) current.sealer.abort();
    else if (step.done === true) expect(step.value).toEqual(computeExpectedOutcome(current.upload));
    else continue;
    running.splice(index, 1);
  }
  expect(countAllocatedChunks()).toBeLessThanOrEqual(allocatedCount);
}

test.each([
  { cellBytes: 7, maxCells: 40, maxUploads: 4, numRuns: 30 },
  { cellBytes: 128, maxCells: 30, maxUploads: 20, numRuns: 40 },
  { cellBytes: CHUNK_BYTES, maxCells: 3, maxUploads: 10, numRuns: 4 },
])(
  'interleaved and aborted uploads match the reference, with cells of $cellBytes bytes',
  async ({ cellBytes, maxCells, maxUploads, numRuns }) => {
    const uploads = fc.array(arbitraryUpload(cellBytes, maxCells), { maxLength: maxUploads, size: 'max' });
    const schedule = fc.array(fc.nat(20), { minLength: 1 });
    const aborts = fc.array(fc.option(fc.nat(10), { freq: 2 }), { maxLength: 6 });
    await fc.assert(fc.property(uploads, schedule, aborts, expectInterleavedUploads), { numRuns });
  },
);

test('uploads match the reference if the pool runs out', () => {
  const others = Array.from({ length: 400 }, () => allocateChunk(CHUNK_BYTES));
  others.splice(0, 5).forEach(freeBody);
  const shape = { dataShards: 2, parityIndexes: [3] };
  const uploads = [null, Buffer.alloc(32)].map((key) => createUpload(generateData(1_500_000), { ...shape, key }));
  try {
    expectInterleavedUploads(uploads, [0], []);
  } finally {
    others.forEach(freeBody);
  }
});

test.each([0, 1, 65_536, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1])(
  'marks the final chunk of %d encrypted bytes',
  (size) => {
    const upload = createUpload(generateData(size), { key: Buffer.alloc(32, 1), size: null }, [65_536]);
    expect(seal(new BodySealer(upload.plan), upload)).toEqual(computeExpectedOutcome(upload));
  },
);

describe('a body that is not what the client declared', () => {
  const DATA = generateData(1000);
  const signed = createUpload(DATA, { awsChunked: { signing: SIGNING }, cellBytes: 64 }, [300]);

  test.each<[string, Upload, string]>([
    ['is too long', createUpload(DATA, { size: 999 }), 'IncompleteBody'],
    ['is too short', createUpload(DATA, { size: 1001 }), 'IncompleteBody'],
    ['lacks its last line', { ...signed, input: signed.input.subarray(0, -2) }, 'IncompleteBody'],
    ['has a modified byte', { ...signed, input: Buffer.from(signed.input).fill(0, 900, 904) }, 'SignatureDoesNotMatch'],
  ])('fails, and frees its cells on abort, if it %s', (_, upload, code) => {
    const allocatedCount = countAllocatedChunks();
    const sealer = new BodySealer(upload.plan);
    expect(() => seal(sealer, upload)).toThrow(expect.objectContaining({ code }));
    sealer.abort();
    expect(countAllocatedChunks()).toBeLessThanOrEqual(allocatedCount);
  });

  test('fails at the first excess byte', () => {
    const sealer = new BodySealer(createUpload(DATA, { size: 999 }).plan);
    expect(() => sealer.push(DATA)).toThrow('longer than its declared length');
  });
});
