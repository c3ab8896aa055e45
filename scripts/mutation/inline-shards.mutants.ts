/** Mutants for the shards in the log. Source: docs/internals/erasure-coding/writes.md#small-bodies. */
import { createMutants, type Mutant } from './mutant.ts';

const STORE = ['test/unit/storage/bodies/inline-shards.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/bodies/inline-shards.ts', STORE, [
    ['a stored shard is replaced in the log', ' || state.mayLogNameBodyFile(key, bodyId)', ''],
    ['another slot replaces the shard', ' && isSameShard(previous?.shard, shard)', ''],
    ['a link to a damaged shard counts', ' && isIntact', ''],
    ['a replaced shard is not moved to a file', 'await this.moveToFile(target);', ''],
    ['a rebuild hides an unknown file', 'bodies.inventory.mayBeUnknownOrphan(bodyId)', 'false'],
    ['a damaged shard is copied as an intact one', ' || isDamaged || ', ' || '],
    ['a restore misses a pinned source', 'stagedId.startsWith(prefix)', 'false'],
  ]),
  ...createMutants('src/storage/bodies/local-bodies.ts', STORE, [
    ['a partial copy destroys the shard', 'await this.inline.moveToFile({ key, bodyId });', ';'],
    [
      'the scrub clears the mark of a wrong shard',
      "shard !== undefined && this.marks.get(key, bodyId)?.kind === 'mismatch'",
      'false',
    ],
  ]),
  ...createMutants('src/storage/bodies/damage-marks.ts', STORE, [
    ['a restart clears the mark of a pinned shard', ' && !isInlineShard(staged)', ''],
  ]),
  ...createMutants('src/storage/store/unreferenced-bodies.ts', STORE, [
    ['a damaged link gets no remains', 'await this.#deps.bodies.inline.moveToFile(', 'void ('],
  ]),
  ...createMutants('src/storage/bodies/body-links.ts', STORE, [
    ['a link destroys the shard', '!isInlineShard(this.#deps.bodies.locate(key, bodyId)) &&', ''],
  ]),
  ...createMutants('src/storage/index/staged-bodies.ts', STORE, [
    ['an excess shard is dropped', 'isExcess && at === BODY_IN_FILE', 'isExcess'],
  ]),
  ...createMutants('src/storage/index/store-state.ts', STORE, [
    [
      'C3 a replaced shard is not pinned',
      'hasBody(previous) && previous.bodyId',
      'hasFile(previous) && previous.bodyId',
    ],
    ['a salvaged shard expires', 'key === NO_KEY', 'false'],
  ]),
  ...createMutants('src/storage/maintenance/log-compaction.ts', STORE, [
    ['compaction drops the position of a link', 'this.#logShardPosition(entry, segment) &&', ''],
  ]),
  ...createMutants('src/kv/offline/salvage.ts', STORE, [
    ['salvage drops a retained shard', 'isInlineShard(location) &&', 'false &&'],
  ]),
];
