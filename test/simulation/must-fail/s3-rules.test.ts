import { describe, expect, test } from '@jest/globals';
import { VERSION_PREFIX } from '../../../src/model/documents/reserved-names.ts';
import { must } from '../../../src/common/domain/assert.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { runS3 } from '../harness/s3/s3-run.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { memoryStore, ownersPermit } from '../../support/memory-store.ts';
import { firstViolation } from '../../support/seed-search.ts';

const SEEDS_MAX = 200;

describe('the simulation of S3 notices when a rule is dropped:', () => {
  const dropped: readonly (readonly [string, keyof Rules])[] = [
    ['nobody looks at the bucket after a write', 'writeConfirmsBucket'],
    ['an upload is completed and aborted', 'partsDecidedOnce'],
    ['a version is replaced before it is filed', 'versionFiledFirst'],
    ['parts are deleted at the first look', 'partsLookedAtTwice'],
  ];
  test.each(dropped)(
    '%s',
    async (_title, rule) => {
      const found = must(await firstViolation(runS3, { ...ALL_RULES, [rule]: false }, SEEDS_MAX), 'violation');
      console.log(`${rule} dropped: caught by seed ${found.seed}: ${found.violation?.slice(0, 100)}`);
    },
    120_000,
  );
});

const WRITE = { contentType: '', meta: [], condition: { kind: 'none' }, opId: null } as const;

/** Somebody has read the latest version and files it after it was deleted. Gives what is left of it. */
async function fileDeleted(rules: Rules): Promise<readonly string[]> {
  const registers = new MemoryObjects();
  const [one, other] = [memoryStore(registers, rules), memoryStore(registers, rules, 'other')];
  const permit = ownersPermit('kept', 'a');
  await one.buckets.create('kept', { owner: 'somebody', versioning: 'enabled' }, false);
  const outcome = await one.objects.put(permit, { ...WRITE, body: Buffer.from('deleted') });
  const version = outcome.kind === 'stored' ? (outcome.versionId ?? '') : '';
  registers.before = async (operation, name) => {
    if (operation !== 'put' || !name.startsWith(VERSION_PREFIX)) return;
    registers.before = () => Promise.resolve();
    expect(await other.objects.deleteVersion(permit, version, () => true)).toMatchObject({ kind: 'deleted' });
  };
  await one.objects.put(permit, { ...WRITE, body: Buffer.from('new') });
  return registers.names().filter((name) => name.startsWith(VERSION_PREFIX));
}

describe('a version that is filed after it was deleted', () => {
  test('is back, when nothing lies where it was', async () => {
    expect(await fileDeleted({ ...ALL_RULES, deletedVersionBuried: false })).toHaveLength(1);
  });
  test('stays deleted under the rule', async () => {
    expect(await fileDeleted(ALL_RULES)).toEqual([]);
  });
});

/** The latest of two versions is deleted, and while the first is on its way back somebody deletes that one too. */
async function deleteBoth(rules: Rules): Promise<readonly string[]> {
  const registers = new MemoryObjects();
  const [one, other] = [memoryStore(registers, rules), memoryStore(registers, rules, 'other')];
  const permit = ownersPermit('kept', 'a');
  await one.buckets.create('kept', { owner: 'somebody', versioning: 'enabled' }, false);
  const ids: string[] = [];
  for (const text of ['first', 'second']) {
    const outcome = await one.objects.put(permit, { ...WRITE, body: Buffer.from(text) });
    ids.push(outcome.kind === 'stored' ? (outcome.versionId ?? '') : '');
  }
  const [first = '', second = ''] = ids;
  registers.before = async (operation, name) => {
    if (operation !== 'put' || name !== permit.name) return;
    registers.before = () => Promise.resolve();
    expect(await other.objects.deleteVersion(permit, first, () => true)).toMatchObject({ kind: 'deleted' });
  };
  expect(await one.objects.deleteVersion(permit, second, () => true)).toMatchObject({ kind: 'deleted' });
  return registers.names().filter((name) => name.includes('kept/a'));
}

describe('a version that is deleted while it becomes the latest again', () => {
  test('comes back, when nobody says that it is on its way', async () => {
    expect(await deleteBoth({ ...ALL_RULES, returningVersionMarked: false })).toEqual(['kept/a']);
  });
  test('is gone under the rule', async () => {
    expect(await deleteBoth(ALL_RULES)).toEqual([]);
  });
});
