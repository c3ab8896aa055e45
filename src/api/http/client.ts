/** Determines whom a request is charged to. Connections, slots, queues and memory are all shared by this result. */
import { getClientKey } from '../../common/pacing/fair-shares.ts';
import { getCanonicalId, isUnauthenticated, type Principal } from '../../iam/access/principal.ts';
import type { RemoteClient } from './remote-client.ts';

export interface Client {
  readonly key: string;
  /** Addresses are cheap, so all anonymous clients together get no more than one user. */
  readonly isAnonymous: boolean;
}

/** Stands for all anonymous clients where they count as one. It differs from every key of a client. */
export const ANONYMOUS_GROUP = 'anonymous';

/**
 * All access keys and sessions of a user are one client. The user's presigned URLs and POST policies are another,
 * because anyone may hold them. Without credentials, a client is its address. It is not anonymous if authentication is
 * disabled, where there are no users to protect from it.
 *
 * @param identity - Must be verified: a request that merely names an access key is anonymous.
 */
export function identifyClient(
  { principal, isPresigned }: { readonly principal: Principal; readonly isPresigned: boolean },
  request: { readonly remote: RemoteClient },
): Client {
  if (isUnauthenticated(principal))
    return { key: getClientKey(request.remote.address ?? undefined), isAnonymous: principal.kind === 'anonymous' };
  return { key: `${isPresigned ? 'presigned' : 'user'} ${String(getCanonicalId(principal))}`, isAnonymous: false };
}
