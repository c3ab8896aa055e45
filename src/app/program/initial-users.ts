/** Creates the users and access keys listed in --users-file. Existing ones are left unchanged. */
import { z } from 'zod';
import type { User } from '../../model/access/principal.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { parseUser } from '../../api/v1/user-routes.ts';
import type { Credential, Identities } from '../../model/identity/identities.ts';

/** `parseUser` validates the remaining fields, as it does for the users API. */
const usersFileSchema = z.array(
  z.looseObject({
    name: z.string(),
    keys: z.array(z.object({ accessKey: z.string(), secretKey: z.string() })).default([]),
  }),
);

export interface InitialUser {
  readonly user: User;
  readonly keys: readonly Credential[];
}

/** @throws DhtError DHT_ERR_SETTING_INVALID. The message never includes a secret. */
export function parseInitialUsers(text: string): readonly InitialUser[] {
  const createSettingError = (detail: string): DhtError =>
    new DhtError('DHT_ERR_SETTING_INVALID', `invalid --users-file: ${detail}`);
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    // The SyntaxError quotes the input, which may contain a secret.
    throw createSettingError('not valid JSON');
  }
  const result = usersFileSchema.safeParse(json);
  if (!result.success)
    throw createSettingError(
      result.error.issues.map(({ path, message }) => `${z.core.toDotPath(path)} ${message}`.trim()).join('; '),
    );
  return result.data.map(({ name, keys, ...fields }) => {
    try {
      const credentials = keys.map(({ accessKey, secretKey }) => ({ id: accessKey, secret: secretKey }));
      return { user: parseUser(name, fields), keys: credentials };
    } catch (error) {
      throw error instanceof DhtError ? createSettingError(`${name}: ${error.message}`) : error;
    }
  });
}

/**
 * Creates the missing users and keys. Idempotent.
 *
 * @throws DhtError if the cluster is unavailable; the caller should retry.
 */
export async function createInitialUsers(
  identities: Pick<Identities, 'findUser' | 'saveUser' | 'listUserKeys' | 'createKey'>,
  users: readonly InitialUser[],
): Promise<void> {
  for (const { user, keys } of users) {
    if ((await identities.findUser(user.name)) === null) await ignoreConflict(identities.saveUser(user, 'create'));
    const existingKeys = keys.length === 0 ? [] : await identities.listUserKeys(user.name);
    for (const credential of keys)
      if (!existingKeys.some(({ id }) => id === credential.id))
        await ignoreConflict(identities.createKey(user.name, { credential, expiresMs: null }));
  }
}

/** Every node creates the same users at startup, so losing the race is not an error. */
async function ignoreConflict(creation: Promise<unknown>): Promise<void> {
  try {
    await creation;
  } catch (error) {
    if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_CONFLICT') throw error;
  }
}
