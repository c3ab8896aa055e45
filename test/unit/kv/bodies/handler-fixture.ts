/** The request handlers of one node, over a real store. No peer replies. */
import type { BodyLimits } from '../../../../src/common/domain/bodies/body-limits.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { BodyDownloads } from '../../../../src/kv/bodies/repair/download.ts';
import { LostBodies } from '../../../../src/kv/bodies/repair/lost-bodies.ts';
import { LostItems } from '../../../../src/common/domain/status/lost-items.ts';
import { PartialCopies } from '../../../../src/kv/bodies/repair/partial-copies.ts';
import { UploadSessions } from '../../../../src/kv/bodies/write/upload-sessions.ts';
import { Replica } from '../../../../src/kv/replication/replica.ts';
import { StoreOperationMetrics } from '../../../../src/storage/io/store-operations.ts';
import { SIM_METER } from '../../../simulation/harness/sim-meter.ts';
import { createStreamOptions, FakeViews } from '../../../support/replica-cluster.ts';
import { SHARD_OPTIONS } from '../../storage/shard-fixture.ts';
import { createTestClock } from '../../storage/test-disk.ts';

const OPTIONS = {
  ...SHARD_OPTIONS.bodies,
  ...createStreamOptions(SHARD_OPTIONS.bodies),
  downloadsMax: 1,
  maxQueuedDownloads: 1,
  sessionsMax: 1,
  contendedIdleTimeoutMs: 1,
  bodyFetchTimeoutMs: 1,
  bodyHedgeDelayMs: 1,
  pendingDownloads: { tasksMax: 1, waitMs: 1 },
  hotKeys: { entriesPerKeyMax: 1, totalEntriesMax: 1 },
};

const ignore = (): void => undefined;

export function createHandlerDeps(store: LocalStore, layout = assertDefined(store.node.layout(), 'layout')) {
  const clock = createTestClock();
  const deps = {
    store,
    clock,
    rules: ALL_RULES,
    sleeper: new Sleeper(clock),
    views: new FakeViews(store.node.nodeId, layout),
    caller: { call: () => Promise.resolve({ kind: 'not-sent', detail: 'no network' } as const) },
    throttle: () => Promise.resolve(),
  };
  const downloads = new BodyDownloads({ ...deps, onBytes: ignore }, OPTIONS);
  const partialCopies = new PartialCopies(deps, OPTIONS);
  const lostBodies = new LostBodies({ ...deps, downloads, partialCopies, lostItems: new LostItems() });
  const uploadSessions = new UploadSessions({ ...deps, lostBodies }, OPTIONS);
  return { ...deps, downloads, partialCopies, lostBodies, uploadSessions };
}

export function createReplica(deps: ReturnType<typeof createHandlerDeps>, limits?: BodyLimits): Replica {
  const operations = new StoreOperationMetrics(SIM_METER, deps.clock);
  return new Replica({ ...deps, operations, onMissingBody: ignore, onSuspectCopy: ignore }, { ...OPTIONS, ...limits });
}
