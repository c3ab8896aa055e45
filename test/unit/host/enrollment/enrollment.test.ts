import { hash } from 'node:crypto';
import { afterEach, describe, expect, test } from '@jest/globals';
import { AuditLog } from '../../../../src/api/http/telemetry/audit-log.ts';
import { checkRootKey } from '../../../../src/host/drives/supervisor-link.ts';
import {
  ABSENCE_VALID_MS,
  assessRound,
  releaseIfConfirmed,
  findAdmission,
  isForming,
  type Contact,
  type EnrollmentReply,
  type EnrollmentGrant,
  type LocalHost,
} from '../../../../src/host/enrollment/enrollment-rules.ts';
import { Enrollment } from '../../../../src/host/enrollment/enrollment.ts';
import { FailureLog } from '../../../../src/host/enrollment/failure-log.ts';
import { FAILURE_RATE, MAX_FAILED_HANDSHAKES, PasswordKeys } from '../../../../src/host/enrollment/password-keys.ts';
import { checkKmsKey, checkParity, getParity } from '../../../../src/host/refusal.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import type { DeriveArgon2Key } from '../../../../src/common/ports/argon2.ts';
import type { Log, LogFields } from '../../../../src/common/ports/log.ts';
import type { TransportKeys } from '../../../../src/platform/runtime/secrets/cluster-secret.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeNetwork } from '../../../../src/platform/runtime/network/node-network.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { reservePortRange, waitUntil } from '../../../support/real-cluster.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestClock } from '../../storage/test-disk.ts';

const ROOT_KEY = { id: 'admin', secret: 'password' };
const SECRET = `${hash('sha256', 'cluster secret')}\n`;
const deriveCheaply: DeriveArgon2Key = ({ password, salt }) =>
  Promise.resolve(hash('sha256', password + salt.toString('hex'), 'buffer'));

function recordWarnings(): { readonly log: Log; readonly warnings: LogFields[] } {
  const warnings: LogFields[] = [];
  return { log: { ...silentLog, warn: (message, fields) => void warnings.push({ message, ...fields }) }, warnings };
}

describe('a round', () => {
  const FIRST: LocalHost = { state: 'blank', digest: 'same', isFirst: true };
  const reply = (fields: Partial<EnrollmentReply> = {}): Contact => ({
    name: 'b',
    reply: { name: 'b', state: 'blank', digest: 'same', ...fields },
  });

  test.each<[string, Partial<LocalHost>, Contact, boolean, boolean]>([
    ['all hosts are new', {}, reply(), true, true],
    ['another host is first', { isFirst: false }, reply(), true, false],
    ['the first host was wiped during the formation', {}, reply({ state: 'empty' }), true, false],
    ['the first host has restarted during the formation', { state: 'empty' }, reply(), true, false],
    ['the first host was wiped later', {}, reply({ state: 'used' }), false, false],
    ['the first host has only lost its secret', { state: 'used' }, reply(), false, false],
    ['a host is unreachable', {}, { name: 'b', failure: 'timeout' }, false, false],
    ['a stale address leads to another host', {}, reply({ name: 'c' }), false, false],
    ['a host has other arguments', {}, reply({ digest: 'other' }), false, false],
  ])('generates a secret only if none can exist: %s', (_title, local, contact, isClusterAbsent, mayGenerate) => {
    const outcome = assessRound({ ...FIRST, ...local }, [reply(), reply(), contact]);
    expect(outcome).toMatchObject({ isClusterAbsent, mayGenerate });
  });

  test('adopts the secret of a host that does not list this one yet', () => {
    const member = reply({ state: 'used', digest: 'before the new pool', secret: SECRET });
    expect(findAdmission(member)?.secret).toBe(SECRET);
  });

  test('ignores the secret of a host that has inherited a listed address', () => {
    expect(findAdmission(reply({ name: 'b.staging', state: 'used', secret: SECRET }))).toBeNull();
  });

  test('that found no cluster counts only briefly, and only until a node has one', () => {
    expect([isForming(false, 0), isForming(false, ABSENCE_VALID_MS), isForming(true, 0)]).toEqual([true, false, false]);
  });
});

test.each([
  ['current', true, true, false],
  ['revoked', true, true, true],
  ['unknown', true, false, false],
  ['unknown', false, true, false],
])('the root key is %s if provisioned: %s, quorum: %s, revoked: %s', async (verdict, isProvisioned, hasQuorum, was) => {
  const authRequirement = {
    isRootKeyRevoked: false,
    refresh(): Promise<void> {
      this.isRootKeyRevoked = was;
      return hasQuorum ? Promise.resolve() : Promise.reject(new Error('no quorum'));
    },
  };
  const services = { authRequirement, externalKey: { findRecord: () => Promise.resolve(null) } };
  expect(await checkRootKey({ state: { isProvisioned }, services })).toEqual({ verdict });
});

test.each([
  ['other', true, true],
  ['same', true, false],
  ['other', false, false],
  [null, true, false],
])("a host with the KMS key %s, if the cluster's is enabled: %s, is refused: %s", async (own, isEnabled, isRefused) => {
  const record = { name: 'blue', fingerprint: 'same', isEnabled, createdMs: 0 };
  const services = {
    authRequirement: { isRootKeyRevoked: false, refresh: () => Promise.resolve() },
    externalKey: { findRecord: () => Promise.resolve(record) },
  };
  const { kmsKey = null } = await checkRootKey({ state: { isProvisioned: true }, services });
  expect(checkKmsKey(own === null ? null : { name: 'blue', fingerprint: own }, kmsKey) !== null).toBe(isRefused);
});

test('a cluster with less parity than configured is refused', () => {
  const cluster = { replicas: 6, coding: { parityShards: 2 } };
  const isRefused = (shards: number): boolean =>
    checkParity({ variable: 'MINIO_STORAGE_CLASS_STANDARD', shards }, getParity(cluster), silentLog) !== null;
  expect([1, 2, 3].map(isRefused)).toEqual([false, false, true]);
});

describe('the keys for unauthenticated clients', () => {
  const toSalt = (i: number): string => i.toString(16).padStart(32, '0');
  const setUp = () => {
    const clock = createTestClock();
    const derived: string[] = [];
    const deriveArgon2Key: DeriveArgon2Key = (parameters) => {
      derived.push(parameters.salt.toString('hex'));
      return deriveCheaply(parameters);
    };
    const keys = new PasswordKeys(
      { scope: new TaskScope(clock, silentLog), log: silentLog, deriveArgon2Key },
      ROOT_KEY,
    );
    const advance = async (seconds: number): Promise<void> => {
      for (let i = 0; i < seconds; i++) {
        await new Promise(setImmediate);
        clock.advance(1000);
      }
    };
    return { keys, derived, advance };
  };

  test('are derived one at a time, and a flood does not crowd out another client', async () => {
    const { keys, derived, advance } = setUp();
    for (let i = 1; i <= 1000; i++) keys.find(toSalt(i), '10.0.0.66');
    keys.find(toSalt(0), '10.0.0.1');
    expect(derived).toHaveLength(1);
    await advance(20);
    expect(derived).toEqual([1, 2, 3, 4, 0].map(toSalt));
  });

  test('allow only a few guesses each, unless a handshake succeeds', async () => {
    const { keys, advance } = setUp();
    const salt = toSalt(1);
    const countGuesses = (tries: number): number =>
      Array.from({ length: tries }, () => keys.find(salt, '10.0.0.1')).filter((key) => key !== null).length;
    expect(countGuesses(1)).toBe(0);
    await advance(2);
    expect(countGuesses(2)).toBe(2);
    keys.confirm(salt);
    expect(countGuesses(100)).toBe(MAX_FAILED_HANDSHAKES);
  });

  describe('after too many failures from an address', () => {
    const [ATTACKER, SALT] = ['10.0.0.66', toSalt(1)];
    const exhaust = async (): Promise<ReturnType<typeof setUp>> => {
      const { keys, derived, advance } = setUp();
      keys.find(SALT, ATTACKER);
      await advance(2);
      for (let i = 0; i < FAILURE_RATE.burst; i++) keys.recordFailure(ATTACKER);
      return { keys, derived, advance };
    };

    test('are withheld from it for a while', async () => {
      const { keys, advance } = await exhaust();
      expect(keys.find(SALT, ATTACKER)).toBeNull();
      await advance(FAILURE_RATE.intervalMs / 1000);
      expect(keys.find(SALT, ATTACKER)).not.toBeNull();
    });

    test('are available to another address', async () => {
      expect((await exhaust()).keys.find(SALT, '10.0.0.1')).not.toBeNull();
    });

    test('are available to a host at that address that has proven the credentials', async () => {
      const { keys } = await exhaust();
      keys.confirm(SALT);
      expect(keys.find(SALT, ATTACKER)).not.toBeNull();
    });
  });
});

describe('the log of failed enrollments', () => {
  test('has one line per address and minute, which counts the omitted failures', () => {
    const [clock, { log, warnings }] = [createTestClock(), recordWarnings()];
    const failures = new FailureLog(clock, log);
    for (let i = 0; i < 100; i++) failures.record('10.0.0.66', 'differ');
    clock.advance(60_000);
    failures.record('10.0.0.66', 'differ');
    expect(warnings).toMatchObject([{ remote: '10.0.0.66', omitted: 0 }, { omitted: 99 }]);
  });

  test('is bounded for any number of addresses', () => {
    const { log, warnings } = recordWarnings();
    const failures = new FailureLog(createTestClock(), log);
    for (let i = 0; i < 250; i++) failures.record(`10.0.0.${i}`, 'differ');
    expect(warnings).toHaveLength(20);
  });
});

describe('over TLS', () => {
  const scopes: TaskScope[] = [];
  const { log, warnings } = recordWarnings();
  const auditLines: string[] = [];
  afterEach(() => {
    for (const scope of scopes.splice(0)) scope.stop();
    warnings.length = auditLines.length = 0;
  });

  /** @param grant - Makes the host a member, whose cluster gives this verdict. */
  function startHost(firstPort: number, index: number, grant?: () => EnrollmentGrant): Promise<string | null> {
    const hosts = [0, 1].map((i) => ({ name: `host${i}`, enrollment: { host: '127.0.0.1', port: firstPort + i } }));
    const scope = new TaskScope(new NodeClock(), silentLog);
    scopes.push(scope);
    const isMember = grant !== undefined;
    const requestGrant = (): Promise<EnrollmentGrant> => Promise.resolve(grant?.() ?? {});
    const deps = {
      ...{ scope, log, random: new NodeRandom(), deriveArgon2Key: deriveCheaply },
      audit: new AuditLog({ write: (line) => auditLines.push(line), wallNow: () => scope.clock.wallNow() }),
      createNetwork: (keys: TransportKeys) => new NodeNetwork({ secret: null, keys }),
      drives: { hasSeenCluster: isMember, areNodesEmpty: !isMember, requestGrant },
    };
    const self = hosts[index] as (typeof hosts)[number];
    const options = { hosts, self, configuration: '', rootKey: ROOT_KEY, listenHost: '127.0.0.1' };
    const found = { storedSecret: isMember ? SECRET : null, isUnused: !isMember };
    return new Enrollment(deps, { ...options, ...found }).start().then((admission) => admission?.secret ?? null);
  }

  test('new hosts agree on a random secret', async () => {
    const port = await reservePortRange(2);
    const [second, first] = await Promise.all([startHost(port, 1), startHost(port, 0)]);
    expect([first, second]).toEqual([expect.stringMatching(/^[\da-f]{64}\n$/), first]);
  });

  test('a wiped first host waits until the cluster confirms the root key', async () => {
    const port = await reservePortRange(2);
    const verdicts: EnrollmentGrant[] = [{}, { isRevoked: true }, { secret: SECRET }];
    await startHost(port, 1, () => verdicts.shift() ?? {});
    expect([await startHost(port, 0), verdicts]).toEqual([SECRET, []]);
    expect(warnings).toContainEqual(expect.objectContaining({ message: expect.stringContaining('were revoked') }));
    expect(auditLines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
      { operation: 'GrantClusterSecret', member: 'host0', remote: '127.0.0.1', user: 'root' },
    ]);
  });

  test('the first wrong password is logged, and a missing key is not', async () => {
    const port = await reservePortRange(2);
    await startHost(port, 1, () => ({}));
    const outgoing = { identity: '0'.repeat(32), psk: Buffer.alloc(32) };
    const network = new NodeNetwork({ secret: null, keys: { outgoing, findIncoming: () => null } });
    const guess = () => expect(network.dial({ host: '127.0.0.1', port: port + 1 }, 30_000)).rejects.toThrow();
    await guess();
    expect(warnings).toEqual([]);
    await guess();
    await waitUntil(() => Promise.resolve(warnings.length > 0), 30_000, 'a warning');
    expect(warnings).toMatchObject([{ message: expect.stringContaining('differ'), remote: '127.0.0.1' }]);
  });
});

test('a member hands out the secret only for a root key that the cluster confirms', () => {
  const offer = { secret: 'secret', seed: 'a:7000' };
  expect(releaseIfConfirmed('current', offer)).toEqual(offer);
  expect(releaseIfConfirmed('revoked', offer)).toEqual({ isRevoked: true });
  expect(releaseIfConfirmed('unknown', offer)).toEqual({ isRevoked: false });
});
