/**
 * Repairs a corrupt system record from this node's own copy, which on a single node is the only other one. The copy
 * must hold the version and the body ID that the index names, so the register's state does not change, and no Paxos
 * round is needed. Source: protocol#system-records.
 */
import type { ClusterId } from '../../../common/domain/ids.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import { getSlice } from '../../../common/encoding/system-record-encoding.ts';
import { isBodyStored, type Store } from '../../../storage/io/store.ts';
import type { SystemCopyFile } from '../../../storage/directory/system-copy-file.ts';
import { isCopyOf, rewriteRecord } from '../restore-record.ts';

/**
 * @returns The register's name once the repair is durable, or null if the copy does not have this version.
 * @throws DhtError if the disk fails or is full.
 */
export async function repairFromCopy(
  store: Pick<Store, 'registers' | 'bodies'>,
  file: SystemCopyFile,
  clusterId: ClusterId,
  key: ObjectKey,
): Promise<string | null> {
  const copy = (await file.readSlice(clusterId, getSlice(key))).records.find((candidate) => candidate.key === key);
  return await store.registers.hold(key, async () => {
    const summary = store.registers.getSummary(key);
    if (copy === undefined || summary === null) return null;
    const { name, record, body } = copy;
    if (!isCopyOf(record, summary)) return null;
    const writes: Promise<void>[] = [];
    if (!isBodyStored(store.bodies, key, record.body))
      writes.push(store.bodies.stage(key, record.body.bodyId, Buffer.from(body), 'frees-space'));
    // `stage` takes effect synchronously. If it was rejected, the record must not be stored without its body (R6).
    if (isBodyStored(store.bodies, key, record.body)) writes.push(rewriteRecord(store, { key, name, record }, summary));
    await Promise.all(writes);
    return name;
  });
}
