/** Merges the members' registries of lost items. Needs no quorum. Source: docs/operations/lost-data.md. */
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { LostItem, LostItems } from '../../../common/domain/status/lost-items.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import { MAX_LOST_PAGE_SIZE, MAX_LOST_SAMPLE_SIZE } from '../../../rpc/protocol/health-messages.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';
import { callMembers, listMissingNodes } from '../member-calls.ts';

export interface LostItemPage {
  /** In the order of their keys, which are hashes. */
  readonly items: readonly LostItem[];
  /** The `after` of the next page, or null for the last page. */
  readonly cursor: string | null;
  /** The members that did not reply. */
  readonly missingNodes: readonly string[];
}

const TIMEOUT_MS = 2_000;

/** @param after - The `cursor` of the previous page, or "". */
export async function fetchLostItems(
  caller: PeerCaller,
  view: ClusterView,
  after: string,
  requestedLimit: number,
): Promise<LostItemPage> {
  const limit = Math.min(requestedLimit, MAX_LOST_PAGE_SIZE);
  const replies = await callMembers<'lost-items'>(caller, view, { kind: 'lost-items', after, limit }, TIMEOUT_MS);
  // The earliest report of an item comes last, and so takes precedence.
  const reported = [...replies.values()].flatMap(({ body }) => body).sort((a, b) => b.sinceMs - a.sinceMs);
  const items = selectPage([...new Map(reported.map((item) => [item.key, item])).values()], after, limit);
  return {
    items,
    cursor: items.length === limit ? (items.at(-1)?.key ?? null) : null,
    missingNodes: listMissingNodes(view, replies),
  };
}

export function selectPage(items: readonly LostItem[], after: string, limit: number): LostItem[] {
  return items
    .filter(({ key }) => key > after)
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .slice(0, Math.min(limit, MAX_LOST_PAGE_SIZE));
}

/** Returns the first 32 bits of some keys, from which `countLostItems` recognizes the replicas of one item. */
export function sampleLostItems(lostItems: LostItems): number[] {
  return lostItems.list(MAX_LOST_SAMPLE_SIZE).map(({ key }) => parseInt(key.slice(0, 8), 16));
}

/** Counts each item once. The result is a lower bound if a member knows of more items than its sample holds. */
export function countLostItems(reports: ReadonlyMap<unknown, MemberReport>): number {
  const members = [...reports.values()];
  const sampled = new Set(members.flatMap(({ lostSample }) => lostSample));
  return Math.max(sampled.size, ...members.map(({ lostCount }) => lostCount));
}
