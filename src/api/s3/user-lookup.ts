/** Resolves ACL grantees and policy principals. Unknown names are rejected, because a future user could claim them. */
import pMap from 'p-map';
import type { Policy, PrincipalIds } from '../../iam/access/policy.ts';
import { isAdmin, createAdminUser, ROOT_USER, type User } from '../../iam/access/principal.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import type { S3Request } from './s3-request.ts';

/** Maps canonical user IDs to user names. */
export type DisplayNames = ReadonlyMap<string, string>;

const LOOKUP_CONCURRENCY = 8;

/** Looks up the names of the users that a response mentions. `ids` may have duplicates. */
export async function loadDisplayNames({ service }: S3Request, ids: Iterable<string>): Promise<DisplayNames> {
  const lookUp = async (id: string): Promise<[string, string]> => [id, await service.getDisplayName(id)];
  return new Map(await pMap(new Set(ids), lookUp, { concurrency: LOOKUP_CONCURRENCY }));
}

/** Returns the user with exactly this name or canonical ID, or null. */
export async function findUser({ service }: S3Request, nameOrId: string): Promise<User | null> {
  if (nameOrId === ROOT_USER) return createAdminUser(ROOT_USER);
  const user = await service.findUser(await service.getDisplayName(nameOrId));
  return user?.name === nameOrId || user?.id === nameOrId ? user : null;
}

/**
 * Maps the user names in a new policy to canonical IDs. A deleted user is still accepted if the current policy names
 * that user, so that a policy can be read, edited and written back.
 *
 * @throws S3Error MalformedPolicy if a principal does not exist, or if a Deny statement names an administrator.
 */
export async function resolvePrincipals(request: S3Request, policy: Policy, bucket: Bucket): Promise<PrincipalIds> {
  const deniedNames = listNamedPrincipals(policy.filter(({ isDeny }) => isDeny));
  const existingIds = new Map(bucket.policyPrincipalIds);
  const currentNames = listNamedPrincipals(bucket.access.policy ?? []);
  const ids: [string, string][] = [];
  for (const name of listNamedPrincipals(policy)) {
    await request.context.pace();
    const user = await findUser(request, name);
    if (user === null && !existingIds.has(name) && !currentNames.has(name))
      throw new S3Error('MalformedPolicy', `Invalid principal in policy: user "${name}" does not exist.`);
    if (user !== null && isAdmin(user) && deniedNames.has(name))
      throw new S3Error('MalformedPolicy', `Cannot deny "${name}": bucket policies do not apply to administrators.`);
    const id = user === null ? existingIds.get(name) : user.id;
    if (id !== undefined) ids.push([name, id]);
  }
  return ids;
}

function listNamedPrincipals(policy: Policy): ReadonlySet<string> {
  return new Set(policy.flatMap(({ principals }) => principals).filter((name) => name !== '*'));
}
