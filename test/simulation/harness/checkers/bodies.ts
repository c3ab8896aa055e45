/**
 * Checks that every record accepted by a replica has its body (object data) or shard on the same disk. The check runs
 * at the end of a simulation and after each restart, before repair can hide a loss. Failed reads are inconclusive and
 * skipped. Injected corruption is tolerated once the node has marked the body as missing.
 *
 * Source: protocol I15, I16, R6, R7.
 */
import { UNKNOWN_DIGEST } from '../../../../src/common/domain/registers/stored-object.ts';
import { getShardSize } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { matchesDigest } from '../../../../src/common/encoding/body-digest.ts';
import type { Store } from '../../../../src/storage/io/store.ts';
import { peek } from '../../../support/peek.ts';

/** Maps disk I/O errors to null and rethrows all others. */
const ignoreDiskError = (error: unknown): null => {
  if (error instanceof DhtError && error.code === 'DHT_ERR_DISK_FAILED') return null;
  throw error;
};

const isCorruptRecord = (error: unknown): boolean => error instanceof DhtError && error.code === 'DHT_ERR_DATA_DAMAGED';

/** Returns one violation per invalid record on the node. */
export async function checkBodies(
  nodeName: string,
  store: Store,
  mayBeLost: (bodyId: BodyId) => boolean,
  isMissing: (bodyId: BodyId) => boolean = () => false,
): Promise<readonly string[]> {
  const violations: string[] = [];
  for (const { key } of peek(store).listRegisters()) {
    const summary = peek(store).getSummary(key);
    if (summary?.kind !== 'object' || summary.bodyId === null) continue;
    const isExcused = mayBeLost(summary.bodyId);
    const stored = await store.registers
      .load(key, summary)
      .catch((error: unknown) => (isExcused && isCorruptRecord(error) ? null : ignoreDiskError(error)));
    if (stored === null) continue;
    if (stored.record.kind !== 'object') {
      violations.push(`${nodeName} can't read the record of ${key}`);
      continue;
    }
    const { body } = stored.record;
    // A read would tell the node what it must find out by itself (R17).
    if (body.where === 'file' && mayBeLost(body.bodyId) && isMissing(body.bodyId)) continue;
    const storedBytes = getShardSize(body.size, body.dataShards);
    let hasFailed = false;
    const read = (): ReturnType<typeof store.bodies.readBody> =>
      store.bodies.readBody(key, body.bodyId, 0, Math.max(1, storedBytes)).catch((error: unknown) => {
        hasFailed = true;
        return ignoreDiskError(error);
      });
    const wasStored = peek(store).hasBody(key, body.bodyId);
    let storedBody = await read();
    // A damaged body may have been repaired during the read.
    if (storedBody === null && !wasStored && peek(store).hasBody(key, body.bodyId)) storedBody = await read();
    if (hasFailed) continue;
    if (mayBeLost(body.bodyId) && !peek(store).hasBody(key, body.bodyId)) continue;
    const isIntact =
      storedBody !== null &&
      storedBody.size === storedBytes &&
      // shards.ts checks the bytes of a shard.
      (body.dataShards === undefined
        ? body.digest === UNKNOWN_DIGEST || matchesDigest(storedBody.bytes, body.digest)
        : peek(store).hasBody(key, body.bodyId));
    // A concurrently replaced record no longer needs its body.
    if (!isIntact && peek(store).getSummary(key)?.bodyId === body.bodyId)
      violations.push(
        `${nodeName} accepted "${stored.name}" without holding its body ${body.bodyId.slice(-8)} ` +
          `(${body.size} bytes)`,
      );
  }
  return violations;
}
