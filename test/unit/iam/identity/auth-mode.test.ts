import { beforeEach, describe, expect, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import {
  AUTH_REQUIRED_NAME,
  BUCKET_PREFIX,
  KEY_PREFIX,
  REVOKED_TOKEN_PREFIX,
  toKeyRevocation,
} from '../../../../src/documents/reserved-names.ts';
import { AccessKeyStore } from '../../../../src/iam/identity/access-key-store.ts';
import { AuthModeTracker, decideAuthMode, type AuthMode } from '../../../../src/iam/identity/auth-mode.ts';
import { AuthRequirement } from '../../../../src/iam/identity/auth-requirement.ts';
import type { Credential, Freshness } from '../../../../src/iam/identity/identities.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { ManualClock } from '../../../support/replica-cluster.ts';

const KEYLESS = { hasRootKey: false, isAnonymous: false, isExposed: false };
const ROOT_KEY = { id: 'root', secret: 'secret-of-the-root' };
const CLUSTER_ID = 'bootstrap-node';

let registers: MemoryObjects;
let clock: ManualClock;

beforeEach(() => {
  registers = new MemoryObjects();
  clock = new ManualClock();
});

/** Without `markNewNode`, a node with an empty `localReplica` is a member that has been upgraded from 0.3.0. */
function createNode(nodeId: string, localReplica = new MemoryReplica(registers), rootKey: Credential | null = null) {
  const deps = { documents: new Documents(registers), localReplica, clock, log: new RecordingLog() };
  const requirement = new AuthRequirement({ ...deps, random: new NodeRandom(), rootKey });
  const member = { nodeId, clusterId: CLUSTER_ID, isSingleNode: false };
  const access = { ...KEYLESS, hasRootKey: rootKey !== null };
  const tracker = new AuthModeTracker({ ...deps, access, requirement, node: () => member });
  const resolve = (freshness: Freshness = 'current'): Promise<AuthMode> =>
    clock.runUntilSettled(Promise.resolve(tracker.resolve(freshness)));
  return { ...deps, requirement, member, tracker, resolve };
}

async function joinNode(): Promise<ReturnType<typeof createNode>> {
  const node = createNode('joined');
  await node.tracker.markNewNode();
  return node;
}

function loseQuorum(): void {
  registers.beforeOperation = () => Promise.reject(new DhtError('DHT_ERR_NOT_READY', 'no quorum'));
}

test.each([
  { node: {}, modes: ['required', 'open', 'unknown'] },
  { node: { isExposed: true }, modes: ['required', 'unknown', 'unknown'] },
  { node: { isExposed: true, isAnonymous: true }, modes: ['open', 'open', 'open'] },
  { node: { hasRootKey: true }, modes: ['required', 'required', 'required'] },
  { node: { hasRootKey: true, isAnonymous: true }, modes: ['required', 'required', 'required'] },
])('a node with $node serves a closed, an open and an unknown cluster as $modes', ({ node, modes }) => {
  const clusterModes = ['required', 'open', 'unknown'] as const;
  expect(clusterModes.map((mode) => decideAuthMode({ ...KEYLESS, ...node }, mode))).toEqual(modes);
});

describe('a cluster without a stored mode', () => {
  test.each([CLUSTER_ID, 'upgraded'])('is opened by the node %s, and never by a node that has joined', async (id) => {
    const joined = await joinNode();
    expect(await joined.resolve()).toBe('unknown');
    expect(await createNode('joined', joined.localReplica).resolve()).toBe('unknown');
    expect(await createNode(id).resolve()).toBe('open');
    expect(await joined.resolve()).toBe('open');
  });

  test('is not opened by a node that has joined with a full disk', async () => {
    registers.isFull = true;
    expect(await (await joinNode()).resolve()).toBe('unknown');
  });

  test.each([`${KEY_PREFIX}anna`, toKeyRevocation('anna'), `${REVOKED_TOKEN_PREFIX}0123`])(
    'requires authentication if release 0.3.0 has stored %j',
    async (name) => {
      const node = createNode(CLUSTER_ID);
      await node.documents.write(name, {}, { kind: 'none' });
      expect(await node.resolve()).toBe('required');
      expect(await node.documents.read(AUTH_REQUIRED_NAME)).not.toBeNull();
    },
  );

  test.each([
    { tokenState: '{"loaded":["0123"],"revoked":[]}', mode: 'required' },
    { tokenState: '{"loaded":[],"revoked":["0123"]}', mode: 'required' },
    { tokenState: '{"loaded":[],"revoked":[]}', mode: 'open' },
  ])('becomes $mode on all nodes if one has saved the gateway tokens $tokenState', async ({ tokenState, mode }) => {
    const node = createNode(CLUSTER_ID);
    node.localReplica.files.set('token-state', tokenState);
    expect([await node.resolve(), await (await joinNode()).resolve()]).toEqual([mode, mode]);
  });

  test.each([
    { owner: 'first', mode: 'required' },
    { owner: 'anonymous', mode: 'open' },
    { owner: 'root', mode: 'open' },
    { owner: 'ab'.repeat(32), mode: 'open' },
    { owner: undefined, mode: 'open' },
  ])('becomes $mode on a node without saved tokens if a bucket belongs to $owner', async ({ owner, mode }) => {
    const node = createNode('upgraded');
    await node.documents.write(`${BUCKET_PREFIX}photos`, { owner }, { kind: 'none' });
    expect(await node.resolve()).toBe(mode);
  });

  test.each([
    { file: 'token-state', code: 'DHT_ERR_DATA_DAMAGED', mode: 'required' },
    { file: 'token-state', code: 'DHT_ERR_DISK_FAILED', mode: 'unknown' },
    { file: 'auth-state', code: 'DHT_ERR_DATA_DAMAGED', mode: 'required' },
    { file: 'auth-state', code: 'DHT_ERR_DISK_FAILED', mode: 'unknown' },
    { file: 'auth-mode', code: 'DHT_ERR_DATA_DAMAGED', mode: 'unknown' },
  ] as const)('is $mode if reading $file fails with $code', async ({ file, code, mode }) => {
    const node = createNode('upgraded');
    node.localReplica.readState = (name) =>
      name === file ? Promise.reject(new DhtError(code, 'unreadable')) : Promise.resolve(null);
    expect(await node.resolve()).toBe(mode);
  });
});

describe('an open cluster', () => {
  let node: ReturnType<typeof createNode>;

  beforeEach(async () => {
    node = createNode(CLUSTER_ID);
    expect(await node.resolve()).toBe('open');
  });

  test('closes within five seconds of the first use of a root key', async () => {
    await createNode('keyed', undefined, ROOT_KEY).requirement.isRevoked(ROOT_KEY, 'current');
    clock.nowMs += 5_000;
    expect(await node.resolve()).toBe('required');
  });

  test('closes permanently with its first access key', async () => {
    const keys = new AccessKeyStore(node);
    await keys.insert({ id: 'anna', user: 'anna', secret: '', createdMs: 0, expiresMs: null, lastUsedMs: null });
    await node.documents.remove(`${KEY_PREFIX}anna`, { kind: 'none' });
    clock.nowMs += 5_000;
    expect(await node.resolve()).toBe('required');
  });

  test('stays open without a quorum only for recovery, and only until a restart', async () => {
    loseQuorum();
    clock.nowMs += 5_000;
    expect([await node.resolve(), await node.resolve('last-known')]).toEqual(['unknown', 'open']);
    expect(await createNode(CLUSTER_ID, node.localReplica).resolve('last-known')).toBe('unknown');
  });

  test('is opened again by a member if a recovery has lost the record', async () => {
    const { resolve, localReplica } = await joinNode();
    await resolve();
    registers.entries.clear();
    expect(await createNode('joined', localReplica).resolve()).toBe('open');
  });
});

test('a single node stays empty, and forgets its mode when it moves to another cluster', async () => {
  const node = createNode(CLUSTER_ID);
  node.member.isSingleNode = true;
  expect([await node.resolve(), registers.entries.size]).toEqual(['open', 0]);
  Object.assign(node.member, { clusterId: 'another', isSingleNode: false });
  expect(await node.resolve('last-known')).toBe('unknown');
});

test('a node that has seen the requirement keeps it without a quorum, and stores it again if it is lost', async () => {
  await createNode(CLUSTER_ID, undefined, ROOT_KEY).requirement.enable(null);
  const { resolve, localReplica } = await joinNode();
  expect(await resolve()).toBe('required');
  registers.entries.clear();
  await createNode('joined', localReplica).tracker.refresh();
  expect(await createNode('upgraded').resolve()).toBe('required');
  loseQuorum();
  expect(await createNode('joined', localReplica).resolve()).toBe('required');
});

test('recovery does not wait for a read that hangs', async () => {
  registers.beforeOperation = () => new Promise(() => undefined);
  expect(await createNode(CLUSTER_ID).resolve('last-known')).toBe('unknown');
});
