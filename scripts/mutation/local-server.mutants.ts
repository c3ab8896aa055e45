/** Mutants of the checks that keep a server's root key from any other listener. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/app/program/local-server.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/cli/commands/connection-settings.ts', TESTS, [
    ['the root key goes to any listener', '? { token } : null', '? { token } : { token }'],
    ["dht node gets MinIO's credentials", "file === null ? ['server'] :", "false ? ['server'] :"],
  ]),
  ...createMutants('src/app/program/local-server.ts', TESTS, [
    ['the root key goes to another machine', 'return isLocal &&', 'return'],
    ['later connections are not checked', 'restricted.set(new URL(url).origin, commands)', 'void url'],
  ]),
  ...createMutants('src/platform/runtime/server-registry.ts', TESTS, [
    ["any user's record is trusted", '!this.#options.trustedUids.includes(file.uid)', 'false'],
    ['a stale record is trusted', 'it.uid === uid && it.sockets.includes(id)', 'it.uid === uid'],
    ['a wildcard covers other machines', 'isLoopback(address) ?', 'true ?'],
    ['a listener that has closed is trusted', 'sockets.length > 0 &&', ''],
  ]),
];
