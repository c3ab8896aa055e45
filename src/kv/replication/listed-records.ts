/**
 * Loads the full records of listed objects in one round of concurrent `describe` RPCs. Each record is requested from a
 * replica that listed it, preferably this node. Falls back to a linearizable read if the record has been replaced since
 * or the replica does not reply.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { toCorruptCopy } from '../../common/domain/lost-record.ts';
import type { GetOutcome } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { MAX_DESCRIBE_ENTRIES } from '../../rpc/protocol/list-messages.ts';
import type { ListedEntry } from '../../rpc/protocol/message.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { toTarget } from '../../cluster/ring/placement.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';
import { getRemainingMs, type OperationContext } from './operation-context.ts';

export interface RecordRef extends Pick<ListedEntry, 'name' | 'version'> {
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
  for (const [nodeId, refs] of Map.groupBy(entries, ({ holders }) => findNearest(view, holders))) {
    for (let offset = 0; nodeId !== undefined && offset < refs.length; offset += MAX_DESCRIBE_ENTRIES) {
      const batch = refs.slice(offset, offset + MAX_DESCRIBE_ENTRIES);
      fetches.push(fetchFromReplica(context, view, nodeId, batch, recordsByName, deadline));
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
  { layout }: ClusterView,
  nodeId: NodeId,
  refs: readonly RecordRef[],
  recordsByName: Records,
  deadline: MonotonicMs,
): Promise<void> {
  const target = toTarget(layout, nodeId);
  for (let offset = 0; offset < refs.length;) {
    const entries = refs.slice(offset).map(({ name, version }) => ({ name, version }));
    const timeoutMs = Math.max(1, Math.min(context.options.callTimeoutMs, getRemainingMs(context, deadline)));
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

function findNearest({ self, overload }: ClusterView, holders: readonly NodeId[]): NodeId | undefined {
  return holders.includes(self) ? self : (holders.find((id) => !overload.slow.has(id)) ?? holders[0]);
}
