/** Before purging a tombstone, a replica rechecks that the key has not been overwritten (protocol R13). */
import { expect, test } from '@jest/globals';
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';
import { TombstoneSource } from '../../../../src/kv/repair/tombstone-source.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { createSingleRangeLayout, ReplicaCluster } from '../../../support/replica-cluster.ts';
import { bodyId, buildLiveRecord, tombstone } from '../../storage/store-fixture.ts';
import { peek } from '../../../support/peek.ts';
import { trustLocalClock } from '../../../simulation/harness/trust-local-clock.ts';

const KEY = objectKey('n', 48);
const EPOCH = 5;

async function getRecordKindAfterPurge(rules: Rules): Promise<string | null> {
  const cluster = new ReplicaCluster(3, (ids) => createSingleRangeLayout(EPOCH, ids, ids));
  const { store, views, id } = cluster.node(0);
  const ballotAt = (hlc: number): Ballot => ({ epoch: EPOCH, hlc, nodeId: id });
  await store.accept(KEY, 'n', ballotAt(7), tombstone(ballotAt(7)));
  // The key is rewritten after all replicas have reported the tombstone.
  await store.promise(KEY, 'n', ballotAt(8), { bodyId: bodyId(8), bytes: Buffer.from('new') });
  await store.accept(KEY, 'n', ballotAt(8), buildLiveRecord(ballotAt(8), bodyId(8), 3));
  const source = new TombstoneSource(
    { store, views, rules, clusterTime: trustLocalClock(cluster.clock), onPurged: () => undefined },
    { ageMs: 0, minSinceAcceptMs: 0 },
  );
  // 'erase' is the wire name of the purge request.
  await source.purge({ kind: 'erase', epoch: EPOCH, entries: [{ key: KEY, ballot: ballotAt(7) }] });
  return peek(store).getSummary(KEY)?.kind ?? null;
}

test('a purge preserves a newer write unless the recheck is disabled', async () => {
  expect(await getRecordKindAfterPurge(ALL_RULES)).toBe('object');
  expect(await getRecordKindAfterPurge({ ...ALL_RULES, purgeRechecksTombstone: false })).toBeNull();
});
