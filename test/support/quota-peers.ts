/** Connects the quotas of object models without a cluster. */
import type { QuotaPeers, QuotaResponder } from '../../src/common/ports/quota-peers.ts';

/**
 * @param listPeers - Returns the other members. Null stands for one that is down.
 * @param delay - Awaited before each request and each reply.
 */
export function connectQuotas(
  listPeers: () => readonly (QuotaResponder | null)[],
  delay: () => Promise<void> = () => Promise.resolve(),
): QuotaPeers {
  const callAll = async <T>(call: (peer: QuotaResponder) => T): Promise<Map<string, T>> => {
    const entries = listPeers().map(async (peer, index) => {
      await delay();
      const reply = peer === null ? [] : [[String(index), call(peer)] as const];
      await delay();
      return reply;
    });
    return new Map((await Promise.all(entries)).flat());
  };
  return {
    countMembers: () => listPeers().length + 1,
    fetchReports: async (bucket, window) => ({
      reports: await callAll((peer) => peer.report(bucket, window)),
      missingNodes: listPeers().flatMap((peer, index) => (peer === null ? String(index) : [])),
    }),
    cancelUpload: async (bucket, id) => [...(await callAll((peer) => peer.cancelUpload(bucket, id))).values()],
  };
}
