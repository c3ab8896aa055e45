/** Mutants for lost bodies. Each entry is [the injected bug, the original code, its replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const SCENARIOS = 'test/simulation/cluster/damage/lost-bodies.slow.test.ts';
const SEEDED_RUNS = 'test/simulation/swarm/damage.slow.test.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/cluster/layout/next-layout.ts',
    ['test/unit/cluster/layout/next-layout.test.ts'],
    [['a rebalance waits for a member that is gone', '|| isMemberGone(layout, input)', '']],
  ),
  ...createMutants(
    'src/kv/bodies/repair/lost-bodies.ts',
    ['test/unit/kv/bodies/repair/lost-bodies.test.ts'],
    [
      ['an intact copy does not end a loss', "if (states.includes('intact')) return false;", ''],
      ['a silent replica is evidence', '|| (states.includes(null) && !isSourceLost)', ''],
      ['damage in different chunks is a loss', "evidence !== 'lost' ||", ''],
      ['a body that no record references is lost', "return states.includes('damaged') ||", 'return true ||'],
      ['an outdated conclusion is adopted', "if (evidence === 'failed') return states[0] === 'lost';", ''],
      ['a link that a replica missed is lost', "&& !states.includes('absent')", ''],
    ],
  ),
  ...createMutants(
    'src/kv/bodies/repair/lost-bodies.ts',
    [SEEDED_RUNS],
    [['a lost body stops rebalancing', 'if (isProven)', 'if (false)']],
  ),
  ...createMutants(
    'src/kv/bodies/repair/download.ts',
    ['test/simulation/cluster/damage/damage-isolation.slow.test.ts'],
    [['repair waits for a replica that is down', '!download.isBackground || nodeId === null', 'true']],
  ),
  ...createMutants(
    'src/kv/repair/range-sync.ts',
    ['test/simulation/cluster/damage/damage-isolation.slow.test.ts'],
    [['one unavailable body stops a range', "'failed') return 'partial';", "'failed') return 'failed';"]],
  ),
  ...createMutants(
    'src/kv/repair/replica-cleanup.ts',
    [SCENARIOS],
    [['cleanup deletes the chunks of a lost body', 'isReplaced ||', 'true ||']],
  ),
  ...createMutants(
    'src/kv/repair/replica-cleanup.ts',
    ['test/unit/kv/repair/replica-cleanup.test.ts'],
    [['a record that a replica lacks counts as superseded', 'compareBallots(report.accepted, accepted) >= 0', 'true']],
  ),
  ...createMutants(
    'src/model/objects/objects.ts',
    [SCENARIOS],
    [['a copy shares a lost part', 'await this.#deps.uploadData.checkParts(authz.name, content.data);', 'void 0;']],
  ),
  ...createMutants(
    'src/node/lifecycle/node-assembly.ts',
    [SEEDED_RUNS],
    [['new damage to a restored body counts as a loss', 'late.core?.transfers.lostBodies.forget(bodyId)', 'undefined']],
  ),
  ...createMutants(
    'src/cluster/membership/layout-leader.ts',
    ['test/simulation/cluster/membership/interrupted-rebalance.slow.test.ts'],
    [['two replacements abort each other forever', 'return isMissing &&', 'return false &&']],
  ),
];
