/** Mutants for the two algorithms of a body's digest and for sealing. */
import { createMutants, type Mutant } from './mutant.ts';

const SIMULATION = ['test/simulation/cluster/replication/body-digests.slow.test.ts'];
const SEAL_TESTS = ['body-sealer', 'md5-lanes', 'sealed-source'].map((name) => `test/unit/common/seal/${name}.test.ts`);
const UPLOAD_TESTS = ['test/unit/model/transaction/body-pipeline.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/bodies/write/pending-body.ts', SIMULATION, [
    ['a recode changes the algorithm', 'getDigestAlgorithm(body.digest)', "'SHA256'"],
  ]),
  ...createMutants('src/kv/bodies/repair/download.ts', SIMULATION, [
    ['a download is verified with SHA-256', 'getDigestAlgorithm(body.digest)', "'SHA256'"],
  ]),
  ...createMutants('src/storage/bodies/body-format.ts', SIMULATION, [
    ['a footer loses the algorithm', '(version & BLAKE3_FLAG) === 0', 'true'],
  ]),
  ...createMutants(
    'src/cli/commands/objects/download.ts',
    ['test/unit/cli/commands/objects/transfers.test.ts'],
    [['a download ignores a BLAKE3', '(sha-256|blake3)', '(sha-256)']],
  ),
  ...createMutants('src/common/seal/body-sealer.ts', SEAL_TESTS, [
    ['a body may end before its final chunk', 'this.#decoder?.end();', ''],
    ['a short body is accepted', 'this.#plan.size, true);', 'this.#plan.size, false);'],
    ['a stream reuses its nonce', 'this.#encryptedChunkCount++', 'this.#encryptedChunkCount'],
    ['the last stripe is not padded with zeros', 'cell.fill(0,', 'cell.fill(1,'],
    ['an aborted upload keeps its MD5 lane', 'this.#md5?.abort();', ''],
  ]),
  ...createMutants('src/common/seal/md5-lanes.ts', SEAL_TESTS, [
    ['a chunk is reused before it is hashed', 'retainChunk(bytes)', 'bytes.subarray()'],
    ['copied bytes overtake queued chunks', 'this.#lanes.drain(this);', ''],
    ['stalled uploads take the whole pool', ' || this.#chunkCount > MAX_TOTAL_CHUNKS', ''],
    ['a faulty kernel is used', 'loaded?.isCorrect() === true ? loaded : null', 'loaded'],
  ]),
  ...createMutants('src/model/transaction/body-pipeline.ts', UPLOAD_TESTS, [
    ['an aborted upload keeps its sealer', 'sealed.close();', ''],
  ]),
];
