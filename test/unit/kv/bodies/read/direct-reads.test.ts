/** Reading shards from the files of sibling drives, against scripted drives and nodes. */
import { crc32 } from 'node:zlib';
import { describe, expect, test } from '@jest/globals';
import type { BodyId, NodeId } from '../../../../../src/common/domain/ids.ts';
import type { ByteRange } from '../../../../../src/common/domain/registers/object-operation.ts';
import type { SiblingFile } from '../../../../../src/common/ports/sibling-drives.ts';
import { DirectReader, DirectReads, IDLE_CLOSE_MS, LEASE_MS } from '../../../../../src/kv/bodies/read/direct-reads.ts';
import { STALL_MS } from '../../../../../src/kv/bodies/read/drive-threads.ts';
import { ABSENT_REPLY, type ChunkFetchReply } from '../../../../../src/rpc/peer/chunk-fetches.ts';
import { getReply, type CallOutcome } from '../../../../../src/rpc/peer/peer-caller.ts';
import { encodeBodyTrailer } from '../../../../../src/storage/bodies/body-format.ts';
import { generateBytes } from '../../../../support/large-bodies.ts';
import { flushMicrotasks, ManualClock } from '../../../../support/replica-cluster.ts';

const CHUNK = 32;
const CELLS = [0, 1, 2, 3, 4, 5, 6, 7];
const SHARD = generateBytes(CELLS.length * CHUNK);
const OTHER_BYTES = generateBytes(SHARD.length, 2);
const BODY_ID = 'b'.repeat(32) as BodyId;
const THREADS = 4;

const getCell = (cell: number, bytes = SHARD): Buffer => bytes.subarray(cell * CHUNK, (cell + 1) * CHUNK);

function encodeFile(bytes: Buffer, index = 0, bodyId = BODY_ID): Buffer {
  const table = Buffer.alloc(4 * CELLS.length);
  for (const cell of CELLS) table.writeUInt32BE(crc32(getCell(cell, bytes)), 4 * cell);
  const fields = { size: bytes.length, chunkBytes: CHUNK, blockBytes: 0, digest: '0'.repeat(64) };
  return Buffer.concat([bytes, encodeBodyTrailer({ ...fields, table, bodyId, shard: { dataShards: 2, index } })]);
}

/** A drive and its node, which supplies the right bytes whatever the file holds. */
class Drive {
  file: Buffer | null = encodeFile(SHARD);
  state: ChunkFetchReply['state'] | 'down' = 'intact';
  isServing = true;
  frozen: PromiseWithResolvers<void> | null = null;
  threadCount = 0;
  openCount = 0;
  readCount = 0;
  probeCount = 0;
  sentBytes = 0;
  reopenCount = 0;

  async open(): Promise<SiblingFile> {
    const { file } = this;
    await this.#access();
    if (file === null) throw new Error('ENOENT');
    this.openCount++;
    return {
      read: async (position, buffers) => {
        this.readCount++;
        await this.#access();
        return buffers.reduce((count, buffer) => count + file.subarray(position + count).copy(buffer), 0);
      },
      close: () => this.#access().then(() => void this.openCount--),
    };
  }

  readonly call = ({ offset, length }: ByteRange, reopensFile = false): Promise<CallOutcome<'chunk-fetch'>> => {
    const { state } = this;
    if (reopensFile) this.reopenCount++;
    if (length === 0) this.probeCount++;
    if (state === 'down') return Promise.resolve({ kind: 'no-reply', detail: state });
    this.sentBytes += length;
    const found = { state, shard: { dataShards: 2, index: 0 }, body: SHARD.subarray(offset, offset + length) };
    const reply = state === 'absent' ? ABSENT_REPLY : { ...ABSENT_REPLY, ...found };
    return Promise.resolve({ kind: 'reply', from: '0'.repeat(32) as NodeId, reply });
  };

  async #access(): Promise<void> {
    this.threadCount++;
    await this.frozen?.promise;
    this.threadCount--;
  }
}

class Host {
  readonly clock = new ManualClock();
  readonly drives = Array.from({ length: 6 }, () => new Drive());
  readonly bytes = { direct: 0, fallback: 0 };
  readonly #shared = new DirectReads(
    this.clock,
    {
      open: (path) => this.drive(parseInt(path)).open(),
      threadsMax: THREADS,
      findDirectory: (name) => (this.drive(Number(name)).isServing ? name : undefined),
    },
    CHUNK,
    (result, bytes) => (this.bytes[result] += bytes),
  );
  readonly #reader = this.createReader();

  drive(index = 0): Drive {
    return this.drives[index] as Drive;
  }

  createReader(): DirectReader {
    return new DirectReader(this.#shared, BODY_ID, SHARD.length);
  }

  async read(cells = CELLS, index = 0, reader = this.#reader): Promise<Buffer> {
    const fetches = cells.map((cell) =>
      reader.fetch(String(index), { offset: cell * CHUNK, length: CHUNK }, this.drive(index).call),
    );
    const outcomes = await this.clock.runUntilSettled(Promise.all(fetches));
    return Buffer.concat(outcomes.flatMap((outcome) => getReply(outcome, 'chunk-fetch-reply')?.body ?? []));
  }

  wait(delayMs: number): Promise<void> {
    return this.clock.runUntilSettled(new Promise((resolve) => void this.clock.after(delayMs, resolve)));
  }
}

test('reads a sibling after one probe, and closes the file when idle', async () => {
  const host = new Host();
  expect(await host.read([0, 1])).toEqual(SHARD.subarray(0, 2 * CHUNK));
  expect(host.drive()).toMatchObject({ probeCount: 1, sentBytes: 0, openCount: 1 });
  await host.wait(IDLE_CLOSE_MS);
  expect([host.drive().openCount, host.clock.timerCount]).toEqual([0, 0]);
  expect(await host.read()).toEqual(SHARD);
  expect(host.drive()).toMatchObject({ probeCount: 1, sentBytes: 0 });
});

test('reads a small shard and its trailer in one call, and closes the file at once', async () => {
  const host = new Host();
  expect(await host.read()).toEqual(SHARD);
  await flushMicrotasks();
  expect(host.drive()).toMatchObject({ readCount: 1, openCount: 0 });
  expect(host.bytes).toEqual({ direct: SHARD.length, fallback: 0 });
});

test('reads cells that are not adjacent, and parts of cells', async () => {
  const host = new Host();
  const cells = [5, 6, 1, 2.5, 3.5, 4];
  expect(await host.read(cells)).toEqual(Buffer.concat(cells.map((cell) => getCell(cell))));
  expect(host.drive().sentBytes).toBe(0);
});

test.each(CELLS)('verifies cell %i of a batch', async (cell) => {
  const host = new Host();
  host.drive().file?.fill(0, cell * CHUNK, cell * CHUNK + 4);
  expect(await host.read()).toEqual(SHARD);
  expect(host.bytes).toEqual({ direct: 0, fallback: SHARD.length });
});

test('does not touch a drive that is not a serving sibling', async () => {
  const host = new Host();
  host.drive().isServing = false;
  expect(await host.read()).toEqual(SHARD);
  expect(host.drive()).toMatchObject({ probeCount: 0, sentBytes: SHARD.length, openCount: 0 });
});

test('limits the open files of a drive', async () => {
  const host = new Host();
  for (let i = 0; i < 70; i++) expect(await host.read([0], 0, host.createReader())).toEqual(getCell(0));
  expect(host.drive()).toMatchObject({ openCount: 64, sentBytes: 6 * CHUNK, reopenCount: 0 });
});

test.each([
  ['has a damaged cell', encodeFile(SHARD).fill(0, 5, 9)],
  ['has a damaged footer', encodeFile(SHARD).fill(1, encodeFile(SHARD).length - 1)],
  ['is truncated', encodeFile(SHARD).subarray(0, 100)],
  ['is missing', null],
  ['has been replaced by another shard', encodeFile(OTHER_BYTES, 1)],
  ['belongs to another body', encodeFile(OTHER_BYTES, 0, 'c'.repeat(32) as BodyId)],
])('asks the node, which must reopen the file once per stream, if it %s', async (_, file) => {
  const host = new Host();
  host.drive().file = file;
  expect(await host.read([0])).toEqual(getCell(0));
  expect(await host.read(CELLS, 0, host.createReader())).toEqual(SHARD);
  expect(host.drive()).toMatchObject({ sentBytes: CHUNK + SHARD.length, reopenCount: 2 });
  await host.wait(IDLE_CLOSE_MS);
  expect(host.drive().openCount).toBe(0);
});

describe('a wrong file with valid checksums', () => {
  test.each(['absent', 'damaged'] as const)('is not read if its node reports it as %s', async (state) => {
    const host = new Host();
    Object.assign(host.drive(), { file: encodeFile(OTHER_BYTES), state });
    expect(await host.read()).toEqual(state === 'absent' ? Buffer.alloc(0) : SHARD);
    expect(host.drive().openCount).toBe(0);
  });

  test('is not read after the lease in which its node rejected it', async () => {
    const host = new Host();
    await host.read([0]);
    host.drive().state = 'absent';
    await host.wait(LEASE_MS);
    expect(await host.read([1])).toHaveLength(0);
  });

  test('does not stay open in a busy stream after it has been rebuilt', async () => {
    const host = new Host();
    host.drive().file = encodeFile(OTHER_BYTES);
    await host.read([0]);
    host.drive().file = encodeFile(SHARD);
    // No timer fires, so the file is never idle.
    host.clock.nowMs += LEASE_MS;
    expect(await host.read()).toEqual(SHARD);
  });
});

test('calls a silent node once per attempt', async () => {
  const host = new Host();
  host.drive().state = 'down';
  expect(await host.read()).toHaveLength(0);
  host.drive().state = 'intact';
  expect(await host.read()).toEqual(SHARD);
  expect(host.drive()).toMatchObject({ probeCount: 2, sentBytes: 0 });
});

describe('a frozen drive', () => {
  test('delays only the first reads, takes half the threads, and is used again once it thaws', async () => {
    const host = new Host();
    const drive = host.drive();
    drive.frozen = Promise.withResolvers();
    const streams = CELLS.map((cell) =>
      host.createReader().fetch('0', { offset: cell * CHUNK, length: CHUNK }, drive.call),
    );
    expect(await host.read(CELLS, 1)).toEqual(SHARD);
    expect([host.clock.nowMs, host.drive(1).sentBytes, drive.threadCount]).toEqual([0, 0, THREADS / 2]);

    await host.clock.runUntilSettled(Promise.all(streams));
    expect(await host.read()).toEqual(SHARD);
    expect([host.clock.nowMs, drive.sentBytes, drive.threadCount]).toEqual([STALL_MS, 2 * SHARD.length, THREADS / 2]);

    drive.frozen.resolve();
    await flushMicrotasks();
    expect(await host.read()).toEqual(SHARD);
    await host.wait(IDLE_CLOSE_MS);
    expect(drive).toMatchObject({ sentBytes: 2 * SHARD.length, openCount: 0, reopenCount: 0 });
  });

  test('and any number of others stay within the thread limit, and delay no healthy drive', async () => {
    const host = new Host();
    for (const index of [1, 2, 3, 4, 5]) {
      host.drive(index).frozen = Promise.withResolvers();
      expect(await host.read([0], index)).toEqual(getCell(0));
    }
    expect(host.drives.reduce((sum, { threadCount }) => sum + threadCount, 0)).toBe(THREADS);
    const startedAtMs = host.clock.nowMs;
    expect(await host.read()).toEqual(SHARD);
    expect(host.clock.nowMs).toBe(startedAtMs);
  });
});
