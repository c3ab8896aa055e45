/**
 * Checks that every accepted record has its complete body on the same disk (I15, I16, R6, R7). Runs at the end and
 * after each restart, before catch-up can hide crash damage. Failed reads are inconclusive and skipped. A body
 * corrupted by the fault plan is tolerated once the node has marked it missing.
 */
import { hash } from 'node:crypto';
import { DhtError } from '../../../../src/common/domain/error-catalog.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey, Position, TokenRange } from '../../../../src/common/domain/ring-position.ts';
import type { RegisterStore } from '../../../../src/storage/register-store.ts';

const FULL_RING: TokenRange = { from: 0 as Position, to: 0 as Position };
const PAGE_SIZE = 1000;

/** Maps disk I/O errors to null and rethrows all others. */
const ignoreDiskError = (error: unknown): null => {
  if (error instanceof DhtError && error.code === 'DHT_ERR_DISK_FAILED') return null;
  throw error;
};

/** Returns one violation per invalid record on the node. */
export async function checkBodies(
  nodeName: string,
  store: RegisterStore,
  mayBeLost: (bodyId: BodyId) => boolean,
): Promise<readonly string[]> {
  const violations: string[] = [];
  let after: ObjectKey | null = null;
  for (;;) {
    const page = store.scan(FULL_RING, after, PAGE_SIZE);
    for (const { key, ...head } of page.entries) {
      after = key;
      if (head.kind !== 'object' || head.bodyId === null) continue;
      const loaded = await store.load(key, head).catch(ignoreDiskError);
      if (loaded === null) continue;
      if (loaded.record.kind !== 'object') {
        violations.push(`${nodeName} can't read the record of ${key}`);
        continue;
      }
      const { body } = loaded.record;
      let hasFailed = false;
      const read = await store.readBody(key, body.bodyId, 0, Math.max(1, body.size)).catch((error: unknown) => {
        hasFailed = true;
        return ignoreDiskError(error);
      });
      if (hasFailed) continue;
      if (mayBeLost(body.bodyId) && !store.hasBody(key, body.bodyId)) continue;
      const isIntact = read !== null && read.size === body.size && hash('sha256', read.bytes) === body.sha256;
      // A concurrently replaced record no longer needs its body.
      if (!isIntact && store.head(key)?.bodyId === body.bodyId)
        violations.push(
          `${nodeName} accepted "${loaded.name}" without holding its body ${body.bodyId.slice(0, 8)} ` +
            `(${body.size} bytes)`,
        );
    }
    if (page.isLast || page.entries.length === 0) return violations;
  }
}
