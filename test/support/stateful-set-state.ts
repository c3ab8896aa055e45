import type { StatefulSetState } from '../../src/common/ports/cluster-info.ts';

/** Returns the StatefulSet of a default installation. */
export function buildStatefulSet(overrides: Partial<StatefulSetState> = {}): StatefulSetState {
  return {
    kind: 'known',
    uid: 'u1',
    replicas: 3,
    firstOrdinal: 0,
    isDeleting: false,
    acceptsFewerReplicas: false,
    retainsVolumes: true,
    updateRevision: 'r1',
    partition: 0,
    ...overrides,
  };
}
