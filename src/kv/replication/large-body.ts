/**
 * Reads large object bodies for clients. Before the response starts, the coordinator locates a replica that stores the
 * body (a holder), and then streams from the nearest holder. Replicas verify each chunk's checksum before sending it.
 *
 * A coded body needs k shards in place of one holder.
 *
 * If no replica has the body, the object was replaced after its metadata was read, and the caller must read the
 * metadata again. Source: protocol#reads, R8.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { getMinCodedBytes } from '../../common/domain/bodies/body-limits.ts';
import { freeBody } from '../../common/domain/bodies/body-memory.ts';
import { getShardSize } from '../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { BodyReader, ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { LiveRecord, RecordBody } from '../../common/domain/registers/stored-object.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import { findMember, findReplicasOfName, isRemoved } from '../../cluster/ring/placement.ts';
import { fetchChunks } from '../../rpc/peer/chunk-fetches.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';
import { RemoteBodyReader, type ChunkSource } from '../bodies/body-reader.ts';
import { CopySource, type CopyTask } from '../bodies/copy-source.ts';
import { requestHedged } from '../bodies/hedged-request.ts';
import { CellFetcher, freeCells, type CellRequest, type SentCalls } from '../bodies/cell-fetcher.ts';
import { DirectReader, isShortRange } from '../bodies/direct-reads.ts';
import { MultiStripeSource } from '../bodies/multi-stripe-source.ts';
import { StripeSource, type StripeSourceOptions } from '../bodies/stripe-source.ts';
import type { OperationContext } from './operation-context.ts';
import { isFetchedWhole, joinShards, selectShards } from './small-coded-read.ts';

export type BodyOpener = (range: ByteRange) => BodyReader;
type RemoteBodyOpener = (range: ByteRange) => RemoteBodyReader;

/** How long a prefetched range holds its read-ahead budget if the caller never opens it, as after a failed check. */
const PREFETCH_TTL_MS = 1000;

/** Opens a body that is already in memory. */
export function createMemoryBodyOpener(bytes: Buffer): BodyOpener {
  return ({ offset, length }) => {
    let rest: Buffer | null = length === 0 ? null : bytes.subarray(offset, offset + length);
    return {
      next: () => {
        const chunk = rest;
        rest = null;
        return Promise.resolve(chunk);
      },
      cancel: () => {
        rest = null;
      },
    };
  };
}

/**
 * Opens a stored or staged body on its replicas, preferring this node and then reachable `holders`.
 *
 * @param shouldWaitFor - See `StripeSourceOptions`. Applies only to a coded body.
 */
export function createReplicaBodyOpener(
  context: OperationContext,
  name: string,
  body: RecordBody,
  holders: readonly NodeId[],
  shouldWaitFor?: StripeSourceOptions['shouldWaitFor'],
): BodyOpener {
  if (body.dataShards !== undefined)
    return (range) =>
      openStripes(context, name, body, createFetcher(context, name, body, holders), shouldWaitFor)(range);
  return openCopies(context, name, body, holders);
}

function getKey({ views }: OperationContext, name: string): ObjectKey {
  return objectKey(name, assertDefined(views.current(), 'the layout of a record').layout.keyBits);
}

function openCopies(
  context: OperationContext,
  name: string,
  body: RecordBody,
  holders: readonly NodeId[],
  readLocal?: CopyTask['readLocal'],
): RemoteBodyOpener {
  const { bodyId, size, where } = body;
  const getReplicas = (): readonly PeerTarget[] => rankTargets(context, name, holders);
  return (range) => {
    const task = { key: getKey(context, name), bodyId, size, isInFile: where === 'file', getReplicas, readLocal };
    return openReader(context, name, body, range, new CopySource(context.caller, context.options.streams, task));
  };
}

function createFetcher(
  context: OperationContext,
  name: string,
  body: RecordBody,
  holders: readonly NodeId[],
  sentAhead?: SentCalls,
): CellFetcher {
  const { caller, views, largeBodies, directReads, latencies } = context;
  // A small body needs no probe, so a direct read would save no call.
  const directReader =
    directReads !== undefined && body.size > context.options.bodies.inlineBytesMax
      ? new DirectReader(directReads, body.bodyId, getShardSize(body.size, body.dataShards))
      : undefined;
  return new CellFetcher(
    { caller, views, latencies, sleeper: largeBodies.sleeper },
    { key: getKey(context, name), body, holders, directReader, sentAhead },
  );
}

function openStripes(
  context: OperationContext,
  name: string,
  body: RecordBody,
  fetcher: CellFetcher,
  shouldWaitFor?: StripeSourceOptions['shouldWaitFor'],
): RemoteBodyOpener {
  return (range) => {
    let isDegraded = false;
    const onDecoded = (): void => {
      if (!isDegraded) context.onDegradedRead?.();
      isDegraded = true;
    };
    const preferredShards = fetcher.selectShards();
    const { streams } = context.options;
    const { directReader, dataShards } = fetcher;
    const stripes = new StripeSource(fetcher, { ...streams, preferredShards, onDecoded, shouldWaitFor });
    const source = new MultiStripeSource(stripes, directReader, dataShards, streams.chunkBytes);
    return openReader(context, name, body, range, source);
  };
}

function openReader(
  context: OperationContext,
  name: string,
  body: RecordBody,
  range: ByteRange,
  source: ChunkSource,
): RemoteBodyReader {
  const { largeBodies, options, views } = context;
  const { bodyId, size } = body;
  const isInFile = body.where === 'file';
  const reopen = async (rest: ByteRange): Promise<BodyReader | null> => {
    const recoded = views.current()?.layout.code === undefined ? null : await largeBodies.findRecoded(name, body);
    return recoded && createReplicaBodyOpener(context, name, recoded, [])(rest);
  };
  return new RemoteBodyReader(
    { sleeper: largeBodies.sleeper, readAheadBudget: largeBodies.readAheadBudget },
    options.streams,
    {
      source,
      size,
      range,
      isInFile,
      isLost: () => largeBodies.isBodyLost(name, bodyId),
      reopen: isInFile || size >= getMinCodedBytes(options.bodies) ? reopen : undefined,
    },
  );
}

export interface LocatedBody {
  readonly open: BodyOpener;
  readonly isDamaged: boolean;
  /** Set if the whole body has been read. */
  readonly body?: Buffer;
}

export interface LocateOptions {
  /** Called for each replica that reports the body missing, or if there are too few shards, for each that replies. */
  readonly onMissing?: ((nodeId: NodeId) => void) | undefined;
  /** The range that the caller will open (see `GetRequest`). */
  readonly range?: ByteRange | null | undefined;
  /** Set if the caller reads the whole body (see `GetRequest`). Applies to a fetch that replaces a probe. */
  readonly wholeFetchTimeoutMs?: number | undefined;
  /** The calls for a coded body that have already been sent: fetches if `isFetchedWhole` or of a range, or probes. */
  readonly sent?: SentCalls | undefined;
}

/**
 * Finds a replica that has the body, preferably without known damage. Returns null if none is found. The probe is an
 * empty read: it opens the file without reading data, and keeps it readable if the object is overwritten.
 *
 * If the caller reads the whole body and one fetch covers it, that fetch replaces the first probe. The first window of
 * any other range is requested along with the probe. A small coded body is always read whole, like an inline one. For
 * a short range of a larger one, the probes are only the hedge of its fetch.
 */
export async function locateBody(
  context: OperationContext,
  name: string,
  { body }: LiveRecord,
  holders: readonly NodeId[],
  callTimeoutMs: number,
  { onMissing, range = null, wholeFetchTimeoutMs, sent }: LocateOptions = {},
): Promise<LocatedBody | null> {
  if (body.dataShards !== undefined)
    return await locateShards(context, name, body, callTimeoutMs, { onMissing, range, wholeFetchTimeoutMs, sent });
  const { caller, timers, options, views } = context;
  const { bodyId, size } = body;
  const damaged: NodeId[] = [];
  const targets = rankTargets(context, name, holders);
  const [nearest] = targets;
  const fetched =
    nearest === undefined || wholeFetchTimeoutMs === undefined
      ? null
      : fetchWhole(context, nearest, name, body, wholeFetchTimeoutMs);
  const probed = requestHedged(timers, targets, options.readHedgeDelayMs, async (target) => {
    const { nodeId } = target;
    if (nodeId === null) return null;
    if (target === nearest && fetched !== null) {
      const result = await fetched;
      if (result !== 'refused') return result === 'silent' ? null : nodeId;
    }
    const probe = { key: getKey(context, name), bodyId, offset: 0, length: 0 };
    const reply = getReply(await fetchChunks(caller, target, probe, callTimeoutMs), 'chunk-fetch-reply');
    if (reply === null) return null;
    if (reply.state === 'absent') onMissing?.(nodeId);
    else if (size > 0 && (reply.state === 'damaged' || reply.size < size)) damaged.push(nodeId);
    else return nodeId;
    return null;
  });
  const isRemote = nearest !== undefined && nearest.nodeId !== views.current()?.self;
  const prefetch =
    range !== null && fetched === null && isRemote
      ? new Prefetch(openCopies(context, name, body, holders), range)
      : null;
  const intact = await probed;
  // A copy's fetches are not hedged, so they must not wait for a replica that has failed the probe.
  if (intact !== nearest?.nodeId) prefetch?.cancel();
  const first = intact ?? damaged[0];
  if (first === undefined) return null;
  const ranked = [first, ...holders.filter((id) => id !== first)];
  // A probe may have overtaken the fetch. The reader prefers this node regardless, and would read the body again.
  const isUsed = fetched !== null && (nearest?.nodeId === first || nearest?.nodeId === views.current()?.self);
  if (!isUsed) void fetched?.then(discard);
  const open = openCopies(context, name, body, ranked, isUsed ? serveOnce(fetched) : undefined);
  return { open: prefetch?.offer(context, open) ?? open, isDamaged: intact === null };
}

/** A reader that starts before the probe has succeeded, which saves a round trip. */
class Prefetch {
  readonly #range: ByteRange;
  #reader: RemoteBodyReader | null;

  constructor(open: RemoteBodyOpener, range: ByteRange) {
    this.#range = range;
    this.#reader = open(range);
    this.#reader.prefetch();
  }

  /** Returns an opener whose first call gets the reader, if it asks for the same range in time. */
  offer({ timers }: OperationContext, open: BodyOpener): BodyOpener {
    const timer = timers.after(PREFETCH_TTL_MS, () => this.cancel());
    return (range) => {
      timer.cancel();
      if (range.offset !== this.#range.offset || range.length !== this.#range.length) this.cancel();
      const reader = this.#reader ?? open(range);
      this.#reader = null;
      return reader;
    };
  }

  /** Resolves to true once the whole range has arrived. If it fails or is late, `probe` may decide first. */
  async awaitOrProbe({ timers, latencies }: OperationContext, probe: () => Promise<boolean>): Promise<boolean> {
    const awaitRange = async (): Promise<true | null> => ((await this.#reader?.awaitPrefetch()) === true ? true : null);
    return (await requestHedged(timers, [awaitRange, probe], latencies.getHedgeDelayMs(), (run) => run())) === true;
  }

  cancel(): void {
    this.#reader?.cancel();
    this.#reader = null;
  }
}

type WholeFetch = Promise<Buffer | 'refused' | 'silent'>;

/** Returns null if one fetch does not cover the body, or the read-ahead budget is exhausted. Never rejects. */
function fetchWhole(
  context: OperationContext,
  target: PeerTarget,
  name: string,
  { bodyId, size }: RecordBody,
  timeoutMs: number,
): WholeFetch | null {
  const { caller, options } = context;
  const { readAheadBudget } = context.largeBodies;
  if (size === 0 || size > options.streams.fetchBytes || !readAheadBudget.tryAcquire(size)) return null;
  const fetch = { key: getKey(context, name), bodyId, offset: 0, length: size };
  return fetchChunks(caller, target, fetch, timeoutMs).then((outcome) => {
    readAheadBudget.release(size);
    if (outcome.kind !== 'reply') return 'silent';
    const { reply } = outcome;
    return reply.kind === 'chunk-fetch-reply' && reply.size === size && reply.body.length === size
      ? reply.body
      : 'refused';
  });
}

/** Gives a fetched body to the first read, which then owns the buffer, if it asks for all of it. */
function serveOnce(fetched: WholeFetch): NonNullable<CopyTask['readLocal']> {
  let isTaken = false;
  return async (offset, length) => {
    if (isTaken) return null;
    isTaken = true;
    const bytes = await fetched;
    return typeof bytes !== 'string' && offset === 0 && length === bytes.length ? bytes : discard(bytes);
  };
}

/** Frees an unused body, which the reader would otherwise retain outside the budget. */
function discard(fetched: Awaited<WholeFetch>): null {
  if (typeof fetched !== 'string') freeBody(fetched);
  return null;
}

async function locateShards(
  context: OperationContext,
  name: string,
  body: RecordBody,
  timeoutMs: number,
  { onMissing, range = null, wholeFetchTimeoutMs, sent: calls }: LocateOptions,
): Promise<LocatedBody | null> {
  const [sent, sentAhead] = calls?.range ? [undefined, calls] : [calls, undefined];
  // The reader shares the fetcher, and so avoids the nodes that have failed the probe.
  const fetcher = createFetcher(context, name, body, [], sentAhead);
  const open = openStripes(context, name, body, fetcher);
  const { bodies } = context.options;
  const isWhole = isFetchedWhole(bodies, body.size, wholeFetchTimeoutMs !== undefined);
  const bytes = isWhole ? await readSmallBody(context, name, fetcher, { timeoutMs, sent }) : null;
  if (bytes !== null && body.size > bodies.inlineBytesMax) return { open: openOnce(bytes, open), isDamaged: false };
  if (bytes !== null) return { open: createMemoryBodyOpener(bytes), isDamaged: false, body: bytes };
  const probe = { wanted: fetcher.selectShards(), offset: 0, length: 0, timeoutMs };
  const sendProbes = async (): Promise<boolean> =>
    (await fetcher.fetch({ ...probe, sent: isWhole ? undefined : sent })).cells !== null;
  const probed = sent === undefined && range !== null && isShortRange(bodies.chunkBytes, range) ? null : sendProbes();
  // Probes that were sent with the quorum read have already completed, so there is no round trip to save.
  const prefetch = sent === undefined ? range && new Prefetch(open, range) : null;
  const isFound = await (probed ?? prefetch?.awaitOrProbe(context, sendProbes));
  if (isFound === true) return { open: prefetch?.offer(context, open) ?? open, isDamaged: false };
  prefetch?.cancel();
  const { cells, silent } = await fetcher.fetch({ ...probe, acceptsUnverified: true });
  if (cells !== null) return { open, isDamaged: true };
  for (const { nodeId } of rankTargets(context, name, []))
    if (nodeId !== null && !silent.includes(nodeId)) onMissing?.(nodeId);
  return null;
}

/** Gives a decoded body to the first reader, whose consumer frees it. Later readers use `open`. */
function openOnce(bytes: Buffer, open: BodyOpener): BodyOpener {
  let first: BodyOpener | null = createMemoryBodyOpener(bytes);
  return (range) => {
    const reader = first === null ? open(range) : { ...first(range), free: freeBody };
    first = null;
    return reader;
  };
}

/** Reads a body of one stripe in one round. Returns null if fewer than k shards were supplied. */
async function readSmallBody(
  context: OperationContext,
  name: string,
  fetcher: CellFetcher,
  calls: Pick<CellRequest, 'timeoutMs' | 'sent'>,
): Promise<Buffer | null> {
  const { body, dataShards } = fetcher;
  const view = context.views.current();
  const wanted = selectShards(dataShards, view ? findReplicasOfName(view.layout, name).slots?.get(view.self) : 0);
  const { cells } = await fetcher.fetch({ wanted, offset: 0, length: getShardSize(body.size, dataShards), ...calls });
  if (cells === null) return null;
  if (cells.some(({ index }) => !wanted.includes(index))) context.onDegradedRead?.();
  const bytes = joinShards(cells.slice(0, dataShards), body.size);
  freeCells(cells);
  return bytes;
}

/** Ranks the replicas: this node, known holders, other replicas, slow nodes, and finally unreachable nodes. */
function rankTargets(context: OperationContext, name: string, holders: readonly NodeId[]): readonly PeerTarget[] {
  const view = context.views.current();
  if (view === null) return [];
  const { layout } = view;
  const { all } = findReplicasOfName(layout, name);
  const candidates = [...holders, ...all.filter((id) => !holders.includes(id) && !isRemoved(layout, id))];
  const getRank = (id: NodeId): number =>
    view.unreachable.has(id) ? 4 : view.overload.slow.has(id) ? 3 : id === view.self ? 0 : holders.includes(id) ? 1 : 2;
  return candidates.toSorted((a, b) => getRank(a) - getRank(b)).flatMap((nodeId) => resolveTarget(view, nodeId));
}

function resolveTarget({ layout }: ClusterView, nodeId: NodeId): readonly PeerTarget[] {
  const member = findMember(layout, nodeId);
  return member === undefined ? [] : [{ nodeId, advertise: member.advertise }];
}
