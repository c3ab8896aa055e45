import { beforeEach, describe, expect, test } from '@jest/globals';
import { compareBallots, ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { MAX_INLINE_BODY_BYTES, MAX_RECORD_VALUE_BYTES } from '../../../../src/common/domain/limits.ts';
import type { GetOutcome } from '../../../../src/common/domain/registers/object-operation.ts';
import { PARTITION_KEY_END, ROW_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import type {
  CopyBodyRequest,
  RegisterChange,
  Registers,
  RegisterState,
  RegisterWrite,
  StagedBody,
  StageOutcome,
  UpdateOutcome,
  UpdateRequest,
} from '../../../../src/common/domain/registers/register-update.ts';
import { MAX_OP_HISTORY } from '../../../../src/common/domain/registers/stored-object.ts';
import { NO_OVERLOAD } from '../../../../src/cluster/ring/cluster-view.ts';
import { generateBytes, readAll, TestSource } from '../../../support/large-bodies.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { ballot, opId } from '../../../support/register-replica.ts';
import { createSingleRangeLayout, flushMicrotasks, OPTIONS, ReplicaCluster } from '../../../support/replica-cluster.ts';
import { peek } from '../../../support/peek.ts';

const HEAD = 'n';
const ROW = `${ROW_PREFIX}v${HEAD}${PARTITION_KEY_END}1`;
const SMALL = generateBytes(100);
const LARGE = generateBytes(MAX_INLINE_BODY_BYTES + 1);
const KEEP: RegisterChange = { kind: 'keep' };

let cluster: ReplicaCluster;
let registers: Registers;

beforeEach(() => {
  cluster = new ReplicaCluster(4, (ids) => createSingleRangeLayout(1, ids, ids.slice(0, 3)));
  registers = cluster.node(3).coordinator;
});

const settle = <T>(promise: Promise<T>): Promise<T> => cluster.clock.runUntilSettled(promise);
const getReplicas = () => cluster.nodes.slice(0, 3);

function write(fields: Partial<RegisterWrite> = {}): RegisterWrite {
  return {
    kind: 'write',
    value: 'v',
    contentType: '',
    meta: [],
    body: 'none',
    hasWork: false,
    isHidden: false,
    ...fields,
  };
}

function update(
  change: RegisterChange | UpdateRequest['change'],
  fields: Partial<UpdateRequest> = {},
): Promise<UpdateOutcome> {
  return settle(
    registers.update({
      name: HEAD,
      opId: null,
      change: typeof change === 'function' ? change : () => change,
      ...fields,
    }),
  );
}

async function readState(): Promise<RegisterState | undefined> {
  const states: RegisterState[] = [];
  await update((state) => (states.push(state), KEEP));
  return states.at(-1);
}

async function read(name = HEAD): Promise<Extract<GetOutcome, { kind: 'found' }>> {
  const outcome = await settle(registers.get({ name, wantBody: true }));
  if (outcome.kind !== 'found') throw new Error(outcome.kind);
  return outcome;
}

async function readBytes(name = HEAD): Promise<string> {
  const { record, body, open } = await read(name);
  return (body ?? (await readAll(cluster, open({ offset: 0, length: record.body.size })))).toString('base64');
}

function requireBody(outcome: StageOutcome): StagedBody {
  if (outcome.kind !== 'staged') throw new Error(outcome.detail);
  return outcome.body;
}

async function store(bytes: Buffer): Promise<void> {
  const body = requireBody(await settle(registers.stage(HEAD, bytes)));
  expect(await update(write({ body: 'staged' }), { body })).toMatchObject({ kind: 'written' });
}

async function buildCopy(fields: Partial<CopyBodyRequest> = {}): Promise<CopyBodyRequest> {
  return { sourceName: HEAD, source: (await read()).record, bytes: null, name: ROW, freesSpace: false, ...fields };
}

function countHolders({ name, descriptor }: StagedBody): number {
  return cluster.nodes.filter((node) => peek(node.store).hasBody(objectKey(name, 48), descriptor.bodyId)).length;
}

describe.each(['the coordinator', 'the in-memory fake'])('%s', (implementation) => {
  beforeEach(() => {
    if (implementation !== 'the coordinator') registers = new MemoryObjects();
  });

  test('stores the result of the change function under the ballot that it was given', async () => {
    let version = ZERO_BALLOT;
    const outcome = await update((_, proposed) => ((version = proposed), write({ hasWork: true })));
    expect(outcome).toMatchObject({ kind: 'written', version, isCreated: true, receipt: { size: 0 } });
    expect((await read()).record).toMatchObject({ version, value: 'v', hasWork: true });
    expect(await readBytes()).toBe('');
  });
  test('writes nothing if the change keeps the record', async () => {
    expect(await update(KEEP)).toEqual({ kind: 'kept' });
    expect(await readState()).toEqual({ record: null, watermark: ZERO_BALLOT });
  });
  test('writes a tombstone to an empty register', async () => {
    await update({ kind: 'delete' });
    expect((await readState())?.record?.kind).toBe('tombstone');
  });
  test('chooses a version whose timestamp is above `above`', async () => {
    const above = ballot(2 ** 52, 1, '0');
    await update(write(), { above });
    expect(compareBallots((await read()).record.version, { ...above, hlc: above.hlc + 1 })).toBeGreaterThan(0);
  });
  test('counts a hidden record as absent', async () => {
    await update(write({ isHidden: true }));
    expect(await update(write())).toMatchObject({ isCreated: true });
    expect(await update(write())).toMatchObject({ isCreated: false });
  });
  test('finds an earlier attempt without running the change, even after many idempotent updates', async () => {
    const identity = { opId: opId('1'), fingerprint: 'a'.repeat(8) };
    const first = await update(write(), identity);
    for (let i = 0; i < 2 * MAX_OP_HISTORY; i++) await update(write(), { isIdempotent: true });
    const mustNotRun = (): never => {
      throw new Error('The change ran again.');
    };
    expect(await update(mustNotRun, identity)).toMatchObject({ version: first.kind === 'written' && first.version });
    const other = { ...identity, fingerprint: 'b'.repeat(8) };
    expect(await update(mustNotRun, other)).toMatchObject({ code: 'DHT_ERR_KEY_REUSED' });
  });
  test('rejects an oversized value without proposing it', async () => {
    const outcome = await update(write({ value: 'x'.repeat(MAX_RECORD_VALUE_BYTES + 1) }));
    expect(outcome).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_TOO_LARGE' });
    expect((await readState())?.record).toBeNull();
  });

  describe.each([
    ['an inline', SMALL],
    ['a large', LARGE],
  ])('%s body', (_, bytes) => {
    const expected = bytes.toString('base64');

    test('can be streamed, and offered to a second update', async () => {
      const body = requireBody(await settle(registers.stage(HEAD, new TestSource(bytes, 50_000))));
      await update(KEEP, { body });
      await update(write({ body: 'staged' }), { body });
      expect(await readBytes()).toBe(expected);
    });
    test('is kept by `current`, even if the update offers another one', async () => {
      await store(bytes);
      const body = requireBody(await settle(registers.stage(HEAD, Buffer.from('other'))));
      const outcome = await update(write({ body: 'current' }), { body });
      expect(outcome).toMatchObject({ receipt: { size: bytes.length } });
      expect(await readBytes()).toBe(expected);
    });
    test('outlives the record from which it was copied', async () => {
      await store(bytes);
      const body = requireBody(await settle(registers.copyBody(await buildCopy())));
      await update({ kind: 'delete' });
      await update(write({ body: 'staged' }), { name: ROW, body });
      expect(await readBytes(ROW)).toBe(expected);
    });
    test('cannot be copied if no replica has it', async () => {
      await store(bytes);
      const { source } = await buildCopy();
      const missing = { ...source, body: { ...source.body, bodyId: 'e'.repeat(32) as never } };
      expect(await settle(registers.copyBody(await buildCopy({ source: missing })))).toMatchObject({
        kind: 'not-applied',
      });
    });
  });
});

describe('lost replies', () => {
  const increment = ({ record }: RegisterState): RegisterChange =>
    write({ value: String(Number(record?.kind === 'object' ? record.value : 0) + 1) });

  function loseFirstAcceptReplies(): void {
    cluster.injectFault = (_, __, { kind }) =>
      kind === 'accept' && cluster.countSent(kind) <= 3 ? 'lose-reply' : undefined;
  }

  test('an idempotent update runs its change again', async () => {
    loseFirstAcceptReplies();
    expect(await update(({ record }) => (record ? KEEP : write()), { isIdempotent: true })).toEqual({ kind: 'kept' });
    expect((await read()).record.ops).toEqual([]);
  });
  test('any other update is applied once, although later writes evict it from the record', async () => {
    loseFirstAcceptReplies();
    const outcome = registers.update({ name: HEAD, opId: null, change: increment });
    await flushMicrotasks();
    for (let i = 0; i < MAX_OP_HISTORY + 2; i++)
      await cluster
        .node(0)
        .coordinator.update({ name: HEAD, opId: null, change: increment, above: (await read()).record.version });
    expect(await settle(outcome)).toMatchObject({ kind: 'written', isCreated: true });
    expect((await read()).record.value).toBe(String(MAX_OP_HISTORY + 3));
    expect(cluster.countSent('history')).toBe(3);
  });
});

describe('links', () => {
  test('transfer no data', async () => {
    await store(LARGE);
    const request = await buildCopy();
    cluster.calls.length = 0;
    const body = requireBody(await settle(registers.copyBody(request)));
    await update(write({ body: 'staged' }), { name: ROW, body });
    expect(cluster.calls.map((call) => call.request.kind).join(' ')).toBe(
      'link link link prepare prepare prepare accept accept accept',
    );
  });
  test('are downloaded by the replicas that could not make them', async () => {
    await store(LARGE);
    cluster.injectFault = (_, to, { kind }) =>
      kind === 'link' && to !== cluster.node(0).id ? { kind: 'link-reply', isStored: false } : undefined;
    const body = requireBody(await settle(registers.copyBody(await buildCopy())));
    expect(await update(write({ body: 'staged' }), { name: ROW, body })).toMatchObject({ kind: 'written' });
    await flushMicrotasks();
    expect([countHolders(body), cluster.downloadedBytes]).toEqual([3, 2 * LARGE.length]);
  });
  test('are awaited, not downloaded, by a replica that receives the ACCEPT first', async () => {
    await store(LARGE);
    cluster.node(2).store.pauseSyncs();
    const body = requireBody(await settle(registers.copyBody(await buildCopy())));
    await update(write({ body: 'staged' }), { name: ROW, body });
    cluster.node(2).store.resumeSyncs();
    await flushMicrotasks();
    expect([countHolders(body), cluster.downloadedBytes]).toEqual([3, 0]);
  });
  test.each([
    ['is suspected', true, 0],
    ['is not yet suspected', false, OPTIONS.callTimeoutMs],
  ])('of a replaced body fail without a hung replica that %s', async (_, isSuspected, expectedMs) => {
    await store(LARGE);
    const request = await buildCopy();
    await store(SMALL);
    await flushMicrotasks();
    const hung = cluster.node(2).id;
    const { views } = cluster.node(3);
    if (isSuspected) views.view = { ...views.view, unreachable: new Set([hung]) };
    cluster.injectFault = (_from, to) => (to === hung ? 'hang' : undefined);
    const startedAt = cluster.clock.nowMs;
    expect(await settle(registers.copyBody(request))).toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
    expect(cluster.clock.nowMs - startedAt).toBe(expectedMs);
  });
});

test.each([0, 3])('a read for a copy returns the inline body on node %d, which may be replaced later', async (node) => {
  await store(SMALL);
  const request = { name: HEAD, wantBody: false, copiesBody: true } as const;
  expect(await settle(cluster.node(node).coordinator.get(request))).toMatchObject({ body: SMALL });
});

test.each([
  ['inline body', () => registers.stage(ROW, SMALL)],
  ['large body', () => registers.stage(ROW, LARGE)],
  ['link', async () => await registers.copyBody(await buildCopy())],
])('an unused %s is removed from every replica when it is discarded', async (_, stage) => {
  await store(LARGE);
  const body = requireBody(await settle(stage()));
  await update(KEEP, { name: ROW, body });
  expect(countHolders(body)).toBe(3);
  registers.discardBody(body);
  await flushMicrotasks();
  expect(countHolders(body)).toBe(0);
  expect(await readBytes()).toBe(LARGE.toString('base64'));
});

describe.each([
  ['disks that are not reported yet', () => getReplicas().forEach((node) => (node.store.isOutOfSpace = true))],
  ['disks', reportFullDisks],
])('with full %s', (_, fill) => {
  test.each([false, true])('an update is written only if it frees space (%p)', async (freesSpace) => {
    fill();
    const body = requireBody(await settle(registers.stage(ROW, SMALL)));
    const expected = freesSpace ? { kind: 'written' } : { kind: 'not-applied', code: 'DHT_ERR_DISK_FULL' };
    expect(await update(write(), { freesSpace })).toMatchObject(expected);
    expect(await update(write({ body: 'staged' }), { name: ROW, body, freesSpace })).toMatchObject(expected);
  });
});

test('a full replica accepts a link only if it frees space', async () => {
  await store(LARGE);
  for (const node of getReplicas()) node.store.isOutOfSpace = true;
  expect(await settle(registers.copyBody(await buildCopy()))).toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
  expect(await settle(registers.copyBody(await buildCopy({ freesSpace: true })))).toMatchObject({ kind: 'staged' });
});

test('full disks reject a stream before it is read, but commit a large body that they already hold', async () => {
  const body = requireBody(await settle(registers.stage(HEAD, LARGE)));
  reportFullDisks();
  const source = new TestSource(SMALL, 10);
  expect(await settle(registers.stage(HEAD, source))).toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
  expect(source.consumedBytes).toBe(0);
  expect(await update(write({ body: 'staged' }), { body })).toMatchObject({ kind: 'written' });
});

function reportFullDisks(): void {
  const { views } = cluster.node(3);
  views.view = { ...views.view, overload: { ...NO_OVERLOAD, full: new Set(getReplicas().map(({ id }) => id)) } };
}

test.each([false, true])('full disks download a body instead of a link only if it frees space (%p)', async (frees) => {
  await store(LARGE);
  for (const node of getReplicas()) node.store.isFull = true;
  cluster.injectFault = (_, to, { kind }) =>
    kind === 'link' && to !== cluster.node(0).id ? { kind: 'link-reply', isStored: false } : undefined;
  const body = requireBody(await settle(registers.copyBody(await buildCopy({ freesSpace: true }))));
  const { kind } = await update(write({ body: 'staged' }), { name: ROW, body, freesSpace: frees });
  await flushMicrotasks();
  expect([kind === 'written', countHolders(body)]).toEqual([frees, frees ? 3 : 1]);
});
