/** Reconciles users, groups and policies. Only records with `managedBy: 'declaration'` are changed or deleted. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { rejectIfInUse, type NamedRecord } from '../../documents/collection.ts';
import { ifUnchanged, type Document, type Documents } from '../../documents/documents.ts';
import { toCollectionPrefix, USER_PREFIX } from '../../documents/reserved-names.ts';
import type { Identities } from '../../iam/identity/identities.ts';
import type { PolicyRecord } from '../../iam/identity/policies.ts';
import { toStoredFields } from '../../iam/identity/user-record.ts';
import type { Declaration, DeclaredUser } from './declaration-format.ts';
import { createConflict, type Pass, type Write } from './pass.ts';

export interface DeclaredIdentitiesDeps {
  readonly documents: Documents;
  readonly identities: Identities;
}

type Kind = keyof typeof PREFIXES;

interface Definition {
  readonly kind: Kind;
  readonly name: string;
  readonly fields: object;
  readonly policies?: readonly string[];
  readonly groups?: readonly string[];
}

const PREFIXES = { policy: toCollectionPrefix('policy'), group: toCollectionPrefix('group'), user: USER_PREFIX };
const SECTIONS = { policy: 'policies', group: 'groups', user: 'users' } as const;
const managedBy = 'declaration';
const INERT_POLICY = '{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}';

export async function applyIdentities(deps: DeclaredIdentitiesDeps, pass: Pass, declared: Declaration): Promise<void> {
  const definitions: readonly Definition[] = [
    ...declared.policies.map(({ name, document }) => ({ kind: 'policy' as const, name, fields: { document } })),
    ...declared.groups.map(({ name, policies }) => ({ kind: 'group' as const, name, fields: { policies }, policies })),
    ...declared.users.map(defineUser),
  ];
  for (const definition of definitions)
    await pass.converge({ kind: definition.kind, name: definition.name }, () => planRecord(deps, pass, definition));
  const conflicting = declared.users.filter(({ name }) => pass.hasConflict({ kind: 'user', name }));
  await disableUsers(deps, pass, conflicting);
}

export async function pruneUsers(deps: DeclaredIdentitiesDeps, pass: Pass, declared: Declaration): Promise<void> {
  await prune(deps, pass, 'user', declared, (_name, document) => deps.identities.deleteUserIfUnchanged(document));
}

/** Applies `disabled: true` to users whose other fields cannot be applied. */
export async function disableUsers(
  { documents }: DeclaredIdentitiesDeps,
  pass: Pass,
  users: readonly DeclaredUser[],
): Promise<void> {
  for (const { name } of users.filter(({ disabled }) => disabled === true))
    await pass.converge({ kind: 'user', name }, async () => {
      const document = await documents.read(USER_PREFIX + name);
      if (document === null || !isManaged(document)) return null;
      const write = pass.planUpdate(USER_PREFIX + name, document, { isDisabled: true });
      return write.action === 'update' ? write : null;
    });
}

/** Deletes groups and policies, unless they are in use: their Deny statements would stop applying. */
export async function prunePolicies(deps: DeclaredIdentitiesDeps, pass: Pass, declared: Declaration): Promise<void> {
  for (const kind of ['group', 'policy'] as const)
    await prune(deps, pass, kind, declared, (name, document) =>
      deps.identities[SECTIONS[kind]].delete(name, { condition: ifUnchanged(document) }),
    );
}

function defineUser({ disabled, keys: _keys, webIdentities, ...user }: DeclaredUser): Definition {
  const { name, policies, groups } = user;
  const fields = { ...toStoredFields({ ...user, isDisabled: disabled }), webIdentities };
  return { kind: 'user', name, fields, policies, groups };
}

async function planRecord(deps: DeclaredIdentitiesDeps, pass: Pass, definition: Definition): Promise<Write> {
  const { kind, name, fields, policies = [], groups = [] } = definition;
  const document = await deps.documents.read(PREFIXES[kind] + name);
  if (document !== null && kind === 'policy' && deps.identities.policies.isPlaceholder(document.value as PolicyRecord))
    return pass.planUpdate(PREFIXES[kind] + name, document, { ...fields, managedBy });
  if (document !== null && !isManaged(document)) throw createConflict('It was not created by a declaration.');
  if (document === null && kind === 'user' && deps.identities.isReservedName(name))
    throw createConflict('A built-in principal has this name.');
  for (const policy of policies) await requireReference(deps, pass, 'policy', policy);
  for (const group of groups) await requireReference(deps, pass, 'group', group);
  if (document !== null) return pass.planUpdate(PREFIXES[kind] + name, document, fields);
  return { action: 'create', isPartial: true, commit: () => createInert(deps, kind, name) };
}

/** A declared record with a conflict may have been created through the API, with other permissions. */
async function requireReference(
  { identities }: DeclaredIdentitiesDeps,
  pass: Pass,
  kind: 'policy' | 'group',
  name: string,
): Promise<void> {
  if (pass.hasConflict({ kind, name })) throw createConflict(`Its ${kind} ${name} has a conflict.`);
  if (pass.hasPlanned('create', { kind, name })) return;
  await (kind === 'policy' ? identities.policies : identities.groups).requireAll([name]);
}

/** Returns false if the record exists. */
async function createInert(
  { documents, identities }: DeclaredIdentitiesDeps,
  kind: Kind,
  name: string,
): Promise<boolean> {
  try {
    if (kind === 'policy') await identities.policies.save({ name, document: INERT_POLICY, managedBy }, 'create');
    else if (kind === 'group') await identities.groups.save({ name, managedBy }, 'create');
    else await identities.saveUser({ name, grants: [], mayCreateBuckets: false, roles: [], managedBy }, 'create');
    return true;
  } catch (error) {
    if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_CONFLICT') throw error;
    if ((await documents.read(PREFIXES[kind] + name)) === null) throw error;
    return false;
  }
}

/** @param deleteRecord - Returns false if the record has changed, or throws a conflict. */
async function prune(
  { documents, identities }: DeclaredIdentitiesDeps,
  pass: Pass,
  kind: Kind,
  declared: Declaration,
  deleteRecord: (name: string, document: Document) => Promise<boolean>,
): Promise<void> {
  const kept = new Set(declared[SECTIONS[kind]].map(({ name }) => name));
  for (const name of await documents.listNames(PREFIXES[kind])) {
    if (kept.has(name)) continue;
    await pass.converge({ kind, name }, async () => {
      const document = await documents.read(PREFIXES[kind] + name);
      if (document === null || !isManaged(document)) return null;
      if (pass.isDryRun && kind !== 'user')
        rejectIfInUse(`The ${kind} ${name} is still used by`, await predictHolders(identities, declared, kind, name));
      return { action: 'delete', commit: () => deleteRecord(name, document) };
    });
  }
}

/** Returns the users and groups that would refer to a policy or group once the declaration is applied. */
async function predictHolders(
  identities: Identities,
  declared: Declaration,
  kind: 'policy' | 'group',
  name: string,
): Promise<string[]> {
  const stored = [...(await identities.listUsers()).items, ...(await identities.groups.list()).items];
  const records: readonly Omit<Definition, 'kind' | 'fields'>[] = [
    ...stored.filter((record) => record.managedBy !== managedBy),
    ...declared.users,
    ...declared.groups,
  ];
  return records.filter((record) => record[SECTIONS[kind]]?.includes(name)).map((record) => record.name);
}

function isManaged({ value }: Document): boolean {
  return (value as NamedRecord).managedBy === managedBy;
}
