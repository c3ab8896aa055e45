/**
 * Loads the full records of listed objects in one round of concurrent `describe` RPCs. This node loads those that it
 * stores, unless each takes a seek. The others are spread evenly over the replicas that listed them. Falls back
 * to a linearizable read if a record has been replaced since or the replica does not reply.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { toCorruptCopy } from '../../common/domain/registers/lost-record.ts';
import type { GetOutcome } from '../../common/domain/registers/object-operation.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { MAX_DESCRIBE_ENTRIES, type DescribeEntry } from '../../rpc/protocol/list-messages.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { toTarget } from '../../cluster/ring/placement.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';
import { getRemainingMs } from '../bodies/body-context.ts';
import type { OperationContext } from './operation-context.ts';

export interface RecordRef extends DescribeEntry {
  /** The replicas that are known to store this version. May be empty. */
  readonly holders: readonly NodeId[];
}

/** Records by name, which may be placeholders (lost-record.ts). Null if the object was deleted after it was listed. */
type Records = Map<string, LiveRecord | null>;

/** Performs a linearizable read of a record, without its body, within the deadline. */
export type ReadRecordByName = (
  name: string,
  deadline: MonotonicMs,
  stopsAtCorruption?: boolean,
) => Promise<GetOutcome>;

const READ_CONCURRENCY = 32;
/** A shorter page is not worth additional messages. */
const MIN_SPREAD_RECORDS = 32;
/** A cache or an SSD returns this many records well within the timeout, and a hard disk that must seek does not. */
const PROBE_RECORDS = 8;
const PROBE_TIMEOUT_MS = 15;
/** The time that a hard disk is allowed per record, on top of the call timeout. */
const SEEK_MS = 10;

/** Resolves to a record or null for every entry, or to an error if any record is unavailable. */
export async function loadListedRecords(
  context: OperationContext,
  read: ReadRecordByName,
  entries: readonly RecordRef[],
  deadline: MonotonicMs,
): Promise<Records | DhtError> {
  const recordsByName: Records = new Map();
  const view = context.views.current();
  if (entries.length === 0 || view === null) return recordsByName;
  const fetches: Promise<void>[] = [];
  const choose = entries.length < MIN_SPREAD_RECORDS ? findNearest : await createBalancer(context, view, entries);
  for (const [nodeId, refs] of Map.groupBy(entries, ({ holders }) => choose(view, holders))) {
    // The fallback would repeat the reads of a disk that is merely slow. It keeps half of the time.
    const extraMs = Math.min(refs.length * SEEK_MS, getRemainingMs(context, deadline) / 2);
    const limits = { deadline, callTimeoutMs: context.options.callTimeoutMs + Math.floor(extraMs) };
    for (let offset = 0; nodeId !== undefined && offset < refs.length; offset += MAX_DESCRIBE_ENTRIES) {
      const batch = refs.slice(offset, offset + MAX_DESCRIBE_ENTRIES);
      fetches.push(fetchFromReplica(context, view, nodeId, batch, recordsByName, limits));
    }
  }
  await Promise.all(fetches);
  const remaining = entries.filter(({ name }) => !recordsByName.has(name));
  let readError: DhtError | null = null;
  const readRemaining = async (): Promise<void> => {
    for (let next = remaining.pop(); next !== undefined && readError === null; next = remaining.pop()) {
      const outcome = await read(next.name, deadline);
      const record = getListedRecord(outcome);
      if (outcome.kind === 'unavailable' && record === null)
        readError = new DhtError(outcome.code, `cannot read "${next.name}": ${outcome.detail}`);
      else recordsByName.set(next.name, record);
    }
  };
  await Promise.all(Array.from({ length: Math.min(READ_CONCURRENCY, remaining.length) }, readRemaining));
  return readError ?? recordsByName;
}

/** A key stays listed even if its record is lost, or is corrupt on every replica that is up. */
export function getListedRecord(outcome: GetOutcome): LiveRecord | null {
  if (outcome.kind === 'absent') return null;
  if (outcome.kind === 'found') return outcome.record;
  return outcome.corruptCopy ? toCorruptCopy(outcome.corruptCopy) : (outcome.lostRecord ?? null);
}

/** Fetches a batch, which takes several requests if its records exceed a frame. Stops at a failed or empty reply. */
async function fetchFromReplica(
  context: OperationContext,
  { layout, self }: ClusterView,
  nodeId: NodeId,
  refs: readonly RecordRef[],
  recordsByName: Records,
  { deadline, callTimeoutMs }: { readonly deadline: MonotonicMs; readonly callTimeoutMs: number },
): Promise<void> {
  const target = toTarget(layout, nodeId);
  for (let offset = 0; offset < refs.length;) {
    const entries = refs.slice(offset).map((ref) => (nodeId === self ? ref : { name: ref.name, version: ref.version }));
    const timeoutMs = Math.max(1, Math.min(callTimeoutMs, getRemainingMs(context, deadline)));
    const outcome = await context.caller.call<'describe'>(target, { kind: 'describe', entries }, timeoutMs);
    const records = getReply(outcome, 'describe-reply')?.records ?? [];
    if (records.length === 0) return;
    for (const [i, record] of records.entries()) {
      const entry = entries[i];
      if (entry !== undefined && record?.kind === 'object') recordsByName.set(entry.name, record);
    }
    offset += records.length;
  }
}

/** Returns a function that assigns each record to the holder with the fewest so far, or to this node if it is fast. */
async function createBalancer(
  context: OperationContext,
  view: ClusterView,
  entries: readonly RecordRef[],
): Promise<typeof findNearest> {
  const local = entries.filter(({ holders }) => holders.includes(view.self));
  const prefersSelf = local.length <= PROBE_RECORDS || (await loadsQuickly(context, local));
  const counts = new Map<NodeId, number>([[view.self, PROBE_RECORDS]]);
  return ({ self, overload }, holders) => {
    if (prefersSelf && holders.includes(self)) return self;
    const getCost = (id: NodeId): number => (counts.get(id) ?? 0) + (overload.slow.has(id) ? entries.length : 0);
    let best = holders[0];
    for (const id of holders) if (best === undefined || getCost(id) < getCost(best)) best = id;
    if (best !== undefined) counts.set(best, (counts.get(best) ?? 0) + 1);
    return best;
  };
}

/**
 * Times a sample of this node's records, because only a read shows what the page cache holds. The sample is random: a
 * fixed one would be cached when the listing is repeated, although the other records were loaded by peers.
 */
async function loadsQuickly(
  { describeLocally, largeBodies, random }: OperationContext,
  local: readonly RecordRef[],
): Promise<boolean> {
  const stride = Math.floor(local.length / PROBE_RECORDS);
  const entries = Array.from(
    { length: PROBE_RECORDS },
    (_, i) => local[i * stride + random.intBelow(stride)] as RecordRef,
  );
  const load = describeLocally({ kind: 'describe', entries });
  return (await largeBodies.sleeper.withTimeout(load, PROBE_TIMEOUT_MS)) !== null;
}

function findNearest({ self, overload }: ClusterView, holders: readonly NodeId[]): NodeId | undefined {
  return holders.includes(self) ? self : (holders.find((id) => !overload.slow.has(id)) ?? holders[0]);
}
