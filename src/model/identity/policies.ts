/** Named identity policies, which are attached to users and groups. */
import { hash } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { DENY_EVERYTHING, parseIdentityPolicy, parseStoredIdentityPolicy } from '../access/identity-policy.ts';
import type { Policy } from '../access/policy-parser.ts';
import type { Role } from '../access/principal.ts';
import { DocumentCache, THROTTLED_SETTINGS_CACHE } from '../documents/document-cache.ts';
import type { Document, DocumentCondition, DocumentPage, Documents, NamePage } from '../documents/documents.ts';
import { POLICY_PREFIX } from '../documents/reserved-names.ts';
import { NamedRecords, rejectIfInUse, type NamedRecord, type SaveMode } from './named-records.ts';

/** All property names are part of the stored format. */
export interface PolicyRecord extends NamedRecord {
  /** The JSON text, as it was submitted. */
  readonly document: string;
}

/** What policies or groups confer. */
export interface Permissions {
  readonly policy: Policy;
  readonly roles: readonly Role[];
}

export interface PoliciesDeps {
  readonly documents: Documents;
  readonly clock: Clock;
  /** Returns "user NAME" or "group NAME" for each one that the policy is attached to. */
  readonly listHolders: (name: string) => Promise<readonly string[]>;
}

/** Per user and per group. */
export const MAX_ATTACHED_POLICIES = 20;
const MAX_POLICIES = 5000;

export const NO_ACCESS: Permissions = { policy: DENY_EVERYTHING, roles: [] };

/** They have the names and the S3 permissions of MinIO's. */
const BUILT_INS = new Map([
  defineBuiltIn('consoleAdmin', ['admin:*', 'kms:*', 's3:*'], ['admin']),
  defineBuiltIn('diagnostics', ['admin:Prometheus', 'admin:ServerInfo'], ['viewer']),
  defineBuiltIn('readonly', ['s3:GetBucketLocation', 's3:GetObject', 's3:GetObjectVersion'], []),
  defineBuiltIn('readwrite', ['s3:*'], []),
  defineBuiltIn('writeonly', ['s3:PutObject'], []),
]);

export const BUILT_IN_POLICIES: readonly PolicyRecord[] = [...BUILT_INS.values()].map(({ record }) => record);

export function isBuiltInPolicy(name: string): boolean {
  return BUILT_INS.has(name);
}

export function getPolicyVersion({ document }: PolicyRecord): string {
  return hash('sha256', document);
}

/** Every method throws DhtError if no quorum is available. A change takes effect on every node within five seconds. */
export class Policies {
  readonly #deps: PoliciesDeps;
  readonly #records: NamedRecords<PolicyRecord>;
  readonly #cache: DocumentCache<Permissions>;

  constructor(deps: PoliciesDeps) {
    this.#deps = deps;
    const { documents, clock } = deps;
    this.#records = new NamedRecords(documents, { prefix: POLICY_PREFIX, label: 'policy', maxCount: MAX_POLICIES });
    this.#cache = new DocumentCache(documents, clock, parsePermissions, THROTTLED_SETTINGS_CACHE);
  }

  /** Returns a stored or built-in policy. Bypasses the cache. */
  async read(name: string): Promise<PolicyRecord | null> {
    return BUILT_INS.get(name)?.record ?? (await this.#records.read(name));
  }

  /** Lists the stored policies in name order. See also BUILT_IN_POLICIES. */
  list(page: NamePage = {}): Promise<DocumentPage<PolicyRecord>> {
    return this.#records.list(page);
  }

  /**
   * Creates a policy, or replaces its document unless `mode` is "create".
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID for an invalid name or document. DHT_ERR_CONFLICT if the name is taken, or
   *   if `managedBy` is given and the existing policy does not have it.
   */
  async save({ name, document, managedBy }: PolicyRecord, mode: SaveMode = 'any'): Promise<PolicyRecord> {
    rejectBuiltIn(name);
    requireValidPolicy(document);
    try {
      return await this.#records.save({ name, document, ...(managedBy && { managedBy }) }, { document }, mode);
    } finally {
      this.#cache.invalidate(POLICY_PREFIX + name);
    }
  }

  /**
   * Replaces the document of an existing policy, so that a read-modify-write cannot undo a concurrent change.
   *
   * @param version - From `getPolicyVersion`.
   * @throws DhtError DHT_ERR_REQUEST_INVALID, DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if the policy has another version.
   */
  async saveIfUnchanged({ name, document }: PolicyRecord, version: string): Promise<PolicyRecord> {
    rejectBuiltIn(name);
    requireValidPolicy(document);
    const replace = (existing: PolicyRecord): PolicyRecord => {
      if (getPolicyVersion(existing) !== version)
        throw new DhtError('DHT_ERR_CONFLICT', `Policy ${name} has changed since it was loaded. Reload it and retry.`);
      return { ...existing, document };
    };
    const saved = await this.#records.update(name, replace).finally(() => this.#cache.invalidate(POLICY_PREFIX + name));
    if (saved === null) throw new DhtError('DHT_ERR_NOT_FOUND', `Policy ${name} does not exist.`);
    return saved;
  }

  /**
   * Deleting a missing policy succeeds.
   *
   * @throws DhtError DHT_ERR_CONFLICT if the policy is attached, because its Deny statements would stop applying.
   */
  async delete(name: string, { dryRun = false } = {}): Promise<void> {
    await (dryRun ? this.#checkDeletable(name) : this.deleteIf(name, { kind: 'none' }));
  }

  /** Like `delete`, but returns false if the condition fails. */
  async deleteIf(name: string, condition: DocumentCondition): Promise<boolean> {
    await this.#checkDeletable(name);
    return await this.#records.remove(name, condition).finally(() => this.#cache.invalidate(POLICY_PREFIX + name));
  }

  async #checkDeletable(name: string): Promise<void> {
    rejectBuiltIn(name);
    rejectIfInUse(`The policy ${name} is still attached to`, await this.#deps.listHolders(name));
  }

  /** @throws DhtError DHT_ERR_NOT_FOUND unless every policy exists. */
  async requireAll(names: readonly string[]): Promise<void> {
    for (const name of names)
      if ((await this.read(name)) === null) throw new DhtError('DHT_ERR_NOT_FOUND', `Policy ${name} does not exist.`);
  }

  /** Merges policies. One that is missing, because it was deleted while being attached, denies everything. */
  async resolve(names: Iterable<string>): Promise<Permissions> {
    const find = async (name: string): Promise<Permissions> =>
      BUILT_INS.get(name) ?? (await this.#cache.get(POLICY_PREFIX + name)) ?? NO_ACCESS;
    return mergePermissions(await Promise.all([...new Set(names)].map(find)));
  }
}

export function mergePermissions(parts: readonly Permissions[]): Permissions {
  return {
    policy: [...new Set(parts.map(({ policy }) => policy))].flat(),
    roles: [...new Set(parts.flatMap(({ roles }) => roles))],
  };
}

/** @throws DhtError DHT_ERR_REQUEST_INVALID */
export function requireValidPolicy(document: string): void {
  const policy = parseIdentityPolicy(document);
  if (typeof policy === 'string') throw new DhtError('DHT_ERR_REQUEST_INVALID', `Invalid policy: ${policy}`);
}

function rejectBuiltIn(name: string): void {
  if (isBuiltInPolicy(name))
    throw new DhtError('DHT_ERR_REQUEST_INVALID', `The built-in policy ${name} cannot be changed or deleted.`);
}

function parsePermissions({ value }: Document): Permissions {
  return { policy: parseStoredIdentityPolicy((value as Partial<PolicyRecord> | null)?.document), roles: [] };
}

function defineBuiltIn(
  name: string,
  actions: readonly string[],
  roles: readonly Role[],
): [string, Permissions & { readonly record: PolicyRecord }] {
  const statement = { Effect: 'Allow', Action: actions, Resource: ['arn:aws:s3:::*'] };
  const document = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
  return [name, { record: { name, document }, policy: parseStoredIdentityPolicy(document), roles }];
}
