/** Groups, which attach policies to many users at once. Membership is stored with each user. */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { DocumentCache, THROTTLED_SETTINGS_CACHE } from '../documents/document-cache.ts';
import type { DocumentCondition, DocumentPage, Documents, NamePage } from '../documents/documents.ts';
import { GROUP_PREFIX, toGroupRevocation } from '../documents/reserved-names.ts';
import {
  changeNames,
  NamedRecords,
  RECORD_NAME,
  rejectIfInUse,
  type NamedRecord,
  type SaveMode,
} from './named-records.ts';
import { MAX_ATTACHED_POLICIES, mergePermissions, NO_ACCESS, type Permissions, type Policies } from './policies.ts';

/** All property names are part of the stored format. */
export interface GroupRecord extends NamedRecord {
  readonly policies: readonly string[];
  /** A disabled group allows nothing, but its Deny statements still apply. */
  readonly isDisabled: boolean;
}

export interface GroupChange {
  readonly attach?: readonly string[] | undefined;
  readonly detach?: readonly string[] | undefined;
  /** Detaches every policy that is not in `attach`. */
  readonly detachOthers?: true;
  readonly isDisabled?: boolean | undefined;
}

export interface GroupsDeps {
  readonly documents: Documents;
  readonly clock: Clock;
  readonly policies: Policies;
  readonly listMembers: (name: string) => Promise<readonly string[]>;
}

const MAX_GROUPS = 1000;

/** Every method throws DhtError if no quorum is available. A change takes effect on every node within five seconds. */
export class Groups {
  readonly #deps: GroupsDeps;
  readonly #records: NamedRecords<GroupRecord>;
  readonly #cache: DocumentCache<GroupRecord | 'absent'>;

  constructor(deps: GroupsDeps) {
    this.#deps = deps;
    const { documents, clock } = deps;
    this.#records = new NamedRecords(documents, { prefix: GROUP_PREFIX, label: 'group', maxCount: MAX_GROUPS });
    // Absence is cached too, because most of the groups that an identity provider reports do not exist here.
    const options = { ...THROTTLED_SETTINGS_CACHE, absentValue: 'absent' } as const;
    this.#cache = new DocumentCache<GroupRecord | 'absent'>(
      documents,
      clock,
      ({ value }) => value as GroupRecord,
      options,
    );
  }

  /** Bypasses the cache. */
  read(name: string): Promise<GroupRecord | null> {
    return this.#records.read(name);
  }

  /** Lists groups in name order. */
  list(page: NamePage = {}): Promise<DocumentPage<GroupRecord>> {
    return this.#records.list(page);
  }

  listNames(): Promise<readonly string[]> {
    return this.#deps.documents.listNames(GROUP_PREFIX);
  }

  /** Returns the names of the stored users in the group. Reads every user. */
  listMembers(name: string): Promise<readonly string[]> {
    return this.#deps.listMembers(name);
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
    await this.#deps.policies.requireAll(policies ?? []);
    const fields = {
      name,
      ...(policies && { policies }),
      ...(isDisabled !== undefined && { isDisabled }),
      ...(managedBy && { managedBy }),
    };
    try {
      return await this.#records.save(fields, { policies: [], isDisabled: false }, mode);
    } finally {
      this.#cache.invalidate(GROUP_PREFIX + name);
    }
  }

  /**
   * Applies the change atomically.
   *
   * @throws DhtError DHT_ERR_NOT_FOUND for a missing group or policy, DHT_ERR_REQUEST_INVALID for too many policies.
   */
  async update(name: string, change: GroupChange): Promise<GroupRecord> {
    await this.#deps.policies.requireAll(changePolicies([], change));
    const updated = await this.#records
      .update(name, (group) => ({
        ...group,
        policies: changePolicies(group.policies, change),
        isDisabled: change.isDisabled ?? group.isDisabled,
      }))
      .finally(() => this.#cache.invalidate(GROUP_PREFIX + name));
    if (updated === null) throw groupNotFound(name);
    return updated;
  }

  /**
   * Deleting a missing group succeeds.
   *
   * @throws DhtError DHT_ERR_CONFLICT if the group has members, because its Deny statements would stop applying.
   */
  async delete(name: string, { dryRun = false } = {}): Promise<void> {
    await (dryRun ? this.#rejectIfInUse(name) : this.deleteIf(name, { kind: 'none' }));
  }

  /** Like `delete`, but returns false if the condition fails. */
  async deleteIf(name: string, condition: DocumentCondition): Promise<boolean> {
    await this.#rejectIfInUse(name);
    if ((await this.read(name)) === null) return condition.kind !== 'version';
    // An import must not bring the group back, because it gives federated users permissions by its name alone.
    await this.#deps.documents.write(toGroupRevocation(name), {}, { kind: 'absent' }, { freesSpace: true });
    return await this.#records.remove(name, condition).finally(() => this.#cache.invalidate(GROUP_PREFIX + name));
  }

  /** Whether a group of this name has ever been deleted. */
  async isRevoked(name: string): Promise<boolean> {
    return (await this.#deps.documents.read(toGroupRevocation(name))) !== null;
  }

  async #rejectIfInUse(name: string): Promise<void> {
    rejectIfInUse(`The group ${name} still has members`, await this.listMembers(name));
  }

  /** @throws DhtError DHT_ERR_NOT_FOUND unless every group exists. */
  async requireAll(names: readonly string[]): Promise<void> {
    for (const name of names) if ((await this.read(name)) === null) throw groupNotFound(name);
  }

  /** Merges the permissions of groups. */
  async resolve(names: readonly string[], ifMissing: 'deny' | 'skip'): Promise<Permissions> {
    const found = await this.#findAll(names);
    const groups = found.filter((group) => group !== 'absent');
    if (ifMissing === 'deny' && groups.length < found.length) return NO_ACCESS;
    const resolve = (isDisabled: boolean): Promise<Permissions> =>
      this.#deps.policies.resolve(groups.flatMap((group) => (group.isDisabled === isDisabled ? group.policies : [])));
    const [enabled, disabled] = await Promise.all([resolve(false), resolve(true)]);
    return mergePermissions([enabled, { policy: disabled.policy.filter(({ isDeny }) => isDeny), roles: [] }]);
  }

  /** Whether at least one of the groups exists and is enabled. */
  async hasEnabled(names: readonly string[]): Promise<boolean> {
    return (await this.#findAll(names)).some((group) => group !== 'absent' && !group.isDisabled);
  }

  #findAll(names: readonly string[]): Promise<readonly (GroupRecord | 'absent')[]> {
    const find = async (name: string): Promise<GroupRecord | 'absent'> =>
      (RECORD_NAME.test(name) ? await this.#cache.get(GROUP_PREFIX + name) : null) ?? 'absent';
    return Promise.all([...new Set(names)].map(find));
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

function groupNotFound(name: string): DhtError {
  return new DhtError('DHT_ERR_NOT_FOUND', `Group ${name} does not exist.`);
}
