/**
 * Fake node for testing the simulator itself. All nodes share one in-memory store and run no protocol, so every run
 * must pass unless a bug is injected, and every injected bug must be detected.
 */
import { hash } from 'node:crypto';
import type { Ballot } from '../../../src/common/domain/registers/ballot.ts';
import { ZERO_BALLOT } from '../../../src/common/domain/registers/ballot.ts';
import type { BodyId, ClusterId, NodeId, OpId } from '../../../src/common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../../src/common/domain/cluster/layout.ts';
import { compareNames } from '../../../src/common/domain/registers/name-order.ts';
import type {
  BodyReader,
  ByteRange,
  ListOutcome,
  ListRequest,
} from '../../../src/common/domain/registers/object-operation.ts';
import type { Position } from '../../../src/common/domain/cluster/ring-position.ts';
import type { LiveRecord, OpResult } from '../../../src/common/domain/registers/stored-object.ts';
import type {
  NodeService,
  NodeViewState,
  NodeView,
  RepairView,
  RingView,
} from '../../../src/node/status/node-service.ts';
import { computeInitialRanges } from '../../support/blocking-layouts.ts';
import {
  isConditionMet,
  type ObjectService,
  type PutOutcome,
  type PutStreamRequest,
  type WriteCondition,
} from '../../support/conditional-writes.ts';
import { computeNodeKey } from '../../../src/common/domain/cluster/hasher.ts';
import { LostItems } from '../../../src/common/domain/status/lost-items.ts';
import type { NodeAdapters, SimNodeConfig, NodeInstance, StartInstance } from '../harness/sim-node.ts';
import { buildLayout, buildMember, buildNodeView } from '../../support/builders.ts';
import { buildReceipt } from '../../support/memory-objects.ts';
import { createFakeStore } from '../../support/fake-store.ts';

export type InjectedBug =
  | 'none'
  | 'stale read'
  | 'lost write'
  | 'leaked timer'
  | 'wrong pointer'
  | 'two layouts'
  | 'mixed versions'
  | 'partial upload stored'
  | 'unlisted key'
  | 'listed twice'
  | 'listed by UTF-16'
  | 'stuck layout';

const KEY_BITS = 16;
/** Larger bodies are streamed in chunks. */
export const MAX_INLINE_BYTES = 4096;
const CHUNK_BYTES = 1000;
/** Number of writes after which the `stuck layout` bug blocks joins. */
const WRITES_BEFORE_STUCK_LAYOUT = 30;
const deriveId = (text: string): string => hash('sha256', text).slice(0, 32);

interface StoredObject {
  readonly record: LiveRecord | null;
  readonly body: Buffer;
  readonly ops: readonly OpResult[];
}

/** State shared by all fake nodes in a run. */
export class FakeCluster {
  readonly objects = new Map<string, StoredObject>();
  /** The state of each object before its last put. */
  readonly #previousObjects = new Map<string, StoredObject>();
  readonly #members = new Map<string, LayoutMember>();
  readonly #bug: InjectedBug;
  #epoch = 0;
  #writes = 0;

  constructor(bug: InjectedBug) {
    this.#bug = bug;
  }

  readonly startInstance: StartInstance = async (adapters, nodeConfig) => {
    await adapters.disk.makeDirectory('/data');
    await sleep(adapters, 20);
    if (!(await adapters.disk.list('/data')).includes('identity')) {
      const file = await adapters.disk.open('/data/identity', 'create');
      await file.write(0, [Buffer.from('fake identity')]);
      await file.sync();
      await file.close();
      await adapters.disk.syncDirectory('/data');
    }
    this.#join(nodeConfig);
    return this.#createProgram(adapters, nodeConfig);
  };

  #join(nodeConfig: SimNodeConfig): void {
    const name = `${nodeConfig.host}:${nodeConfig.port}`;
    if (this.#members.has(name) || (this.#bug === 'stuck layout' && this.#writes > WRITES_BEFORE_STUCK_LAYOUT)) return;
    const nodeId = deriveId(name) as NodeId;
    this.#members.set(name, buildMember(nodeId, name, [computeNodeKey(nodeConfig, KEY_BITS)]));
    this.#epoch++;
  }

  #buildLayout(name: string): Layout {
    const members = [...this.#members.values()].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
    const voters = members.slice(0, 3).map(({ nodeId }) => nodeId);
    const ranges = computeInitialRanges(members, { keyBits: KEY_BITS, replicas: 3 });
    const isDivergent = this.#bug === 'two layouts' && this.#epoch > 3 && name.endsWith('2');
    return buildLayout(members, voters, ranges, {
      clusterId: deriveId('cluster') as ClusterId,
      epoch: this.#epoch,
      keyBits: KEY_BITS,
      replicas: isDivergent ? 2 : 3,
    });
  }

  #createProgram(adapters: NodeAdapters, nodeConfig: SimNodeConfig): NodeInstance {
    const name = `${nodeConfig.host}:${nodeConfig.port}`;
    let hasLeft = false;
    const watermark = { epoch: 2 ** 30, hlc: 0, nodeId: deriveId('watermark') };
    const store = createFakeStore({
      listPins: () => [],
      listRegisters: () => [],
      getSummary: () => null,
      watermark: () => watermark,
      waitForFlush: () => Promise.resolve(),
    });
    // `comparisonsLeft` is the API's field name for pending anti-entropy comparisons.
    const repair = {
      underReplicatedObjects: 0,
      comparisonsLeft: 0,
      hintsQueued: 0,
      keysPending: 0,
      summary: '',
    } as RepairView;
    const objects: ObjectService = {
      put: async (request) => {
        await sleep(adapters, adapters.random.intBelow(20));
        const outcome = this.#put(request.name, request.body, request.condition, request.opId ?? ('' as OpId));
        await sleep(adapters, adapters.random.intBelow(20));
        return outcome;
      },
      get: async (request) => {
        await sleep(adapters, adapters.random.intBelow(20));
        const isStale = this.#bug === 'stale read' && adapters.random.intBelow(20) === 0;
        const stored = (isStale ? this.#previousObjects : this.objects).get(request.name);
        if (stored === undefined || stored.record === null) return { kind: 'absent' };
        const isLarge = stored.body.length > MAX_INLINE_BYTES;
        return {
          kind: 'found',
          record: stored.record,
          body: isLarge ? null : stored.body,
          open: (range) => this.#open(adapters, request.name, stored.body, range),
        };
      },
      putStream: (request) => this.#putStream(adapters, request),
      list: async (request) => {
        await sleep(adapters, adapters.random.intBelow(20));
        return this.#list(request);
      },
      delete: async (request) => {
        await sleep(adapters, adapters.random.intBelow(20));
        const stored = this.objects.get(request.name);
        const previousResult = stored?.ops.find(({ opId }) => opId === request.opId);
        if (previousResult !== undefined) return { kind: 'deleted', wasPresent: true };
        if (!isConditionMet(request.condition, stored?.record ?? null))
          return { kind: 'precondition-failed', current: stored?.record?.version ?? null };
        const version = this.#nextVersion();
        const ops = [...(stored?.ops ?? []), { opId: request.opId as OpId, version, kind: 'deleted' as const }];
        this.objects.set(request.name, { record: null, body: Buffer.alloc(0), ops });
        return { kind: 'deleted', wasPresent: (stored?.record ?? null) !== null };
      },
    };
    const service: Pick<NodeService, 'view' | 'leave' | 'ring'> = {
      ring: () => ({ repair }) as RingView,
      view: () => this.#buildNodeView(nodeConfig, hasLeft ? 'left' : 'serving'),
      leave: async () => {
        this.#members.delete(name);
        this.#epoch++;
        hasLeft = true;
        return { kind: 'leaving' };
      },
    };
    if (this.#bug === 'leaked timer') adapters.clock.after(1e9, () => {});
    return {
      service: service as NodeService,
      objects,
      store,
      status: () => service.view(),
      layout: () => this.#buildLayout(name),
      lostItems: new LostItems(),
      logPosition: () => this.#writes,
      getChangeCount: () => this.#writes,
      stop: () => sleep(adapters, 100),
    };
  }

  #open(adapters: NodeAdapters, name: string, body: Buffer, { offset, length }: ByteRange): BodyReader {
    let at = offset;
    return {
      next: async () => {
        await sleep(adapters, adapters.random.intBelow(20));
        const sourceBody = this.#bug === 'mixed versions' ? (this.objects.get(name)?.body ?? body) : body;
        const chunk = sourceBody.subarray(at, Math.min(offset + length, at + CHUNK_BYTES));
        at += CHUNK_BYTES;
        return chunk.length === 0 ? null : chunk;
      },
      cancel: () => {},
    };
  }

  async #putStream(
    adapters: NodeAdapters,
    { source, expectedSize, verify, ...request }: PutStreamRequest,
  ): Promise<PutOutcome> {
    const chunks: Buffer[] = [];
    try {
      for (let chunk = await source.next(); chunk !== null; chunk = await source.next()) chunks.push(chunk);
    } catch (error) {
      if (this.#bug !== 'partial upload stored')
        return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: String(error) };
    }
    const body = Buffer.concat(chunks);
    const rejection = verify(() => hash('sha256', body));
    if (rejection !== null) return { kind: 'not-applied', ...rejection };
    if (expectedSize !== null && expectedSize !== body.length)
      return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: '' };
    await sleep(adapters, adapters.random.intBelow(20));
    return this.#put(request.name, body, request.condition, request.opId ?? ('' as OpId));
  }

  #list({ prefix, delimiter, limit, cursor }: ListRequest): ListOutcome {
    const order =
      this.#bug === 'listed by UTF-16'
        ? (a: string, b: string): number => (a < b ? -1 : a === b ? 0 : 1)
        : compareNames;
    const existingKeys = [...this.objects]
      .filter(([name, { record }]) => record !== null && name.startsWith(prefix))
      .map(([name]) => name);
    const entries = new Set(
      existingKeys.map((name) => {
        const delimiterIndex = delimiter === null ? -1 : name.indexOf(delimiter, prefix.length);
        return delimiterIndex < 0 ? name : name.slice(0, delimiterIndex + 1);
      }),
    );
    // Only the final listing uses `limit` 3. Keep that listing correct, so the history check must detect the bug.
    if (this.#bug === 'unlisted key' && limit !== 3) entries.delete('a/file 1');
    const all = [...entries].sort(order);
    const isAfterCursor = (name: string): boolean =>
      this.#bug === 'listed twice' ? order(name, cursor ?? '') >= 0 : cursor === null || order(name, cursor) > 0;
    const page = all.filter(isAfterCursor).slice(0, limit);
    const isPrefix = (name: string): boolean => delimiter !== null && name.endsWith(delimiter);
    const last = page.at(-1);
    return {
      kind: 'page',
      commonPrefixes: page.filter(isPrefix),
      cursor: last === undefined || last === all.at(-1) ? null : last,
      objects: page.filter((name) => !isPrefix(name)).map((name) => ({ name, size: 0, version: ZERO_BALLOT })),
    };
  }

  #nextVersion(): Ballot {
    return { epoch: 1, hlc: ++this.#writes, nodeId: deriveId('writer') as NodeId };
  }

  #put(name: string, body: Buffer, condition: WriteCondition, opId: OpId): PutOutcome {
    const stored = this.objects.get(name);
    const previousResult = stored?.ops.find((op) => op.opId === opId);
    const isCreated =
      previousResult === undefined ? (stored?.record ?? null) === null : previousResult.kind === 'created';
    if (previousResult === undefined && !isConditionMet(condition, stored?.record ?? null))
      return { kind: 'precondition-failed', current: stored?.record?.version ?? null };
    const version = previousResult?.version ?? this.#nextVersion();
    const ops = [
      ...(stored?.ops ?? []),
      { opId, version, kind: isCreated ? ('created' as const) : ('replaced' as const) },
    ];
    const digest = hash('sha256', body);
    const record: LiveRecord = {
      kind: 'object',
      version,
      ops,
      historyWatermark: ZERO_BALLOT,
      contentType: 'text/plain',
      meta: [],
      createdMs: 0,
      body: {
        bodyId: opId as string as BodyId,
        size: body.length,
        digest,
        where: body.length > MAX_INLINE_BYTES ? 'file' : 'inline',
        chunkCrcs: [],
      },
    };
    const isLost = this.#bug === 'lost write' && this.#writes % 10 === 0;
    if (previousResult === undefined && !isLost) {
      if (stored !== undefined) this.#previousObjects.set(name, stored);
      this.objects.set(name, { record, body, ops });
    }
    return { kind: 'stored', isCreated, receipt: buildReceipt(name, record.body, version) };
  }

  #buildNodeView(nodeConfig: SimNodeConfig, state: NodeViewState): NodeView {
    const ring = [...this.#members.values()].sort((a, b) => (a.tokens[0] as Position) - (b.tokens[0] as Position));
    const selfName = `${nodeConfig.host}:${nodeConfig.port}`;
    const index = ring.findIndex(({ name }) => name === selfName);
    const getNeighbor = (offset: number): { host: string; port: number; key: number } => {
      const member = ring[(((index + offset) % ring.length) + ring.length) % ring.length] as LayoutMember;
      const [host, port] = member.name.split(':');
      return { host: host ?? '', port: Number(port), key: member.tokens[0] ?? 0 };
    };
    return buildNodeView(deriveId(selfName), {
      host: nodeConfig.host,
      port: nodeConfig.port,
      httpPort: null,
      adminPort: null,
      key: computeNodeKey(nodeConfig, KEY_BITS),
      clusterId: deriveId('cluster'),
      state,
      stateDetail: '',
      epoch: this.#epoch,
      successor: getNeighbor(1),
      predecessor: getNeighbor(this.#bug === 'wrong pointer' ? -2 : -1),
      successors: [1, 2, 3, 4].filter((offset) => offset < Math.max(2, ring.length)).map(getNeighbor),
      replicationFactor: 3,
    });
  }
}

function sleep(adapters: NodeAdapters, delayMs: number): Promise<void> {
  return new Promise((resolve) => adapters.clock.after(delayMs, resolve));
}
