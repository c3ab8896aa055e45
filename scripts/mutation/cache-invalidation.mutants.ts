/** The rules of protocol#cache-invalidation. Each entry is [injected bug, original code, replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const CLUSTER = ['test/simulation/cluster/model/cache-invalidation.test.ts'];
const INVALIDATOR = ['test/unit/node/lifecycle/cache-invalidator.test.ts'];
const DRAIN = ['test/unit/model/buckets/write-drain.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/documents/documents.ts', CLUSTER, [
    ['a change is acknowledged before the invalidation', 'await this.invalidate(name);', 'void this.invalidate(name);'],
  ]),
  ...createMutants(
    'src/documents/document-cache.ts',
    ['test/unit/documents/document-cache.test.ts'],
    [
      ['an invalidation is ignored', 'documents.subscribe(({ name }) => this.invalidate(name));', ''],
      ['a node outside the layout caches', '!this.#documents.mayCache()', 'false'],
    ],
  ),
  ...createMutants('src/iam/identity/auth-requirement.ts', CLUSTER, [
    ['a replaced root key stays valid', 'name === AUTH_REQUIRED_NAME ?', 'false ?'],
  ]),
  ...createMutants('src/node/lifecycle/cache-invalidator.ts', CLUSTER, [
    ['a silent member confirms', 'reply?.isConfirmed === true', 'reply?.isConfirmed !== false'],
    ['a member that is down delays every change', 'unreachable.has(member.nodeId)', 'false'],
  ]),
  ...createMutants('src/node/lifecycle/cache-invalidator.ts', INVALIDATOR, [
    ['a member of a newer layout is missed', 'epoch !== layout.epoch', 'false'],
    ['a member ignores a departure', 'isInvalidated && !this.#hasRecentDeparture()', 'isInvalidated'],
    ['the sender ignores a departure', '=== true) && !this.#hasRecentDeparture()', '=== true)'],
  ]),
  ...createMutants('src/model/buckets/buckets.ts', CLUSTER, [
    ['an unconfirmed change does not wait', '!== true) await expiry;', '!== true) sleeper.stop();'],
  ]),
  ...createMutants('src/model/buckets/buckets.ts', DRAIN, [
    ['a confirmation does not wait for writes in flight', '{ drainsWrites: true }', '{ drainsWrites: false }'],
  ]),
  ...createMutants('src/model/transaction/transaction.ts', DRAIN, [
    ['a write that follows a drain keeps its settings', 'this.#bucket = await revalidation;', 'await revalidation;'],
  ]),
];
