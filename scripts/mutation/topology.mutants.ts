/** Mutants of the checks that guard changes to the replication factor and the weights. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/simulation/cluster/membership/topology.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/node/lifecycle/administration/topology-change.ts', TESTS, [
    ['a lower replication factor needs no confirmation', '&& request.acceptFewerReplicas !== true', '&& false'],
    ['a dry run is applied', 'if (request.dryRun === true)', 'if (false)'],
  ]),
  ...createMutants('src/node/status/previews/topology-preview.ts', TESTS, [
    ['the replication factor may exceed the node count', 'Math.max(length, layout.replicas)', 'Infinity'],
    ['replicas are deleted while a node is down', 'down.length > 0 &&', 'false &&'],
  ]),
];
