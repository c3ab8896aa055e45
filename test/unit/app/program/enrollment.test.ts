import { hash } from 'node:crypto';
import { afterEach, describe, expect, test } from '@jest/globals';
import { checkRootKey } from '../../../../src/app/program/drives/supervisor-link.ts';
import {
  ABSENCE_VALID_MS,
  assessRound,
  releaseIfConfirmed,
  findAdmission,
  isForming,
  type Contact,
  type EnrollmentReply,
  type Grant,
  type LocalHost,
} from '../../../../src/app/program/enrollment/enrollment-rules.ts';
import { Enrollment } from '../../../../src/app/program/enrollment/enrollment.ts';
import { MAX_FAILED_HANDSHAKES, PasswordKeys } from '../../../../src/app/program/enrollment/password-keys.ts';
import { checkKmsKey, checkParity, getParity } from '../../../../src/app/program/refusal.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import type { DeriveArgon2Key } from '../../../../src/common/ports/argon2.ts';
import type { TransportKeys } from '../../../../src/platform/runtime/cluster-secret.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeNetwork } from '../../../../src/platform/runtime/node-network.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { reservePortRange } from '../../../support/real-cluster.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestClock } from '../../storage/test-disk.ts';

const ROOT_KEY = { id: 'admin', secret: 'password' };
const SECRET = `${hash('sha256', 'cluster secret')}\n`;
const deriveCheaply: DeriveArgon2Key = ({ password, salt }) =>
  Promise.resolve(hash('sha256', password + salt.toString('hex'), 'buffer'));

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
});

describe('over TLS', () => {
  const scopes: TaskScope[] = [];
  afterEach(() => scopes.splice(0).forEach((scope) => scope.stop()));

  /** @param grant - Makes the host a member, whose cluster gives this verdict. */
  function startHost(firstPort: number, index: number, grant?: () => Grant): Promise<string | null> {
    const hosts = [0, 1].map((i) => ({ name: `host${i}`, enrollment: { host: '127.0.0.1', port: firstPort + i } }));
    const scope = new TaskScope(new NodeClock(), silentLog);
    scopes.push(scope);
    const isMember = grant !== undefined;
    const requestGrant = (): Promise<Grant> => Promise.resolve(grant?.() ?? {});
    const deps = {
      ...{ scope, log: silentLog, random: new NodeRandom(), deriveArgon2Key: deriveCheaply },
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
    const verdicts: Grant[] = [{}, { isRevoked: true }, { secret: SECRET }];
    await startHost(port, 1, () => verdicts.shift() ?? {});
    expect([await startHost(port, 0), verdicts]).toEqual([SECRET, []]);
  });
});

test('a member hands out the secret only for a root key that the cluster confirms', () => {
  const offer = { secret: 'secret', seed: 'a:7000' };
  expect(releaseIfConfirmed('current', offer)).toEqual(offer);
  expect(releaseIfConfirmed('revoked', offer)).toEqual({ isRevoked: true });
  expect(releaseIfConfirmed('unknown', offer)).toEqual({ isRevoked: false });
});
