/**
 * Builds the production object layer on an in-memory key-value store, for tests that control the order of operations.
 */
import { decide, type Authorization } from '../../src/model/access/decision.ts';
import { createAdminUser } from '../../src/model/access/principal.ts';
import type { Rules } from '../../src/common/domain/rules.ts';
import type { Clock } from '../../src/common/ports/clock.ts';
import { ObjectModel } from '../../src/model/objects/object-model.ts';
import { PART_GC_OPTIONS } from '../../src/model/objects/garbage-collector.ts';
import { EventQueue } from '../simulation/harness/event-queue.ts';
import { SimClock } from '../simulation/harness/sim-clock.ts';
import { SimLog } from '../simulation/harness/sim-log.ts';
import { SimRandom } from '../simulation/harness/sim-random.ts';
import type { MemoryObjects } from './memory-objects.ts';

/**
 * Creates one node's object store.
 *
 * @param registers - The in-memory key-value store.
 * @param clock - Pass a shared clock to simulate several nodes, each with its own bucket settings cache. The default is
 *   a clock that never advances, which suits a single node.
 */
export function createTestObjectStore(
  registers: MemoryObjects,
  rules: Rules,
  name = 'node',
  clock?: Clock,
): ObjectModel {
  return new ObjectModel(
    {
      registers,
      clock: clock ?? new SimClock(new EventQueue()),
      isSingleNode: () => clock === undefined,
      random: new SimRandom(name),
      log: new SimLog(() => undefined, {}),
      owns: () => true,
      keyWrapper: { encrypt: (text) => Promise.resolve(text), decrypt: (text) => Promise.resolve(text) },
      rules,
    },
    { garbageCollector: PART_GC_OPTIONS, lifecycle: { scanIntervalMs: 3600_000, dayMs: 24 * 3600_000 } },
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
