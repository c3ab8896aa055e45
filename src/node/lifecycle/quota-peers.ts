/** Implements `QuotaPeers` with peer messages. */
import type { Outages } from '../../cluster/membership/member-table.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import type { QuotaPeers, QuotaReport } from '../../common/ports/quota-peers.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';

/** A client waits for the replies. */
const TIMEOUT_MS = 2_000;

export function createQuotaPeers(caller: PeerCaller, view: ClusterView, outages: Outages): QuotaPeers {
  const { self } = view;
  const { members } = view.layout;
  const listPeers = (): typeof members =>
    members.filter(({ nodeId }) => nodeId !== self && !view.unreachable.has(nodeId));
  return {
    countMembers: () => members.length,
    fetchReports: async (bucket, { countedMs, publishedMs, isExchange }) => {
      const request = { kind: 'quota-report', bucket, countedMs, publishedMs, isExchange } as const;
      const reports = new Map<string, QuotaReport>();
      const calls = listPeers().map(async (peer) => {
        const outcome = await caller.call<'quota-report'>(peer, request, TIMEOUT_MS);
        const reply = getReply(outcome, 'quota-report-reply');
        if (reply !== null) reports.set(peer.nodeId, reply);
      });
      await Promise.all(calls);
      const missing = members.filter(({ nodeId }) => nodeId !== self && !reports.has(nodeId));
      const downSince = missing.map(({ nodeId }) => outages.getDownSince(nodeId));
      if (outages.removedDownSince !== null) downSince.push(outages.removedDownSince);
      return { reports, downSince };
    },
    cancelUpload: async (bucket, uploadId) => {
      const request = { kind: 'quota-abort', bucket, uploadId } as const;
      const calls = listPeers().map((peer) => caller.call<'quota-abort'>(peer, request, TIMEOUT_MS));
      return (await Promise.all(calls)).flatMap((outcome) => getReply(outcome, 'quota-abort-reply')?.freed ?? []);
    },
  };
}
