/**
 * Loads the full records of listed objects in batches, using the `describe` RPC. Each batch goes to one replica,
 * preferably this node. Falls back to a linearizable read if a record has been replaced or the replica does not support
 * the RPC.
 */
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { GetOutcome } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { MAX_DESCRIBE_ENTRIES } from '../../rpc/protocol/list-messages.ts';
import type { ListedEntry } from '../../rpc/protocol/message.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { getNamePosition } from '../../common/domain/hasher.ts';
import { findMember, findReplicaSets } from '../../cluster/ring/placement.ts';
import { getRemainingMs, type OperationContext } from './operation-context.ts';

type RecordRef = Pick<ListedEntry, 'name' | 'accepted'>;
/** Records by name. Null if the object was deleted after it was listed. */
type Records = Map<string, LiveRecord | null>;

/** Performs a linearizable read of a record, without its body, within the deadline. */
export type ReadRecordByName = (name: string, deadline: MonotonicMs) => Promise<GetOutcome>;

const READ_CONCURRENCY = 32;

/** Resolves to a record or null for every entry, or to an error message if any record cannot be read. */
export async function loadListedRecords(
  context: OperationContext,
  read: ReadRecordByName,
  entries: readonly RecordRef[],
  deadline: MonotonicMs,
): Promise<Records | string> {
  const recordsByName: Records = new Map();
  const view = context.views.current();
  if (entries.length === 0 || view === null) return recordsByName;
  const byNode = Map.groupBy(entries, ({ name }) => findNearestReplica(view, name));
  await Promise.all(
    [...byNode].map(([nodeId, refs]) => fetchFromReplica(context, view, nodeId, refs, recordsByName, deadline)),
  );
  const remaining = entries.filter(({ name }) => !recordsByName.has(name));
  let readError = '';
  const readRemaining = async (): Promise<void> => {
    for (let next = remaining.pop(); next !== undefined && readError === ''; next = remaining.pop()) {
      const outcome = await read(next.name, deadline);
      if (outcome.kind === 'unavailable') readError = `cannot read "${next.name}": ${outcome.detail}`;
      else recordsByName.set(next.name, outcome.kind === 'found' ? outcome.record : null);
    }
  };
  await Promise.all(Array.from({ length: Math.min(READ_CONCURRENCY, remaining.length) }, readRemaining));
  return readError === '' ? recordsByName : readError;
}

/** Fetches records from one replica in batches, stopping at the first failed or empty reply. */
async function fetchFromReplica(
  context: OperationContext,
  { layout }: ClusterView,
  nodeId: NodeId,
  refs: readonly RecordRef[],
  recordsByName: Records,
  deadline: MonotonicMs,
): Promise<void> {
  const target = { nodeId, advertise: findMember(layout, nodeId)?.advertise ?? '' };
  for (let offset = 0; offset < refs.length;) {
    const entries = refs.slice(offset, offset + MAX_DESCRIBE_ENTRIES).map(({ name, accepted }) => ({ name, accepted }));
    const timeoutMs = Math.max(1, Math.min(context.options.callTimeoutMs, getRemainingMs(context, deadline)));
    const outcome = await context.caller.call<'describe'>(target, { kind: 'describe', entries }, timeoutMs);
    if (outcome.kind !== 'reply' || outcome.reply.kind !== 'describe-reply') return;
    const { records } = outcome.reply;
    if (records.length === 0) return;
    for (const [i, record] of records.entries()) {
      const entry = entries[i];
      if (entry !== undefined && record?.kind === 'object') recordsByName.set(entry.name, record);
    }
    offset += records.length;
  }
}

function findNearestReplica(view: ClusterView, name: string): NodeId {
  const { all } = findReplicaSets(view.layout, getNamePosition(name, view.layout.keyBits));
  const isHealthy = (id: NodeId): boolean => !view.unreachable.has(id) && !view.overload.slow.has(id);
  return all.find((id) => id === view.self) ?? all.find(isHealthy) ?? all[0] ?? view.self;
}
