/**
 * Bodies that could be inline, but are coded to save space.
 * Source: docs/internals/erasure-coding/writes.md#small-bodies.
 */
import { expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { CHUNK_BYTES, MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { SYSTEM_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import type { Registers, StagedBody } from '../../../../src/common/domain/registers/register-update.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { MAX_COMMIT_DELAY_MS } from '../../../../src/storage/store/change-writer.ts';
import { CodedScenario, generateText, type CodedScenarioOptions } from '../../../support/coded-scenario.ts';
import { watchDisk } from '../../../support/disk-events.ts';
import {
  commitBody,
  copyToRow,
  getRowName,
  readRegister,
  readText,
  requireStaged,
  stageText,
} from '../../../support/staged-writes.ts';
import { findShardFile } from '../../harness/shard-files.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { FAST_RECODER } from '../../harness/sim-tuning.ts';

const MIN_CODED_BYTES = 32 * 1024;
const TEXT = generateText('thumbnail', MIN_CODED_BYTES + 1);
const STRIPE = generateText('photo', MAX_INLINE_BODY_BYTES + 1);

interface Cast {
  readonly scenario: CodedScenario;
  readonly nodes: readonly SimNode[];
  readonly registers: Registers;
}

async function run(code: string, script: (cast: Cast) => Promise<void>, options?: CodedScenarioOptions): Promise<void> {
  const scenario = new CodedScenario(code, { ...options, tuning: { bodies: BODY_LIMITS, ...FAST_RECODER } });
  const violations = await scenario.runOnCluster((nodes) =>
    script({ scenario, nodes, registers: scenario.getInstance(nodes[0] as SimNode).service.objects }),
  );
  expect(violations).toEqual([]);
}

async function write(registers: Registers, name: string, text: string): Promise<void> {
  expect((await commitBody(registers, await stageText(registers, name, text))).kind).toBe('written');
}

/** Stages a stream of a declared length, as the HTTP APIs do above the inline limit. */
async function stageStream(registers: Registers, name: string, text: string): Promise<StagedBody> {
  const chunks = [text.slice(0, 100), text.slice(100)].map((chunk) => Buffer.from(chunk));
  const next = (): Promise<Buffer | null> => Promise.resolve(chunks.shift() ?? null);
  return requireStaged(await registers.stage(name, { next, size: text.length }));
}

test('a body is coded from exactly 32 KiB, whether it is buffered or streamed', () =>
  run('2+2', async ({ registers }) => {
    for (const size of [MIN_CODED_BYTES - 1, MIN_CODED_BYTES, MAX_INLINE_BODY_BYTES]) {
      const text = generateText('body', size);
      const chunks = [text.slice(0, 100), text.slice(100)].map((chunk) => Buffer.from(chunk));
      const streamed = await registers.stage('streamed', { next: () => Promise.resolve(chunks.shift() ?? null) });
      await commitBody(registers, requireStaged(streamed));
      await write(registers, 'buffered', text);
      const expected = { text, dataShards: size < MIN_CODED_BYTES ? 1 : 2 };
      expect(await readText(registers, 'buffered')).toEqual(expected);
      expect(await readText(registers, 'streamed')).toEqual(expected);
    }
  }));

test('a system record stays inline', () =>
  run('2+1', async ({ registers }) => {
    const name = `${SYSTEM_PREFIX}example`;
    await new Documents(registers).write(name, TEXT, { kind: 'none' });
    expect((await readRegister(registers, name)).record.body.where).toBe('inline');
  }));

test('a replica gets a small shard with PREPARE', async () => {
  const scenario = new CodedScenario('2+1', { tuning: { bodies: BODY_LIMITS } });
  const violations = await scenario.runOnCluster(async ([coordinator]) => {
    const received: string[] = [];
    scenario.hold(({ kind }, _, to) => {
      if (['prepare-shard', 'stage', 'prepare'].includes(kind)) received.push(`${to} ${kind}`);
      return false;
    });
    await write(scenario.getInstance(coordinator as SimNode).service.objects, 'x', TEXT);
    expect(received.sort()).toEqual(['node:2 prepare-shard', 'node:3 prepare-shard']);
  });
  expect(violations).toEqual([]);
});

test('an acknowledged small write survives a power failure of every node', () =>
  run('2+2', async ({ scenario, nodes, registers }) => {
    await write(registers, 'x', TEXT);
    for (const node of nodes) node.crash();
    for (const node of nodes) node.start();
    await scenario.sleep(10_000);
    await scenario.waitUntilComplete('x');
    expect((await readText(scenario.getInstance(nodes[0] as SimNode).service.objects, 'x')).text).toBe(TEXT);
  }));

test('a small write gets all its shards although a replica crashes between the upload and the pin', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    // A body for a busy key is uploaded ahead of its PREPARE.
    const body = await registers.serialize('x', () => stageText(registers, 'x', TEXT));
    nodes[1]?.crash();
    nodes[1]?.start();
    await scenario.sleep(3_000);
    expect((await commitBody(registers, body)).kind).toBe('written');
    await scenario.waitUntilComplete('x');
    expect((await readText(registers, 'x')).text).toBe(TEXT);
  }));

test('a small body is uploaded from memory if a replica fails before its PREPARE', () =>
  run('2+1', async ({ nodes, registers }) => {
    const body = await stageText(registers, 'x', TEXT);
    nodes[1]?.crash();
    expect((await commitBody(registers, body)).kind).toBe('written');
    expect(await readText(registers, 'x')).toEqual({ text: TEXT, dataShards: 1 });
  }));

test('a small body for a busy key is on its replicas before its turn', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    await registers.serialize('x', () => stageText(registers, 'x', TEXT));
    expect(nodes.map((node) => scenario.listShards(node).length)).toEqual([1, 1, 1]);
  }));

test('a small body is decoded while a data shard is down', () =>
  run('2+1', async ({ scenario, registers }) => {
    await write(registers, 'x', TEXT);
    const [first, second, parity] = scenario.listReplicas('x') as [SimNode, SimNode, SimNode];
    first.crash();
    for (const node of [second, parity])
      expect((await readText(scenario.getInstance(node).service.objects, 'x')).text).toBe(TEXT);
  }));

test('a burst of small writes beyond the limits on large ones is queued', () =>
  run('2+1', async ({ registers }) => {
    await Promise.all(Array.from({ length: 200 }, (_, i) => write(registers, `${i}`, TEXT)));
    expect((await readText(registers, '199')).dataShards).toBe(2);
  }));

test('a small body that was written during an outage is recoded', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    const victim = nodes[2] as SimNode;
    victim.crash();
    await scenario.sleep(6_000);
    await write(registers, 'x', TEXT);
    victim.start();
    await scenario.waitUntilComplete('x');
    expect(await readText(registers, 'x')).toEqual({ text: TEXT, dataShards: 2 });
  }));

test('a conversion codes the inline bodies from 32 KiB, and a copy follows its recoded source', () =>
  run(
    '2+1',
    async ({ scenario, nodes, registers }) => {
      await write(registers, 'x', TEXT);
      await write(registers, 'smaller', TEXT.slice(2));
      const { record: source } = await readRegister(registers, 'x');
      expect(source.body.where).toBe('inline');
      await scenario.waitUntilHealthy(nodes[0] as SimNode);
      await scenario
        .getInstance(nodes[0] as SimNode)
        .service.changeTopology({ code: '2+1', acceptFewerReplicas: true });
      await scenario.waitUntilComplete('x');
      await scenario.waitUntilSwept();
      expect(await readText(registers, 'x')).toEqual({ text: TEXT, dataShards: 2 });
      expect((await readRegister(registers, 'smaller')).record.body.where).toBe('inline');
      await commitBody(registers, requireStaged(await copyToRow(registers, 'x', { source })));
      expect(await readText(registers, getRowName('x'))).toEqual({ text: TEXT, dataShards: 2 });
    },
    { isReplicated: true },
  ));

test('the shards of a body travel with PREPARE up to exactly one stripe, and survive a power failure', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    const texts = [MAX_INLINE_BODY_BYTES + 1, 2 * CHUNK_BYTES, 2 * CHUNK_BYTES + 1].map((n) => generateText('a', n));
    const uploadedShards: number[] = [];
    for (const [i, text] of texts.entries()) {
      const body = await stageStream(registers, `${i}`, text);
      uploadedShards.push(scenario.listShards(nodes[1] as SimNode).length - i);
      expect((await commitBody(registers, body)).kind).toBe('written');
    }
    expect(uploadedShards).toEqual([0, 0, 1]);
    for (const node of nodes) node.crash();
    for (const node of nodes) node.start();
    await scenario.sleep(10_000);
    for (const [i, text] of texts.entries()) {
      await scenario.waitUntilComplete(`${i}`);
      const read = await readText(scenario.getInstance(nodes[0] as SimNode).service.objects, `${i}`);
      expect([read.text === text, read.dataShards]).toEqual([true, 2]);
    }
  }));

test('a stripe is uploaded if its shards do not arrive within the timeout of a PREPARE', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    scenario.hold(({ kind }) => kind === 'prepare-shard');
    expect((await commitBody(registers, await stageStream(registers, 'x', STRIPE))).kind).toBe('written');
    expect(await readText(registers, 'x')).toEqual({ text: STRIPE, dataShards: 2 });
    // The next one is uploaded at once.
    const { bodyId } = (await stageStream(registers, 'y', STRIPE)).descriptor;
    expect(findShardFile((nodes[1] as SimNode).disk, bodyId)).not.toBeNull();
  }));

test('a stripe that is late on one link keeps its k, and is not sent there again with PREPARE', () =>
  run('2+1', async ({ scenario, registers }) => {
    let lateCount = 0;
    scenario.hold(({ kind }, _, to) => kind === 'prepare-shard' && to === 'node:3' && ++lateCount > 0);
    expect((await commitBody(registers, await stageStream(registers, 'x', STRIPE))).kind).toBe('written');
    expect([(await readText(registers, 'x')).dataShards, lateCount]).toEqual([2, 1]);
  }));

test('a stripe waits for disks that need longer than the timeout of other calls', () =>
  run('2+1', async ({ nodes, registers }) => {
    const body = await stageStream(registers, 'x', STRIPE);
    const { bodyId } = body.descriptor;
    for (const { disk } of nodes) disk.bodyWriteDelayMs = 3000;
    expect((await commitBody(registers, body)).kind).toBe('written');
    expect((await readRegister(registers, 'x')).record.body.bodyId).toBe(bodyId);
  }));

test('a coordinator keeps only 64 shards of stripes in memory, and uploads the others', () =>
  run('2+2', async ({ scenario, nodes, registers }) => {
    const countUploads = (): number => scenario.listShards(nodes[0] as SimNode).length;
    const bodies = await Promise.all(Array.from({ length: 18 }, (_, i) => stageStream(registers, `${i}`, STRIPE)));
    await scenario.sleep(100);
    expect(countUploads()).toBe(2);
    for (const body of bodies) registers.discardBody(body);
    await scenario.sleep(100);
    registers.discardBody(await stageStream(registers, 'next', STRIPE));
    expect(countUploads()).toBe(0);
  }));

test('stalled clients fail no other stripe, and free their share when they abort', () =>
  run('2+2', async ({ scenario, nodes, registers }) => {
    const { promise: stall, reject: abort } = Promise.withResolvers<null>();
    const stalled = Array.from({ length: 16 }, (_, i) =>
      registers.stage(`${i}`, { next: () => stall, size: STRIPE.length }),
    );
    expect((await commitBody(registers, await stageStream(registers, 'x', STRIPE))).kind).toBe('written');
    await scenario.sleep(5_000);
    abort(new Error('aborted'));
    await Promise.all(stalled);
    await scenario.sleep(1);
    const body = await stageStream(registers, 'y', STRIPE);
    expect(findShardFile((nodes[1] as SimNode).disk, body.descriptor.bodyId)).toBeNull();
    registers.discardBody(body);
  }));

test('concurrent writes share the fsyncs of the directory and the log', () =>
  run('2+2', async ({ scenario, nodes, registers }) => {
    await write(registers, 'first', TEXT);
    for (const [i, node] of nodes.entries()) node.setDiskLatency(4 + i);
    const events: string[] = [];
    watchDisk(nodes[1] as SimNode, (event) => events.push(event));
    const runClient = async (client: number): Promise<void> => {
      await scenario.sleep(3 * client);
      for (let i = 0; i < 4; i++) await write(registers, `${client} ${i}`, TEXT);
    };
    await Promise.all(Array.from({ length: 16 }, (_, client) => runClient(client)));
    const count = (event: string): number => events.filter((other) => other === event).length;
    expect(count('sync shard')).toBe(64);
    expect(count('sync-directory directory')).toBeLessThanOrEqual(25);
    expect(count('sync log')).toBeLessThanOrEqual(25);
  }));

test('a write waits only briefly for the hung file of another, and an inline one not at all', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    const measure = async (writing: Promise<unknown>): Promise<number> => {
      const startedAt = scenario.sim.clock.monotonicNow();
      await writing;
      return scenario.sim.clock.monotonicNow() - startedAt;
    };
    const uploaded = await registers.serialize('x', () => stageText(registers, 'x', TEXT));
    for (const { disk } of nodes) disk.bodyWriteDelayMs = 1000;
    const hung = write(registers, 'hung', TEXT);
    await scenario.sleep(10);
    expect(await measure(write(registers, 'inline', 'text'))).toBeLessThan(MAX_COMMIT_DELAY_MS);
    expect(await measure(commitBody(registers, uploaded))).toBeLessThan(2 * MAX_COMMIT_DELAY_MS);
    await hung;
  }));

test.each([1, 6, 13])('a power failure at acknowledgment %i of concurrent writes loses none of them', (number) =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    for (const node of nodes) node.setDiskLatency(4);
    const acknowledged: string[] = [];
    const writeLater = async (i: number): Promise<void> => {
      await scenario.sleep(3 * i);
      if (acknowledged.length >= number) return;
      await write(registers, `${i}`, TEXT);
      if (acknowledged.push(`${i}`) === number) for (const node of nodes) node.crash();
    };
    for (let i = 0; i < 24; i++) writeLater(i).catch(() => undefined);
    await scenario.waitUntil(() => acknowledged.length >= number, 'the power is cut');
    for (const node of nodes) node.start();
    await scenario.sleep(10_000);
    for (const name of acknowledged)
      expect((await readText(scenario.getInstance(nodes[0] as SimNode).service.objects, name)).text).toBe(TEXT);
  }),
);

test.each([false, true])(
  'a power failure between an upload and its round loses no write (copies: %s)',
  (isReplicated) =>
    run(
      '2+1',
      async ({ scenario, nodes }) => {
        const replicas = scenario.listReplicas('x');
        const registers = scenario.getInstance(nodes.find((node) => !replicas.includes(node)) as SimNode).service
          .objects;
        const body = await stageText(registers, 'x', STRIPE);
        for (const node of replicas) node.crash();
        for (const node of replicas) node.start();
        await scenario.sleep(3_000);
        expect((await commitBody(registers, body)).kind).toBe('written');
        expect((await readText(registers, 'x')).text).toBe(STRIPE);
      },
      { isReplicated, nodeCount: 4 },
    ),
);

test('stripes are uploaded for 5 s after a slow one, and for twice as long if the next is slow too', () =>
  run('2+1', async ({ scenario, nodes, registers }) => {
    const isUploaded = async (afterMs: number, delayMs = 0): Promise<boolean> => {
      await scenario.sleep(afterMs);
      const body = await stageStream(registers, 'x', STRIPE);
      const file = findShardFile((nodes[1] as SimNode).disk, body.descriptor.bodyId);
      await scenario.sleep(delayMs);
      registers.discardBody(body);
      return file !== null;
    };
    expect([await isUploaded(0, 600), await isUploaded(4000), await isUploaded(1000, 600)]).toEqual([
      false,
      true,
      false,
    ]);
    expect([await isUploaded(9000), await isUploaded(1000)]).toEqual([true, false]);
    expect([await isUploaded(10_000, 600), await isUploaded(5000)]).toEqual([false, false]);
  }));
