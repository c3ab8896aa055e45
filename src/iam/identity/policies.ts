/** Named identity policies, which are attached to users and groups. */
import { hash } from 'node:crypto';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { RECORD_NAME } from '../../common/domain/identity/identity-names.ts';
import { describeEditableClaims } from '../../common/domain/identity/jwt-claims.ts';
import { PLACEHOLDER_POLICIES } from '../../common/domain/identity/placeholder-policy.ts';
import type { Log } from '../../common/ports/log.ts';
import {
  DENY_EVERYTHING,
  MINIO_SID,
  parseIdentityPolicy,
  parseStoredIdentityPolicy,
} from '../access/identity-policy.ts';
import type { Policy } from '../access/policy-parser.ts';
import type { Role } from '../../common/domain/identity/permissions.ts';
import { Collection, type CollectionDeps, type DeleteOptions, type SaveMode } from '../../documents/collection.ts';
import { COLLECTIONS, type RecordOf } from '../../documents/collections.ts';

export type PolicyRecord = RecordOf<'policies'>;
type PolicyOrigin = Pick<PolicyRecord, 'written' | 'replacesBuiltIn'>;

/** What policies or groups confer. */
export interface Permissions {
  readonly policy: Policy;
  readonly roles: readonly Role[];
}

/** Per user and per group. */
export const MAX_ATTACHED_POLICIES = 20;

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

/** Returns the name under which an import stores one of MinIO's policies. It differs if dht reserves or rejects it. */
export function toImportedName(name: string): string {
  if (isBuiltInPolicy(name)) return `minio-${name}`;
  return RECORD_NAME.test(name)
    ? name
    : `${name.replace(/\W/g, '_').slice(0, 100)}-${hash('sha256', name).slice(0, 8)}`;
}

export function getPolicyVersion({ document }: PolicyRecord): string {
  return hash('sha256', document);
}

export interface PoliciesDeps extends CollectionDeps {
  readonly log?: Log;
}

/** A change takes effect on every node within five seconds. Listings omit `BUILT_IN_POLICIES`. */
export class Policies extends Collection<PolicyRecord> {
  readonly #permissions = new WeakMap<PolicyRecord, Permissions>();
  readonly #log: Log | undefined;

  constructor(deps: PoliciesDeps) {
    super(COLLECTIONS.policies, deps);
    this.#log = deps.log;
  }

  /** Returns a stored or built-in policy. */
  override async read(name: string): Promise<PolicyRecord | null> {
    return BUILT_INS.get(name)?.record ?? (await super.read(name));
  }

  /**
   * Returns the name of the policy that a client of MinIO means, which an import may have renamed.
   *
   * @param storedNames - Saves reading a policy that does not exist.
   */
  async resolveMinioName(name: string, storedNames?: ReadonlySet<string>): Promise<string> {
    const imported = toImportedName(name);
    const record = imported === name || storedNames?.has(imported) === false ? null : await this.read(imported);
    if (record === null) return name;
    // A lost record may have replaced the built-in policy.
    const isReplacement = record.replacesBuiltIn === true || record.document === PLACEHOLDER_POLICIES.lost;
    return isReplacement || !isBuiltInPolicy(name) ? imported : name;
  }

  /**
   * Creates a policy, or replaces its document unless `mode` is "create".
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID for an invalid name or document. DHT_ERR_CONFLICT if the name is taken, or
   *   if `managedBy` is given and the existing policy does not have it.
   */
  async save({ name, document, managedBy, ...origin }: PolicyRecord, mode: SaveMode = 'any'): Promise<PolicyRecord> {
    rejectBuiltIn(name);
    requireValidPolicy(document, origin.written);
    this.#warnOfClaims(name, document);
    return await this.put({ document, name, ...pickOrigin(origin), ...(managedBy && { managedBy }) }, mode);
  }

  /**
   * Replaces the document of an existing policy, so that a read-modify-write cannot undo a concurrent change.
   *
   * @param version - From `getPolicyVersion`.
   * @throws DhtError DHT_ERR_REQUEST_INVALID, DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if the policy has another version.
   */
  async saveIfUnchanged({ name, document, ...rest }: PolicyRecord, version: string): Promise<PolicyRecord> {
    rejectBuiltIn(name);
    requireValidPolicy(document, rest.written);
    const origin = pickOrigin(rest);
    const replace = (existing: PolicyRecord): PolicyRecord => {
      if (getPolicyVersion(existing) !== version)
        throw new DhtError('DHT_ERR_CONFLICT', `Policy ${name} has changed since it was loaded. Reload it and retry.`);
      return { ...existing, ...origin, document };
    };
    this.#warnOfClaims(name, document);
    return await this.modify(name, replace);
  }

  /** `mc` and imports have no way to show a warning. */
  #warnOfClaims(policy: string, document: string): void {
    const detail = describeEditableClaims(document);
    if (detail !== null) this.#log?.warn('Policy depends on claims that users may edit', { policy, detail });
  }

  /** @throws DhtError DHT_ERR_REQUEST_INVALID for a built-in policy, DHT_ERR_CONFLICT for an attached one. */
  override async delete(name: string, options?: DeleteOptions): Promise<boolean> {
    rejectBuiltIn(name);
    return await super.delete(name, options);
  }

  /** Merges policies. One that is missing, because it was deleted while being attached, denies everything. */
  async resolve(names: Iterable<string>): Promise<Permissions> {
    const find = async (name: string): Promise<Permissions> =>
      BUILT_INS.get(name) ?? (await this.#findPermissions(name)) ?? NO_ACCESS;
    return mergePermissions(await Promise.all([...new Set(names)].map(find)));
  }

  /** Parses the document once per cached record. */
  async #findPermissions(name: string): Promise<Permissions | null> {
    const record = await this.getCached(name);
    if (record === null) return null;
    const parsed = this.#permissions.get(record) ?? { policy: parseStoredIdentityPolicy(record.document), roles: [] };
    this.#permissions.set(record, parsed);
    return parsed;
  }
}

export function mergePermissions(parts: readonly Permissions[]): Permissions {
  return {
    policy: [...new Set(parts.map(({ policy }) => policy))].flat(),
    roles: [...new Set(parts.flatMap(({ roles }) => roles))],
  };
}

/** @throws DhtError DHT_ERR_REQUEST_INVALID */
export function requireValidPolicy(document: string, written: PolicyOrigin['written'] | null): void {
  const policy = parseIdentityPolicy(document, Boolean(written));
  if (typeof policy === 'string') throw new DhtError('DHT_ERR_REQUEST_INVALID', `Invalid policy: ${policy}`);
}

function rejectBuiltIn(name: string): void {
  if (isBuiltInPolicy(name))
    throw new DhtError('DHT_ERR_REQUEST_INVALID', `The built-in policy ${name} cannot be changed or deleted.`);
}

function defineBuiltIn(
  name: string,
  actions: readonly string[],
  roles: readonly Role[],
): [string, Permissions & { readonly record: PolicyRecord }] {
  const statement = { Sid: MINIO_SID, Effect: 'Allow', Action: actions, Resource: ['arn:aws:s3:::*'] };
  const document = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
  return [name, { record: { name, document }, policy: parseStoredIdentityPolicy(document), roles }];
}

function pickOrigin({ written, replacesBuiltIn }: PolicyOrigin): PolicyOrigin {
  return { ...(written && { written }), ...(replacesBuiltIn && { replacesBuiltIn }) };
}
