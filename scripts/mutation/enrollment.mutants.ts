/** Mutants of the checks that keep `dht server` from forming a second cluster or admitting the wrong host. */
import { createMutants, type Mutant } from './mutant.ts';

const ENROLLMENT = 'src/host/enrollment';
const TESTS = ['test/unit/host/enrollment/enrollment.test.ts'];
const RENAME_TESTS = ['test/unit/host/drives/host-rename.test.ts'];
const SIMULATIONS = ['test/simulation/servers/servers.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(`${ENROLLMENT}/enrollment-rules.ts`, TESTS, [
    ['a majority of new hosts suffices', 'obstacles.length === 0', 'obstacles.length < contacts.length / 2'],
    ['every host generates a secret', 'local.isFirst && ', ''],
    ['a second secret is generated', ' && isSecretAbsent', ''],
    ['a member counts as new', "if (state === 'used')", 'if (false)'],
    ['one host responds for two', 'name !== contact.name', 'false'],
    ["another cluster's secret is adopted", ' && contact.reply.name === contact.name', ''],
    ['an old round skips the revocation check', ' && absenceAgeMs < ABSENCE_VALID_MS', ''],
    ['a member skips the revocation check', '!hasSeenCluster && ', ''],
    ['a revoked password admits a host', "verdict === 'current'", "verdict !== 'unknown'"],
    ['an unconfirmed password admits a host', "verdict === 'current'", "verdict !== 'revoked'"],
  ]),
  ...createMutants(`${ENROLLMENT}/enrollment-rules.ts`, RENAME_TESTS, [
    ["another cluster's drives are renamed", 'foreign.length > 0', 'false'],
    ['a host that is not renamed confirms a swap', 'reply.renameId === undefined || ', ''],
    ['a copy confirms a swap', ' || reply.renameId === previousId', ''],
  ]),
  ...createMutants('src/host/drives/host-rename.ts', RENAME_TESTS, [
    ['misplaced drives outvote those of the host', 'node.host !== host || nodes.includes(node)', 'true'],
    ['the drives of two hosts are renamed', 'misplaced === undefined', 'true'],
    ['a part of a cluster takes any name', 'members.length <= joinedCount', 'true'],
    ['a swap needs no enrollment', '(!canAsk)', '(false)'],
  ]),
  ...createMutants(`${ENROLLMENT}/enrollment.ts`, SIMULATIONS, [
    ['the empty hosts of a growing server form a cluster', 'if (!mayGenerate)', 'if (!local.isFirst)'],
    ['a rename does not wait', "this.#renameVerdict?.kind !== 'proceed'", 'false'],
  ]),
  ...createMutants(`${ENROLLMENT}/enrollment.ts`, TESTS, [
    ['the cluster is never asked', 'isForming(drives.hasSeenCluster, absenceAgeMs)', 'true'],
  ]),
  ...createMutants(`${ENROLLMENT}/password-keys.ts`, TESTS, [
    ['online guessing is unlimited', ' && key.attempts++ < MAX_FAILED_HANDSHAKES', ''],
    ['an address is never throttled', 'this.#failures.getDelayMs(client, FAILURE_RATE) > 0', 'false'],
    ['one client fills the queue', 'queuedForClient >= MAX_QUEUED_PER_CLIENT', 'false'],
  ]),
  ...createMutants(
    'src/host/drives/drive-plan.ts',
    ['test/unit/host/drives/drives.test.ts'],
    [['a host with no drive mounted rebuilds on the root file system', 'expectsDataDrive || ', '']],
  ),
  ...createMutants('src/host/refusal.ts', TESTS, [
    ['a host with another KMS key joins', 'own.fingerprint === actual.fingerprint', 'own.name === actual.name'],
  ]),
  ...createMutants('src/host/drives/supervisor-link.ts', TESTS, [
    ['a stale revocation list admits a host', 'await authRequirement.refresh();', ''],
    ['a key that was never stored admits a host', 'node?.state.isProvisioned !== true', 'node === null'],
  ]),
];
