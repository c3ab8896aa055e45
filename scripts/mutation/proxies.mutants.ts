/** Mutants for the checks on clients behind a proxy, and on what they upload. */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/api/http/request/remote-client.ts',
    ['test/unit/api/http/request/remote-client.test.ts'],
    [
      ["an untrusted proxy's address is the client's", ", unknownReason: 'untrusted-peer'", ''],
      ['contradicting headers are ignored', 'claim === address || isTrusted(claim)', 'true'],
      ['an unlisted inner proxy is the client', '!isInternal(address)', 'true'],
    ],
  ),
  ...createMutants(
    'src/api/http/auth/sign-in-throttle.ts',
    ['test/unit/api/http/auth/sign-in-throttle.test.ts'],
    [['a forged address gets new guesses', 'unverifiedPeer === undefined', 'true']],
  ),
  ...createMutants(
    'src/iam/access/policy.ts',
    ['test/unit/iam/access/policy.test.ts'],
    [
      ['an unknown address is an absent key', 'if (this.#isMissingAddress(key)) return isDeny;', ''],
      ['an unknown address is an absent variable', 'this.#missingAddressCount++;', ''],
    ],
  ),
  ...createMutants(
    'src/api/http/bodies/signed-body.ts',
    ['test/integration/network/request-bodies.test.ts'],
    [['only a signed hash is verified', 'declaresAwsChunked(req) ? null', 'true ? null']],
  ),
  ...createMutants(
    'src/kv/bodies/write/upload-sessions.ts',
    ['test/simulation/cluster/environment/slow-clients.slow.test.ts'],
    [['a closing session rejects a resumed upload', 'if (session.isSuspended)', 'if (false)']],
  ),
];
