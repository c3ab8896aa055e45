/**
 * The records of listed objects. One replica of each name is asked for the record that a quorum accepted, many names in
 * one call; this node first. What it doesn't have any more, because it was replaced since or the replica is too old to
 * know the question, is read like an object.
 */
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { GetOutcome } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { DESCRIBED_NAMES_MAX } from '../../rpc/protocol/list-messages.ts';
import type { ListedEntry } from '../../rpc/protocol/message.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { positionOfName } from '../../common/domain/hasher.ts';
import { memberById, replicaSets } from '../../cluster/ring/placement.ts';
import { leftMs, type OperationContext } from './operation-context.ts';

type Asked = Pick<ListedEntry, 'name' | 'accepted'>;
/** Null: deleted since. */
type Records = Map<string, LiveRecord | null>;

/** A linearizable read without the body, which ends by the deadline. */
export type ReadName = (name: string, deadline: MonotonicMs) => Promise<GetOutcome>;

/** Names read side by side. */
const READS_MAX = 32;

/** A record, or null, for each of the names; or why one of them can't be read. */
export async function recordsOf(
  context: OperationContext,
  read: ReadName,
  entries: readonly Asked[],
  deadline: MonotonicMs,
): Promise<Records | string> {
  const found: Records = new Map();
  const view = context.views.current();
  if (entries.length === 0 || view === null) return found;
  const byNode = Map.groupBy(entries, ({ name }) => nearestReplica(view, name));
  await Promise.all([...byNode].map(([nodeId, asked]) => describe(context, view, nodeId, asked, found, deadline)));
  const left = entries.filter(({ name }) => !found.has(name));
  let unread = '';
  const reader = async (): Promise<void> => {
    for (let next = left.pop(); next !== undefined && unread === ''; next = left.pop()) {
      const outcome = await read(next.name, deadline);
      if (outcome.kind === 'unavailable') unread = `"${next.name}" can't be read: ${outcome.detail}`;
      else found.set(next.name, outcome.kind === 'found' ? outcome.record : null);
    }
  };
  await Promise.all(Array.from({ length: Math.min(READS_MAX, left.length) }, reader));
  return unread === '' ? found : unread;
}

/** Asks one replica until it gives no more. */
async function describe(
  context: OperationContext,
  { layout }: ClusterView,
  nodeId: NodeId,
  asked: readonly Asked[],
  found: Records,
  deadline: MonotonicMs,
): Promise<void> {
  const target = { nodeId, advertise: memberById(layout, nodeId)?.advertise ?? '' };
  for (let at = 0; at < asked.length;) {
    const entries = asked.slice(at, at + DESCRIBED_NAMES_MAX).map(({ name, accepted }) => ({ name, accepted }));
    const timeoutMs = Math.max(1, Math.min(context.options.callTimeoutMs, leftMs(context, deadline)));
    const outcome = await context.caller.call<'describe'>(target, { kind: 'describe', entries }, timeoutMs);
    if (outcome.kind !== 'reply' || outcome.reply.kind !== 'describe-reply') return;
    const { records } = outcome.reply;
    if (records.length === 0) return;
    for (const [i, record] of records.entries()) {
      const entry = entries[i];
      if (entry !== undefined && record?.kind === 'object') found.set(entry.name, record);
    }
    at += records.length;
  }
}

function nearestReplica(view: ClusterView, name: string): NodeId {
  const { all } = replicaSets(view.layout, positionOfName(name, view.layout.keyBits));
  const isGood = (id: NodeId): boolean => !view.unreachable.has(id) && !view.overload.slow.has(id);
  return all.find((id) => id === view.self) ?? all.find(isGood) ?? all[0] ?? view.self;
}
