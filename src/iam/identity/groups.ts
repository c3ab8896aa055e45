/** Groups, which attach policies to many users at once. Membership is stored with each user. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import { Collection, type CollectionDeps, type NamedRecord, type SaveMode } from '../../documents/collection.ts';
import { COLLECTIONS, type RecordOf } from '../../documents/collections.ts';
import type { Documents } from '../../documents/documents.ts';
import { toRevocation } from '../../documents/reserved-names.ts';
import { MAX_ATTACHED_POLICIES, mergePermissions, NO_ACCESS, type Permissions, type Policies } from './policies.ts';

export type GroupRecord = RecordOf<'groups'>;

export interface GroupChange {
  readonly attach?: readonly string[] | undefined;
  readonly detach?: readonly string[] | undefined;
  /** Detaches every policy that is not in `attach`. */
  readonly detachOthers?: true;
  readonly isDisabled?: boolean | undefined;
}

/** A change takes effect on every node within five seconds. */
export class Groups extends Collection<GroupRecord> {
  readonly #documents: Documents;
  readonly #policies: Policies;
  readonly #deniesMembers = new WeakMap<GroupRecord, boolean>();

  constructor(deps: CollectionDeps, policies: Policies) {
    super(COLLECTIONS.groups, deps);
    this.#documents = deps.documents;
    this.#policies = policies;
  }

  /** Returns the names of the stored users in the group. Reads every user. */
  listMembers(name: string, isClientWaiting?: IsClientWaiting): Promise<readonly string[]> {
    return this.findReferences(name, isClientWaiting);
  }

  /**
   * Creates a group, or replaces the given fields unless `mode` is "create".
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID, DHT_ERR_NOT_FOUND for a missing policy, or DHT_ERR_CONFLICT if the name
   *   is taken, or if `managedBy` is given and the existing group does not have it.
   */
  async save(definition: NamedRecord & Partial<GroupRecord>, mode: SaveMode = 'any'): Promise<GroupRecord> {
    const { name, isDisabled, managedBy } = definition;
    const policies = definition.policies && changePolicies(definition.policies, {});
    await this.#policies.requireAll(policies ?? []);
    const fields = {
      name,
      ...(policies && { policies }),
      ...(isDisabled !== undefined && { isDisabled }),
      ...(managedBy && { managedBy }),
    };
    return await this.#write(name, isDisabled, () => this.put(fields, mode, { policies: [], isDisabled: false }));
  }

  /**
   * Applies the change atomically.
   *
   * @throws DhtError DHT_ERR_NOT_FOUND for a missing group or policy, DHT_ERR_REQUEST_INVALID for too many policies.
   */
  async update(name: string, change: GroupChange): Promise<GroupRecord> {
    await this.#policies.requireAll(changePolicies([], change));
    const apply = (group: GroupRecord): GroupRecord => ({
      ...group,
      policies: changePolicies(group.policies, change),
      isDisabled: change.isDisabled ?? group.isDisabled,
    });
    return await this.#write(name, change.isDisabled, () => this.modify(name, apply));
  }

  /**
   * Disables a group as MinIO does: its members are denied everything until it is enabled. That is a separate record,
   * because the previous release cannot export a group with an unknown field.
   */
  async denyMembers(name: string): Promise<void> {
    await this.#documents.write(toMembersRevocation(name), {}, { kind: 'none' }, { freesSpace: true });
    await this.modify(name, (group) => ({ ...group, isDisabled: true }));
  }

  /** Only enabling a group ends `denyMembers`. A deletion, or a node of the previous release, leaves its record. */
  async #write(name: string, isDisabled: boolean | undefined, write: () => Promise<GroupRecord>): Promise<GroupRecord> {
    const clear = (): Promise<boolean> => this.#documents.remove(toMembersRevocation(name), { kind: 'none' });
    if (isDisabled === true && (await this.read(name))?.isDisabled !== true) await clear();
    const group = await write();
    if (isDisabled === false) await clear();
    return group;
  }

  /** Merges the permissions of groups. */
  async resolve(names: readonly string[], ifMissing: 'deny' | 'skip'): Promise<Permissions> {
    const found = await this.#findAll(names);
    const groups = found.filter((group) => group !== null);
    if (ifMissing === 'deny' && groups.length < found.length) return NO_ACCESS;
    for (const group of groups) if (group.isDisabled && (await this.#isDenyingMembers(group))) return NO_ACCESS;
    const resolve = (isDisabled: boolean): Promise<Permissions> =>
      this.#policies.resolve(groups.flatMap((group) => (group.isDisabled === isDisabled ? group.policies : [])));
    const [enabled, disabled] = await Promise.all([resolve(false), resolve(true)]);
    return mergePermissions([enabled, { policy: disabled.policy.filter(({ isDeny }) => isDeny), roles: [] }]);
  }

  /** Whether at least one of the groups exists and is enabled. */
  async hasEnabled(names: readonly string[]): Promise<boolean> {
    return (await this.#findAll(names)).some((group) => group !== null && !group.isDisabled);
  }

  /** Reads once per cached record. */
  async #isDenyingMembers(group: GroupRecord): Promise<boolean> {
    const isDenying =
      this.#deniesMembers.get(group) ?? (await this.#documents.read(toMembersRevocation(group.name))) !== null;
    this.#deniesMembers.set(group, isDenying);
    return isDenying;
  }

  #findAll(names: readonly string[]): Promise<readonly (GroupRecord | null)[]> {
    return Promise.all([...new Set(names)].map((name) => this.getCached(name)));
  }
}

export function changePolicies(names: readonly string[], change: GroupChange): readonly string[] {
  const { attach = [], detach = [], detachOthers } = change;
  return changeNames(
    detachOthers ? [] : names,
    { add: attach, remove: detach },
    'attached policies',
    MAX_ATTACHED_POLICIES,
  );
}

/**
 * Returns the sorted names after the change.
 *
 * @param label - In the plural.
 * @throws DhtError DHT_ERR_REQUEST_INVALID if there would be more than `limit`.
 */
export function changeNames(
  names: readonly string[],
  { add = [], remove = [] }: { readonly add?: readonly string[]; readonly remove?: readonly string[] },
  label: string,
  limit: number,
): readonly string[] {
  const changed = [...new Set([...names, ...add])].filter((name) => !remove.includes(name)).sort();
  if (changed.length > limit) throw new DhtError('DHT_ERR_REQUEST_INVALID', `Too many ${label} (limit ${limit}).`);
  return changed;
}

function toMembersRevocation(group: string): string {
  return toRevocation('members', group);
}
