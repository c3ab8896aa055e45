/** Mutants for the rebuild of corrupt body files, and for the hard links that repair preserves. */
import { createMutants, type Mutant } from './mutant.ts';

const SIMULATION = ['test/simulation/swarm/damage.slow.test.ts'];
const BATCHES = ['test/simulation/budgets/rebuild.slow.test.ts'];
const LINKS = ['test/simulation/cluster/replication/linked-copies.test.ts'];
const STORE = ['test/unit/storage/bodies/body-links.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/bodies/local-bodies.ts', SIMULATION, [
    [
      'a corrupt file serves nothing',
      "if (this.marks.get(key, bodyId)?.kind === 'mismatch')",
      'if (this.marks.get(key, bodyId))',
    ],
  ]),
  ...createMutants('src/storage/bodies/local-bodies.ts', STORE, [
    ['a file with a wrong digest is served', "if (this.marks.get(key, bodyId)?.kind === 'mismatch')", 'if (false)'],
    [
      'links keep the corrupt file',
      'await this.links.replaceLinks(corruptFileId, { key, bodyId }, content);',
      'void content;',
    ],
  ]),
  ...createMutants('src/storage/bodies/damage-marks.ts', STORE, [
    ['a restart forgets the corruption', 'of marks) this.#marks.set(bodyId, mark);', 'of marks) void [bodyId, mark];'],
  ]),
  ...createMutants('src/storage/bodies/body-inventory.ts', STORE, [
    ['a full disk removes the files of a rebuilt log', 'files.keepUnderPressure(bodyId);', 'void 0;'],
  ]),
  ...createMutants('src/storage/bodies/body-links.ts', STORE, [
    ['an intact file with a stale mark is replaced', 'if (isOwnFileIntact &&', 'if (false &&'],
    [
      'a corrupt file is linked',
      "isVerified || (await new BodyVerifier(file, { bodyId, chunkBytes }, source).check()) === 'intact'",
      'true',
    ],
    ['a file with other data is linked', '!hasContent(source, content)', 'false'],
  ]),
  ...createMutants('src/storage/bodies/stored-files.ts', STORE, [
    ['a link with other data is read', 'metadata?.digest === links.digest', 'true'],
  ]),
  ...createMutants('src/storage/bodies/body-files.ts', STORE, [
    ['a link is logged before it is durable', 'await this.syncDirectory(getRepairDirectory(directory));', ''],
  ]),
  ...createMutants(
    'src/storage/bodies/body-files.ts',
    ['test/unit/storage/bodies/body-files.test.ts'],
    [['a file that was put back is collected', 'key !== null && !state.bodies.isReplaced(key, bodyId)', 'false']],
  ),
  ...createMutants('src/kv/bodies/repair/shard-commits.ts', BATCHES, [
    ['a batch is logged before it is synced', 'const sync = shard.sync();', 'const sync = Promise.resolve();'],
    ['a failed sync is logged', 'await settled[index]?.sync;', 'void [settled, index];'],
    ['a stuck download holds up its batch', "batch.delay = 'elapsed';", ''],
  ]),
  ...createMutants(
    'src/kv/bodies/repair/shard-commits.ts',
    ['test/unit/kv/bodies/repair/shard-commits.test.ts'],
    [
      ['a batch has no size limit', 'shards.length >= MAX_BATCH_SHARDS', 'false'],
      ['a batch has no byte limit', 'bytes >= MAX_BATCH_BYTES', 'false'],
      ['a full batch admits downloads', 'if (!isFull(batch)) shard', 'shard'],
    ],
  ),
  ...createMutants('src/storage/bodies/body-files.ts', BATCHES, [
    ['a rebuilt shard is staged', "(isUpload || check === 'shard')", 'isUpload'],
  ]),
  ...createMutants('src/kv/repair/range-sync.ts', BATCHES, [
    ['shards are fetched in key order', 'sortByShardFile(records).flatMap', 'records.flatMap'],
    ['only complete ranges count as progress', 'if (!this.#isPartial) this.#task.onPage?.(end);', ''],
  ]),
  ...createMutants(
    'src/common/encoding/shard-decoder.ts',
    ['test/integration/threads/byte-threads.test.ts'],
    [
      ['a decoder ignores the padding', 'return isPaddingZero &&', 'return'],
      ['a decoder ignores the digest', 'digest === UNKNOWN_DIGEST ||', 'true ||'],
    ],
  ),
  ...createMutants('src/kv/bodies/read/copy-source.ts', SIMULATION, [
    ['a fetch needs all of its chunks on one replica', 'if (isMissingSomewhere &&', 'if (false &&'],
  ]),
  ...createMutants('src/kv/bodies/repair/download.ts', LINKS, [
    ['repair expands hard links', '(await store.bodyRepair.linkIdenticalBody(key, body, origin))', 'false'],
    ['copies are downloaded concurrently', 'getLinkPrefix(bodyId) + task.body.digest', 'bodyId'],
  ]),
];
