/** Mutants for the two algorithms of a body's digest. */
import { createMutants, type Mutant } from './mutant.ts';

const SIMULATION = ['test/simulation/cluster/replication/body-digests.slow.test.ts'];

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
];
