/**
 * Builds the production object layer on an in-memory key-value store, for tests that control the order of operations.
 */
import { decide, type Authorization } from '../../src/iam/access/decision.ts';
import { createAdminUser } from '../../src/iam/access/principal.ts';
import type { Clock } from '../../src/common/ports/clock.ts';
import { ObjectModel, type ObjectModelDeps } from '../../src/model/object-model.ts';
import { createJobsOptions, type JobsOptions } from '../../src/model/jobs/jobs.ts';
import { BUILT_IN_BUCKET } from '../../src/model/buckets/bucket.ts';
import { NO_PROTECTION } from '../../src/model/records/object-version.ts';
import { EventQueue } from '../simulation/harness/event-queue.ts';
import { SimClock } from '../simulation/harness/sim-clock.ts';
import { SimLog } from '../simulation/harness/sim-log.ts';
import { SimRandom } from '../simulation/harness/sim-random.ts';
import type { MemoryObjects } from './memory-objects.ts';
import { MemoryReplica } from './memory-replica.ts';
import { RecordingMeter } from './recording-meter.ts';
import { createTestEncryption } from './test-encryption.ts';
import { createTestScope } from './test-scope.ts';
import { trustLocalClock } from '../simulation/harness/trust-local-clock.ts';

/**
 * Creates one node's object store.
 *
 * @param registers - The in-memory key-value store.
 * @param clock - Pass a shared clock to simulate several nodes, each with its own bucket settings cache. The default is
 *   a clock that never advances, which suits a single node.
 */
export function createTestObjectStore(
  registers: MemoryObjects,
  name = 'node',
  clock?: Clock,
  { options, ...overrides }: Partial<ObjectModelDeps> & { readonly options?: Partial<JobsOptions> } = {},
): ObjectModel {
  const ports = { clock: clock ?? new SimClock(new EventQueue()), random: new SimRandom(name) };
  return new ObjectModel(
    {
      ...ports,
      clusterTime: trustLocalClock(ports.clock),
      scope: createTestScope(ports.clock),
      registers: registers.connect(),
      isSingleNode: () => clock === undefined,
      log: new SimLog(() => undefined, {}),
      meter: new RecordingMeter(),
      localReplica: new MemoryReplica(registers, name),
      ciphers: createTestEncryption(registers, ports).ciphers,
      ...overrides,
    },
    { ...createJobsOptions(), ...options },
  );
}

/** Returns an authorization for a principal with full access. */
export function authorizeOwner(bucket: string, key: string): Authorization {
  const request = {
    principal: createAdminUser('test-owner'),
    action: 's3:PutObject',
    bucket,
    key,
    settings: null,
  } as const;
  const decision = decide({ ...request, conditionValues: () => [] });
  if (decision.kind !== 'granted') throw new Error('Expected the owner to be authorized.');
  return decision.authorization;
}

export function authorizeBuiltIn(name: string): Authorization {
  return authorizeOwner(BUILT_IN_BUCKET.name, name);
}

/** Stores an object as release 0.3.0 did for a /v1 name whose first segment was not a bucket. */
export async function putWithoutBucket(store: ObjectModel, name: string, text: string): Promise<void> {
  await store.objects.put(authorizeBuiltIn(name), {
    body: { data: Buffer.from(text), checksumAlgorithm: null },
    metadata: { contentType: '', user: [], headers: {} },
    protection: NO_PROTECTION,
    encryption: null,
  });
}
