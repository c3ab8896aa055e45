import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/app/program/vault.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/platform/runtime/secrets/vault-transit.ts', TESTS, [
    ['Vault creates a mistyped key', ', type: INVALID_KEY_TYPE', ''],
    ['errors of Vault quote secrets', "text.replaceAll(secret, '[redacted]')", 'text'],
    ['each denied request logs in to Vault', 'this.#getAgeMs(this.#lease) >= MIN_LOGIN_INTERVAL_MS', 'true'],
  ]),
  ...createMutants('src/config/vault-settings.ts', TESTS, [
    ['keys reach Vault unencrypted', 'settings.vaultAllowHttp', 'true'],
  ]),
];
