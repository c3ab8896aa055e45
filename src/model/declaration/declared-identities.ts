/** Reconciles users, groups and policies. Only records with `managedBy: 'declaration'` are changed or deleted. */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { GROUP_PREFIX, POLICY_PREFIX, toUserRevocation, USER_PREFIX } from '../documents/reserved-names.ts';
import { getUserId, type Identities } from '../identity/identities.ts';
import { rejectIfInUse, type NamedRecord } from '../identity/named-records.ts';
import { parseUserRecord, toStoredFields } from '../identity/user-record.ts';
import type { Declaration, DeclaredUser } from './declaration-format.ts';
import { deleteKeysOf } from './declared-keys.ts';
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

const PREFIXES = { policy: POLICY_PREFIX, group: GROUP_PREFIX, user: USER_PREFIX } as const;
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
}

export async function pruneUsers(deps: DeclaredIdentitiesDeps, pass: Pass, { users }: Declaration): Promise<void> {
  await prune(deps, pass, 'user', users, (name, document) => {
    const id = getUserId(parseUserRecord(document));
    return Promise.resolve(async () => {
      await deps.documents.write(toUserRevocation(id), {}, { kind: 'absent' }, { freesSpace: true });
      if (!(await removeIfUnchanged(deps, 'user', name, document))) return false;
      await deleteKeysOf(deps, name, id);
      return true;
    });
  });
}

/** Deletes groups and policies, unless they are in use: their Deny statements would stop applying. */
export async function prunePolicies(deps: DeclaredIdentitiesDeps, pass: Pass, declared: Declaration): Promise<void> {
  const { identities } = deps;
  // A dry run has not detached anything from the records that it manages.
  const listHolders = (records: readonly NamedRecord[]): string[] =>
    records.filter((record) => !pass.isDryRun || record.managedBy !== managedBy).map(({ name }) => name);
  await prune(deps, pass, 'group', declared.groups, async (name, document) => {
    const members = (await identities.listUsers()).items.filter(({ groups }) => groups.includes(name));
    rejectIfInUse('The group still has members', listHolders(members));
    return () => removeIfUnchanged(deps, 'group', name, document);
  });
  await prune(deps, pass, 'policy', declared.policies, async (name, document) => {
    const records = [...(await identities.listUsers()).items, ...(await identities.groups.list()).items];
    rejectIfInUse('The policy is still attached to', listHolders(records.filter((it) => it.policies.includes(name))));
    return () => removeIfUnchanged(deps, 'policy', name, document);
  });
}

function defineUser({ disabled, keys: _keys, webIdentities, ...user }: DeclaredUser): Definition {
  const { name, policies, groups } = user;
  const fields = { ...toStoredFields({ ...user, isDisabled: disabled }), webIdentities };
  return { kind: 'user', name, fields, policies, groups };
}

async function planRecord(deps: DeclaredIdentitiesDeps, pass: Pass, definition: Definition): Promise<Write> {
  const { kind, name, fields, policies = [], groups = [] } = definition;
  const document = await deps.documents.read(PREFIXES[kind] + name);
  if (document !== null && !isManaged(document)) throw createConflict('It was not created by a declaration.');
  if (document === null && kind === 'user' && deps.identities.isReservedName(name))
    throw createConflict('A gateway token has this name.');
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

/** @param planDeletion - Returns the commit of the deletion, or throws a conflict. */
async function prune(
  { documents }: DeclaredIdentitiesDeps,
  pass: Pass,
  kind: Kind,
  declared: readonly { readonly name: string }[],
  planDeletion: (name: string, document: Document) => Promise<Write['commit']>,
): Promise<void> {
  const kept = new Set(declared.map(({ name }) => name));
  for (const name of await documents.listNames(PREFIXES[kind])) {
    if (kept.has(name)) continue;
    await pass.converge({ kind, name }, async () => {
      const document = await documents.read(PREFIXES[kind] + name);
      if (document === null || !isManaged(document)) return null;
      return { action: 'delete', commit: await planDeletion(name, document) };
    });
  }
}

function removeIfUnchanged(deps: DeclaredIdentitiesDeps, kind: Kind, name: string, read: Document): Promise<boolean> {
  return deps.documents.remove(PREFIXES[kind] + name, { kind: 'version', versions: [read.version] });
}

function isManaged({ value }: Document): boolean {
  return (value as NamedRecord).managedBy === managedBy;
}
