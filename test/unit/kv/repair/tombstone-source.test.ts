/** A replica that is told to erase a tombstone looks first whether that is still all it has (rule R13). */
import { expect, test } from '@jest/globals';
import type { Ballot } from '../../../../src/common/domain/ballot.ts';
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';
import { TombstoneSource } from '../../../../src/kv/repair/tombstone-source.ts';
import { objectKey } from '../../../../src/common/domain/hasher.ts';
import { layoutOf, ReplicaRing } from '../../../support/replica-ring.ts';
import { bodyId, liveRecord, tombstone } from '../../storage/store-fixture.ts';

const KEY = objectKey('n', 48);
const EPOCH = 5;

async function leftAfterErase(rules: Rules): Promise<string | null> {
  const ring = new ReplicaRing(3, (ids) => layoutOf(EPOCH, ids, ids));
  const { store, views, id } = ring.node(0);
  const at = (hlc: number): Ballot => ({ epoch: EPOCH, hlc, nodeId: id });
  await store.accept(KEY, 'n', at(7), tombstone(at(7)));
  // Written again after all replicas had shown the tombstone.
  await store.promise(KEY, 'n', at(8), { bodyId: bodyId(8), bytes: Buffer.from('new') });
  await store.accept(KEY, 'n', at(8), liveRecord(at(8), bodyId(8), 3));
  const source = new TombstoneSource(
    { store, views, rules, clock: ring.clock, onErased: () => undefined },
    { ageMs: 0, settledMs: 0 },
  );
  await source.erase({ kind: 'erase', epoch: EPOCH, entries: [{ key: KEY, ballot: at(7) }] });
  return store.head(KEY)?.kind ?? null;
}

test('what was written since stays, and only because the replica looks again', async () => {
  expect(await leftAfterErase(ALL_RULES)).toBe('object');
  expect(await leftAfterErase({ ...ALL_RULES, eraseChecksAgain: false })).toBeNull();
});
