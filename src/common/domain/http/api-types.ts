/**
 * Response bodies of the JSON APIs, shared by the server, the CLI and the console. The OpenAPI document is generated
 * from these schemas. The console page must use `import type`, to keep zod out of its bundle.
 */
import * as z from 'zod';
import { DEPENDENCIES } from '../status/dependency.ts';
import { SERVICE_STATES } from '../drives/drive-control.ts';
import { ERRORS } from '../errors/error-catalog.ts';
import { MAX_OBJECT_NAME_BYTES } from '../limits.ts';
import { RING_EVENT_KINDS } from '../status/ring-events.ts';
import { SPACE_LEVELS } from '../drives/space-level.ts';
import { S3_PROFILES } from '../cluster/s3-profile.ts';
import { backupStatusSchema } from './backup-types.ts';

export type DeepReadonly<T> = T extends object ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> } : T;
export type InferJson<Schema> = DeepReadonly<z.infer<Schema>>;

const string = z.string();
const strings = z.array(string);
const int = z.int();
const number = z.number();
const boolean = z.boolean();
const timestamp = z.iso.datetime();
const s3Actions = strings.describe('S3 actions that the caller is allowed to perform.');

/** @see [RFC 9457] "Problem Details for HTTP APIs" */
export const problemSchema = z.object({
  type: string,
  title: string,
  status: int,
  code: z.enum(Object.keys(ERRORS)),
  detail: string,
  retryable: boolean,
  requestId: string,
  outcome: z.enum(['not-applied', 'unknown']).optional().describe('Whether a failed write may have been applied.'),
  currentEtag: string.nullish().describe('After a failed precondition. Null if the object does not exist.'),
  currentVersion: string.nullish().describe('The x-dht-version token that goes with currentEtag.'),
  name: string.nullish().describe('For form uploads, the file that failed.'),
  parts: z.array(z.looseObject({})).optional().describe('For form uploads, the result of each part.'),
});

export const grantSchema = z.object({ resource: string, permissions: strings });
export type GrantJson = InferJson<typeof grantSchema>;

const nextCursor = string.nullable().describe('The cursor of the next page, or null if there is none.');

const managedBy = z.literal('declaration').nullable().describe('Set if a declaration created the record.');

export const userSchema = z.object({
  name: string,
  id: string.describe('The canonical user ID, by which S3 identifies owners and grantees. It is never reused.'),
  grants: z.array(grantSchema),
  mayCreateBuckets: boolean,
  roles: strings,
  policies: strings,
  groups: strings,
  isDisabled: boolean,
  managedBy,
  webIdentities: z
    .array(z.object({ provider: string, subject: string }))
    .optional()
    .describe('The OIDC subjects that may act as the user. Absent if there are none. PUT does not change them.'),
  version: string.optional().describe('Only from a GET of one user. Pass it to PUT to detect concurrent changes.'),
});
export type UserJson = InferJson<typeof userSchema>;

const lostNames = strings
  .optional()
  .describe('The names in this page whose records are lost. Absent if there are none.');

export const userListSchema = z.object({ users: z.array(userSchema), lost: lostNames, cursor: nextCursor });

export const policySchema = z.object({
  name: string,
  isBuiltIn: boolean,
  managedBy,
  document: string.describe('The policy as JSON text.'),
  version: string.optional().describe('Only from a GET. Pass it to PUT to detect concurrent changes.'),
});
export type PolicyJson = InferJson<typeof policySchema>;

export const policyListSchema = z.object({
  policies: z.array(policySchema.omit({ document: true, version: true })),
  lost: lostNames,
  cursor: nextCursor,
});
export type PolicyListJson = InferJson<typeof policyListSchema>;

export const groupSchema = z.object({ name: string, policies: strings, isDisabled: boolean, managedBy });
export type GroupJson = InferJson<typeof groupSchema>;

export const groupDetailsSchema = groupSchema.extend({ members: strings });
export type GroupDetailsJson = InferJson<typeof groupDetailsSchema>;

export const groupListSchema = z.object({ groups: z.array(groupSchema), lost: lostNames, cursor: nextCursor });

export const keySchema = z.object({
  accessKey: string,
  user: string,
  userId: string.optional().describe('The canonical ID of a single sign-on user, whose name may not be unique.'),
  created: timestamp,
  expires: timestamp.nullable(),
  lastUsed: timestamp.nullable(),
  isDisabled: boolean,
  name: string.nullable(),
  description: string.nullable(),
  policy: string.nullable().describe('The inline policy as JSON text. It limits the permissions of the key.'),
});
export type KeyJson = InferJson<typeof keySchema>;

export const keyListSchema = z.object({ keys: z.array(keySchema), lost: lostNames, cursor: nextCursor });

export const newKeySchema = z.object({
  user: string,
  accessKey: string,
  secretKey: string,
  expires: timestamp.optional().describe('Only with single sign-on.'),
});
export type NewKeyJson = InferJson<typeof newKeySchema>;

export const kmsKeySchema = z.object({
  name: string,
  enabled: boolean,
  version: z.int().describe('The key version that new writes use. Starts at 1 and increases with each rotation.'),
  created: timestamp,
  rotated: timestamp.nullable(),
});
export type KmsKeyJson = InferJson<typeof kmsKeySchema>;

export const SSE_KEY_HOLDERS = ['vault', 'cluster'] as const;

export const sseKeySchema = z.object({
  holder: z.enum(SSE_KEY_HOLDERS).describe('What protects the key of new objects: Vault, or the cluster secret alone.'),
  configured: string.nullable().describe("The Vault key in this node's settings."),
  versions: z.array(
    z.object({
      id: string,
      created: timestamp,
      current: boolean,
      vaultKey: string.nullable().describe('Null if the cluster secret alone protects the version.'),
      problem: string.nullable().describe('Why this node cannot unwrap the version now.'),
    }),
  ),
  warnings: z.array(string),
});
export type SseKeyJson = InferJson<typeof sseKeySchema>;

export const kmsKeyListSchema = z.object({ keys: z.array(kmsKeySchema), lost: lostNames, cursor: nextCursor });

export const targetSchema = z.object({ name: string, endpoint: string, region: string, accessKey: string });
export type TargetJson = InferJson<typeof targetSchema>;

export const LOST_RULE_KINDS = ['replication', 'lifecycle', 'notification'] as const;
export const MAX_LOST_RULE_BUCKETS = 100;
export const lostMinioRulesSchema = z
  .array(
    z.strictObject({
      kind: z.enum(LOST_RULE_KINDS),
      bucketCount: int.describe('The number of buckets that have lost such a rule.'),
      buckets: z.array(string.max(63)).max(MAX_LOST_RULE_BUCKETS).describe('The names of some or all of them.'),
    }),
  )
  .max(LOST_RULE_KINDS.length);
export type LostMinioRulesJson = z.infer<typeof lostMinioRulesSchema>;

export const targetListSchema = z.object({
  targets: z.array(targetSchema.extend({ buckets: strings.describe('The buckets that are replicated to it.') })),
  lost: lostNames,
});

export const webhookSchema = z.object({
  name: string.describe('For a broker, NAME:kafka, NAME:amqp or NAME:nats.'),
  arn: string.describe('The destination to name in notification rules.'),
  endpoint: string,
  hasAuthToken: z.boolean(),
  hasCa: z.boolean(),
  source: z.enum(['api', 'settings']),
});
export type WebhookJson = InferJson<typeof webhookSchema>;

export const webhookListSchema = z.object({
  webhooks: z.array(
    webhookSchema.extend({
      buckets: strings.describe('The buckets whose rules name it.'),
      lastError: string.optional().describe("Why this node's latest delivery failed, if that was within two minutes."),
    }),
  ),
  lost: lostNames,
});

export const webhookTestSchema = z.object({
  status: int.nullable().describe("The HTTP status of the receiver's response. Null for a broker."),
});

const replicationDifferenceSchema = z.object({
  key: string,
  kind: z.enum([
    'missing',
    'outdated',
    'corrupt',
    'unlisted',
    'not-replicable',
    'not-deleted',
    'foreign',
    'damaged',
    'unreadable',
  ]),
});
export type ReplicationDifferenceJson = InferJson<typeof replicationDifferenceSchema>;

/** The report in a destination bucket about the objects that a restore would miss. */
export const gapReportSchema = z.object({ count: int.min(0), named: z.array(replicationDifferenceSchema).max(2_000) });

export const replicationPageSchema = z.object({
  objects: int.describe('The number of source objects that this page compared.'),
  differences: z.array(replicationDifferenceSchema),
  isHeld: z.boolean().describe('Whether replication is held, so that no change reaches the copy.'),
  cursor: nextCursor,
});
export type ReplicationPageJson = InferJson<typeof replicationPageSchema>;

export const restorePageSchema = z.object({
  missing: z.array(z.object({ key: string, size: int })).describe('The copies whose keys the bucket lacks.'),
  kept: int.describe('The number of copies whose keys have an object or a delete marker in the bucket.'),
  reports: z
    .array(z.object({ key: string, gaps: z.array(replicationDifferenceSchema), unnamed: int }))
    .optional()
    .describe('The reports in this page that show the copy to be incomplete, with the objects that they name.'),
  isUnverified: z
    .boolean()
    .optional()
    .describe('The target can hide keys, and the copy was never verified or has objects from another writer.'),
  cursor: nextCursor,
});
export type RestorePageJson = InferJson<typeof restorePageSchema>;

export const restoreStepSchema = z.object({
  outcome: z.enum(['restored', 'kept', 'partial']).describe('Repeat the request while it is "partial".'),
  bytes: int.describe('The bytes that this request copied.'),
});
export type RestoreStepJson = InferJson<typeof restoreStepSchema>;

/** @see docs/reference/rewind.md */
export const REWIND_OUTCOMES = [
  'restored',
  'deleted',
  'unchanged',
  'newer',
  'conflict',
  'missing',
  'denied',
  'failed',
] as const;
export type RewindOutcome = (typeof REWIND_OUTCOMES)[number];

export const rewindStartSchema = z.object({
  id: string.describe('Pass it with every page, also after an interruption.'),
  started: timestamp.describe('Rewinding to this time undoes the rewind.'),
});
export type RewindStartJson = InferJson<typeof rewindStartSchema>;

export const rewindPageSchema = z.object({
  keys: z.array(
    z.object({
      key: string,
      outcome: z.enum(REWIND_OUTCOMES),
      versionId: string.nullable().describe('The newest surviving version that is not newer than the time.'),
      error: z.object({ code: string, detail: string }).optional(),
    }),
  ),
  unchanged: int.describe('The number of keys that already have the earlier state. They are not listed.'),
  cursor: nextCursor,
});
export type RewindPageJson = InferJson<typeof rewindPageSchema>;

export const CONFIG_FORMAT = { format: 'dht-config', version: 1 } as const;

/** More than the keyring's record can hold. */
const MAX_MASTER_KEYS = 2_000;

export const configFileSchema = z.object({
  format: z.literal(CONFIG_FORMAT.format),
  version: z.literal(CONFIG_FORMAT.version),
  exported: timestamp,
  keyring: z
    .object({
      key: string,
      secondKey: string.exactOptional(),
      masterKeyId: string.exactOptional(),
      previous: z
        .array(z.object({ id: string, key: string }))
        .max(MAX_MASTER_KEYS)
        .exactOptional(),
    })
    .describe('The master key, wrapped with each cluster secret, and its predecessors.'),
  payload: string.describe('The configuration, encrypted and authenticated with the master key.'),
});
export type ConfigFileJson = InferJson<typeof configFileSchema>;

export const configImportSchema = z.object({
  entries: z.array(
    z.object({
      kind: string.describe('What the entry is, such as user, access-key, policy, webhook or bucket.'),
      name: string,
      outcome: z.enum(['created', 'unchanged', 'revoked', 'conflict']),
      detail: string.nullable(),
    }),
  ),
  total: int.describe('The number of entries in the file.'),
  offset: int.nullable().describe('The offset of the next page, or null on the last page.'),
});
export type ConfigImportJson = InferJson<typeof configImportSchema>;

export const DECLARATION_STATES = ['off', 'pending', 'applied', 'conflict', 'invalid', 'older', 'diverged'] as const;

const declarationEntrySchema = z.object({
  kind: z.enum(['policy', 'group', 'user', 'access-key', 'bucket']),
  name: string,
  action: z.enum(['create', 'update', 'delete', 'conflict']),
  detail: string.nullable().describe('The changed fields, or the reason for the conflict.'),
});
export type DeclarationEntryJson = InferJson<typeof declarationEntrySchema>;

export const declarationStatusSchema = z.object({
  cluster: z
    .object({
      revision: int.describe('The highest revision that any node has accepted.'),
      applied: timestamp.nullable().describe('Null while the revision is being applied.'),
      conflictCount: int,
      conflicts: z.array(declarationEntrySchema.omit({ action: true })).describe('The first 50 conflicts.'),
    })
    .nullable(),
  node: z
    .object({ state: z.enum(DECLARATION_STATES), revision: int.nullable(), detail: string.nullable() })
    .describe('The file of the node that responded.'),
});
export type DeclarationStatusJson = InferJson<typeof declarationStatusSchema>;

export const declarationPlanSchema = z.object({
  revision: int,
  clusterRevision: int.nullable(),
  order: z
    .enum(['newer', 'current', 'older', 'diverged'])
    .describe('Only a newer file is applied. A diverged one has the revision of the cluster, but other content.'),
  entries: z.array(declarationEntrySchema).describe('What the file would change as a newer revision.'),
});
export type DeclarationPlanJson = InferJson<typeof declarationPlanSchema>;

export const iamImportSchema = z.object({
  entries: z.array(
    z.object({
      kind: z.enum(['policy', 'group', 'user', 'service-account', 'mapping', 'file']),
      name: string,
      outcome: z.enum(['created', 'unchanged', 'conflict', 'skipped']),
      /** What was not carried over. Empty if the entry was imported completely. */
      problems: strings,
      /** What an imported user or service account could do in MinIO, but cannot in dht. */
      losses: strings,
      /** Whether one of the problems may give a caller more access than in MinIO. */
      hasGain: z.boolean().optional(),
    }),
  ),
  total: int,
  /** The offset of the next page, or null on the last page. */
  offset: int.nullable(),
});
export type IamImportJson = InferJson<typeof iamImportSchema>;

const usageSchema = z.object({
  bytes: int.describe('Includes noncurrent versions and the parts of open multipart uploads.'),
  objects: int.describe('Includes noncurrent versions.'),
  counted: timestamp.describe('When the usage was measured.'),
});
export type UsageJson = InferJson<typeof usageSchema>;

export const currentUsageSchema = z.object({
  used: usageSchema.nullable().describe('Null until the first count, or if the caller may not list the whole bucket.'),
  isCounting: boolean.describe('Whether a newer count is queued or running.'),
});

const bucketFeature = z.enum(['public', 'locked', 'versioned', 'encrypted', 'replicated']);
export type BucketFeature = InferJson<typeof bucketFeature>;

export const bucketSummarySchema = z.object({
  name: string,
  created: timestamp,
  owner: string.nullable().describe('The canonical ID of the owner. Null unless the caller has the admin role.'),
  may: s3Actions,
  folders: strings.describe('Prefixes that the caller may list. "" is the whole bucket.'),
  used: usageSchema
    .nullable()
    .describe('Null until the first count, or if the caller may neither list the whole bucket nor read its quota.'),
  features: z.array(bucketFeature).optional().describe('Omits those whose setting the caller may not read.'),
  isLost: boolean.optional().describe("The bucket's record is lost, so only its name is known."),
});
export type BucketSummaryJson = InferJson<typeof bucketSummarySchema>;

export const bucketListSchema = z.object({ buckets: z.array(bucketSummarySchema) });
export type BucketListJson = InferJson<typeof bucketListSchema>;

export const permissionsSchema = z.object({ may: s3Actions });

export const hostListSchema = z
  .array(z.string().regex(/^(?:[\w.-]{1,253}|\[[\da-f:]{2,39}\])(?::[1-9]\d{0,4})?$/, 'Expected HOST or HOST:PORT'))
  .max(20);

export const sandboxSchema = z.object({
  exemptHosts: strings.describe('Each HOST[:PORT] under which public and presigned objects have no sandbox.'),
});

export const quotaSchema = z.object({
  bytes: int.nullable().describe('Null if unlimited.'),
  objects: int.nullable().describe('Null if unlimited. Includes noncurrent versions.'),
  used: usageSchema.nullable().describe('Null until the first count.'),
});
export type QuotaJson = InferJson<typeof quotaSchema>;

export const listPageSchema = z.object({
  objects: z.array(z.object({ name: string, size: int, etag: string, version: string, modified: timestamp })),
  commonPrefixes: strings,
  cursor: string.optional().describe('Present if there are more results.'),
});
export type ListPageJson = InferJson<typeof listPageSchema>;

export const receiptSchema = z.object({
  name: string,
  key: int.describe('Position on the ring.'),
  size: int,
  sha256: string,
  etag: string.describe('Quoted. The same as in the S3 API.'),
  version: string.describe('The x-dht-version token, which is unique to this write.'),
  owner: string,
  replicas: z.array(z.object({ node: string, durable: boolean })),
  replicationFactor: int,
  durableCopies: int,
});

export const sessionSchema = z.object({
  isOpen: boolean.describe('Whether authentication is disabled.'),
  mayRun: boolean.describe('Whether the caller may add and remove nodes.'),
  providers: z.array(z.object({ name: string, label: string })).describe('For single sign-on.'),
  user: userSchema
    .pick({ name: true, roles: true, mayCreateBuckets: true })
    .extend({
      isTemporary: boolean.describe('True with single sign-on, which cannot make administrative changes.'),
      accessKey: string.nullable().describe('The key that opened the session. Null with single sign-on.'),
      mayManageOwnKeys: boolean,
      id: string.optional().describe('The canonical ID. Only with single sign-on.'),
    })
    .nullable(),
});
export type SessionJson = InferJson<typeof sessionSchema>;

export const signInLinkSchema = z.object({ path: string.describe('Relative to the console URL.') });
export type SignInLinkJson = InferJson<typeof signInLinkSchema>;

const address = z.object({ host: string, port: int, key: int });
const liveness = z.enum(['alive', 'restarting', 'suspect', 'down', 'unknown']);

const scrubSeconds = int.nullable().describe('Projected duration of a full scrub pass. Null if not measured yet.');

export const nodeSchema = address.extend({
  httpPort: int.nullable(),
  adminPort: int.nullable(),
  M: int,
  N: int,
  nodeId: string,
  /** Supported peer protocol versions. */
  protocolMin: int,
  protocolMax: int,
  clusterId: string.nullable(),
  /** The node's boot count. */
  incarnation: int,
  /** `starting`: the node has no cluster, or peers have not yet confirmed that a restart lost no writes (R16). */
  state: z.enum(['starting', 'joining', 'serving', 'leaving', 'left', 'damaged', 'stopped']),
  /** Human-readable reason for the state. */
  stateDetail: string,
  epoch: int,
  /** The node itself if it has no cluster or is the only member. */
  successor: address,
  predecessor: address,
  successors: z.array(address),
  replicationFactor: int,
  storage: z.object({
    totalBytes: int,
    /** Space available to this process, excluding `ballastBytes`. */
    freeBytes: int,
    /** Uploads are rejected below this many free bytes. */
    reserveBytes: int.optional(),
    /** 0 if unlimited or unknown. */
    totalInodes: int,
    freeInodes: int,
    /** Space reserved so that deletes can be logged on a full volume. */
    ballastBytes: int,
    /** Memory used by the index cache, and its limit. */
    indexBytes: int,
    indexBytesMax: int,
    level: z.enum(SPACE_LEVELS),
    isReadOnly: boolean,
    /** A recent fsync took more than a second, so reads prefer other replicas. */
    isSlow: boolean,
    /**
     * `progress` is the completed fraction of the current pass. `corrupt` counts the corrupt objects found, and
     * `unhealed` those that are not repaired yet.
     */
    scrub: z.object({
      progress: number,
      lastPassAtMs: number.nullable(),
      corrupt: int,
      unhealed: int,
      projectedSeconds: scrubSeconds,
    }),
    /** `ok`, or a description of the problem and its remedy. */
    detail: string,
  }),
  /** `plaintext` if started with --insecure-transport. */
  transport: z.enum(['tls-psk', 'plaintext']),
  /** Progress of a leave or catch-up. Null if neither is running. */
  progress: z.object({ keysLeft: int, bytesLeft: int }).nullable(),
  /** Human-readable summary of the size of the storage log. */
  log: string,
  files: strings.optional(),
  backUpFiles: strings.optional(),
  cursor: string.nullable().optional(),
});
export type NodeJson = InferJson<typeof nodeSchema>;

export const HEALTH_STATUSES = ['healthy', 'degraded', 'unavailable'] as const;

/** Described in docs/operations/health.md. */
export const HEALTH_CAUSE_CODES = [
  'not-joined',
  'maintenance',
  'disk-stalled',
  'no-quorum',
  'too-few-shards',
  'too-few-copies',
  'writes-rejected',
  'split-brain',
  'data-lost',
  'objects-damaged',
  'node-down',
  'no-voter-quorum',
  'node-not-reporting',
  'partial-partition',
  'keyring-unreadable',
  'node-full',
  'index-damaged',
  'corrupt-replicas',
  'shards-missing',
  'rebalance-stuck',
  'catching-up',
  'shards-unverified',
  'too-few-replicas',
  'host-tolerance-reduced',
  'dependency-unavailable',
] as const;

const healthCauseSchema = z.object({
  code: z.enum(HEALTH_CAUSE_CODES),
  dependency: z.enum(DEPENDENCIES).optional().describe('Present if the code is "dependency-unavailable".'),
  health: z.enum(['degraded', 'unavailable']),
  nodes: strings.describe('The names of the affected members.'),
  summary: string,
  nextStep: string,
});

const memberStorageSchema = z.object({
  totalBytes: int.describe('Size of the data volume.'),
  freeBytes: int,
  storedBytes: int.describe('Total size of the object replicas and shards on the member.'),
  level: z.enum(SPACE_LEVELS),
  isIndexFull: boolean.describe('Always false.'),
});

const memberDriveSchema = z.object({
  host: string.describe('The host name that the member advertises.'),
  path: string.describe('The drive or data directory that the operator gave, as an absolute path.'),
  totalBytes: int.describe('Size of its file system.'),
});

const usableCapacity = z
  .object({ totalBytes: int, freeBytes: int, limitedBy: string.describe('The node that fills first.') })
  .nullable()
  .describe('Bytes of objects, counted once, that fit until the first node is full. Null if unknown.');

const spareSchema = z.object({
  losses: int.describe('How many more can be lost without losing data. Beyond `outages`, this needs "dht recover".'),
  outages: int.describe('How many more can be down without failing reads.'),
});

export const toleranceSchema = z.object({
  isAvailable: boolean.describe('Whether every object is known to be readable, apart from the lost items.'),
  drives: spareSchema.describe('A node is one drive.'),
  hosts: spareSchema.describe('A node without a machine label is a host of its own.'),
  zones: spareSchema,
  canStopHost: boolean.describe("Whether reads and writes continue if the responding node's host stops."),
});
export type ToleranceJson = InferJson<typeof toleranceSchema>;

const codingSchema = z.object({
  code: string.describe('The code for new objects, such as "4+2". "none" from a conversion to copies until its sweep.'),
  dataShards: int,
  parityShards: int,
  toleratedLosses: int.describe('Further nodes that can be lost without losing data. A lower bound.'),
  toleratedOutages: int.describe('Further nodes that can be down without failing requests. A lower bound.'),
  degradedObjects: int.describe('The same as `repair.underReplicatedObjects`.'),
  rebuild: z
    .object({ shardsLeft: int, bytesLeft: int, estimatedSeconds: number.nullable() })
    .describe('The shards that running nodes have yet to rebuild, and their stored size. Estimates.'),
  recoding: z
    .object({ objectsLeft: int, bytesLeft: int, progress: number.describe('The fraction of bytes that are done.') })
    .describe('The versions and parts that are stored with another code, and their logical size. Estimates.'),
  unsweptBytes: int.describe('Stored bytes of the shards that no record references, until the sweeper deletes them.'),
});
export type CodingJson = InferJson<typeof codingSchema>;

/** Described in docs/reference/cli.md. */
export const DRIVE_STATES = [
  'ok',
  'slow',
  'nearly-full',
  'full',
  'corrupt',
  'rebuilding',
  'catching-up',
  'leaving',
  'starting',
  'unresponsive',
  'down',
  'offline',
] as const;

const driveSchema = z.object({
  name: string.describe('HOST:/path, or the member name if the path is unknown or several members share it.'),
  path: string.nullable().describe('Null if the cluster has not recorded it.'),
  member: string.nullable().describe('The name in `members`. Null if the drive has yet to join, or has been removed.'),
  state: z.enum(DRIVE_STATES),
  isOnline: boolean.describe('Whether the drive serves requests.'),
  reason: string.nullable().describe("Why the drive is not online, such as its supervisor's finding."),
  totalBytes: int.nullable().describe('The recorded size if the drive does not report. Null if unknown.'),
  usedBytes: int.nullable().describe('Of the file system. Null if the drive does not report.'),
  rebuild: z
    .object({ progress: number.describe('From 0 to 1.'), bytesLeft: int, estimatedSeconds: number.nullable() })
    .nullable()
    .describe('Null unless the drive is receiving token ranges. Estimates.'),
  scrubSeconds,
  inventoryProgress: number.optional().describe('From 0 to 1, while the drive checks for missing files after a start.'),
});
export type DriveJson = InferJson<typeof driveSchema>;

const hostSchema = z.object({
  name: string,
  zone: string,
  isOnline: boolean.describe('Whether any of its nodes responds.'),
  drives: z.array(driveSchema).describe('Sorted by path. A member and its replacement are one drive.'),
});
export type HostJson = InferJson<typeof hostSchema>;

export const driveServiceSchema = z.object({
  drive: string.describe('HOST:/path'),
  member: string.nullable().describe('Null if the drive has never had a node.'),
  state: z.enum(SERVICE_STATES).describe('No process uses an "offline" drive. A "stopped" one is being restarted.'),
  exposure: string.exactOptional().describe('What an offline drive yields if it is discarded.'),
});
export type DriveServiceJson = InferJson<typeof driveServiceSchema>;

const secretStateSchema = z
  .enum(['absent', 'encrypted', 'protectable', 'plaintext', 'unknown'])
  .describe('A "protectable" copy is in plaintext, but the member has the settings to encrypt or delete it.');
export type SecretState = z.infer<typeof secretStateSchema>;

export const clusterSecretSchema = z.object({
  members: z.array(z.object({ name: string, state: secretStateSchema })),
  warnings: z.array(string),
});
export type ClusterSecretJson = InferJson<typeof clusterSecretSchema>;

export const ringSchema = z.object({
  clusterId: string.nullable(),
  epoch: int,
  phase: z.enum(['stable', 'moving', 'none']),
  M: int,
  replicas: int,
  replicationFactor: int,
  members: z.array(
    z.object({
      nodeId: string,
      name: string,
      advertise: string,
      key: int,
      tokens: z.array(int),
      zone: string,
      machine: string,
      weight: number,
      state: z.enum(['joining', 'member', 'leaving', 'lost']),
      liveness,
      /** 0 unless the member is down. */
      downForMs: number,
      /** For a down member, describes its downtime and whether it will be removed automatically. */
      trouble: string.nullable(),
      disk: z.enum(['ok', 'nearly full', 'slow', 'unknown']).describe('"unknown" if the member did not report.'),
      drive: memberDriveSchema.nullable().describe('Also known while it is down. Null until it has reported once.'),
      storage: memberStorageSchema.nullable().describe('Null if the member did not report.'),
      isComplete: boolean.describe('Whether the member is known to have all its replicas and shards.'),
      isVoter: boolean,
      /** Fraction of the ring (0 to 1) for which the member is the primary. `heldShare` counts all its replicas. */
      ownedShare: number,
      heldShare: number,
    }),
  ),
  hosts: z.array(hostSchema).describe('The drives, grouped by host and sorted by name.'),
  voters: strings,
  isSettled: boolean.describe('False while a rebalance or a change of voters is running or due.'),
  isWeightedBySize: boolean.describe('Whether a joining drive is weighted by its size.'),
  s3Profile: z
    .enum(S3_PROFILES)
    .nullable()
    .describe('Null if none is selected, so each node follows its start command.'),
  usableCapacity,
  reclaimableBytes: int
    .optional()
    .describe('The most that compaction could free on the drives that replied. Only GetCluster returns it.'),
  backup: backupStatusSchema.optional().describe('Only GetCluster returns it.'),
  tolerance: toleranceSchema.describe('What the worst token range can spare. A lower bound.'),
  coding: codingSchema.optional().describe('Absent unless the cluster uses erasure coding.'),
  ranges: z.object({ total: int, healthy: int, degraded: int, unavailable: int }).describe('Token ranges by health.'),
  moves: z.object({ ranges: int, keysLeft: int, bytesLeft: int, estimatedSeconds: number.nullable() }),
  repair: z.object({
    underReplicatedObjects: int.describe('Versions and parts in the whole cluster that lack a replica or a shard.'),
    /** Missed writes queued for hinted handoff. */
    hintsQueued: int,
    /** Unix time of the oldest hint, or the current time if there is none. */
    oldestHintMs: number,
    /** Object records and bodies waiting to be replicated to this node. */
    keysPending: int,
    /** Peers with which this node must still run anti-entropy after an outage. */
    comparisonsLeft: int,
    /** Null if no repair is pending. */
    oldestUnrepairedSeconds: number.nullable(),
    /** Current rate limit for background transfers. Lowered while client latency is elevated. */
    bytesPerSecond: number,
    summary: string,
  }),
  health: z.enum(HEALTH_STATUSES).describe('The cluster-wide verdict.'),
  causes: z.array(healthCauseSchema).describe('Why the cluster is not healthy, most severe first.'),
  isSafe: boolean.describe('Whether `health` is "healthy", or is degraded only by dependencies.'),
  /** The verdict and its first cause, as one line of text. */
  safety: string,
  lostItems: int.describe('Items without an intact copy. A lower bound if a member knows of more than 48.'),
  /** Whether this node can be removed permanently now. `removal` explains why. */
  isRemovable: boolean,
  removal: string,
  /** Operator-initiated recoveries, oldest first. */
  recoveries: z.array(
    z.object({ epoch: int, fromEpoch: int, atMs: number, by: string, lost: strings, lostShare: number.optional() }),
  ),
  offsiteCopies: z
    .array(
      z.object({
        bucket: string.nullable().describe('Null if the caller may not see bucket names.'),
        verifiedAt: string.nullable().describe('When the last scheduled verification finished. Null before the first.'),
        objects: int.describe('The number of objects that it compared.'),
        pending: int.describe('Recent changes that had not reached the copy yet.'),
        gaps: int.describe('Objects that a restore would miss or get outdated.'),
        examples: z.array(replicationDifferenceSchema).describe('Some of the gaps, if the caller is an administrator.'),
      }),
    )
    .optional()
    .describe('Up to 100 replicated buckets, those with gaps first. Only GetCluster returns it.'),
  minioDrives: z
    .object({
      id: string.describe('Identifies the conversion.'),
      clusterId: string.nullable().describe('The cluster that they were converted into.'),
      directories: strings,
    })
    .optional()
    .describe("The responding host's drives, if they were converted from MinIO. Only GetCluster returns it."),
  minioFiles: z
    .object({
      bytes: int,
      command: string.optional().describe('The command that deletes them, unless it has kept them all.'),
      isDeletionIncomplete: z
        .boolean()
        .optional()
        .describe('Whether a deletion is running, was interrupted or has failed.'),
    })
    .optional()
    .describe("What MinIO's files still take on the responding host after a conversion. Only GetCluster returns it."),
  warnings: strings,
});
export type RingJson = InferJson<typeof ringSchema>;

export const healthSchema = z.object({ status: z.enum(['ok', 'unavailable']), reason: string });

export const eventSchema = z.object({
  id: string,
  at: timestamp,
  kind: z.enum(RING_EVENT_KINDS),
  member: string.nullable(),
  epoch: int,
  count: int.nullable().describe('The number of token ranges in a "moved" event, or of objects in a "repaired" event.'),
  message: string,
});

export const capacitySchema = z.object({
  history: z.array(z.object({ atMs: number, bodyBytes: int })),
  firstFull: z
    .object({ name: string, seconds: number, measuredSeconds: number })
    .nullable()
    .describe('The member that is projected to run out of space first.'),
  members: z.array(
    z.object({
      name: string,
      capacity: z
        .object({
          totalBytes: number,
          freeBytes: number,
          reserveBytes: number.optional(),
          bodyBytes: number,
          rangesLeft: number,
          bytesLeft: number,
          copyBytesPerSecond: number,
        })
        .nullable(),
    }),
  ),
});

export const explanationSchema = z.object({
  name: string,
  /** SHA-256 of the object key, in hex. */
  hash: string,
  key: int,
  range: z.object({ from: int, to: int }).describe('The token range that contains the key.'),
  epoch: int,
  owner: string.nullable(),
  preferenceList: z.array(
    z.object({
      node: string,
      nodeId: string,
      reason: string,
      liveness,
      /** The object version that the replica has on disk. Null if the replica did not reply. */
      holds: z
        .object({
          version: string.nullable(),
          kind: z.enum(['object', 'tombstone', 'none']),
          size: int,
          sha256: string.nullable().describe('Of the bytes on its disk: the whole body, or one shard.'),
          durable: boolean,
          shard: z
            .object({ index: int.nullable(), dataShards: int, size: int })
            .optional()
            .describe('Present if the body is erasure-coded. The index is null if the shard is missing or unreadable.'),
        })
        .nullable(),
    }),
  ),
  /** The node that becomes the owner if the current owner fails. */
  nextOwner: string.nullable(),
  repairsPending: int,
});
export type ExplanationJson = InferJson<typeof explanationSchema>;

/** Most severe first. */
export const FSCK_STATUSES = ['damaged', 'unavailable', 'unverifiable', 'under-replicated'] as const;

const fsckFindingSchema = z.object({
  bucket: string.nullable().describe('Null for a /v1 name that does not start with a valid bucket name.'),
  key: string,
  versionId: string.nullable().describe("Null if the key's versions cannot be read."),
  status: z.enum(FSCK_STATUSES),
  cause: string.describe('A stable identifier, such as "part-missing".'),
  detail: string,
});
export type FsckFindingJson = InferJson<typeof fsckFindingSchema>;

const unusedSpaceSchema = z.object({
  unreferencedBytes: int.describe('Data that no record on its node references, including writes in flight.'),
  setAsideBytes: int.describe('Damaged files that are kept until an operator deletes them.'),
  missingNodes: strings.describe('The members that did not reply, which the totals omit.'),
});
export type UnusedSpaceJson = InferJson<typeof unusedSpaceSchema>;

export const fsckPageSchema = z.object({
  versions: int.describe('Versions, including delete markers, whose check ended in this page.'),
  bytes: int.describe('Object bytes that this page covers, not counting replicas.'),
  findings: z.array(fsckFindingSchema),
  skippedRanges: z
    .array(z.object({ from: int, to: int, share: number, unreachable: strings }))
    .optional()
    .describe('The token ranges (from, to] without a quorum, whose keys this page omits.'),
  losses: z
    .array(z.object({ atMs: number, share: number }))
    .optional()
    .describe('On the first page: the recoveries that lost every replica of a share of the key space.'),
  space: unusedSpaceSchema.optional().describe('On the last page of a check of all objects: totals of all members.'),
  lastKey: string.nullable().describe('The full name at which the page ends, or null for the last page.'),
  cursor: nextCursor,
});
export type FsckPageJson = InferJson<typeof fsckPageSchema>;

/** The number of damaged versions that the stored results name. */
export const MAX_LISTED_DAMAGE = 50;

const count = int.min(0);
const fsckScope = {
  prefix: string.max(MAX_OBJECT_NAME_BYTES).describe('BUCKET/, BUCKET/PREFIX, or "" for all objects.'),
  isDeep: boolean,
};
const fsckTotals = {
  versions: count,
  bytes: count,
  damaged: count,
  unavailable: count,
  unverifiable: count,
  underReplicated: count,
};
const damagedVersion = {
  name: string.max(MAX_OBJECT_NAME_BYTES).describe('BUCKET/KEY'),
  versionId: string.max(64).nullable(),
  cause: string.max(64),
};

export const fsckReportSchema = z
  .object({
    ...fsckScope,
    ...fsckTotals,
    durationMs: count,
    inconclusive: count.describe('Versions that were unavailable, or unverifiable for a cause other than "sse-c".'),
    findings: z.array(z.object(damagedVersion)).max(MAX_LISTED_DAMAGE).describe('The first damaged versions.'),
  })
  .refine(({ findings, damaged }) => findings.length <= damaged, 'More findings than damaged versions')
  .refine(
    ({ findings, prefix }) => findings.every(({ name }) => name.startsWith(prefix)),
    'Finding outside the prefix',
  );
export type FsckReportJson = InferJson<typeof fsckReportSchema>;

const fsckRunSchema = z.object({ ...fsckScope, ...fsckTotals, finishedAt: timestamp });
export type FsckRunJson = InferJson<typeof fsckRunSchema>;

const knownDamageSchema = z.object({
  ...damagedVersion,
  isDeep: boolean.describe('Whether only a deep run can clear it.'),
  foundAt: timestamp,
});
export type KnownDamageJson = InferJson<typeof knownDamageSchema>;

/** Also the stored format. */
export const fsckResultsSchema = z.object({
  lastRun: fsckRunSchema.nullable(),
  lastFullRun: fsckRunSchema.nullable().describe('The last run that covered all objects.'),
  damaged: count.describe('Damaged versions that no later run has cleared. An estimate if overflow is set.'),
  listed: z.array(knownDamageSchema),
  overflow: z
    .object({ ...fsckScope, foundAt: timestamp, damaged: count })
    .nullable()
    .describe('Set if not all damage is listed: the scope of the run that can clear it.'),
});
export type FsckResultsJson = InferJson<typeof fsckResultsSchema>;

/** The results without the names of buckets and objects. */
export const fsckSummarySchema = z.object({
  damaged: fsckResultsSchema.shape.damaged,
  lastRun: fsckRunSchema.omit({ prefix: true, bytes: true }).extend({ isFull: boolean }).nullable(),
  lastFullRunAt: timestamp.nullable(),
});
export type FsckSummaryJson = InferJson<typeof fsckSummarySchema>;

const lostItemSchema = z.object({
  kind: z
    .enum(['object', 'upload', 'events', 'system'])
    .describe('A version, a multipart upload that no known version uses, undelivered events, or a system record.'),
  bucket: string.nullable().describe('Null for a system record, and for a /v1 name without a bucket.'),
  key: string,
  versionId: string.nullable().describe('Null if it is unknown.'),
  uploadId: string.nullable(),
  partNumber: int.nullable(),
  lost: z.enum(['data', 'metadata']),
  since: timestamp.describe('When a running node first found the loss.'),
});
export type LostItemJson = InferJson<typeof lostItemSchema>;

export const lostItemPageSchema = z.object({
  items: z.array(lostItemSchema),
  missingNodes: strings.describe('The members that did not report.'),
  cursor: nextCursor,
});

export const adoptionSchema = z.object({
  name: string,
  versionId: string,
  restoredBytes: int.describe('The size of the object, or of its lost parts.'),
  isDryRun: boolean,
});
export type AdoptionJson = InferJson<typeof adoptionSchema>;

export const discardSchema = z.object({
  name: string,
  versionId: string.nullable().describe('Null if it is unknown.'),
  discarded: z
    .enum(['version', 'duplicate', 'events', 'upload', 'alias'])
    .describe(
      "The version, only a lost internal duplicate of an intact version, the key's undelivered events, its unused " +
        'uploads, or the index entries of its imported version IDs, which are rebuilt.',
    ),
  current: z
    .object({ kind: z.enum(['unchanged', 'absent', 'delete-marker', 'older-version']), versionId: string.nullable() })
    .describe('What a read without a version ID finds afterward.'),
  isLockUnknown: boolean.describe(
    'The bucket has Object Lock, and any lock of the version was lost with its metadata.',
  ),
  isDryRun: boolean,
});
export type DiscardJson = InferJson<typeof discardSchema>;

export const recordDiscardSchema = z.object({
  record: string,
  action: z.enum(['restored', 'replaced', 'deleted']),
  effect: string.describe('What follows from it, as text.'),
  isDryRun: boolean,
});
export type RecordDiscardJson = InferJson<typeof recordDiscardSchema>;

const requestStatsSchema = z.object({
  requests: count,
  clientErrors: count.describe('Responses with a 4xx status.'),
  serverErrors: count.describe('Responses with a 5xx status.'),
  p50Seconds: number.nullable().describe('Estimated from a histogram. Null if there was no request.'),
  p99Seconds: number.nullable(),
});
export type RequestStatsJson = InferJson<typeof requestStatsSchema>;

const requestSeriesSchema = z.object({ total: requestStatsSchema, intervals: z.array(requestStatsSchema) });
const lagSchema = z.object({
  pendingKeys: count.describe('Keys with changes that have not reached the replication target.'),
  lagSeconds: number.describe('The age of the oldest such change.'),
});
export type LagJson = InferJson<typeof lagSchema>;

const missingNodes = strings.describe('The members that did not reply. Their figures are not included.');

export const activitySchema = z.object({
  startMs: int.describe('When the first interval began, in Unix milliseconds.'),
  endMs: number.describe('The current time, which lies within the last interval.'),
  intervalMs: int,
  all: requestSeriesSchema,
  operations: z.array(requestSeriesSchema.extend({ name: string })).describe('Busiest first.'),
  replication: lagSchema,
  missingNodes,
});
export type ActivityJson = InferJson<typeof activitySchema>;

export const replicationLagSchema = z.object({
  buckets: z.array(lagSchema.extend({ name: string, target: string })).describe('Highest lag first.'),
  missingNodes,
});
export type ReplicationLagJson = InferJson<typeof replicationLagSchema>;

export const webhookLagSchema = z.object({
  webhooks: z
    .array(lagSchema.extend({ name: string, pendingKeys: count.describe('Keys with undelivered events.') }))
    .describe('Only those with undelivered events.'),
  missingNodes,
});
export type WebhookLagJson = InferJson<typeof webhookLagSchema>;

export const previewSchema = z.object({
  /** The node to add or remove. */
  name: string,
  refusal: string.nullable().describe('Why the change would be rejected.'),
  command: string.nullable().describe('The command that performs the change, if the cluster cannot do so itself.'),
  isElsewhere: boolean.optional().describe('Whether the new node runs on another machine.'),
  ranges: int.describe('Number of token ranges that would move.'),
  /** Estimated total bytes to transfer. */
  bytes: number,
  receivers: z.array(z.object({ name: string, ranges: int, bytes: number })),
  seconds: number,
  /** Streaming rate used to estimate `seconds`. If `isPaceMeasured` is false, this is an assumed default. */
  bytesPerSecond: number,
  isPaceMeasured: boolean.describe('Whether bytesPerSecond was measured rather than assumed.'),
  /** Human-readable risks during and after the change. */
  risks: strings,
});
export type PreviewJson = InferJson<typeof previewSchema>;

const conversionSchema = z.object({
  code: string.describe('Such as "4+2", or "none" for full copies.'),
  overhead: number.describe('Stored bytes per byte of a large object.'),
  toleratedLosses: int.describe('Nodes that can be lost without losing data.'),
  toleratedOutages: int.describe('Nodes that can be down without failing requests.'),
  bytesToRewrite: int.describe('Size of the objects that must be recoded, counted once.'),
  nodes: z
    .array(z.object({ name: string, totalBytes: int, usedBytes: int, peakBytes: int, finalBytes: int }))
    .describe('The size of each volume, and its estimated use now, at the peak and after the conversion.'),
});
export type ConversionJson = InferJson<typeof conversionSchema>;

/** Apart from `outcome` and `epoch`, describes the cluster after the change, or as it is if the change is rejected. */
export const topologyChangeSchema = previewSchema.omit({ name: true, command: true, isElsewhere: true }).extend({
  outcome: z.enum(['applied', 'previewed', 'unchanged']),
  epoch: int,
  replicationFactor: int,
  members: z.array(z.object({ name: string, weight: number, heldShare: number })),
  usableCapacity,
  previousCapacity: usableCapacity.optional().describe('The usable capacity before the change.'),
  needsConfirmation: boolean.optional().describe('In a dry run, whether the change needs `acceptFewerReplicas`.'),
  conversion: conversionSchema.optional().describe('Present for a change of the code, if every member has reported.'),
});
export type TopologyChangeJson = InferJson<typeof topologyChangeSchema>;
