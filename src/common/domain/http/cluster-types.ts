/** Response bodies that describe the nodes, health and capacity of a cluster. See schema-parts.ts. */
import * as z from 'zod';
import { S3_PROFILES } from '../cluster/s3-profile.ts';
import { SPACE_LEVELS } from '../drives/space-level.ts';
import { DEPENDENCIES } from '../status/dependency.ts';
import { RING_EVENT_KINDS } from '../status/ring-events.ts';
import { backupStatusSchema } from './backup-types.ts';
import { hostSchema, scrubSeconds } from './drive-types.ts';
import { replicationDifferenceSchema } from './replication-types.ts';
import { boolean, int, number, string, strings, timestamp, type InferJson } from './schema-parts.ts';

const address = z.object({ host: string, port: int, key: int });
export const liveness = z.enum(['alive', 'restarting', 'suspect', 'down', 'unknown']);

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

/** Described in docs/operations/runbooks.md. */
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

export const usableCapacity = z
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
  s3Profile: z.enum(S3_PROFILES).nullable().describe('Null until an upgraded cluster has stored one.'),
  usableCapacity,
  reclaimableBytes: int
    .optional()
    .describe('The most that compaction could free on the drives that replied. Only GetCluster returns it.'),
  backup: backupStatusSchema.optional().describe('Only GetCluster returns it.'),
  tolerance: toleranceSchema.describe('What the worst token range can spare. A lower bound.'),
  coding: codingSchema.optional().describe('Absent unless the cluster uses erasure coding.'),
  ranges: z.object({ total: int, healthy: int, degraded: int, unavailable: int }).describe('Token ranges by health.'),
  moves: z.object({ ranges: int, keysLeft: int, bytesLeft: int, estimatedSeconds: number.nullable() }),
  rebalance: z
    .object({ progress: number.describe('From 0 to 1.'), bytesLeft: int })
    .optional()
    .describe('An estimate for the whole cluster, while members gain token ranges. `moves` covers only this node.'),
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
  pending: strings
    .optional()
    .describe('The nodes and drives that are starting, joining or stopping. They do not affect `health`.'),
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
        waiting: int.optional().describe('Objects that are due to expire, but have no confirmed copy.'),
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
  isGrowthMeasured: boolean
    .optional()
    .describe('False until some member has the hour of history that a forecast needs.'),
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
