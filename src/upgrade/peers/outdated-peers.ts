/**
 * Keeps a node from upgrading its directory while a peer below protocol version 13 is running. The two could not
 * communicate, and the peer's release cannot open an upgraded directory. Source: protocol#outdated-peers.
 */
import { parseAddress } from '../../common/domain/cluster/node-address.ts';
import { DhtError, type ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import { abbreviateList } from '../../common/domain/formatting/list-text.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import { readIdentity } from '../../storage/directory/identity-file.ts';
import { readOlderMembers } from '../directory/older-log.ts';

/** A peer that has not completed a handshake by then counts as down. */
export const HANDSHAKE_TIMEOUT_MS = 5_000;
const MAX_LISTED_PEERS = 5;
/** The directory formats that an outdated peer can open. */
const EARLIER_FORMATS = [1, 2, 3, 4, 11, 12];
const REFUSALS = [
  { code: 'DHT_ERR_PEER_VERSION', problem: 'a release before 0.7.0, or one with DHT_PROTOCOL_MAX=12, is running' },
  { code: 'DHT_ERR_PEER_UNAUTHENTICATED', problem: 'a node of unknown release with another cluster secret is running' },
] as const;
const PROCEDURE =
  'Nothing was changed. Stop all nodes of the cluster, and then start the new release on each. ' +
  'See docs/operations/upgrade.md';

export interface StartingHost {
  /** The host name that its nodes advertise. */
  readonly host: string;
  readonly seeds: readonly string[];
}

export type DirectoryState =
  | { readonly kind: 'upgraded' }
  /** The directory has no readable identity. */
  | { readonly kind: 'unknown' }
  | { readonly kind: 'earlier'; readonly members: readonly string[] };

/** Writes nothing. Disk errors propagate. */
export async function readDirectoryState(disk: Disk, directory: string): Promise<DirectoryState> {
  const outcome = await readIdentity(disk, directory);
  if (outcome.kind !== 'identity') return { kind: 'unknown' };
  if (!EARLIER_FORMATS.includes(outcome.format)) return { kind: 'upgraded' };
  return { kind: 'earlier', members: await readOlderMembers(disk, directory, outcome.identity) };
}

/**
 * Returns the addresses to check. They include the host's own, where the previous process may still be running. A host
 * that has moved may hold a copy, and so dials only its seeds (protocol#address-changes).
 */
export function listPeersToCheck(members: readonly string[], { host, seeds }: StartingHost): readonly string[] {
  const hasMoved = !members.some((member) => parseAddress(member)?.host === host);
  return [...new Set([...(hasMoved ? [] : members), ...seeds])].sort();
}

/**
 * Every release rejects a HELLO without a common version in the same way.
 *
 * @param callers - One for each transport that the peers may use, the likeliest first.
 * @throws DhtError DHT_ERR_PEER_VERSION if a peer is outdated, or DHT_ERR_PEER_UNAUTHENTICATED if it may be.
 */
export async function rejectOutdatedPeers(callers: readonly PeerCaller[], peers: readonly string[]): Promise<void> {
  const results = await Promise.all(
    peers.map(async (advertise) => ({ advertise, code: await findRejection(callers, advertise) })),
  );
  for (const { code, problem } of REFUSALS) {
    const names = results.filter((result) => result.code === code).map(({ advertise }) => advertise);
    if (names.length > 0)
      throw new DhtError(code, `${problem} at ${abbreviateList(names, MAX_LISTED_PEERS)}. ${PROCEDURE}`);
  }
}

/** Stops at the first transport that reaches the peer, which would report another one as a failed authentication. */
async function findRejection(callers: readonly PeerCaller[], advertise: string): Promise<ErrorCode | null> {
  const target = { nodeId: null, advertise };
  let code: ErrorCode | null = null;
  for (const caller of callers) {
    const outcome = await caller.call<'version-check'>(target, { kind: 'version-check' }, HANDSHAKE_TIMEOUT_MS);
    if (outcome.kind !== 'not-sent') return null;
    if (outcome.code === 'DHT_ERR_PEER_VERSION') return outcome.code;
    if (outcome.code === 'DHT_ERR_PEER_UNAUTHENTICATED') code = outcome.code;
  }
  return code;
}
