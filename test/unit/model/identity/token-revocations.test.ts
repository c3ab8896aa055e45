import { beforeEach, expect, jest, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/error-catalog.ts';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { TokenRevocations } from '../../../../src/model/identity/token-revocations.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { ManualClock } from '../../../support/replica-cluster.ts';

let registers: MemoryObjects;
let clock: ManualClock;

beforeEach(() => {
  registers = new MemoryObjects();
  clock = new ManualClock();
});

/** Each letter of `file` is a token. Pass the `localReplica` of an earlier node to restart that node. */
function createNode(file: string, localReplica = new MemoryReplica(registers)) {
  const parse = (text: string) => Array.from(text, (letter) => ({ name: 'web', digest: Buffer.from(letter) }));
  let tokens = parse(file);
  const deps = { documents: new Documents(registers), clock, log: new RecordingLog(), localReplica };
  const revocations = new TokenRevocations({ ...deps, tokens: () => tokens });
  const listValid = async (freshness?: 'last-known'): Promise<string> =>
    (await revocations.listValid(freshness)).map(({ digest }) => String(digest)).join('');
  const edit = (text: string): Promise<void> => ((tokens = parse(text)), revocations.synchronize());
  return { ...deps, revocations, listValid, edit };
}

async function startNode(...args: Parameters<typeof createNode>): Promise<ReturnType<typeof createNode>> {
  const node = createNode(...args);
  await node.revocations.synchronize();
  return node;
}

function loseQuorum(): void {
  registers.beforeOperation = () => Promise.reject(new Error('no quorum'));
}

test('running, restarted and new nodes reject a token that one node has removed', async () => {
  const [editor, running, stopped] = [await startNode('ab'), await startNode('ab'), await startNode('ab')];
  await editor.edit('b');
  for (let i = 0; i < 2; i++) await running.revocations.synchronize();
  for (const node of [running, createNode('ab', stopped.localReplica), createNode('ab')])
    expect(await node.listValid()).toBe('b');
  expect(running.log.lines.filter(({ level }) => level === 'error')).toHaveLength(1);
});

test('a token that is removed while the node is stopped is revoked, even on a full disk', async () => {
  const { localReplica } = await startNode('a');
  registers.isFull = true;
  await startNode('b', localReplica);
  expect(await createNode('ab').listValid()).toBe('b');
});

test('an outdated file revokes nothing until it is corrected', async () => {
  const node = await startNode('a');
  await node.edit('bc');
  const restarted = await startNode('a', node.localReplica);
  expect([await restarted.listValid(), await createNode('abc').listValid()]).toEqual(['', 'bc']);
  await restarted.edit('c');
  expect(await createNode('abc').listValid()).toBe('c');
});

test('a node revokes nothing that it never had, or if it has no tokens', async () => {
  const { localReplica } = await startNode('a');
  await startNode('b');
  await startNode('', localReplica);
  expect(await createNode('ab').listValid()).toBe('ab');
});

test('without a quorum, a token is valid only for recovery, and only unless this node has revoked it', async () => {
  const node = await startNode('ab');
  loseQuorum();
  await node.edit('b');
  const restarted = createNode('ab', node.localReplica);
  expect([await node.listValid(), await restarted.listValid('last-known')]).toEqual(['b', 'b']);
  await expect(restarted.listValid()).rejects.toThrow('no quorum');
  registers.beforeOperation = () => new Promise(() => undefined);
  expect(await clock.runUntilSettled(restarted.listValid('last-known'))).toBe('b');
});

test('a revocation survives a recovery that loses it', async () => {
  const node = await startNode('a');
  await node.edit('b');
  registers.entries.clear();
  await startNode('b', node.localReplica);
  expect(await createNode('ab').listValid()).toBe('b');
});

test('if the saved revocations are corrupt, no token is valid until a quorum has replaced them', async () => {
  const { localReplica, edit } = await startNode('ab');
  await edit('b');
  localReplica.files.set('token-state', 'corrupt');
  const read = jest.spyOn(localReplica, 'readState');
  read.mockRejectedValue(new DhtError('DHT_ERR_DATA_DAMAGED', 'checksum mismatch'));
  loseQuorum();
  const restarted = await startNode('ab', localReplica);
  expect([await restarted.listValid('last-known'), localReplica.files.get('token-state')]).toEqual(['', 'corrupt']);
  expect(restarted.log.lines).toHaveLength(1);
  registers.beforeOperation = () => Promise.resolve();
  await restarted.revocations.synchronize();
  read.mockRestore();
  loseQuorum();
  expect(await createNode('ab', localReplica).listValid('last-known')).toBe('b');
});

test('a transient read error does not make a node forget the tokens that it had', async () => {
  const { localReplica } = await startNode('a');
  jest.spyOn(localReplica, 'readState').mockRejectedValueOnce(new DhtError('DHT_ERR_DISK_FAILED', 'EMFILE'));
  await (await startNode('b', localReplica)).revocations.synchronize();
  expect(await createNode('ab').listValid()).toBe('b');
});
