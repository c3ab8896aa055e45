/** Decides on each entry of a configuration file, and creates it if the cluster neither has nor has revoked it. */
import { isDeepStrictEqual } from 'node:util';
import type { ConfigImportJson } from '../../common/domain/http/configuration-types.ts';
import { PLAINTEXT_ADVICE } from '../../common/domain/http/encryption-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import { describeIneffectiveGrants } from '../../common/domain/identity/grant-resource.ts';
import type { BucketReplication } from '../../services/bucket-replication/bucket-replication.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { toNotificationSettings } from '../../model/buckets/bucket.ts';
import type { Collection, NamedRecord } from '../../documents/collection.ts';
import type { Attachments, CollectionName, Collections } from '../../documents/collections.ts';
import type { Documents } from '../../documents/documents.ts';
import {
  REVOKED_TOKEN_PREFIX,
  toKeyRevocation,
  toUserRevocation,
  USER_PREFIX,
} from '../../documents/reserved-names.ts';
import type { KmsKeys } from '../../model/encryption/kms-keys.ts';
import type { Ciphers } from '../../model/encryption/object-cipher.ts';
import type { SseKeyRecord } from '../../model/encryption/sse-key.ts';
import type { AuthRequirement } from '../../iam/identity/auth-requirement.ts';
import type { Identities } from '../../iam/identity/identities.ts';
import type { Keyring } from '../../iam/identity/keyring.ts';
import { FIRST_KEY_ID, type MasterKeys } from '../../iam/identity/stored-keyring.ts';
import { isBuiltInPolicy } from '../../iam/identity/policies.ts';
import { parseUserRecord } from '../../iam/identity/user-record.ts';
import { toPortableSettings, type ExportedConfig } from './exported-config.ts';

export interface ImportDeps {
  readonly documents: Documents;
  readonly collections: Collections;
  readonly keyring: Keyring;
  readonly identities: Identities;
  readonly authRequirement: AuthRequirement;
  readonly kmsKeys: KmsKeys;
  readonly ciphers: Ciphers;
  readonly replication: Pick<BucketReplication, 'createHeldBucket'>;
  readonly buckets: Buckets;
}

type Entry = ConfigImportJson['entries'][number];
type Verdict = Pick<Entry, 'outcome' | 'detail'>;
type Item<Section extends Exclude<keyof ExportedConfig, 'sseKey'>> = NonNullable<ExportedConfig[Section]>[number];

type AnyCollection = Pick<
  Collection<NamedRecord>,
  'kind' | 'read' | 'list' | 'decrypt' | 'isRevoked' | 'isPlaceholder' | 'import'
>;

interface Step {
  /** Returns null if the entry should be created. */
  readonly check: () => Promise<Verdict | null>;
  /** Returns false if the entry exists. */
  readonly create: () => Promise<boolean>;
  /** Reported if the entry is created. */
  readonly note?: string;
}

const UNCHANGED: Verdict = { outcome: 'unchanged', detail: null };
const REVOKED: Verdict = { outcome: 'revoked', detail: 'it was deleted, and stays deleted' };
const LOST = conflict('it needs a lost record; resolve that with "dht lost discard-record"');

export function listCollections({ collections }: ImportDeps): (readonly [CollectionName, AnyCollection])[] {
  return Object.entries(collections) as [CollectionName, AnyCollection][];
}

/** Returns the bucket as it is to be imported. @throws ModelError if a new bucket's default encryption is rejected. */
export async function checkEncryption(
  { ciphers, buckets }: ImportDeps,
  { name, settings }: Item<'buckets'>,
  allowPlaintext: boolean,
): Promise<Item<'buckets'>> {
  const existing = settings.encryption && (await buckets.findUncached(name).catch(ignoreLost));
  // An existing bucket is only compared, and an earlier import may have omitted its encryption.
  if (existing && (existing.encryption !== null || !allowPlaintext)) return { name, settings };
  const problem = await ciphers.findKeyProblem(settings.encryption, null);
  if (problem === null) return { name, settings };
  if (allowPlaintext) return { name, settings: { ...settings, encryption: null } };
  throw new ModelError('NotImplemented', `Bucket ${name} uses encryption. ${problem} ${PLAINTEXT_ADVICE}`);
}

/** Returns the steps in phases. A phase depends on the earlier ones, and its own steps may run concurrently. */
export function planImport(
  deps: ImportDeps,
  config: ExportedConfig,
  masterKeys: MasterKeys,
  dryRun: boolean,
): (() => Promise<Entry>)[][] {
  const toRunner = (kind: Entry['kind'], name: string, step: Step) => async (): Promise<Entry> => ({
    kind,
    name,
    ...(await runStep(step, dryRun)),
  });
  const formerKeys = config.formerMasterKeys.map((key) => ({ id: FIRST_KEY_ID, key: Buffer.from(key, 'hex') }));
  const { revokedRootKeys, sseKey } = config;
  return [
    [toRunner('keyring', 'master key', planMasterKey(deps, masterKeys))],
    formerKeys.map((key) => toRunner('keyring', 'former master key', planMasterKey(deps, [key]))),
    sseKey === undefined ? [] : [toRunner('keyring', 'SSE key', planSseKey(deps, sseKey))],
    config.markers.map((marker) =>
      marker.name.startsWith(REVOKED_TOKEN_PREFIX)
        ? toRunner('token-revocation', marker.name.slice(REVOKED_TOKEN_PREFIX.length), planMarker(deps, marker))
        : toRunner('marker', marker.name.replaceAll('\0', ''), planMarker(deps, marker)),
    ),
    ...listCollections(deps).map(([section, collection]) =>
      config[section].map((record) =>
        toRunner(collection.kind, record.name, planRecord(deps, collection, record, config)),
      ),
    ),
    config.users.map((user) => toRunner('user', user.name, planUser(deps, user, config))),
    config.kmsKeys.map((key) => toRunner('kms-key', key.name, planKmsKey(deps, key))),
    config.buckets.map((bucket) => toRunner('bucket', bucket.name, planBucket(deps, bucket))),
    // These come last, because they can lock out a caller who has needed no credentials so far.
    revokedRootKeys === null ? [] : [toRunner('authentication', 'required', planAuth(deps, revokedRootKeys))],
    config.accessKeys.map((key) => toRunner('access-key', key.id, planAccessKey(deps, key, dryRun))),
  ];
}

async function runStep({ check, create, note }: Step, dryRun: boolean): Promise<Verdict> {
  const verdict = await check().catch((error: unknown) => ignoreLost(error) ?? LOST);
  if (verdict !== null) return verdict;
  if (dryRun || (await create())) return { outcome: 'created', detail: note ?? null };
  return (await check()) ?? conflict('the name is in use');
}

function planMasterKey({ keyring, identities }: ImportDeps, masterKeys: MasterKeys): Step {
  return {
    check: async () => ((await keyring.hasMasterKey(masterKeys[0].key)) ? UNCHANGED : null),
    create: async () => {
      await keyring.importMasterKeys(masterKeys, await identities.sampleSecret());
      return true;
    },
  };
}

function planMarker({ documents }: ImportDeps, { name, value }: Item<'markers'>): Step {
  return {
    check: async () => ((await documents.read(name)) === null ? null : UNCHANGED),
    create: () => documents.write(name, value, { kind: 'absent' }),
  };
}

function planRecord(
  { identities }: ImportDeps,
  collection: AnyCollection,
  record: NamedRecord & Attachments,
  config: ExportedConfig,
): Step {
  return {
    check: async () => {
      const existing = await collection.read(record.name);
      const verdict = existing && compare(await collection.decrypt(existing), record);
      if (existing !== null && (verdict === UNCHANGED || !collection.isPlaceholder(existing))) return verdict;
      if (await collection.isRevoked(record.name)) return REVOKED;
      return await checkReferences(identities, config, record);
    },
    create: () => collection.import(record),
  };
}

/** Reports a policy or group that differs from its namesake in the file, and so may allow more or deny less. */
async function checkReferences(
  identities: Identities,
  config: ExportedConfig,
  { policies = [], groups = [] }: Attachments,
): Promise<Verdict | null> {
  const differs = (existing: NamedRecord | null, records: readonly NamedRecord[]): boolean =>
    existing !== null && compare(existing, records.find(({ name }) => name === existing.name) ?? {}) !== UNCHANGED;
  const names = new Set(policies);
  for (const name of groups) {
    const existing = await identities.groups.read(name);
    if (differs(existing, config.groups)) return conflict(`its group ${name} differs here`);
    for (const policy of existing?.policies ?? []) names.add(policy);
  }
  for (const name of names) {
    const existing = isBuiltInPolicy(name) ? null : await identities.policies.read(name);
    if (existing !== null && !identities.policies.isPlaceholder(existing) && differs(existing, config.policies))
      return conflict(`its policy ${name} differs here`);
  }
  return null;
}

function planUser({ documents, identities }: ImportDeps, user: Item<'users'>, config: ExportedConfig): Step {
  const note = describeIneffectiveGrants(user.grants).join(' ');
  return {
    ...(note !== '' && { note }),
    check: async () => {
      const existing = await identities.readUser(user.name);
      const imported = parseUserRecord({ value: user });
      if (existing !== null) return compare(existing, imported);
      if ((await documents.read(toUserRevocation(imported.id))) !== null) return REVOKED;
      return identities.isReservedName(user.name)
        ? conflict('a built-in principal has this name')
        : await checkReferences(identities, config, user);
    },
    create: () => documents.write(USER_PREFIX + user.name, user, { kind: 'absent' }),
  };
}

function planAccessKey({ documents, identities }: ImportDeps, key: Item<'accessKeys'>, dryRun: boolean): Step {
  const { user, userId } = key;
  return {
    check: async () => {
      const existing = await identities.exportKey(key.id);
      if (existing !== null) return compare(existing, key);
      // A revocation is recorded before the deletion, so reading in this order cannot miss both.
      for (const name of [toKeyRevocation(key.id), toUserRevocation(userId)])
        if ((await documents.read(name)) !== null) return REVOKED;
      if ((await identities.findKey(key.id)) !== null) return conflict('the root key has this ID');
      const owner = await identities.readUser(user);
      const hasOwner = owner === null ? dryRun && !identities.isReservedName(user) : owner.id === userId;
      return hasOwner ? null : conflict(`its user ${user} was not imported`);
    },
    create: () => identities.importKey(key),
  };
}

function planKmsKey({ kmsKeys }: ImportDeps, key: Item<'kmsKeys'>): Step {
  return {
    check: async () => {
      const existing = await kmsKeys.exportKey(key.name);
      if (existing === null) return null;
      const isSame = await kmsKeys.hasSameVersions(existing, key).catch((error: unknown) => {
        // A version of the SSE key that only the file has, in a dry run.
        if (error instanceof DhtError && error.code === 'DHT_ERR_DATA_DAMAGED') return false;
        throw error;
      });
      return compare(isSame ? { ...existing, versions: key.versions } : existing, key);
    },
    create: () => kmsKeys.importKey(key),
  };
}

function planSseKey({ kmsKeys: { sseKey } }: ImportDeps, record: SseKeyRecord): Step {
  return {
    check: async () => {
      const ids = (await sseKey.read())?.versions.map(({ id }) => id);
      return ids !== undefined && record.versions.every(({ id }) => ids.includes(id)) ? UNCHANGED : null;
    },
    create: () => sseKey.import(record),
    ...(record.isExternal && { note: 'it needs the Vault key of the exporting cluster; see "dht sse-key status"' }),
  };
}

function planBucket({ buckets, replication }: ImportDeps, { name, settings }: Item<'buckets'>): Step {
  const config = settings.replication;
  const { subscriptions } = toNotificationSettings({ subscriptions: [] }, settings.notifications ?? []);
  // An early write would replace its off-site copy, and a lifecycle rule would delete objects as they are restored.
  const create = (): Promise<void> =>
    config === null
      ? buckets.create(name, { ...settings, subscriptions }, false)
      : replication.createHeldBucket(name, { ...settings, subscriptions, replication: config });
  return {
    check: async () => {
      const existing = await buckets.findUncached(name);
      const ours = existing && toPortableSettings(existing);
      // A file that leaves the slash settings open matches any.
      if (ours)
        return compare(ours, { leadingSlash: ours.leadingSlash, hasDroppedSlash: ours.hasDroppedSlash, ...settings });
      return (await buckets.hasUnadoptedObjects(name)) ? conflict(`objects already exist under ${name}/`) : null;
    },
    create: () =>
      create().then(
        () => true,
        (error: unknown) => {
          if (error instanceof ModelError && error.code.startsWith('BucketAlready')) return false;
          throw error;
        },
      ),
    ...(config !== null && { note: 'replication and lifecycle rules are held until "dht replication resume"' }),
  };
}

function planAuth({ authRequirement }: ImportDeps, lists: readonly Item<'revokedRootKeys'>[]): Step {
  const note = 'the exporting cluster had revoked the root key that is in use here; rotate it';
  return {
    check: async () => ((await authRequirement.hasRevocations(lists)) ? UNCHANGED : null),
    create: async () => {
      await authRequirement.importRevocations(lists);
      return true;
    },
    ...(authRequirement.isConfiguredKeyListed(lists) && { note }),
  };
}

/** Names the properties that differ, but not their values, which may be secret. */
function compare(existing: object, wanted: object): Verdict {
  const [ours, theirs] = [
    new Map<string, unknown>(Object.entries(existing)),
    new Map<string, unknown>(Object.entries(wanted)),
  ];
  const names = [...new Set([...ours.keys(), ...theirs.keys()])];
  const differing = names.filter((name) => !isDeepStrictEqual(ours.get(name) ?? null, theirs.get(name) ?? null));
  return differing.length === 0 ? UNCHANGED : conflict(`it exists and differs in: ${differing.join(', ')}`);
}

function conflict(detail: string): Verdict {
  return { outcome: 'conflict', detail };
}
