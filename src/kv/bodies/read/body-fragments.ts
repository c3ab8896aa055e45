/**
 * Gives copies and shards one interface, so that a read has the same steps for every k. Replicas verify each chunk's
 * checksum before sending it.
 *
 * Source: protocol#reads, R8; docs/internals/erasure-coding/reads.md#reads.
 */
import { assertDefined } from '../../../common/domain/errors/assert.ts';
import { getMinCodedBytes } from '../../../common/domain/bodies/body-limits.ts';
import { allocateBuffer } from '../../../common/domain/bodies/body-memory.ts';
import { getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { BodyReader, ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import { computeCell, type Cell } from '../../../common/encoding/reed-solomon.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOfName, isRemoved, toTarget } from '../../../cluster/ring/placement.ts';
import { fetchChunks } from '../../../rpc/peer/chunk-fetches.ts';
import { getReply, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import { RemoteBodyReader, type ChunkSource } from './body-reader.ts';
import { CellFetcher, freeCells } from './cell-fetcher.ts';
import { CopySource } from './copy-source.ts';
import { DirectReader } from './direct-reads.ts';
import { requestHedged } from './hedged-request.ts';
import { isReadDirectly, selectShards } from './read-plan.ts';
import { fetchBody } from './small-body-source.ts';
import { StripeSource, type StripeSourceOptions } from './stripe-source.ts';
import { getBodySourceDeps, getReadInputs, type BodyContext } from '../body-context.ts';
import type { ShardPrefetch } from './shard-prefetch.ts';

export type ProbeResult = 'intact' | 'damaged' | 'missing';

export interface FragmentsTask extends Pick<StripeSourceOptions, 'shouldWaitFor'> {
  readonly name: string;
  readonly body: RecordBody;
  /** Preferred after this node. */
  readonly holders: readonly NodeId[];
  /** Called for each replica that reports its copy missing, or if there are too few shards, for each that replies. */
  readonly onMissing?: ((nodeId: NodeId) => void) | undefined;
  readonly prefetch?: ShardPrefetch | undefined;
}

/** The copies or shards of one body. No method rejects. */
export interface Fragments {
  /** Whether a probe would take a round trip: it is not local, and was not sent with the quorum read. */
  readonly needsRoundTrip: boolean;
  /** When a fetch counts as late. */
  readonly hedgeDelayMs: number;
  /** Whether a reader that was opened before `probe` would wait for a replica that has failed it. */
  readonly hasFailedOver: boolean;
  /** Fetches a range of a logged copy, or a whole body of one stripe, with hedging. The caller owns the bytes. */
  fetch(range: ByteRange, timeoutMs: number): Promise<Buffer | null>;
  /** Looks for k fragments. A probe is an empty read, which keeps a replaced file readable (R7). */
  probe(timeoutMs: number): Promise<ProbeResult>;
  open(range: ByteRange): RemoteBodyReader;
}

export function createFragments(context: BodyContext, task: FragmentsTask): Fragments {
  return task.body.dataShards === undefined ? new Copies(context, task) : new Shards(context, task);
}

class Copies implements Fragments {
  readonly needsRoundTrip: boolean;
  readonly hedgeDelayMs: number;
  hasFailedOver = false;
  readonly #context: BodyContext;
  readonly #task: FragmentsTask;
  #holders: readonly NodeId[];

  constructor(context: BodyContext, task: FragmentsTask) {
    this.#context = context;
    this.#task = task;
    this.#holders = task.holders;
    this.needsRoundTrip = this.#rank()[0] !== getView(context).self;
    // A local read is usually late because this node is busy, and a hedge would add to that.
    this.hedgeDelayMs = this.needsRoundTrip ? context.options.readHedgeDelayMs : context.latencies.getHedgeDelayMs();
  }

  fetch(range: ByteRange, timeoutMs: number): Promise<Buffer | null> {
    const context = this.#context;
    const { name, body, holders, onMissing } = this.#task;
    const { layout } = getView(context);
    const deps = { ...getBodySourceDeps(context), onMissing };
    if (body.size > context.options.bodies.inlineBytesMax)
      return fetchBody(
        { ...deps, hedgeDelayMs: this.hedgeDelayMs },
        layout,
        name,
        body,
        this.#rank(),
        timeoutMs,
        range,
      );
    // The nearest replica has just failed to send this body with its record.
    const others = findReplicasOfName(layout, name).all.filter((id) => !holders.includes(id));
    return fetchBody(deps, layout, name, body, [...holders, ...others], timeoutMs);
  }

  async probe(timeoutMs: number): Promise<ProbeResult> {
    const { caller, timers, options } = this.#context;
    const { name, body, onMissing } = this.#task;
    const { layout, self } = getView(this.#context);
    const probe = { key: objectKey(name, layout.keyBits), bodyId: body.bodyId, offset: 0, length: 0 };
    const replicas = this.#rank();
    const damaged: NodeId[] = [];
    const intact = await requestHedged(timers, replicas, options.readHedgeDelayMs, async (nodeId) => {
      const outcome = await fetchChunks(caller, toTarget(layout, nodeId), probe, timeoutMs);
      const reply = getReply(outcome, 'chunk-fetch-reply');
      if (reply === null) return null;
      if (reply.state === 'absent') onMissing?.(nodeId);
      else if (body.size > 0 && (reply.state === 'damaged' || reply.size < body.size)) damaged.push(nodeId);
      else return nodeId;
      return null;
    });
    // A new reader would prefer this node regardless, and read the same bytes again.
    this.hasFailedOver = intact !== replicas[0] && replicas[0] !== self;
    const first = intact ?? damaged[0];
    if (first === undefined) return 'missing';
    this.#holders = [first, ...this.#holders.filter((id) => id !== first)];
    return intact === null ? 'damaged' : 'intact';
  }

  open(range: ByteRange): RemoteBodyReader {
    const context = this.#context;
    const { name, body } = this.#task;
    const key = objectKey(name, getView(context).layout.keyBits);
    const getReplicas = (): readonly PeerTarget[] => this.#rank().map((id) => toTarget(getView(context).layout, id));
    const task = { key, bodyId: body.bodyId, size: body.size, isInFile: body.where === 'file', getReplicas };
    return openReader(context, this.#task, range, new CopySource(context.caller, context.options.streams, task));
  }

  #rank(): readonly NodeId[] {
    return rankHolders(this.#context, this.#task.name, this.#holders);
  }
}

class Shards implements Fragments {
  readonly needsRoundTrip: boolean;
  readonly hedgeDelayMs: number;
  /** A stream hedges each fetch itself. */
  readonly hasFailedOver = false;
  readonly #context: BodyContext;
  readonly #task: FragmentsTask;
  /** Shared with the readers, which therefore avoid the nodes that have failed a probe. */
  readonly #fetcher: CellFetcher;
  readonly #directReader: DirectReader | undefined;
  readonly #wanted: readonly number[];

  constructor(context: BodyContext, task: FragmentsTask) {
    const { caller, views, largeBodies, directReads, latencies } = context;
    const { name, body, holders, prefetch } = task;
    const { layout, self } = getView(context);
    const inputs = getReadInputs(context);
    this.#context = context;
    this.#task = task;
    this.needsRoundTrip = prefetch?.range.length !== 0;
    this.hedgeDelayMs = latencies.getHedgeDelayMs();
    this.#wanted = selectShards(body, findReplicasOfName(layout, name).slots?.get(self) ?? 0, inputs);
    if (directReads !== undefined && isReadDirectly(body, inputs))
      this.#directReader = new DirectReader(directReads, body.bodyId, getShardSize(body.size, body.dataShards));
    this.#fetcher = new CellFetcher(
      { caller, views, latencies, sleeper: largeBodies.sleeper },
      { key: objectKey(name, layout.keyBits), body, holders, directReader: this.#directReader, sentAhead: prefetch },
    );
  }

  async fetch({ length: size }: ByteRange, timeoutMs: number): Promise<Buffer | null> {
    const { dataShards } = this.#fetcher;
    const request = { wanted: this.#wanted, offset: 0, length: getShardSize(size, dataShards), timeoutMs };
    const cells = this.#task.prefetch?.takeShards() ?? (await this.#fetcher.fetch(request)).cells;
    if (cells === null) return null;
    if (cells.some(({ index }) => !this.#wanted.includes(index))) this.#context.onDegradedRead?.();
    const bytes = joinShards(cells.slice(0, dataShards), size);
    freeCells(cells);
    return bytes;
  }

  async probe(timeoutMs: number): Promise<ProbeResult> {
    const probe = { wanted: this.#wanted, offset: 0, length: 0, timeoutMs };
    if ((await this.#fetcher.fetch(probe)).cells !== null) return 'intact';
    const { cells, silent } = await this.#fetcher.fetch({ ...probe, acceptsUnverified: true });
    if (cells !== null) return 'damaged';
    for (const id of rankHolders(this.#context, this.#task.name, []))
      if (!silent.includes(id)) this.#task.onMissing?.(id);
    return 'missing';
  }

  open(range: ByteRange): RemoteBodyReader {
    let isDegraded = false;
    const onDecoded = (): void => {
      if (!isDegraded) this.#context.onDegradedRead?.();
      isDegraded = true;
    };
    const source = new StripeSource(this.#fetcher, {
      ...this.#context.options.streams,
      preferredShards: this.#wanted,
      onDecoded,
      shouldWaitFor: this.#task.shouldWaitFor,
      usesBatches: true,
      directReader: this.#directReader,
    });
    return openReader(this.#context, this.#task, range, source);
  }
}

function getView({ views }: BodyContext): ClusterView {
  return assertDefined(views.current(), 'the layout of a record');
}

function openReader(
  context: BodyContext,
  { name, body }: FragmentsTask,
  range: ByteRange,
  source: ChunkSource,
): RemoteBodyReader {
  const { largeBodies, options, views } = context;
  const { bodyId, size } = body;
  const isInFile = body.where === 'file';
  const reopen = async (rest: ByteRange): Promise<BodyReader | null> => {
    const recoded = views.current()?.layout.code === undefined ? null : await largeBodies.findRecoded(name, body);
    return recoded && createFragments(context, { name, body: recoded, holders: [] }).open(rest);
  };
  return new RemoteBodyReader(largeBodies, options.streams, {
    source,
    size,
    range,
    isInFile,
    isLost: () => largeBodies.isBodyLost(name, bodyId),
    reopen: isInFile || size >= getMinCodedBytes(options.bodies) ? reopen : undefined,
  });
}

/** Decodes a body of `size` bytes from exactly k whole shards. */
function joinShards(cells: readonly Cell[], size: number): Buffer {
  const shardBytes = getShardSize(size, cells.length);
  const bytes = allocateBuffer(shardBytes * cells.length);
  for (let index = 0; index < cells.length; index++) {
    const cell = cells.find((each) => each.index === index);
    if (cell !== undefined) cell.bytes.copy(bytes, index * shardBytes);
    else computeCell(cells, index, bytes.subarray(index * shardBytes, (index + 1) * shardBytes));
  }
  return bytes.length === size ? bytes : bytes.subarray(0, size);
}

/** Ranks the replicas: this node, known holders, other replicas, slow nodes, and finally unreachable nodes. */
function rankHolders({ views }: BodyContext, name: string, holders: readonly NodeId[]): readonly NodeId[] {
  const view = views.current();
  if (view === null) return [];
  const { layout } = view;
  const others = findReplicasOfName(layout, name).all.filter((id) => !holders.includes(id) && !isRemoved(layout, id));
  const getRank = (id: NodeId): number =>
    view.unreachable.has(id) ? 4 : view.overload.slow.has(id) ? 3 : id === view.self ? 0 : holders.includes(id) ? 1 : 2;
  const members = [...holders, ...others].filter((id) => findMember(layout, id) !== undefined);
  return members.sort((a, b) => getRank(a) - getRank(b));
}
