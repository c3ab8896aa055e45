/** Coded reads with distant nodes and slow disks. Source: docs/internals/erasure-coding/reads.md#slow-nodes. */
import { expect, test } from '@jest/globals';
import type { ByteStream } from '../../../../src/common/ports/byte-network.ts';
import type { DiskFile } from '../../../../src/common/ports/disk.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { NETWORK_LATENCY_MS } from '../../../support/scenario.ts';
import { commitBody, stageText } from '../../../support/staged-writes.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

const CHUNK = SIM_BODIES.chunkBytes;
const ROUND_TRIP_MS = 2 * NETWORK_LATENCY_MS;

/** Stores the object "x" with 2+2 on four of five nodes. */
class SlowCluster extends CodedScenario {
  /** Added to all that a node sends. */
  readonly sendDelays = new Map<string, number>();
  /** The time for a read of a whole chunk. A disk serves one at a time. */
  readonly readDelays = new Map<string, number>();
  /** The node of each whole chunk that was read from disk. */
  readonly chunkReads: string[] = [];
  readonly #text: string;

  constructor(chunkCount: number) {
    super('2+2', { nodeCount: 5, tuning: { scrub: { ...NODE_TUNING.scrub, passDurationMs: 2 ** 40 } } });
    this.#text = generateText('x', chunkCount * CHUNK);
    this.wrapNetwork = (endpoint, name) => ({
      lookup: (host) => endpoint.lookup(host),
      dial: async (address, timeoutMs) => this.#delayStream(await endpoint.dial(address, timeoutMs), name),
      listen: (host, port, onStream) => endpoint.listen(host, port, (each) => onStream(this.#delayStream(each, name))),
    });
    this.wrapDisk = (disk, name) => {
      const open = disk.open.bind(disk);
      const queue = { idle: Promise.resolve() };
      disk.open = async (...args) => this.#delayFile(await open(...args), name, queue);
      return disk;
    };
  }

  /** @param script - Gets the replicas by shard number, and the node that is none. */
  async check(script: (replicas: readonly SimNode[], reader: SimNode) => Promise<void>): Promise<void> {
    const violations = await this.runOnCluster(async (nodes) => {
      const replicas = this.listReplicas('x');
      const reader = nodes.find((node) => !replicas.includes(node)) as SimNode;
      const registers = this.getInstance(reader).service.objects;
      await commitBody(registers, await stageText(registers, 'x', this.#text));
      await this.waitUntilComplete('x');
      // Opens the connections.
      await this.readMany(reader, 8, 2, 4 * CHUNK);
      this.chunkReads.length = 0;
      await script(replicas, reader);
    });
    expect(violations).toEqual([]);
  }

  /** Returns the duration in milliseconds. */
  async read(node: SimNode, offset = 0, length = this.#text.length): Promise<number> {
    const startMs = this.sim.clock.nowMs();
    const range = { offset, length };
    const request = { name: 'x', wantBody: true, predictRange: () => range } as const;
    const outcome = await this.getInstance(node).service.objects.get(request);
    if (outcome.kind !== 'found') throw new Error(outcome.kind);
    expect(String(await readAllBytes(outcome.open(range))) === this.#text.slice(offset, offset + length)).toBe(true);
    return this.sim.clock.nowMs() - startMs;
  }

  /** The reads cycle through the ranges of this length. */
  async readMany(
    node: SimNode,
    clients: number,
    count: number,
    length = this.#text.length,
    pauseMs = 0,
  ): Promise<number[]> {
    let offset = 0;
    const durations: number[] = [];
    const runClient = async (): Promise<void> => {
      for (let i = 0; i < count; i++) {
        offset = (offset + length) % this.#text.length;
        durations.push(await this.read(node, offset, length));
        await this.sleep(pauseMs);
      }
    };
    await Promise.all(Array.from({ length: clients }, runClient));
    return durations;
  }

  #delayStream(stream: ByteStream, name: string): ByteStream {
    const write = stream.write.bind(stream);
    let sendAtMs = 0;
    stream.write = (chunks) => {
      const nowMs = this.sim.clock.nowMs();
      const delayMs = this.sendDelays.get(name) ?? 0;
      if (delayMs === 0 && nowMs > sendAtMs) return write(chunks);
      sendAtMs = Math.max(sendAtMs + 0.001, nowMs + delayMs);
      const bytes = Buffer.concat(chunks);
      this.sim.clock.after(sendAtMs - nowMs, () => write([bytes]));
      return true;
    };
    return stream;
  }

  #delayFile(file: DiskFile, name: string, queue: { idle: Promise<void> }): DiskFile {
    const read = file.read.bind(file);
    file.read = async (position, length) => {
      const delayMs = this.readDelays.get(name);
      const chunkCount = length % CHUNK === 0 ? length / CHUNK : 0;
      this.chunkReads.push(...new Array<string>(chunkCount).fill(name));
      if (chunkCount > 0 && delayMs !== undefined)
        await (queue.idle = queue.idle.then(() => this.sleep(chunkCount * delayMs)));
      return await read(position, length);
    };
    return file;
  }
}

test('a read of one window, or of a range, takes two round trips', () => {
  const cluster = new SlowCluster(8);
  return cluster.check(async (_, reader) => {
    expect(Math.round((await cluster.read(reader)) / ROUND_TRIP_MS)).toBe(2);
    expect(Math.round((await cluster.read(reader, 2 * CHUNK + 100, 4096)) / ROUND_TRIP_MS)).toBe(2);
  });
});

test('a long read fetches at least 24 chunks per round trip', () => {
  const cluster = new SlowCluster(256);
  return cluster.check(async (_, reader) => {
    expect(256 / ((await cluster.read(reader)) / ROUND_TRIP_MS)).toBeGreaterThanOrEqual(24);
  });
});

test.each([180, 300])('reads avoid a node that is %i ms away, and return to it afterward', (delayMs) => {
  const cluster = new SlowCluster(4);
  return cluster.check(async ([distant], reader) => {
    const { name } = distant as SimNode;
    cluster.sendDelays.set(name, delayMs);
    const durations = await cluster.readMany(reader, 1, 100, undefined, 300);
    expect(durations.filter((ms) => ms >= delayMs).length).toBeLessThan(5);
    // Neither does a quorum read or a range in its shard.
    expect(Math.max(...durations.slice(10), await cluster.read(reader, 0, 100))).toBeLessThan(3 * ROUND_TRIP_MS);
    cluster.sendDelays.clear();
    await cluster.readMany(reader, 1, 10, undefined, 300);
    cluster.chunkReads.length = 0;
    await cluster.readMany(reader, 1, 5);
    expect(cluster.chunkReads.filter((each) => each === name)).toHaveLength(10);
  });
});

test.each([
  ['whole stripes', 8, 16, 8],
  ['single cells', 1, 64, 10],
])('saturated disks read at most 1.1 times the bytes served, for %s', (_title, chunkCount, clients, count) => {
  const cluster = new SlowCluster(8);
  return cluster.check(async (replicas, reader) => {
    for (const { name } of replicas) cluster.readDelays.set(name, 12);
    const durations = await cluster.readMany(reader, clients, count, chunkCount * CHUNK);
    expect(Math.max(...durations)).toBeGreaterThan(300);
    expect(cluster.chunkReads.length / (clients * count * chunkCount)).toBeLessThanOrEqual(1.1);
  });
});

test('a frozen node delays reads by about a second at most, even if they exceed the limit on hedges', () => {
  const cluster = new SlowCluster(8);
  return cluster.check(async ([frozen], reader) => {
    frozen?.pause();
    expect(Math.max(...(await cluster.readMany(reader, 32, 1)))).toBeLessThan(1200);
    expect(Math.max(...(await cluster.readMany(reader, 32, 1)))).toBeLessThan(100);
    frozen?.resume();
  });
});

test('a node with a parity shard receives only the other k - 1 shards', () => {
  const cluster = new SlowCluster(4);
  return cluster.check(async ([first, , , parity]) => {
    await cluster.read(parity as SimNode);
    expect(new Set(cluster.chunkReads)).toEqual(new Set([first?.name, parity?.name]));
  });
});
