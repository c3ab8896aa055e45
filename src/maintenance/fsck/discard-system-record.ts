/**
 * Replaces a lost system record at an operator's request, with the value that grants and deletes the least.
 * Source: docs/operations/lost-data.md.
 */
import type { RecordDiscardJson } from '../../common/domain/http/lost-item-types.ts';
import { getBallotWallMs, HLC_STEPS_PER_MS } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { SYSTEM_PREFIX } from '../../common/domain/registers/partition.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import { UNKNOWN_DIGEST, type LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { DOCUMENT_RECORD } from '../../documents/documents.ts';
import { PLACEHOLDER_POLICIES } from '../../common/domain/identity/placeholder-policy.ts';
import { ROOT_USER } from '../../iam/access/principal.ts';
import { newBucket, type BucketRecord } from '../../model/buckets/bucket.ts';
import { encodeBucketSettings } from '../../model/buckets/bucket-codec.ts';
import { EMPTY_SSE_KEY } from '../../model/encryption/sse-key.ts';
import { decodeHead, decodeRow } from '../../model/records/record-codec.ts';
import { getTablePrefix } from '../../model/records/row-names.ts';
import { scanRecords } from '../../model/records/scan.ts';
import { parseSeq, toSeq } from '../../model/records/seq.ts';
import type { UploadEntry } from '../../model/uploads/upload-records.ts';
import { parseLegacyRecord } from '../../upgrade/directory/legacy-names.ts';
import { probeRegister, replaceLost } from './lost-version.ts';

export interface RecordDiscardDeps {
  readonly registers: Registers;
  readonly clock: Clock;
}

interface Replacement {
  /** The new document. Without it, the record is deleted. */
  readonly value?: object;
  readonly effect: string;
}

/** Heads of earlier buckets with the same name are rare, so this many include one of the latest bucket. */
const MAX_SAMPLED_HEADS = 1_000;
/** Longer than any console session. */
const SESSION_REVOCATION_MS = 13 * 3600_000;
/** Longer than any STS session. */
const SSO_REVOCATION_MS = 8 * 86_400_000;
/** The user's next sign-in replaces it. */
const UNKNOWN_SIGN_IN = { kind: 'federated', provider: '', subject: '', name: '', groups: [] };
const IMPORT_ADVICE = '"dht config import" restores it from an export.';

/**
 * @param record - The name without SYSTEM_PREFIX, such as "bucket/photos", or the result of `formatLegacyRecord`.
 * @throws DhtError DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if the record is not lost.
 */
export async function discardSystemRecord(
  deps: RecordDiscardDeps,
  record: string,
  isDryRun: boolean,
): Promise<RecordDiscardJson> {
  const { registers } = deps;
  const legacyName = parseLegacyRecord(record);
  const name = legacyName ?? SYSTEM_PREFIX + record;
  const health = await probeRegister(registers, name, false);
  if (health.kind === 'absent') throw new DhtError('DHT_ERR_NOT_FOUND', 'The system record does not exist.');
  if (health.kind === 'intact') throw new DhtError('DHT_ERR_CONFLICT', 'The system record is not lost.');
  const lost = health.kind === 'record-lost' ? health.record : health.found.record;
  // A document is entirely in its body, which has a checksum of its own.
  const hasContent = health.kind === 'record-lost' && lost.body.size > 0 && lost.body.digest !== UNKNOWN_DIGEST;
  if (hasContent && legacyName === null) {
    const restored = { ...DOCUMENT_RECORD, body: 'current', isHidden: lost.isHidden === true } as const;
    if (!isDryRun) await replaceLost(registers, name, lost, () => restored);
    return { record, action: 'restored', effect: 'Its content is intact, so nothing is lost.', isDryRun };
  }
  const { value, effect } = await planReplacement(deps, record, lost);
  if (!isDryRun && value === undefined) await replaceLost(registers, name, lost, () => ({ kind: 'delete' }));
  if (!isDryRun && value !== undefined) {
    const staged = await registers.stage(name, Buffer.from(JSON.stringify(value)));
    if (staged.kind !== 'staged') throw new DhtError(staged.code, staged.detail);
    await replaceLost(registers, name, lost, () => DOCUMENT_RECORD, staged.body);
  }
  return { record, action: value === undefined ? 'deleted' : 'replaced', effect, isDryRun };
}

/** reserved-names.ts lists the kinds. */
async function planReplacement(deps: RecordDiscardDeps, record: string, lost: LiveRecord): Promise<Replacement> {
  const [kind = '', id = ''] = record.split('/');
  const nowMs = deps.clock.wallNow();
  switch (kind) {
    case 'bucket':
      return lost.isHidden === true ? { effect: 'The bucket had been deleted.' } : await planBucket(deps, id, lost);
    case 'group':
      return {
        // Single sign-on skips a missing group, and with it the group's Deny statements. A missing policy denies all.
        value: { name: id, policies: [`lost-${toSeq(lost.version)}`], isDisabled: false },
        effect: "The group's members are denied everything until you replace its policies.",
      };
    case 'policy':
      return {
        value: { name: id, document: PLACEHOLDER_POLICIES.lost },
        effect: `It denies everything to all who name it until you replace it. ${IMPORT_ADVICE}`,
      };
    case 'user':
      return { effect: `The user's access keys stay invalid, also for a new user of that name. ${IMPORT_ADVICE}` };
    case 'key':
    case 'target':
    case 'webhook':
      return { effect: `Create it again, or ${IMPORT_ADVICE}` };
    case 'former-master-key':
    case 'keyring':
    case 'kms-key':
      return { effect: `Everything that it encrypts stays UNREADABLE. Only ${IMPORT_ADVICE}` };
    case 'sse-key':
      return {
        // Without the record, new objects would silently be protected by the cluster secret alone.
        value: EMPTY_SSE_KEY,
        effect: `Vault holds a new key. What the old one encrypts stays UNREADABLE. Only ${IMPORT_ADVICE}`,
      };
    case 'external-kms-key':
      return { effect: 'The next MINIO_KMS_SECRET_KEY that a node uses is registered, and is enabled.' };
    case 'auth-required':
      return {
        value: {},
        effect: 'Authentication stays required. Restart a node with the current root key before you rotate that key.',
      };
    case 'revoked-sessions':
      return {
        value: { revokedThroughMs: nowMs + SESSION_REVOCATION_MS, sessions: [] },
        effect: "The access key's console sessions end, and new ones are rejected for an hour.",
      };
    case 'sso-sessions':
      return {
        // The lost record may have held a revocation.
        value: { parent: UNKNOWN_SIGN_IN, sessions: [], revokedMs: nowMs, retainUntilMs: nowMs + SSO_REVOCATION_MS },
        effect: "The single sign-on user's access keys and sessions end. They can sign in again with a new token.",
      };
    case 'resync':
      return { value: { configId: null, cursor: null, savedMs: nowMs }, effect: 'The verification starts again.' };
    case 'declaration':
      return { effect: 'The next declaration that a node loads is applied, whatever its revision.' };
    case 'minio-conversion':
      return { value: {}, effect: "The status no longer names MinIO's rules that were not converted." };
    case 'migration':
      // A node rejects this request until it has seen the migration finish.
      return { value: { phase: 'done', after: null, records: 0 }, effect: 'The migration stays complete.' };
    case 'legacy':
      return { effect: 'Whatever depends on this record of an earlier release stays UNREADABLE.' };
    case 'master-key-ids':
    case 'page-host':
    case 'provisioned':
    case 'revoked':
    case 'revoked-token':
    case 'snapshots':
    case 'user-key':
      return { value: {}, effect: 'Only its presence matters, so nothing is lost.' };
    default:
      return { effect: 'No permission or object depends on it.' };
  }
}

/** The bucket keeps the ID in its objects. Versioning protects any history, and each version carries its own lock. */
async function planBucket({ registers }: RecordDiscardDeps, name: string, lost: LiveRecord): Promise<Replacement> {
  const { newestId, hasLocks } = await sampleBucket(registers, name);
  const id = newestId || toSeq({ epoch: 0, hlc: getBallotWallMs(lost.version) * HLC_STEPS_PER_MS });
  const resources = [`arn:aws:s3:::${name}`, `arn:aws:s3:::${name}/*`];
  const denial = { Sid: 'SettingsLost', Effect: 'Deny', Principal: '*', Action: 's3:*', Resource: resources };
  const value: BucketRecord = {
    ...newBucket(ROOT_USER),
    name,
    id,
    // No other ID counts as deleted, so nothing is collected.
    firstId: id,
    createdMs: getBallotWallMs(parseSeq(id)),
    versioning: 'enabled',
    // The lost settings may have kept the ACLs of its objects from taking effect.
    ownership: 'BucketOwnerEnforced',
    // It may have dropped leading slashes.
    leadingSlash: 'unset',
    hasDroppedSlash: true,
    objectLock: hasLocks ? { default: null } : null,
    policy: JSON.stringify({ Version: '2012-10-17', Statement: [denial] }),
  };
  const effect =
    'The bucket keeps its objects and their locks, but loses its settings, including default retention, encryption ' +
    'and replication. Root owns it, versioning is enabled, ACLs are disabled, and only administrators have access ' +
    'until you replace its policy.';
  return { value: encodeBucketSettings(value), effect };
}

/** `newestId` is "" if no head or open upload has a bucket ID. */
async function sampleBucket(registers: Registers, name: string): Promise<{ newestId: string; hasLocks: boolean }> {
  const ids: string[] = [];
  let hasLocks = false;
  const heads = { prefix: `${name}/`, limit: MAX_LIST_PAGE_SIZE, includesHidden: true };
  for await (const { record } of scanRecords(registers, heads, 'skip')) {
    const { bucket, current } = decodeHead(record);
    const protection = current?.kind === 'object' ? current.protection : null;
    hasLocks ||= Boolean(protection?.retention ?? protection?.legalHold);
    if (bucket.id !== '' && ids.push(bucket.id) === MAX_SAMPLED_HEADS) break;
  }
  const uploads = { prefix: `${getTablePrefix('upload-entry')}${name}/`, limit: MAX_LIST_PAGE_SIZE };
  for await (const { record } of scanRecords(registers, uploads, 'skip'))
    if (ids.push(decodeRow<UploadEntry>(record).bucketId) > MAX_SAMPLED_HEADS) break;
  return { newestId: ids.sort().at(-1) ?? '', hasLocks };
}
