/** Connects the quotas of object models without a cluster. */
import type { MonotonicMs } from '../../src/common/domain/instant.ts';
import type { QuotaPeers, QuotaResponder } from '../../src/common/ports/quota-peers.ts';

/** A member that does not reply. `downSince` is null unless it is known to be down. */
export interface MissingPeer {
  readonly downSince: MonotonicMs | null;
}

/**
 * @param listPeers - Returns the other members.
 * @param delay - Awaited before each request and each reply.
 */
export function connectQuotas(
  listPeers: () => readonly (QuotaResponder | MissingPeer)[],
  delay: () => Promise<void> = () => Promise.resolve(),
): QuotaPeers {
  const callAll = async <T>(call: (peer: QuotaResponder) => T): Promise<Map<string, T>> => {
    const entries = listPeers().map(async (peer, index) => {
      await delay();
      const reply = 'downSince' in peer ? [] : [[String(index), call(peer)] as const];
      await delay();
      return reply;
    });
    return new Map((await Promise.all(entries)).flat());
  };
  return {
    countMembers: () => listPeers().length + 1,
    fetchReports: async (bucket, request) => ({
      reports: await callAll((peer) => peer.report(bucket, request)),
      downSince: listPeers().flatMap((peer) => ('downSince' in peer ? [peer.downSince] : [])),
    }),
    cancelUpload: async (bucket, id) => [...(await callAll((peer) => peer.cancelUpload(bucket, id))).values()],
  };
}
