/** Mutants for quotas across nodes (I50), and for who may read a quota. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/model/buckets/quotas.test.ts', 'test/simulation/must-fail/quota-rules.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/buckets/quotas.ts', TESTS, [
    ['a refusal needs no exchange', '|| this.#findExceeded(amount) !== null) await exchange', ') await exchange'],
    ['the restart of another node is ignored', 'Math.max(state.restartMs, ', 'Math.max(0, '],
    ['an outage is ignored', 'state.restartMs, downMs)', 'state.restartMs)'],
    ['no count covers an outage', 'downSince.includes(null) ?', 'downSince.length > 0 ?'],
    ['a count covers a node that is cut off', 'downSince.includes(null) ?', 'false ?'],
    ['a new outage waits for the pause', 'if (downAt > state.peerDownAt)', 'if (false)'],
    ['a slow node causes a stream of counts', '2 * state.gapPauseMs', 'state.gapPauseMs'],
    ['a write is refused despite a gap', 'state.hasGap || state.isComplete', 'state.isComplete'],
    ['a version that is kept is credited', 'this.add(this.#owed);', ''],
    ['an abort frees parts twice', '[own, ...others].reduce', '[own].reduce'],
    ['a new quota is counted only once', 'if (this.#countMembers() > 1) scope.after', 'if (false) scope.after'],
    ['exchanges have no pause', 'if (pauseMs > 0)', 'if (false)'],
  ]),
  ...createMutants('src/model/buckets/overwrites.ts', TESTS, [
    ['a new version passes for the replaced one', 'if (commits.length > 0)', 'if (false)'],
    ['a deleted version is credited twice', 'this.#keys.get(name)?.invalidate();', ''],
    ['a write relies on the space that another frees', 'combineAmounts(Math.min, replaced, reserved)', 'replaced'],
  ]),
  ...createMutants('src/model/buckets/quota-ledger.ts', TESTS, [
    ['the usage can be negative', 'combineAmounts(Math.max, stored, NO_STORAGE)', 'stored'],
    ['the tolerance is too large', 'TOLERANCE = 0.1', 'TOLERANCE = 1'],
    ['a node keeps its share after an exchange', 'if (request.isExchange)', 'if (false)'],
    ['a reader takes the shares', 'if (request.isExchange)', 'if (true)'],
    ['a stored upload is not announced', 'if (memberCount === 1) return false;', 'return false;'],
    ['a measurement forgets the writes during it', 'combineAmounts(Math.max, min, base)', 'min'],
    ['a measurement counts writes twice', 'combineAmounts(Math.max, min, base)', 'max'],
    ['every write needs an exchange', 'SHARED_HEADROOM = 0.5', 'SHARED_HEADROOM = 0'],
  ]),
  ...createMutants(
    'src/model/objects/authorizer.ts',
    ['test/integration/v1/v1-buckets.test.ts'],
    [
      ['any user reads a quota', "this.#isWriter(query, bucket) ? 'unless-denied'", "true ? 'unless-denied'"],
      ['a denied writer reads a quota', 'this.authorizeVersion(upload, bucket, key, null) !== null', "key !== 'x'"],
    ],
  ),
];
