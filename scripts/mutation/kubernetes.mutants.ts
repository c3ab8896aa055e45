/** The checks that keep a reinstall from bootstrapping an empty cluster beside existing data. */
import { mutantsOf, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/platform/kubernetes/kubernetes-cluster-info.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...mutantsOf('src/platform/kubernetes/cluster-agreement.ts', TESTS, [
    ['old claims are ignored', 'claims.names.length > 0', 'false'],
    ['an unrecorded StatefulSet counts as another', 'current.statefulSetUid === null ||', ''],
    ['lost volumes count as a reinstall', 'current.statefulSetUid === claims.statefulSetUid', 'false'],
    ['members keep a stale StatefulSet UID', '&& current.statefulSetUid === statefulSetUid', ''],
    [
      'a foreign member overwrites the record',
      'current.clusterId !== null && current.clusterId !== clusterId',
      'false',
    ],
  ]),
  ...mutantsOf('src/platform/kubernetes/kubernetes-cluster-info.ts', TESTS, [
    [
      'a failed listing counts as no claims',
      "if (claims.kind !== 'ok') return { kind: 'unknown', detail: claims.detail };",
      "if (claims.kind !== 'ok') return { kind: 'known', statefulSetUid: uid, names: [] };",
    ],
  ]),
];
