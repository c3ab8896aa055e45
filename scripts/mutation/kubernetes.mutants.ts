/**
 * Mutants of the checks that stop a reinstall from bootstrapping an empty cluster while old volumes still hold data.
 * Each entry is [description of the bug, original code, replacement].
 */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/platform/kubernetes/kubernetes-cluster-info.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/platform/kubernetes/cluster-agreement.ts', TESTS, [
    ['existing PersistentVolumeClaims are ignored', 'claims.names.length > 0', 'false'],
    ['a missing StatefulSet UID is treated as a different StatefulSet', 'current.statefulSetUid === null ||', ''],
    ['lost volumes are treated as a reinstall', 'current.statefulSetUid === claims.statefulSetUid', 'false'],
    ['members keep a stale StatefulSet UID', '&& current.statefulSetUid === statefulSetUid', ''],
    [
      'a member of another cluster overwrites the stored cluster ID',
      'current.clusterId !== null && current.clusterId !== clusterId',
      'false',
    ],
  ]),
  ...createMutants('src/platform/kubernetes/kubernetes-cluster-info.ts', TESTS, [
    [
      'a failure to list PersistentVolumeClaims is treated as an empty list',
      "if (claims.kind !== 'ok') return { kind: 'unknown', detail: claims.detail };",
      "if (claims.kind !== 'ok') return { kind: 'known', statefulSetUid: uid, names: [] };",
    ],
  ]),
];
