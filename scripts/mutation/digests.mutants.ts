/** Mutants for the two algorithms of a body's digest, and for the streams of the hash threads. */
import { createMutants, type Mutant } from './mutant.ts';

const SIMULATION = ['test/simulation/cluster/replication/body-digests.slow.test.ts'];
const POOL_TESTS = ['test/unit/platform/runtime/digests/digest-worker-pool.test.ts'];
const UPLOAD_TESTS = ['test/integration/s3/s3-hash-threads.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/replication/staged-file.ts', SIMULATION, [
    ['a recode changes the algorithm', 'getDigestAlgorithm(body.digest)', "'SHA256'"],
  ]),
  ...createMutants('src/kv/bodies/download.ts', SIMULATION, [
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
  ...createMutants('src/api/s3/aws-chunked.ts', UPLOAD_TESTS, [
    ['a body completes before its signatures are verified', '(await this.#verifier?.finish()) === false', 'false'],
  ]),
  ...createMutants('src/api/s3/upload-body.ts', UPLOAD_TESTS, [
    ['an aborted upload keeps its verifier', 'this.#verifierStream?.close();', ''],
  ]),
  ...createMutants('src/model/encryption/chunked-gcm.ts', UPLOAD_TESTS, [
    ['an aborted upload keeps its encryptor', 'this.#encryptor.close()', 'void 0'],
  ]),
  ...createMutants('src/platform/runtime/digests/digest-thread.ts', POOL_TESTS, [
    ['a wrong signature is reported only at the end', '!stream.hasMismatch', 'true'],
    ['a split write repeats its signature', 'length === bytes.length ? write.signature : undefined', 'write.signature'],
    ['the ciphertext of a stalled upload is unlimited', '> MAX_ENCRYPTING_BYTES', '> Infinity'],
  ]),
];
