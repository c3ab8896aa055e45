/** Reading and rebuilding coded bodies, against scripted peers. */
import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { BodyId, NodeId } from '../../../../src/common/domain/ids.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { ReadAheadBudget, RemoteBodyReader } from '../../../../src/kv/bodies/read/body-reader.ts';
import { BodyDownloads } from '../../../../src/kv/bodies/repair/download.ts';
import { CellFetcher } from '../../../../src/kv/bodies/read/cell-fetcher.ts';
import { StripeSource } from '../../../../src/kv/bodies/read/stripe-source.ts';
import type { PeerCaller, PeerTarget } from '../../../../src/rpc/peer/peer-caller.ts';
import type { RequestOf } from '../../../../src/rpc/protocol/message.ts';
import { ABSENT_REPLY } from '../../../../src/rpc/peer/chunk-fetches.ts';
import { MemoryLog, MemoryStore } from '../../../simulation/harness/memory/memory-store.ts';
import { generateBytes, KEY, SMALL_BODY_LIMITS } from '../../../support/large-bodies.ts';
import { computeReferenceShard, listSubsets } from '../../../support/reference-shards.ts';
import {
  createSingleRangeLayout,
  createStreamOptions,
  FakeViews,
  ManualClock,
} from '../../../support/replica-cluster.ts';

const CHUNK = SMALL_BODY_LIMITS.chunkBytes;
const OPTIONS = createStreamOptions(SMALL_BODY_LIMITS);
const K = 4;
const SLOTS = [0, 1, 2, 3, 4, 5];
/** A member that is not a replica, unless it inherits a slot. */
const OUTSIDER = 6;
const IDS = [...SLOTS, OUTSIDER].map((i) => String(i).repeat(32) as NodeId);
const STRIPE_COUNT = 12;

interface Peer {
  file: { readonly index: number; readonly bytes: Buffer } | null;
  state: 'up' | 'down' | 'hung' | 'busy';
  readonly corruptStripes: Set<number>;
  readonly stripesWithoutChecksum: Set<number>;
  hasDamagedTrailer?: boolean;
}

/** Nodes 0 to 5 store the shards of one 4+2 body. */
class Cluster {
  readonly clock = new ManualClock();
  readonly bytes: Buffer;
  readonly peers: readonly Peer[];
  readonly fetches: { readonly node: number; readonly offset: number; readonly length: number }[] = [];
  readonly budget = new ReadAheadBudget(1000 * CHUNK);
  throttledBytes = 0;
  /** If set, calls time out while more than this is requested at once. */
  linkBytes: number | null = null;
  #bytesInFlight = 0;

  constructor(size = STRIPE_COUNT * K * CHUNK - 19) {
    this.bytes = generateBytes(size);
    this.peers = IDS.map((_, index) => ({
      file: index === OUTSIDER ? null : { index, bytes: this.getShard(index) },
      state: 'up',
      corruptStripes: new Set(),
      stripesWithoutChecksum: new Set(),
    }));
  }

  get servedBytes(): number {
    return this.fetches.reduce((sum, { length }) => sum + length, 0);
  }

  peer(node: number): Peer {
    return assertDefined(this.peers[node], 'a peer');
  }

  getShard(index: number): Buffer {
    return computeReferenceShard(this.bytes, K, index, CHUNK);
  }

  /** Changes a byte without invalidating its checksum. */
  falsify(node: number, offset = 40): void {
    const { bytes } = assertDefined(this.peer(node).file, 'a file');
    bytes[offset] = ~(bytes[offset] ?? 0);
  }

  /** Returns the bytes, or the error code. */
  read(offset = 0, length = Infinity, { budget = this.budget, stripesPerFetch = 1 } = {}): Promise<Buffer | string> {
    const { deps, body } = this.#connect(OUTSIDER);
    const source = new StripeSource(new CellFetcher(deps, { key: KEY, body }), { ...OPTIONS, usesBatches: true });
    const options = { ...OPTIONS, fetchBytes: (stripesPerFetch * K * CHUNK) / 2 };
    const task = { source, size: body.size, range: { offset, length }, isInFile: true };
    const reader = new RemoteBodyReader({ ...deps, readAheadBudget: budget }, options, task);
    const readAll = async (): Promise<Buffer> => {
      const chunks: Buffer[] = [];
      for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) chunks.push(chunk);
      return Buffer.concat(chunks);
    };
    return this.clock.runUntilSettled(readAll().catch((error: unknown) => (error as DhtError).code));
  }

  /** Returns the shard that the node has stored, or why it has not. */
  rebuild(node: number, inheritedSlot?: number): Promise<Buffer | string> {
    return this.startNode(node, inheritedSlot).rebuild();
  }

  startNode(node: number, inheritedSlot?: number): { views: FakeViews; rebuild: () => Promise<Buffer | string> } {
    const { deps, body } = this.#connect(node, inheritedSlot);
    const storeOptions = { keyBits: 48, bodies: SMALL_BODY_LIMITS, syncMs: () => 0 };
    const store = new MemoryStore(new MemoryLog(deps.views.view.self), this.clock, storeOptions);
    const throttle = (bytes: number): Promise<void> => Promise.resolve(void (this.throttledBytes += bytes));
    const downloads = new BodyDownloads(
      { ...deps, store, throttle, onBytes: () => undefined },
      { ...OPTIONS, downloadsMax: 2, maxQueuedDownloads: 2 },
    );
    const task = { key: KEY, name: 'n', body, holders: [], isBackground: true };
    const rebuild = async (): Promise<Buffer | string> => {
      const result = await this.clock.runUntilSettled(downloads.download(task));
      const stored = await store.readBody(KEY, body.bodyId, 0, body.size);
      expect(stored?.shard?.index).toBe(result === 'stored' ? (inheritedSlot ?? node) : undefined);
      return stored?.bytes ?? result;
    };
    return { views: deps.views, rebuild };
  }

  #connect(node: number, inheritedSlot?: number) {
    const self = assertDefined(IDS[node], 'a node');
    const old = IDS.slice(0, OUTSIDER);
    const slots = new Map(old.map((id, slot) => [id, slot]));
    if (inheritedSlot !== undefined) slots.set(self, inheritedSlot);
    const layout = createSingleRangeLayout(
      1,
      IDS,
      old,
      inheritedSlot === undefined ? old : old.with(inheritedSlot, self),
    );
    const views = new FakeViews(self, { ...layout, ranges: layout.ranges.map((range) => ({ ...range, slots })) });
    const caller = { call: this.#call } as PeerCaller;
    const { bytes } = this;
    const body = { bodyId: 'b'.repeat(32) as BodyId, size: bytes.length, digest: hash('sha256', bytes), dataShards: K };
    return { deps: { caller, views, sleeper: new Sleeper(this.clock) }, body };
  }

  readonly #call = async ({ nodeId }: PeerTarget, request: RequestOf<'chunk-fetch'>, timeoutMs: number) => {
    const node = IDS.indexOf(assertDefined(nodeId, 'a node ID'));
    const { file, state, corruptStripes, stripesWithoutChecksum, hasDamagedTrailer } = this.peer(node);
    const { offset, length, wantsDamaged } = request;
    if (this.linkBytes !== null) {
      this.#bytesInFlight += length;
      await new Promise<void>((resolve) => this.clock.after(1, resolve));
      const isLate = this.#bytesInFlight > this.linkBytes;
      await new Promise<void>((resolve) => this.clock.after(isLate ? timeoutMs : 1, resolve));
      this.#bytesInFlight -= length;
      if (isLate) return { kind: 'no-reply', detail: 'timeout' };
    }
    if (state === 'hung') await new Promise<void>((resolve) => this.clock.after(timeoutMs, resolve));
    if (state === 'busy') return { kind: 'reply', reply: { kind: 'fault', code: 'DHT_ERR_OVERLOADED', detail: '' } };
    if (state !== 'up') return { kind: 'no-reply', detail: state };
    const stripe = Math.floor(offset / CHUNK);
    const isUnverified = stripesWithoutChecksum.has(stripe);
    const isCorrupt = [...corruptStripes].some((at) => at === stripe || (at > stripe && at * CHUNK < offset + length));
    if (file === null || isCorrupt || (isUnverified && !wantsDamaged)) return { kind: 'reply', reply: ABSENT_REPLY };
    this.fetches.push({ node, offset, length });
    const body = Buffer.from(file.bytes.subarray(offset, offset + length));
    const shard = { dataShards: K, index: file.index };
    const reply = { ...ABSENT_REPLY, shard, body, recoveredChecksums: hasDamagedTrailer === true ? [1] : [] };
    return { kind: 'reply', reply: { ...reply, state: isUnverified ? 'damaged' : 'intact' } };
  };
}

describe('a read of a coded body', () => {
  test('fetches only the overlapping bytes of the data shards', async () => {
    const cluster = new Cluster();
    const offset = K * CHUNK + 30;
    expect(await cluster.read(offset, CHUNK + 5)).toEqual(cluster.bytes.subarray(offset, offset + CHUNK + 5));
    expect(cluster.fetches).toEqual([
      { node: 0, offset: CHUNK + 30, length: 2 },
      { node: 1, offset: CHUNK, length: CHUNK },
      { node: 2, offset: CHUNK, length: 3 },
    ]);
  });

  test.each([17, 127, 128, 129, 131, 255, 300])(
    'returns every range of %i bytes without any two shards',
    async (size) => {
      for (const missing of listSubsets(SLOTS, 2)) {
        const cluster = new Cluster(size);
        for (const node of missing) cluster.peer(node).state = 'down';
        for (const offset of [0, 5, size >> 1, size - 1])
          for (const length of [1, 70, size])
            expect(await cluster.read(offset, length)).toEqual(cluster.bytes.subarray(offset, offset + length));
      }
    },
  );

  test('transfers no more when it is degraded', async () => {
    const cluster = new Cluster(STRIPE_COUNT * K * CHUNK);
    cluster.peer(1).file = null;
    expect(await cluster.read()).toEqual(cluster.bytes);
    expect(cluster.servedBytes).toBe(cluster.bytes.length);
  });

  test('needs no read-ahead budget, and returns what it has taken', async () => {
    const cluster = new Cluster();
    cluster.peer(1).file = null;
    expect(await cluster.read(0, Infinity, { budget: new ReadAheadBudget(0) })).toEqual(cluster.bytes);
    for (const node of [2, 3]) cluster.peer(node).corruptStripes.add(5);
    expect(await cluster.read()).toBe('DHT_ERR_BODY_GONE');
    expect(cluster.budget.tryAcquire(1000 * CHUNK)).toBe(true);
  });

  test('succeeds if every shard is damaged, but each stripe has k cells', async () => {
    const cluster = new Cluster();
    for (let stripe = 0; stripe < STRIPE_COUNT; stripe++)
      for (const node of [stripe % 6, (stripe + 3) % 6]) cluster.peer(node).corruptStripes.add(stripe);
    expect(await cluster.read()).toEqual(cluster.bytes);
  });

  test('waits for hung nodes once, and for less than a timeout', async () => {
    const cluster = new Cluster();
    for (const node of [0, 4]) cluster.peer(node).state = 'hung';
    expect(await cluster.read()).toEqual(cluster.bytes);
    expect(cluster.clock.nowMs).toBeLessThan(OPTIONS.callTimeoutMs / 4);
  });

  test('uses the number in the reply, not the slot, and asks previous replicas', async () => {
    const cluster = new Cluster();
    cluster.peer(OUTSIDER).file = cluster.peer(2).file;
    cluster.peer(0).file = cluster.peer(1).file;
    for (const node of [1, 2, 3]) cluster.peer(node).file = null;
    cluster.peer(3).file = cluster.peer(4).file;
    expect(await cluster.read()).toEqual(cluster.bytes);
  });

  test('never uses a cell without a checksum', async () => {
    const cluster = new Cluster();
    for (const node of [0, 1, 2]) cluster.peer(node).stripesWithoutChecksum.add(1);
    expect(await cluster.read()).toBe('DHT_ERR_BODY_GONE');
  });

  test('does not report the body as gone while a replica is silent', async () => {
    const cluster = new Cluster();
    for (const node of [0, 1]) cluster.peer(node).file = null;
    cluster.peer(2).state = 'down';
    expect(await cluster.read()).toBe('DHT_ERR_NO_QUORUM');
  });

  test('fails as overloaded if a needed replica is busy, which is no evidence of data loss', async () => {
    const cluster = new Cluster();
    for (const node of [0, 1]) cluster.peer(node).file = null;
    cluster.peer(2).state = 'busy';
    expect(await cluster.read()).toBe('DHT_ERR_OVERLOADED');
  });
});

describe('a read of several stripes per fetch', () => {
  const BATCHED = { stripesPerFetch: 4 };

  test('takes one call per shard', async () => {
    const cluster = new Cluster(STRIPE_COUNT * K * CHUNK);
    expect(await cluster.read(0, Infinity, BATCHED)).toEqual(cluster.bytes);
    expect(cluster.fetches.map(({ length }) => length)).toEqual(new Array(3 * K).fill(4 * CHUNK));
  });

  test('returns every range without any two shards', async () => {
    for (const missing of listSubsets(SLOTS, 2)) {
      const cluster = new Cluster();
      for (const node of missing) cluster.peer(node).state = 'down';
      for (const offset of [0, 5, K * CHUNK])
        for (const length of [3 * K * CHUNK, 7 * K * CHUNK + 1, Infinity])
          expect(await cluster.read(offset, length, BATCHED)).toEqual(cluster.bytes.subarray(offset, offset + length));
    }
  });

  test('succeeds if no shard has the whole range, but each stripe has k cells', async () => {
    const cluster = new Cluster();
    for (let stripe = 0; stripe < STRIPE_COUNT; stripe++)
      for (const node of [stripe % 6, (stripe + 3) % 6]) cluster.peer(node).corruptStripes.add(stripe);
    expect(await cluster.read(0, Infinity, BATCHED)).toEqual(cluster.bytes);
  });

  test('succeeds on a link that carries only three stripes within the timeout', async () => {
    const cluster = new Cluster();
    cluster.linkBytes = 3 * K * CHUNK;
    expect(await cluster.read(0, Infinity, BATCHED)).toEqual(cluster.bytes);
  });

  test('fails if one stripe is lost, and returns its budget', async () => {
    const cluster = new Cluster();
    for (const node of [1, 2, 3]) cluster.peer(node).corruptStripes.add(5);
    expect(await cluster.read(0, Infinity, BATCHED)).toBe('DHT_ERR_BODY_GONE');
    expect(cluster.budget.tryAcquire(1000 * CHUNK)).toBe(true);
  });
});

describe('a rebuild', () => {
  test.each(SLOTS)('decodes shard %i', async (node) => {
    for (const size of [17, 128, 129, 383]) {
      const cluster = new Cluster(size);
      cluster.peer(node).file = null;
      expect(await cluster.rebuild(node)).toEqual(cluster.getShard(node));
    }
  });

  test("transfers one shard if the slot's previous holder has it", async () => {
    const cluster = new Cluster();
    expect(await cluster.rebuild(OUTSIDER, 4)).toEqual(cluster.getShard(4));
    expect(cluster.servedBytes).toBe(cluster.getShard(4).length);
  });

  test.each(['damaged', 'another shard', 'hung'])('decodes if what the previous holder has is %s', async (state) => {
    const cluster = new Cluster();
    if (state === 'damaged') cluster.peer(4).corruptStripes.add(3);
    else if (state === 'hung') cluster.peer(4).state = state;
    else cluster.peer(4).file = cluster.peer(5).file;
    expect(await cluster.rebuild(OUTSIDER, 4)).toEqual(cluster.getShard(4));
  });

  test('uses the intact cells of its own file, and cells that only the SHA-256 can verify', async () => {
    const cluster = new Cluster();
    cluster.peer(0).corruptStripes.add(1);
    for (const node of [1, 2]) cluster.peer(node).corruptStripes.add(2);
    for (const node of [3, 4, 5]) cluster.peer(node).stripesWithoutChecksum.add(STRIPE_COUNT - 1);
    expect(await cluster.rebuild(0)).toEqual(cluster.getShard(0));
  });

  test('uses a cell that fails the checksums of a damaged trailer last', async () => {
    const cluster = new Cluster();
    cluster.peer(0).file = null;
    // Stripe 0 is wrong on node 1, which stripe 1 needs.
    cluster.peer(2).corruptStripes.add(1);
    cluster.falsify(1, 3);
    for (const node of [1, 2]) cluster.peer(node).stripesWithoutChecksum.add(0);
    cluster.peer(1).hasDamagedTrailer = true;
    expect(await cluster.rebuild(0)).toEqual(cluster.getShard(0));
  });

  test('uses the other cells of two files that lack checksums and are wrong in different stripes', async () => {
    const cluster = new Cluster();
    cluster.peer(0).file = null;
    for (const node of [1, 2]) {
      for (let stripe = 0; stripe < STRIPE_COUNT; stripe++) cluster.peer(node).stripesWithoutChecksum.add(stripe);
      cluster.falsify(node, node * CHUNK);
    }
    cluster.peer(3).corruptStripes.add(5);
    expect(await cluster.rebuild(0)).toEqual(cluster.getShard(0));
  });

  test('does not report a loss after a wrong cell has stood in for that of a silent node', async () => {
    const cluster = new Cluster();
    cluster.peer(0).file = null;
    cluster.falsify(1, 3);
    cluster.peer(1).stripesWithoutChecksum.add(0);
    cluster.peer(2).corruptStripes.add(1);
    cluster.peer(5).state = 'down';
    expect(await cluster.rebuild(0)).toBe('unavailable');
    cluster.peer(5).state = 'up';
    expect(await cluster.rebuild(0)).toEqual(cluster.getShard(0));
  });

  test('throttles its search for a wrong shard, which reads the body many times', async () => {
    const cluster = new Cluster();
    cluster.peer(0).file = null;
    cluster.falsify(1);
    expect(await cluster.rebuild(0)).toEqual(cluster.getShard(0));
    expect(cluster.throttledBytes).toBeGreaterThanOrEqual(2 * cluster.bytes.length);
  });

  test.each([1, 2, 3, 4])('avoids shard %i if it is wrong despite its checksums', async (node) => {
    const cluster = new Cluster();
    cluster.peer(0).file = null;
    cluster.falsify(node);
    expect(await cluster.rebuild(0)).toEqual(cluster.getShard(0));
  });

  test.each([
    ['finds the one choice among 125', [1, 2, 3].map((node) => [node, node] as const), true],
    ['reports a loss if no choice is right', [1, 2, 3, 4].flatMap((at) => [[1, at] as const, [2, at] as const]), false],
  ])('with several wrong shards, %s', async (_title, cells, isRecoverable) => {
    const cluster = new Cluster();
    cluster.peer(0).file = null;
    for (const [node, stripe] of cells) cluster.falsify(node, stripe * CHUNK + node);
    expect(await cluster.rebuild(0)).toEqual(isRecoverable ? cluster.getShard(0) : 'lost');
  });

  test('does not spread wrong padding, which the SHA-256 does not cover', async () => {
    const cluster = new Cluster();
    cluster.peer(5).file = null;
    cluster.falsify(3, cluster.getShard(3).length - 1);
    expect(await cluster.rebuild(5)).toEqual(cluster.getShard(5));
  });

  test.each([
    ['up', 'lost'],
    ['down', 'unavailable'],
  ] as const)('without k right cells and with the last node %s, reports the body as %s', async (state, result) => {
    for (const damage of ['corrupt', 'wrong']) {
      const cluster = new Cluster();
      cluster.peer(0).file = null;
      for (const node of [1, 5]) {
        if (damage === 'wrong') cluster.falsify(node, 40 + node);
        else cluster.peer(node).corruptStripes.add(1);
      }
      cluster.peer(5).state = state;
      expect(await cluster.rebuild(0)).toBe(result);
    }
  });

  describe('of a body that no subset decodes', () => {
    function createUndecodable(): Cluster {
      const cluster = new Cluster();
      cluster.peer(0).file = null;
      for (const node of [1, 5]) cluster.falsify(node, 40 + node);
      return cluster;
    }

    test('is repeated ever less often, but is not given up', async () => {
      const cluster = createUndecodable();
      const { rebuild } = cluster.startNode(0);
      const sleep = (ms: number): Promise<void> => cluster.clock.runUntilSettled(new Sleeper(cluster.clock).wait(ms));
      expect(await rebuild()).toBe('lost');
      const searchBytes = cluster.servedBytes;
      for (let i = 0; i < 100; i++) expect(await sleep(15_000).then(rebuild)).toBe('lost');
      expect(cluster.servedBytes / searchBytes).toBeLessThan(10);
      cluster.falsify(1, 41);
      await sleep(100 * 15_000);
      expect(await rebuild()).toEqual(cluster.getShard(0));
    });

    test('is repeated at once when a node returns', async () => {
      const cluster = createUndecodable();
      const { views, rebuild } = cluster.startNode(0);
      const { view } = views;
      cluster.peer(5).state = 'down';
      views.view = { ...view, unreachable: new Set(IDS.slice(5, 6)) };
      expect(await rebuild()).toBe('unavailable');
      cluster.falsify(5, 45);
      cluster.peer(5).state = 'up';
      views.view = view;
      expect(await rebuild()).toEqual(cluster.getShard(0));
    });
  });

  test('is throttled unless only k shards are left', async () => {
    const cluster = new Cluster(STRIPE_COUNT * K * CHUNK);
    cluster.peer(0).file = null;
    await cluster.rebuild(0);
    expect(cluster.throttledBytes).toBe(cluster.bytes.length);
    cluster.peer(1).file = null;
    expect(await cluster.rebuild(0)).toEqual(cluster.getShard(0));
    expect(cluster.throttledBytes).toBe(cluster.bytes.length);
  });
});
