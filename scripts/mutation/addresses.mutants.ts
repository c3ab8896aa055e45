/**
 * Mutants of the checks that keep a restored copy of a cluster away from its original.
 * Each entry is [description of the bug, original code, replacement].
 */
import { createMutants, type Mutant } from './mutant.ts';

const UNIT_TESTS = ['test/unit/rpc/peer/address-book.test.ts'];
const DIAL_BACK_TESTS = ['test/unit/rpc/peer/dial-backs.test.ts'];
const STALE_ADDRESS_TESTS = ['test/unit/rpc/peer/stale-addresses.test.ts'];
const SIMULATIONS = ['test/simulation/cluster/membership/address-changes.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/rpc/peer/address-book.ts', UNIT_TESTS, [
    ['a member is accepted at any address', 'isIntroduced || peer.advertise === listed', 'true'],
    ['a moved node dials the addresses in its layout', '!(this.hasMoved || this.#avoided.has(address))', 'true'],
    ['a copy trusts outdated seeds', 'if (!this.#isCopy) this.#avoided', 'this.#avoided'],
    ['a copy accepts the original cluster', 'this.#isCopy && this.#avoided.has(peer.advertise)', 'false'],
    ['an outdated process takes over an address', 'peer.bootCount <= contact.bootCount', 'false'],
  ]),
  ...createMutants(
    'src/node/lifecycle/monitoring/cluster-conflicts.ts',
    ['test/simulation/cluster/membership/second-cluster.slow.test.ts'],
    [
      ['an established cluster is fenced', 'return ageMs < NEW_CLUSTER_MS', 'return true'],
      ['a restart lifts the fence', 'this.#state = saved', 'this.#state = { ...saved, fence: null }'],
      ['a damaged file lifts the fence', " ?? parseConflictState(copy ?? '')", ''],
      ['silence lifts the fence', "!== 'unlisted'", "=== 'listed'"],
      ['any rejected peer fences', '(features & EXPECTS_MEMBER_FEATURE) !== 0', 'true'],
    ],
  ),
  ...createMutants('src/rpc/peer/peer-server.ts', DIAL_BACK_TESTS, [
    ['any peer is dialed back', '!local.isMember(peer.nodeId) || ', ''],
  ]),
  ...createMutants('src/rpc/peer/frame-stream.ts', STALE_ADDRESS_TESTS, [
    ['any node is accepted at a stale address', 'isStale && !isSameAddress(', 'false && !isSameAddress('],
  ]),
  ...createMutants('src/rpc/peer/local-node.ts', STALE_ADDRESS_TESTS, [
    ['a node introduces itself at a stale address', ' && !isStale && ', ' && '],
    ['any cluster at a stale address gets a claim', '(!isStale || ', '(true || '],
  ]),
  ...createMutants('src/rpc/peer/dial-backs.ts', DIAL_BACK_TESTS, [
    ['a dial-back token can be used twice', 'this.#pending.delete(token);', ''],
  ]),
  ...createMutants('src/cluster/membership/location-sync.ts', SIMULATIONS, [
    ['absent members keep their old addresses', 'this.hasMoved ? this.#listMovedPeers(layout, now) : []', '[]'],
  ]),
  ...createMutants('src/node/lifecycle/startup/corrupt-log-startup.ts', SIMULATIONS, [
    ['a corrupt copy rejoins through the old addresses', 'const others = hasMoved', 'const others = false'],
  ]),
  ...createMutants('src/cluster/membership/membership.ts', SIMULATIONS, [
    ['a joining node is sent to an old address', 'if (this.#locationSync.hasMoved)', 'if (false)'],
  ]),
];
