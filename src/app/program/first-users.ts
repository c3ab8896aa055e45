/** Users and keys of a file, made once the ring can be read. Those that are there already stay as they are. */
import type { User } from '../../model/access/principal.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { Body } from '../../api/http/json-requests.ts';
import { parseUser } from '../../api/v1/user-routes.ts';
import type { Credential, Identities } from '../../model/identity/identities.ts';

export interface FirstUser {
  readonly user: User;
  readonly keys: readonly Credential[];
}

/** DHT_ERR_SETTING_INVALID, which never shows a secret. */
export function parseFirstUsers(text: string): readonly FirstUser[] {
  const invalid = (detail: string): DhtError => new DhtError('DHT_ERR_SETTING_INVALID', `the users file: ${detail}`);
  let list: unknown;
  try {
    list = JSON.parse(text);
  } catch {
    throw invalid('it is not JSON');
  }
  if (!Array.isArray(list)) throw invalid('it is no list of users');
  return (list as readonly unknown[]).map((value, i) => {
    const body = (typeof value === 'object' && value !== null ? value : {}) as Body;
    const { name, keys = [] } = body;
    if (typeof name !== 'string' || !Array.isArray(keys))
      throw invalid(`user ${i + 1} needs a name, and a list of keys`);
    try {
      return { user: parseUser(name, body), keys: (keys as readonly unknown[]).map(parseKey) };
    } catch (error) {
      throw error instanceof DhtError ? invalid(`${name}: ${error.message}`) : error;
    }
  });
}

function parseKey(value: unknown): Credential {
  const { accessKey, secretKey } = (typeof value === 'object' && value !== null ? value : {}) as Body;
  if (typeof accessKey !== 'string' || typeof secretKey !== 'string')
    throw new DhtError('DHT_ERR_REQUEST_INVALID', 'a key has accessKey and secretKey');
  return { id: accessKey, secret: secretKey };
}

/** Rejects with a DhtError when the ring can't tell; then it is to be called again. */
export async function makeFirstUsers(
  identities: Pick<Identities, 'user' | 'saveUser' | 'keysOf' | 'createKey'>,
  users: readonly FirstUser[],
): Promise<void> {
  for (const { user, keys } of users) {
    if ((await identities.user(user.name)) === null) await unlessThere(identities.saveUser(user, 'create'));
    const present = keys.length === 0 ? [] : await identities.keysOf(user.name);
    for (const credential of keys)
      if (!present.some(({ id }) => id === credential.id))
        await unlessThere(identities.createKey(user.name, { credential, expiresMs: null }));
  }
}

/** Every node does this at its start: another one may have been first. */
async function unlessThere(made: Promise<unknown>): Promise<void> {
  try {
    await made;
  } catch (error) {
    if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_CONFLICT') throw error;
  }
}
