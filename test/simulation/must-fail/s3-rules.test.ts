import { describe, expect, test } from '@jest/globals';
import { VERSION_PREFIX } from '../../../src/model/documents/reserved-names.ts';
import { assertDefined } from '../../../src/common/domain/assert.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { runS3Simulation } from '../harness/s3/s3-run.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { createTestObjectStore, authorizeOwner } from '../../support/object-model-factory.ts';
import { findFirstViolation } from '../../support/seed-search.ts';

const MAX_SEEDS = 200;

describe('the S3 simulation detects each injected bug (a disabled safety rule):', () => {
  const cases: readonly (readonly [string, keyof Rules])[] = [
    ['the bucket is not rechecked after a write', 'writeConfirmsBucket'],
    ['a multipart upload is both completed and aborted', 'multipartFinalizedOnce'],
    ['a version is overwritten before it is saved as noncurrent', 'savesNoncurrentVersionFirst'],
    ['a part is garbage collected after only one scan finds it unreferenced', 'partGcChecksTwice'],
  ];
  test.each(cases)(
    '%s',
    async (_title, rule) => {
      const failure = assertDefined(
        await findFirstViolation(runS3Simulation, { ...ALL_RULES, [rule]: false }, MAX_SEEDS),
        'violation',
      );
      console.log(`${rule} disabled: caught by seed ${failure.seed}: ${failure.violation?.slice(0, 100)}`);
    },
    120_000,
  );
});

const PUT_DEFAULTS = { contentType: '', meta: [], condition: { kind: 'none' }, opId: null } as const;

/**
 * Races an overwrite with a delete: the writer reads the current version, another client deletes that version, and the
 * writer then saves it as noncurrent. Returns the storage keys of the remaining noncurrent versions.
 */
async function overwriteDuringDelete(rules: Rules): Promise<readonly string[]> {
  const registers = new MemoryObjects();
  const [store, otherStore] = [
    createTestObjectStore(registers, rules),
    createTestObjectStore(registers, rules, 'other'),
  ];
  const authorization = authorizeOwner('kept', 'a');
  await store.buckets.create('kept', { owner: 'alice', versioning: 'enabled' }, false);
  const outcome = await store.objects.put(authorization, { ...PUT_DEFAULTS, body: Buffer.from('deleted') });
  const version = outcome.kind === 'stored' ? (outcome.versionId ?? '') : '';
  registers.beforeOperation = async (operation, name) => {
    if (operation !== 'put' || !name.startsWith(VERSION_PREFIX)) return;
    registers.beforeOperation = () => Promise.resolve();
    expect(await otherStore.objects.deleteVersion(authorization, version, () => true)).toMatchObject({
      kind: 'deleted',
    });
  };
  await store.objects.put(authorization, { ...PUT_DEFAULTS, body: Buffer.from('new') });
  return registers.listLiveKeys().filter((name) => name.startsWith(VERSION_PREFIX));
}

describe('a deleted version that a concurrent write saves as noncurrent', () => {
  test('is resurrected if the delete leaves no tombstone', async () => {
    expect(await overwriteDuringDelete({ ...ALL_RULES, versionDeleteLeavesTombstone: false })).toHaveLength(1);
  });
  test('stays deleted if the delete leaves a tombstone', async () => {
    expect(await overwriteDuringDelete(ALL_RULES)).toEqual([]);
  });
});

/** Deletes the current version, then deletes the older version while that one is being promoted to current. */
async function deleteDuringPromotion(rules: Rules): Promise<readonly string[]> {
  const registers = new MemoryObjects();
  const [store, otherStore] = [
    createTestObjectStore(registers, rules),
    createTestObjectStore(registers, rules, 'other'),
  ];
  const authorization = authorizeOwner('kept', 'a');
  await store.buckets.create('kept', { owner: 'alice', versioning: 'enabled' }, false);
  const ids: string[] = [];
  for (const text of ['first', 'second']) {
    const outcome = await store.objects.put(authorization, { ...PUT_DEFAULTS, body: Buffer.from(text) });
    ids.push(outcome.kind === 'stored' ? (outcome.versionId ?? '') : '');
  }
  const [first = '', second = ''] = ids;
  registers.beforeOperation = async (operation, name) => {
    if (operation !== 'put' || name !== authorization.name) return;
    registers.beforeOperation = () => Promise.resolve();
    expect(await otherStore.objects.deleteVersion(authorization, first, () => true)).toMatchObject({ kind: 'deleted' });
  };
  expect(await store.objects.deleteVersion(authorization, second, () => true)).toMatchObject({ kind: 'deleted' });
  return registers.listLiveKeys().filter((name) => name.includes('kept/a'));
}

describe('a version deleted while it is being promoted to current', () => {
  test('is resurrected if the promotion does not first mark the version as being promoted', async () => {
    expect(await deleteDuringPromotion({ ...ALL_RULES, marksVersionBeforePromotion: false })).toEqual(['kept/a']);
  });
  test('stays deleted if the promotion first marks the version', async () => {
    expect(await deleteDuringPromotion(ALL_RULES)).toEqual([]);
  });
});
