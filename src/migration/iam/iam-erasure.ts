/** Lets a conversion start over with its identities, and keep its objects. Source: docs/internals/conversion.md. */
import pMap from 'p-map';
import { COLLECTIONS } from '../../documents/collections.ts';
import type { Documents } from '../../documents/documents.ts';
import {
  KEY_PREFIX,
  toCollectionPrefix,
  USER_ID_PREFIX,
  USER_KEY_PREFIX,
  USER_PREFIX,
} from '../../documents/reserved-names.ts';
import { ROOT_USER } from '../../iam/access/principal.ts';
import type { StoredKey } from '../../iam/identity/access-key-store.ts';

const CONCURRENCY = 16;
/** A record refers only to those of later prefixes. */
const PREFIXES = [
  ...[KEY_PREFIX, USER_KEY_PREFIX, USER_PREFIX, USER_ID_PREFIX],
  ...[COLLECTIONS.groups, COLLECTIONS.policies, COLLECTIONS.targets].map(({ kind }) => toCollectionPrefix(kind)),
];

/**
 * Deletes every user, group, policy, replication target and key but root's. Only for a cluster that has never served:
 * unlike a deletion by an administrator, it leaves no revocation that would keep the next import from creating them.
 */
export async function eraseIdentities(documents: Documents): Promise<void> {
  const isRoots = async (prefix: string, name: string): Promise<boolean> =>
    prefix === KEY_PREFIX
      ? ((await documents.read(prefix + name))?.value as StoredKey | undefined)?.user === ROOT_USER
      : prefix === USER_KEY_PREFIX && name.startsWith(`${ROOT_USER}/`);
  for (const prefix of PREFIXES) {
    const erase = async (name: string): Promise<void> => {
      if (!(await isRoots(prefix, name))) await documents.remove(prefix + name, { kind: 'none' });
    };
    await pMap(await documents.listNames(prefix), erase, { concurrency: CONCURRENCY });
  }
}
