/**
 * Creates the users and access keys listed in --users-file. Each entry is applied once per cluster and leaves a
 * permanent marker, so that a restart does not undo a later change or deletion.
 */
import { z } from 'zod';
import type { Grant, User } from '../../model/access/principal.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { createSettingError, parseJsonSetting } from '../../common/domain/json-setting.ts';
import { invalidRequest, validate } from '../../api/http/json-requests.ts';
import { initialUserSchema } from '../../api/request-schemas.ts';
import type { Credential, Identities } from '../../model/identity/identities.ts';
import { deriveKey } from '../../model/identity/key-wrapping.ts';
import type { Keyring } from '../../model/identity/keyring.ts';
import { ignoreConflict } from '../../model/documents/collection.ts';
import type { UserRecord } from '../../model/identity/user-record.ts';
import type { Documents } from '../../model/documents/documents.ts';
import { PROVISIONED_PREFIX } from '../../model/documents/reserved-names.ts';
import type { Log } from '../../common/ports/log.ts';

/** `parseUser` validates the remaining fields. */
const usersFileSchema = z.array(
  z.looseObject({
    name: z.string(),
    keys: z.array(z.looseObject({ accessKey: z.string(), secretKey: z.string() })).default([]),
  }),
);

export interface InitialUsersDeps {
  readonly identities: Identities;
  readonly keyring: Keyring;
  readonly documents: Documents;
  readonly log: Log;
}

export interface InitialUser {
  readonly user: User;
  readonly keys: readonly Credential[];
  /** The names of the unknown fields of the entry and its keys. */
  readonly ignoredFields: readonly string[];
}

/** This cluster's marker of an entry, followed by those that an import may have brought from other clusters. */
type Markers = readonly [string, ...string[]];

/** @throws DhtError DHT_ERR_SETTING_INVALID. The message never includes a secret. */
export function parseInitialUsers(text: string): readonly InitialUser[] {
  return parseJsonSetting('--users-file', usersFileSchema, text).map(({ name, keys, ...fields }) => {
    try {
      const credentials = keys.map(({ accessKey, secretKey }) => ({ id: accessKey, secret: secretKey }));
      const ignoredFields = [
        ...Object.keys(fields).filter((field) => !Object.hasOwn(initialUserSchema.shape, field)),
        ...keys.flatMap(({ accessKey: _id, secretKey: _secret, ...others }) => Object.keys(others)),
      ];
      return { user: parseUser(name, fields), keys: credentials, ignoredFields };
    } catch (error) {
      throw error instanceof DhtError ? createSettingError('--users-file', `${name}: ${error.message}`) : error;
    }
  });
}

function parseUser(name: string, fields: Readonly<Record<string, unknown>>): User {
  if (['policies', 'groups', 'isDisabled'].some((field) => field in fields))
    throw invalidRequest('policies, groups and isDisabled need a declaration or the API.');
  return { kind: 'user', name, ...validate(initialUserSchema, fields) };
}

/**
 * Applies the entries that no node has applied yet. Idempotent.
 *
 * @throws DhtError if the cluster is unavailable; the caller should retry.
 */
export async function createInitialUsers(deps: InitialUsersDeps, users: readonly InitialUser[]): Promise<void> {
  const { identities, documents, log } = deps;
  for (const { user, keys, ignoredFields } of users) {
    if (ignoredFields.length > 0)
      log.warn('Ignoring unknown fields in --users-file', { user: user.name, fields: ignoredFields.join(', ') });
    await applyOnce(documents, [`${PROVISIONED_PREFIX}user/${user.name}`], async () => {
      if ((await identities.readUser(user.name)) === null) await ignoreConflict(identities.saveUser(user, 'create'));
    });
    const storedUser = await identities.readUser(user.name);
    if (storedUser === null) {
      log.warn('Ignoring a deleted user in --users-file', { user: user.name });
      continue;
    }
    for (const key of keys) {
      // The name may belong to someone else, such as an administrator.
      if (exceedsEntry(storedUser, user) && (await identities.readKey(key.id)) === null) {
        const fields = { user: user.name, accessKeyId: key.id };
        log.warn('Ignoring an access key in --users-file, because its user has more permissions than listed', fields);
        continue;
      }
      await applyOnce(documents, await listKeyMarkers(deps, key), () => applyKey(deps, user.name, key));
      const stored = await identities.readKey(key.id);
      if (stored?.user !== user.name || stored.secret !== key.secret)
        log.warn('Ignoring a deleted or changed access key in --users-file', { user: user.name, accessKeyId: key.id });
    }
  }
}

function exceedsEntry(stored: UserRecord, entry: User): boolean {
  const isListed = ({ resource, permissions }: Grant): boolean =>
    permissions.every((right) =>
      entry.grants.some((grant) => grant.resource === resource && grant.permissions.includes(right)),
    );
  return (
    !stored.grants.every(isListed) ||
    !stored.roles.every((role) => entry.roles.includes(role)) ||
    (stored.mayCreateBuckets && !entry.mayCreateBuckets) ||
    stored.policies.length + stored.groups.length > 0
  );
}

/** Creates the key, or rotates its secret if the stored one also came from the file. */
async function applyKey(deps: InitialUsersDeps, user: string, credential: Credential): Promise<void> {
  const { identities, documents } = deps;
  const stored = await identities.readKey(credential.id);
  if (stored === null) await ignoreConflict(identities.createKey(user, { credential, expiresMs: null }));
  else if (stored.user === user && (await hasAny(documents, await listKeyMarkers(deps, stored))))
    await ignoreConflict(identities.replaceSecret(stored, credential.secret));
}

async function hasAny(documents: Documents, markers: Markers): Promise<boolean> {
  return (await documents.readAll(markers, () => true)).length > 0;
}

async function applyOnce(documents: Documents, markers: Markers, apply: () => Promise<void>): Promise<void> {
  if (await hasAny(documents, markers)) return;
  await apply();
  // A later revocation depends on the marker, so a full disk must accept it.
  await documents.write(markers[0], {}, { kind: 'absent' }, { freesSpace: true });
}

/** Each name is an HMAC under a master key, so it reveals nothing about the secret. */
async function listKeyMarkers({ keyring }: InitialUsersDeps, { id, secret }: Credential): Promise<Markers> {
  const labels = ['users file', id, secret];
  const toMarker = (mac: Buffer): string => `${PROVISIONED_PREFIX}key/${mac.toString('hex')}`;
  const own = toMarker(await keyring.derive('encrypt', ...labels));
  return [own, ...(await keyring.listFormerMasterKeys()).map((key) => toMarker(deriveKey(key, ...labels)))];
}
