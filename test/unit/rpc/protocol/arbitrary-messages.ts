/**
 * fast-check arbitraries for every peer message kind. The message kinds and field names are part of the wire format,
 * and the `*-messages.ts` files in src/rpc/protocol define them. The less obvious ones are:
 *
 * `who-are-you` (identity query), `caught` (catch-up complete), `position-check` (detects lost log writes), `receipts`
 * (confirms replication before cleanup), `erase` (tombstone purge), `missed` (hinted handoff) and `accusers`
 * (nodes that suspect a member).
 */
import { SERVICE_STATES } from '../../../../src/common/domain/drives/drive-control.ts';
import { fc } from '../../../support/property-testing.ts';
import { SPACE_LEVELS } from '../../../../src/common/domain/drives/space-level.ts';
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { BACKUP_STATES, RESTORE_POINTS } from '../../../../src/common/domain/cluster/backup.ts';
import { RESTORE_STAGES } from '../../../../src/common/domain/cluster/restore.ts';
import { ERRORS, type ErrorCode } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { BodyId, ClusterId, NodeId, OpId } from '../../../../src/common/domain/ids.ts';
import { MAX_EPOCH, MAX_OBJECT_BYTES } from '../../../../src/common/domain/limits.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import type { ObjectKey, Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { WEIGHT_POLICIES } from '../../../../src/common/domain/cluster/topology.ts';
import { S3_PROFILES } from '../../../../src/common/domain/cluster/s3-profile.ts';
import type { ObjectRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import type { Hello } from '../../../../src/rpc/protocol/hello.ts';
import type { PeerMessage, TransferredRecord } from '../../../../src/rpc/protocol/message.ts';

const hex = (bytes: number) =>
  fc.uint8Array({ minLength: bytes, maxLength: bytes }).map((b) => Buffer.from(b).toString('hex'));
const nodeId = hex(16).map((id) => id as NodeId);
const clusterId = hex(16).map((id) => id as ClusterId);
const bodyId = hex(16).map((id) => id as BodyId);
const sha256 = hex(32);
const digest = fc.oneof(
  sha256,
  sha256.map((value) => `blake3:${value}`),
);
const key = hex(20).map((k) => k as ObjectKey);
const epoch = fc.nat({ max: MAX_EPOCH });
const u64 = fc.maxSafeNat();
const count = fc.nat({ max: 2 ** 32 - 1 });
const u16 = fc.nat({ max: 65_535 });
const position = fc.nat({ max: 2 ** 48 - 1 }).map((p) => p as Position);
const name = fc.string({ unit: 'grapheme', minLength: 1, maxLength: 60 });
const text = fc.string({ unit: 'grapheme', maxLength: 40 });
const body = fc.uint8Array({ maxLength: 600 }).map((b) => Buffer.from(b));
const address = fc
  .tuple(fc.domain(), fc.integer({ min: 1, max: 65_535 }))
  .map(([host, port]) => `${host.slice(0, 200)}:${port}`);
const list = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 5 });

export const ballot: fc.Arbitrary<Ballot> = fc.record({ epoch, hlc: fc.maxSafeNat(), nodeId });
const node = fc.record({ nodeId, name: address, advertise: address });
const driveRecord = fc.record({
  nodeId,
  revision: u64,
  drive: fc.record({ host: address, path: text, totalBytes: u64, directoryCount: fc.integer({ min: 1, max: 64 }) }),
});
const weightRequest = fc.record({
  policy: fc.constantFrom(...WEIGHT_POLICIES),
  totalBytes: u64,
  directoryCount: fc.integer({ min: 1, max: 64 }),
});
const bootPosition = fc.record({ bootCount: u64, position: u64 });
const health = fc.record({
  localHealthScore: fc.nat({ max: 8 }),
  slowdown: fc.double({ min: 0, noNaN: true }),
  diskUsed: fc.double({ min: 0, max: 1, noNaN: true }),
  space: fc.constantFrom(...SPACE_LEVELS),
  isDiskSlow: fc.boolean(),
});
const bodyState = fc.record({
  byCode: list(fc.record({ dataShards: fc.integer({ min: 1, max: 8 }), count: u64, bytes: u64 })),
  pinnedBytes: u64,
  missingShards: u64,
  rebuildShare: fc.double({ min: 0, max: 1, noNaN: true }),
  rebuildSeconds: fc.option(u64),
  hasLostRepairs: fc.boolean(),
});
const baseReport = fc.record({
  nodeId,
  isServing: fc.boolean(),
  totalBytes: u64,
  freeBytes: u64,
  storedBytes: u64,
  space: fc.constantFrom(...SPACE_LEVELS),
  isIndexFull: fc.boolean(),
  corruptCount: count,
  overdueKeys: count,
  isCatchingUp: fc.boolean(),
  overdueHintTargets: list(nodeId),
  unreachable: list(nodeId),
  syncAgeMs: fc.option(u64),
  hintLossAgeMs: u64,
  rebalanceIdleMs: u64,
  fsck: fc.record({ damagedVersions: u64, finishedAtMs: u64 }),
  hasKeyringFailure: fc.boolean(),
  hasSplitBrain: fc.boolean(),
  settingWarnings: list(text),
  clockSkewMs: count,
  isClockAhead: fc.boolean(),
  lostCount: count,
  lostSample: list(count),
  stuckDeliveries: count,
  bodies: bodyState,
  fileSystemId: u64,
  gaps: list(fc.record({ first: position, last: position })),
});
const reportDetails = fc.record({
  ...{ objects: u64, degradedObjects: u64, overdueHints: u64, rebuildShare: fc.constant(0.25) },
  scrubSeconds: fc.option(u64),
  rebuild: fc.option(fc.record({ progress: fc.constant(0.5), bytesLeft: u64, estimatedSeconds: fc.option(u64) })),
  faults: list(
    fc.record({ path: fc.string(), member: address, reason: fc.string(), state: fc.constant('down' as const) }),
  ),
});
const report = fc
  .tuple(
    baseReport,
    fc.record(
      {
        details: reportDetails,
        awaitsBody: fc.constant(true as const),
        gapBitmap: fc.record({ epoch: u64, bits: list(fc.nat(255)) }),
      },
      { requiredKeys: [] },
    ),
    fc.oneof(
      fc.record({ reserveBytes: u64 }, { requiredKeys: [] }),
      fc.record({ reserveBytes: u64, isReserveExhausted: fc.constant(true as const) }),
      fc.record({ reserveBytes: u64, hasIndexGap: fc.constant(true as const) }),
      fc.record({
        reserveBytes: u64,
        inventory: fc.record({ progress: fc.constant(0.5), mayLackFiles: fc.boolean() }),
      }),
    ),
  )
  .map(([base, optional, reserve]) => ({ ...base, ...optional, ...(optional.details && reserve) }));
const gossip = list(
  fc.record({
    nodeId,
    name: address,
    advertise: address,
    incarnation: u64,
    state: fc.constantFrom(
      'alive' as const,
      'restarting' as const,
      'suspect' as const,
      'down' as const,
      'left' as const,
    ),
    accusers: list(nodeId),
    downForMs: u64,
  }),
);
const ops = list(
  fc.record({
    opId: hex(16).map((id) => id as OpId),
    version: ballot,
    kind: fc.constantFrom('created' as const, 'replaced' as const, 'deleted' as const),
  }),
);

const liveRecordFields = {
  kind: fc.constant('object' as const),
  version: ballot,
  historyWatermark: ballot,
  ops,
  body: fc.record({
    bodyId,
    size: fc.nat({ max: MAX_OBJECT_BYTES }),
    digest,
    where: fc.constantFrom('inline' as const, 'file' as const),
    chunkCrcs: list(count),
  }),
  contentType: text,
  meta: list(fc.tuple(text, text)),
  createdMs: u64,
};
export const record: fc.Arbitrary<ObjectRecord> = fc.oneof(
  fc.record({ kind: fc.constant('tombstone' as const), version: ballot, historyWatermark: ballot, ops }),
  fc.record(liveRecordFields),
  fc.record({ ...liveRecordFields, hasWork: fc.boolean(), isHidden: fc.boolean() }),
  fc.record({ ...liveRecordFields, hasWork: fc.boolean(), isHidden: fc.boolean(), value: text }),
);
const accepted = fc.record({ ballot, record });

const layout: fc.Arbitrary<Layout> = fc.uniqueArray(nodeId, { minLength: 1, maxLength: 4 }).chain((ids) => {
  const idSubset = fc.subarray(ids);
  return fc.record({
    clusterId,
    epoch,
    keyBits: fc.constant(48),
    replicas: u16,
    tokensPerNode: u16,
    candidatesPerToken: u16,
    members: fc.tuple(
      ...ids.map((id) =>
        fc.record({
          nodeId: fc.constant(id),
          name: address,
          advertise: address,
          tokens: fc.array(position, { minLength: 1, maxLength: 3 }),
          zone: text,
          machine: text,
          weight: fc.double({ min: 0.1, max: 10, noNaN: true }),
          state: fc.constantFrom('joining' as const, 'member' as const, 'leaving' as const, 'lost' as const),
        }),
      ),
    ),
    voters: idSubset,
    phase: fc.constantFrom('stable' as const, 'moving' as const),
    ranges: list(
      fc.record({
        end: position,
        old: idSubset,
        new: idSubset,
        replicaStartEpochs: idSubset.chain((subset) => fc.constant(new Map(subset.map((id, i) => [id, i])))),
      }),
    ),
    recoveries: list(fc.record({ epoch, fromEpoch: epoch, atMs: u64, by: address, lost: list(address) })),
  });
});

const records: fc.Arbitrary<PeerMessage> = fc
  .tuple(epoch, count, list(fc.tuple(key, name, ballot, record, body)))
  .map(([replyEpoch, coveredCount, items]) => {
    let bodyOffset = 0;
    const transferred = items.map(([itemKey, itemName, itemBallot, itemRecord, bytes]): TransferredRecord => {
      const item = {
        key: itemKey,
        name: itemName,
        ballot: itemBallot,
        record: itemRecord,
        bodyOffset,
        bodyLength: bytes.length,
      };
      bodyOffset += bytes.length;
      return item;
    });
    return {
      kind: 'records-reply',
      epoch: replyEpoch,
      records: transferred,
      coveredKeys: coveredCount,
      body: Buffer.concat(items.map(([, , , , bytes]) => bytes)),
    };
  });

const literal = <K extends string>(kind: K) => fc.constant(kind);
const orNull = <T>(item: fc.Arbitrary<T>) => fc.option(item, { nil: null });

const origin = fc.constantFrom('client' as const, 'replica' as const, 'frees-space' as const);

const systemOrigin = fc.constantFrom('replica' as const, 'registers' as const, 'copy' as const);

const listFields = {
  epoch,
  prefix: text,
  from: orNull(fc.record({ name, isInclusive: fc.boolean() })),
  limit: count,
  includesHidden: fc.boolean(),
  delimiter: orNull(text),
};
const listedEntries = list(
  fc.record({
    name,
    accepted: ballot,
    version: ballot,
    recordKind: fc.constantFrom('object' as const, 'tombstone' as const, 'hidden' as const),
    size: u64,
  }),
);

const shardId = fc.record({ dataShards: fc.integer({ min: 2, max: 8 }), index: fc.nat(8) });
const uploadEnd = fc.record({ size: u64, digest, shard: orNull(shardId) });

const quotaAmount = fc.record({ bytes: fc.maxSafeInteger(), objects: fc.integer(), metadataBytes: fc.integer() });

export const messageByKind: { readonly [K in PeerMessage['kind']]: fc.Arbitrary<PeerMessage> } = {
  ping: fc.record({ kind: literal('ping'), from: node, bootPosition, health, gossip }),
  'ping-reply': fc.record({
    kind: literal('ping-reply'),
    from: node,
    bootPosition,
    health,
    predecessor: orNull(node),
    successors: list(node),
    gossip,
  }),
  probe: fc.record({ kind: literal('probe'), target: node }),
  'probe-reply': fc.record({ kind: literal('probe-reply'), isReachable: fc.boolean() }),
  'who-are-you': fc.record({ kind: literal('who-are-you'), from: node }),
  'who-are-you-reply': fc.record({
    kind: literal('who-are-you-reply'),
    from: node,
    state: fc.constantFrom('empty' as const, 'member' as const),
    clusterId: orNull(clusterId),
    promisedBootstrapNode: orNull(nodeId),
    zone: text,
    machine: text,
    weight: fc.double({ min: 0.1, max: 10, noNaN: true }),
    keyBits: fc.integer({ min: 8, max: 48 }),
    weightRequest,
    versionMax: fc.integer({ min: 10, max: 99 }),
  }),
  'find-successor': fc.record({ kind: literal('find-successor'), position, hops: u16 }),
  'find-successor-reply': fc.record({ kind: literal('find-successor-reply'), node, hops: u16 }),
  join: fc.record({
    kind: literal('join'),
    node,
    zone: text,
    machine: text,
    weight: fc.double({ min: 0.1, max: 10, noNaN: true }),
    keyBits: fc.integer({ min: 8, max: 48 }),
    weightRequest,
  }),
  'join-reply': fc.record({
    kind: literal('join-reply'),
    state: fc.constantFrom('accepted' as const, 'member' as const, 'rejected' as const),
    detail: text,
  }),
  leave: fc.record({ kind: literal('leave'), nodeId, checkedEpoch: orNull(epoch) }),
  'leave-reply': fc.record({
    kind: literal('leave-reply'),
    state: fc.constantFrom('accepted' as const, 'gone' as const, 'rejected' as const),
  }),
  'layout-update': fc.record({
    kind: literal('layout-update'),
    epoch,
    replicas: orNull(fc.integer({ min: 1, max: 7 })),
    weights: list(fc.record({ nodeId, weight: fc.double({ min: 0.1, max: 10, noNaN: true }) })),
    locations: list(fc.record({ nodeId, advertise: address, zone: text, machine: text })),
    renames: list(fc.record({ nodeId, name: address, machine: text })),
    isWeightedBySize: fc.boolean(),
  }),
  'code-update': fc.record({
    kind: literal('code-update'),
    epoch,
    replicas: orNull(fc.integer({ min: 1, max: 7 })),
    weights: list(fc.record({ nodeId, weight: fc.constant(2) })),
    locations: list(fc.record({ nodeId, advertise: address, zone: text, machine: text })),
    code: fc.record({ dataShards: fc.integer({ min: 1, max: 6 }), parityShards: fc.integer({ min: 0, max: 3 }) }),
  }),
  'rebalance-update': fc.record({ kind: literal('rebalance-update'), epoch }),
  'profile-update': fc.record({ kind: literal('profile-update'), epoch, s3Profile: fc.constantFrom(...S3_PROFILES) }),
  'version-update': fc.record({ kind: literal('version-update'), epoch, minVersion: fc.integer({ min: 11, max: 99 }) }),
  'version-check': fc.record({ kind: literal('version-check') }),
  'version-check-reply': fc.record({
    kind: literal('version-check-reply'),
    versionMax: fc.integer({ min: 10, max: 99 }),
  }),
  'layout-update-reply': fc.record({ kind: literal('layout-update-reply') }),
  notify: fc.record({ kind: literal('notify'), leavingNode: node, successor: node }),
  'notify-reply': fc.record({ kind: literal('notify-reply') }),
  'layout-fetch': fc.record({ kind: literal('layout-fetch') }),
  'layout-reply': fc.record({ kind: literal('layout-reply'), layout: orNull(layout) }),
  'layout-announce': fc.record({ kind: literal('layout-announce'), layout }),
  'layout-delta': fc.record({
    kind: literal('layout-delta'),
    delta: fc.tuple(layout, sha256, list(nodeId), list(position)).map(([next, hash, nodeIds, ends]) => ({
      sha256: hash,
      phase: next.phase,
      voters: next.voters,
      members: { changed: next.members, removed: nodeIds },
      ranges: { changed: next.ranges, removed: ends },
    })),
  }),
  'layout-prepare': fc.record({ kind: literal('layout-prepare'), layout, ballot }),
  'layout-prepare-reply': fc.record({
    kind: literal('layout-prepare-reply'),
    state: fc.constantFrom('promised' as const, 'rejected' as const),
    promised: ballot,
    accepted: orNull(fc.record({ ballot, value: layout })),
  }),
  'layout-accept': fc.record({ kind: literal('layout-accept'), layout, ballot, value: layout }),
  'layout-accept-reply': fc.record({
    kind: literal('layout-accept-reply'),
    state: fc.constantFrom('accepted' as const, 'rejected' as const),
    promised: ballot,
  }),
  'recover-prepare': fc.record({ kind: literal('recover-prepare'), layout, ballot, lost: list(nodeId) }),
  'recover-prepare-reply': fc.record({
    kind: literal('recover-prepare-reply'),
    state: fc.constantFrom('promised' as const, 'rejected' as const),
    hasPendingVote: fc.boolean(),
    detail: text,
  }),
  'recover-adopt': fc.record({ kind: literal('recover-adopt'), layout, ballot }),
  'recover-adopt-reply': fc.record({
    kind: literal('recover-adopt-reply'),
    state: fc.constantFrom('adopted' as const, 'rejected' as const),
    detail: text,
  }),
  caught: fc.record({ kind: literal('caught'), nodeId, epoch, rangeEnds: list(position) }),
  'caught-reply': fc.record({ kind: literal('caught-reply') }),
  peers: fc.record({ kind: literal('peers') }),
  'peers-reply': fc.record({ kind: literal('peers-reply'), addresses: fc.array(address, { maxLength: 3 }) }),
  'position-check': fc.record({ kind: literal('position-check'), nodeId, bootPosition }),
  'position-check-reply': fc.record({
    kind: literal('position-check-reply'),
    isConfirmed: fc.boolean(),
    lastReportedPosition: bootPosition,
  }),
  prepare: fc.oneof(
    fc.record({ kind: literal('prepare'), epoch, name, ballot, origin, staged: fc.record({ bodyId, digest }), body }),
    fc.record({
      kind: literal('prepare'),
      epoch,
      name,
      ballot,
      origin,
      staged: fc.constant(null),
      body: fc.constant(null),
    }),
    fc.record({
      kind: literal('prepare'),
      epoch,
      name,
      ballot,
      origin,
      staged: fc.constant(null),
      body: fc.constant(null),
      codedBodyId: bodyId,
    }),
  ),
  'prepare-reply': fc.record({
    kind: literal('prepare-reply'),
    epoch,
    state: fc.constantFrom('promised' as const, 'rejected' as const),
    promised: ballot,
    accepted: orNull(accepted),
    watermark: ballot,
    isStaged: fc.boolean(),
    isContended: fc.boolean(),
  }),
  accept: fc.record({
    kind: literal('accept'),
    epoch,
    name,
    ballot,
    record,
    holders: list(nodeId),
    freesSpace: fc.boolean(),
  }),
  'accept-reply': fc.oneof(
    fc.record({
      kind: literal('accept-reply'),
      epoch,
      state: fc.constantFrom('accepted' as const, 'rejected' as const, 'body-missing' as const),
      downloadedBytes: fc.constant(0),
      promised: ballot,
    }),
    fc.record({
      kind: literal('accept-reply'),
      epoch,
      state: fc.constant('body-downloading' as const),
      downloadedBytes: u64,
      promised: ballot,
    }),
  ),
  read: fc.record({ kind: literal('read'), epoch, name, wantBody: fc.boolean() }),
  'read-reply': fc.record({
    kind: literal('read-reply'),
    epoch,
    promised: ballot,
    accepted: orNull(accepted),
    watermark: ballot,
    body: orNull(body),
  }),
  ballots: fc.record({ kind: literal('ballots'), epoch, keys: list(key) }),
  'ballots-reply': fc.record({ kind: literal('ballots-reply'), epoch, accepted: list(orNull(ballot)) }),
  'stale-epoch': fc.record({ kind: literal('stale-epoch'), epoch, layout: orNull(layout) }),
  // The golden frames cover these requests without their appended flag.
  page: fc.record({ kind: literal('page'), epoch, from: position, to: position, after: orNull(key), limit: count }),
  'page-reply': fc.record({
    kind: literal('page-reply'),
    epoch,
    entries: list(fc.record({ key, promised: ballot, accepted: ballot, size: u64 })),
    isLast: fc.boolean(),
    watermark: ballot,
  }),
  records: fc.record({ kind: literal('records'), epoch, keys: list(key) }),
  'records-reply': records,
  'key-names': fc.record({ kind: literal('key-names'), keys: list(key) }),
  'key-names-reply': fc.record({ kind: literal('key-names-reply'), names: list(fc.option(name, { nil: null })) }),
  receipts: fc.record({ kind: literal('receipts'), epoch, entries: list(fc.record({ key, accepted: ballot })) }),
  'receipts-reply': fc.record({
    kind: literal('receipts-reply'),
    epoch,
    states: list(fc.constantFrom('missing' as const, 'stored' as const, 'purged' as const)),
  }),
  tombstones: fc.record({ kind: literal('tombstones'), epoch, entries: list(fc.record({ key, ballot })) }),
  'tombstones-reply': fc.record({ kind: literal('tombstones-reply'), epoch, isEqual: list(fc.boolean()) }),
  erase: fc.record({ kind: literal('erase'), epoch, entries: list(fc.record({ key, ballot })) }),
  'erase-reply': fc.record({ kind: literal('erase-reply'), epoch, purgedCount: count }),
  inspect: fc.record({ kind: literal('inspect'), name }),
  'inspect-reply': fc.record({
    kind: literal('inspect-reply'),
    epoch,
    promised: ballot,
    accepted: orNull(accepted),
    sha256: orNull(sha256),
    isDurable: fc.boolean(),
  }),
  stage: fc.record({
    kind: literal('stage'),
    name,
    bodyId,
    freesSpace: fc.boolean(),
    offset: u64,
    end: orNull(uploadEnd),
    chunks: body.map((bytes) => (bytes.length === 0 ? [] : [bytes])),
  }),
  'stage-reply': fc.record({
    kind: literal('stage-reply'),
    state: fc.constantFrom('ok' as const, 'out-of-order' as const, 'rejected' as const, 'full' as const),
    length: u64,
  }),
  'prepare-shard': fc.record({
    kind: literal('prepare-shard'),
    epoch,
    ballot,
    origin,
    name,
    bodyId,
    size: u64,
    digest,
    shard: shardId,
    body,
  }),
  'stage-end-reply': fc.record({
    kind: literal('stage-end-reply'),
    state: fc.constantFrom('stored' as const, 'mismatch' as const, 'rejected' as const),
  }),
  'stage-abort': fc.record({ kind: literal('stage-abort'), name, bodyId }),
  'link-claims': fc.record({
    kind: literal('link-claims'),
    epoch,
    body: fc.array(fc.record({ bodyId, key: orNull(key) })),
  }),
  claims: fc.record({ kind: literal('claims'), epoch, body: fc.array(fc.record({ bodyId, key: orNull(key) })) }),
  'claims-reply': fc.record({
    kind: literal('claims-reply'),
    body: fc.array(fc.record({ bodyId, key, isStored: fc.boolean() })),
  }),
  'quota-report': fc.record({
    kind: literal('quota-report'),
    bucket: name,
    countedMs: fc.nat(),
    publishedMs: fc.nat(),
    isExchange: fc.boolean(),
  }),
  'quota-report-reply': fc.record({
    kind: literal('quota-report-reply'),
    startedMs: fc.nat(),
    openedMs: fc.nat(),
    net: quotaAmount,
    minCounted: quotaAmount,
    maxCounted: quotaAmount,
    base: fc.option(quotaAmount, { nil: null }),
  }),
  'quota-abort': fc.record({ kind: literal('quota-abort'), bucket: name, uploadId: name }),
  'quota-abort-reply': fc.record({ kind: literal('quota-abort-reply'), freed: quotaAmount }),
  'download-lease': fc.record({ kind: literal('download-lease'), name, uploadId: name }),
  invalidate: fc.record({ kind: literal('invalidate'), name, drainsWrites: fc.boolean() }),
  'invalidate-reply': fc.record({ kind: literal('invalidate-reply'), epoch: u64, isConfirmed: fc.boolean() }),
  'download-lease-reply': fc.record({ kind: literal('download-lease-reply'), isLeased: fc.boolean() }),
  'drive-control': fc.record({
    kind: literal('drive-control'),
    action: fc.constantFrom('find', 'offline', 'online', 'replace'),
    drive: name,
  }),
  'drive-control-reply': fc.record({
    kind: literal('drive-control-reply'),
    isSupervised: fc.boolean(),
    drive: fc.option(
      fc.record({
        path: name,
        member: fc.constantFrom('a:7400', null),
        state: fc.constantFrom(...SERVICE_STATES),
      }),
      { nil: null },
    ),
  }),
  wake: fc.record({ kind: literal('wake'), isMaintenance: fc.boolean() }),
  'wake-reply': fc.record({ kind: literal('wake-reply') }),
  'drive-claim': fc.record({
    kind: literal('drive-claim'),
    action: fc.constantFrom('claim', 'release', 'clear'),
    member: literal('a:7400'),
    commandId: literal('0123456789abcdef'),
  }),
  'drive-claim-reply': fc.record({ kind: literal('drive-claim-reply'), members: fc.subarray(['a:7400', 'b:7401']) }),
  'unused-space': fc.record({ kind: literal('unused-space'), skipsFiles: fc.constant(true as const) }),
  'unused-space-reply': fc.record({
    kind: literal('unused-space-reply'),
    unreferencedBytes: count,
    setAsideBytes: count,
    reclaimableBytes: count,
  }),
  'stage-abort-reply': fc.record({ kind: literal('stage-abort-reply') }),
  list: fc.record({
    kind: literal('list'),
    stopsIfSparse: fc.constant(true),
    ...listFields,
  }),
  'list-reply': fc.record({
    kind: literal('list-reply'),
    isSparse: fc.constant(true),
    epoch,
    isLast: fc.boolean(),
    entries: listedEntries,
  }),
  'list-window': fc.record({
    kind: literal('list-window'),
    ...listFields,
    scanLimit: count,
    until: orNull(name),
    samples: list(name),
  }),
  'list-window-reply': fc.record({
    kind: literal('list-window-reply'),
    epoch,
    entries: listedEntries,
    end: orNull(name),
    digests: list(fc.record({ group: count, high: count, low: count })),
  }),
  digests: fc.record({ kind: literal('digests'), epoch, root: hex(8), pages: orNull(list(fc.nat({ max: 255 }))) }),
  'digests-reply': fc.record({ kind: literal('digests-reply'), epoch, isEqual: fc.boolean(), body: orNull(body) }),
  missed: fc.record({
    kind: literal('missed'),
    cause: fc.constantFrom('write' as const, 'read' as const),
    entries: list(fc.record({ key, accepted: ballot })),
  }),
  describe: fc.record({ kind: literal('describe'), entries: list(fc.record({ name, version: ballot })) }),
  'describe-reply': fc.record({
    kind: literal('describe-reply'),
    records: list(fc.option(record, { nil: null })),
  }),
  'missed-reply': fc.record({ kind: literal('missed-reply'), queued: count }),
  link: fc.record({
    kind: literal('link'),
    name,
    bodyId,
    sourceName: name,
    sourceBodyId: bodyId,
    freesSpace: fc.boolean(),
  }),
  'prepare-link': fc.record({
    kind: literal('prepare-link'),
    epoch,
    ballot,
    origin,
    name,
    bodyId,
    sourceName: name,
    sourceBodyId: bodyId,
    freesSpace: fc.boolean(),
  }),
  'link-reply': fc.record({ kind: literal('link-reply'), isStored: fc.boolean() }),
  'chunk-fetch': fc.record({
    kind: literal('chunk-fetch'),
    key,
    bodyId,
    shardBytes: orNull(u64),
    offset: u64,
    length: count,
    wantsDamaged: fc.boolean(),
    preferredIndex: orNull(fc.nat(8)),
    reopensFile: fc.boolean(),
  }),
  'shard-read': fc.record({
    kind: literal('shard-read'),
    epoch,
    key,
    bodyId,
    shardBytes: count,
    isProbe: fc.constant(true),
    range: fc.record({ offset: u64, length: count }),
  }),
  'chunk-fetch-reply': fc.record({
    kind: literal('chunk-fetch-reply'),
    size: u64,
    isMisplaced: fc.boolean(),
    state: fc.constantFrom('absent', 'damaged', 'intact'),
    shard: orNull(fc.record({ dataShards: fc.integer({ min: 2, max: 8 }), index: fc.nat(8) })),
    checksum: orNull(count),
    recoveredChecksums: fc.array(count, { maxLength: 3 }),
    displaced: fc.array(fc.nat(8), { maxLength: 3 }),
    accepted: orNull(ballot),
    body,
  }),
  'restore-shard-reply': fc.record({
    kind: literal('restore-shard-reply'),
    state: fc.constantFrom('absent', 'damaged', 'intact'),
    shard: orNull(fc.record({ dataShards: fc.integer({ min: 2, max: 8 }), index: fc.nat(8) })),
    checksum: orNull(count),
    recoveredChecksums: fc.array(count, { maxLength: 3 }),
    displaced: fc.array(fc.nat(8), { maxLength: 3 }),
    body,
  }),
  'shard-mismatch': fc.record({ kind: literal('shard-mismatch'), key, bodyId, offset: u64, length: count, sha256 }),
  'shard-mismatch-reply': fc.record({ kind: literal('shard-mismatch-reply') }),
  'body-handover': fc.record({ kind: literal('body-handover'), epoch, key, bodyId }),
  'body-handover-reply': fc.record({ kind: literal('body-handover-reply'), isDone: fc.boolean() }),
  'corrupt-keys': fc.record({ kind: literal('corrupt-keys'), after: key }),
  'corrupt-keys-reply': fc.record({ kind: literal('corrupt-keys-reply'), keys: list(key) }),
  'record-handover': fc.record({ kind: literal('record-handover'), key, name, record }),
  'record-handover-reply': fc.record({ kind: literal('record-handover-reply') }),
  'body-states': fc.record({
    kind: literal('body-states'),
    entries: fc.array(fc.record({ key, bodyId }), { maxLength: 3 }),
  }),
  'body-states-reply': fc.record({
    kind: literal('body-states-reply'),
    reports: fc.array(
      fc.record({
        state: fc.constantFrom('absent', 'intact', 'damaged', 'lost', 'linked', 'linked-to-damaged', 'shard'),
        accepted: ballot,
      }),
      { maxLength: 3 },
    ),
  }),
  turn: fc.record({ kind: literal('turn'), name, nodeId }),
  'turn-reply': fc.record({ kind: literal('turn-reply'), isGranted: fc.boolean(), promised: ballot }),
  'turn-release': fc.record({ kind: literal('turn-release'), name, nodeId }),
  'turn-release-reply': fc.record({ kind: literal('turn-release-reply') }),
  'dial-back': fc.record({ kind: literal('dial-back'), token: bodyId }),
  'dial-back-reply': fc.record({ kind: literal('dial-back-reply') }),
  time: fc.record({ kind: literal('time'), isConfirmed: fc.constant(true) }, { requiredKeys: ['kind'] }),
  'time-reply': fc.record({ kind: literal('time-reply'), wallMs: fc.maxSafeNat(), agreedMs: fc.maxSafeNat() }),
  history: fc.record({ kind: literal('history'), name }),
  'history-reply': fc.record({ kind: literal('history-reply'), ops }),
  'system-digests': fc.record({ kind: literal('system-digests'), epoch, origin: systemOrigin, root: hex(8) }),
  'system-digests-reply': fc.record({
    kind: literal('system-digests-reply'),
    watermark: ballot,
    digests: orNull(list(fc.record({ slice: fc.nat({ max: 255 }), digest: hex(8) }))),
  }),
  'system-slice': fc.record({
    kind: literal('system-slice'),
    epoch,
    origin: systemOrigin,
    slice: fc.nat({ max: 255 }),
  }),
  'system-slice-reply': fc.record({
    kind: literal('system-slice-reply'),
    state: fc.constantFrom('intact' as const, 'missing' as const, 'corrupt' as const),
    watermark: ballot,
    entries: list(fc.record({ key, accepted: ballot })),
  }),
  'system-records': fc.record({ kind: literal('system-records'), epoch, origin: systemOrigin, keys: list(key) }),
  'system-records-reply': fc.record({
    kind: literal('system-records-reply'),
    records: list(fc.record({ key, accepted: ballot, name, record, body })),
  }),
  activity: fc.record({ kind: literal('activity') }),
  'activity-reply': fc.record({
    kind: literal('activity-reply'),
    backlogs: list(fc.record({ bucket: fc.string(), items: u64, ageMs: u64 })),
    webhookBacklogs: list(fc.record({ webhook: fc.string(), items: u64, ageMs: u64 })),
    body: list(
      fc.record({
        operation: fc.string(),
        interval: u64,
        clientErrors: count,
        serverErrors: count,
        latencies: list(count),
      }),
    ),
  }),
  changes: fc.record({ kind: literal('changes'), feed: fc.string(), cursor: u64 }),
  'changes-reply': fc.record({ kind: literal('changes-reply'), cursor: u64, body: list(fc.string()) }),
  'restore-record': fc.record({ kind: literal('restore-record'), epoch: u64, key, below: ballot }),
  'restore-shard': fc.record({ kind: literal('restore-shard'), key, bodyId, size: u64, digest, dataShards: fc.nat(8) }),
  backup: fc.record({
    kind: literal('backup'),
    action: fc.constantFrom('query', 'begin', 'confirm', 'renew', 'complete', 'cancel'),
    id: hex(8),
    beganAtMs: u64,
    isManual: fc.boolean(),
    durationMs: u64,
  }),
  'backup-reply': fc.record({
    kind: literal('backup-reply'),
    backup: orNull(
      fc.record({
        id: hex(8),
        beganAtMs: u64,
        isManual: fc.boolean(),
        state: fc.constantFrom(...BACKUP_STATES),
        failure: hex(4),
      }),
    ),
    lastGoodMs: u64,
    retainedBytes: u64,
    layout: orNull(layout),
  }),
  'restore-point': fc.record({ kind: literal('restore-point') }),
  'restore-point-reply': fc.record({
    kind: literal('restore-point-reply'),
    restoreId: hex(8),
    peers: list(address),
    backupId: hex(8),
    restorePoint: orNull(fc.constantFrom(...RESTORE_POINTS)),
    latest: orNull(
      fc.record({
        position: u64,
        lastWriteMs: u64,
        peerPositions: list(fc.record({ nodeId, position: u64 })),
      }),
    ),
    lastIrreversibleMs: u64,
  }),
  'restore-status': fc.record({ kind: literal('restore-status') }),
  'restore-status-reply': fc.record({
    kind: literal('restore-status-reply'),
    id: hex(8),
    stage: fc.constantFrom(...RESTORE_STAGES),
    lastWriteMs: u64,
    advertise: address,
    without: list(address),
    peers: list(address),
    layout: orNull(layout),
  }),
  capacity: fc.record({ kind: literal('capacity') }),
  'capacity-reply': fc.record({
    kind: literal('capacity-reply'),
    totalBytes: u64,
    freeBytes: u64,
    bodyBytes: u64,
    rangesLeft: u64,
    bytesLeft: u64,
    copyBytesPerSecond: u64,
    samples: list(fc.record({ atMs: u64, usedBytes: u64, bodyBytes: u64 })),
    fileSystemId: u64,
    indexBudgetBytes: u64,
    reserveBytes: u64,
    applicant: fc.record({ bootCount: u64, listed: list(address) }),
  }),
  report: fc.record({ kind: literal('report'), startsSync: fc.boolean() }),
  'report-reply': fc.record({ kind: literal('report-reply'), report }),
  drives: fc.record({ kind: literal('drives'), digest: sha256, body: list(driveRecord) }),
  'drives-reply': fc.record({ kind: literal('drives-reply'), digest: sha256, body: list(driveRecord) }),
  'lost-items': fc.record({ kind: literal('lost-items'), after: key, limit: u16 }),
  'lost-items-reply': fc.record({
    kind: literal('lost-items-reply'),
    body: list(fc.record({ key, name, part: fc.constantFrom('record' as const, 'body' as const), sinceMs: u64 })),
  }),
  reports: fc.record({ kind: literal('reports'), isScrape: fc.boolean() }),
  'reports-reply': fc.record({ kind: literal('reports-reply'), body: list(report) }),
  fault: fc.record({
    kind: literal('fault'),
    code: fc.constantFrom(...(Object.keys(ERRORS) as ErrorCode[])),
    detail: text,
  }),
};

export const anyMessage: fc.Arbitrary<PeerMessage> = fc.oneof(...Object.values(messageByKind));

export const anyEnvelope = fc.record({ reqId: u64, epoch, timeoutMs: count });

export const anyHello: fc.Arbitrary<Hello> = fc.record({
  versionMin: u16,
  versionMax: u16,
  features: count,
  clusterId: orNull(clusterId),
  identity: fc.record({ nodeId, name: address, advertise: address, bootCount: u64 }),
  position: bootPosition,
  epoch,
  channel: fc.constantFrom('control' as const, 'data' as const, 'body' as const),
});
