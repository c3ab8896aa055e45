/** Opens a local store on a real disk with the production settings, and generates records for it. */
import { createHash } from 'node:crypto';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import { ZERO_BALLOT, type Ballot } from '../../src/common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../src/common/domain/cluster/ring-position.ts';
import type { LiveRecord } from '../../src/common/domain/registers/stored-object.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { NodeDisk } from '../../src/platform/runtime/disk/node-disk.ts';
import { NodeRandom } from '../../src/platform/runtime/secrets/node-random.ts';
import { NODE_TUNING } from '../../src/node/lifecycle/node-tuning.ts';
import { LocalStore, type LocalStoreOptions } from '../../src/storage/local-store.ts';
import { silentLog } from '../support/silent-log.ts';

export async function openStore(directory: string, options: Partial<LocalStoreOptions> = {}): Promise<LocalStore> {
  const outcome = await LocalStore.open(
    {
      disk: new NodeDisk(),
      clock: new NodeClock(),
      log: silentLog,
      random: new NodeRandom(),
      onFailure: (error) => {
        throw error;
      },
      onCorruption: (detail) => {
        throw new Error(detail);
      },
    },
    {
      ...NODE_TUNING.store,
      directory,
      name: '127.0.0.1:7001',
      keyBits: 48,
      bodies: BODY_LIMITS,
      resolveBeforeSync: false,
      unlinkBeforeSync: false,
      reuseIdAfterWipe: false,
      ...options,
    },
  );
  if (outcome.kind !== 'opened') throw new Error(`Failed to open the store: ${JSON.stringify(outcome)}`);
  return outcome.store;
}

export const makeKey = (n: number): ObjectKey =>
  createHash('sha256').update(String(n)).digest('hex').slice(0, 40) as ObjectKey;
export const makeBodyId = (n: number): BodyId => n.toString(16).padStart(32, '0') as BodyId;
export const makeBallot = (n: number): Ballot => ({
  epoch: 1,
  hlc: 1_700_000_000_000 * 1024 + n,
  nodeId: 'a'.repeat(32) as NodeId,
});

export function makeRecord(n: number, size: number): LiveRecord {
  return {
    kind: 'object',
    version: makeBallot(n),
    historyWatermark: ZERO_BALLOT,
    ops: [],
    body: { bodyId: makeBodyId(n), size, digest: '0'.repeat(64), where: 'inline', chunkCrcs: [] },
    contentType: 'application/octet-stream',
    meta: [],
    createdMs: 1_700_000_000_000,
  };
}
