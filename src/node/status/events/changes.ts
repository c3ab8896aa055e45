import type { ChangePage } from '../../../common/domain/targets/change-feed.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';

/** A member that is slower than this is polled again from the same cursor. */
const TIMEOUT_MS = 2_000;

/** @see ChangeFetcher */
export async function fetchChanges(
  caller: PeerCaller,
  { layout, unreachable }: ClusterView,
  feed: string,
  cursors: ReadonlyMap<string, number>,
): Promise<ReadonlyMap<string, ChangePage>> {
  const pages = new Map<string, ChangePage>();
  const polls = layout.members.map(async (member) => {
    if (unreachable.has(member.nodeId)) return;
    const request = { kind: 'changes', feed, cursor: cursors.get(member.nodeId) ?? 0 } as const;
    const outcome = await caller.call<'changes'>(member, request, TIMEOUT_MS);
    const reply = getReply(outcome, 'changes-reply');
    if (reply !== null) pages.set(member.nodeId, { cursor: reply.cursor, changes: reply.body });
  });
  await Promise.all(polls);
  return pages;
}
