/** Determines whom a request is charged to. Connections, slots, queues and memory are all shared by this result. */
import { getClientKey } from '../../../common/pacing/fair-shares.ts';
import { getCanonicalId, isUnauthenticated, type Principal } from '../../../iam/access/principal.ts';
import type { RemoteClient } from '../request/remote-client.ts';

export interface Client {
  readonly key: string;
  /**
   * Empty for a user. A *visitor* is identified by its address, and addresses are cheap, so it is also charged for what
   * these groups hold. The first contains any other, and gets no more than one user.
   */
  readonly groups: readonly string[];
  readonly isAnonymous: boolean;
}

interface Identity {
  readonly principal: Principal;
  readonly isPresigned: boolean;
  readonly signatureValue?: string;
}

/**
 * All access keys and sessions of a user are one client. Anyone may hold the user's presigned URLs and POST policies,
 * so their holders are visitors, grouped by signer and by link: neither one address nor one link can use up the share
 * of the others. Anonymous visitors are one group, unless authentication is disabled and there are no users to protect.
 *
 * @param identity - Must be verified: a request that merely names an access key is anonymous.
 */
export function identifyClient(
  { principal, isPresigned, signatureValue = '' }: Identity,
  request: { readonly remote: RemoteClient },
): Client {
  const getAddress = (): string => getClientKey(request.remote.address ?? undefined);
  if (principal.kind === 'anonymous') return { key: getAddress(), groups: ['anonymous'], isAnonymous: true };
  if (isUnauthenticated(principal)) return { key: getAddress(), groups: [], isAnonymous: false };
  const id = String(getCanonicalId(principal));
  if (!isPresigned) return { key: `user ${id}`, groups: [], isAnonymous: false };
  return { key: `${getAddress()}@${id}`, groups: [`presigned ${id}`, `link ${signatureValue}`], isAnonymous: false };
}

/** Returns the key under which a client competes with users: that of a visitor's widest group, or else its own. */
export function getGroupKey({ key, groups }: Client): string {
  return groups[0] ?? key;
}

/** Returns the key by which sign-ins share an OpenID provider. Addresses that may be forged count as one client. */
export function getSignInKey({ address, unverifiedPeer }: RemoteClient): string {
  return getClientKey(unverifiedPeer ?? address ?? undefined);
}
