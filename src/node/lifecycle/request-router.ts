/**
 * Routes each peer request to the component that handles it. The request kinds are wire protocol names: `who-are-you`
 * is seed discovery, `caught` reports catch-up progress, `position-check` detects a rolled-back log, `page` streams
 * records, `missed` delivers hints, `receipts` requests acknowledgments, and `erase` purges tombstones.
 */
import type { NodeActivity } from '../../common/domain/status/activity.ts';
import type { ChangeReader } from '../../common/domain/targets/change-feed.ts';
import type { DownloadCheck } from '../../common/ports/download-probe.ts';
import type { QuotaResponder } from '../../common/ports/quota-peers.ts';
import { assertNever } from '../../common/domain/errors/assert.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { LostItem } from '../../common/domain/status/lost-items.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import { isSystemName, SYSTEM_PREFIX } from '../../common/domain/registers/partition.ts';
import type { PeerIdentity } from '../../common/domain/cluster/peer-identity.ts';
import type { RingMember } from '../../cluster/membership/driver/ring-member.ts';
import type {
  CapacityReply,
  MemberReport,
  PeerReply,
  PeerRequest,
  PeersReply,
  ReplyOf,
  RequestKind,
  RequestOf,
} from '../../rpc/protocol/message.ts';
import type { RequestHandler } from '../../rpc/peer/peer-caller.ts';
import type { PeerServer } from '../../rpc/peer/peer-server.ts';
import type { BodySweeper } from '../../kv/bodies/repair/body-sweeper.ts';
import type { Repair } from '../../kv/repair/repair.ts';
import type { SystemRecordService } from '../../kv/repair/system/system-records.ts';
import { createRestorePendingError } from '../../kv/repair/system/system-source.ts';
import type { Replication, ReplicationRequest } from '../../kv/replication/replication.ts';
import type { CacheInvalidator } from './cache-invalidator.ts';
import type { ClockMonitor } from './monitoring/clock-monitor.ts';
import type { MemberDrives } from './monitoring/member-drives.ts';
import type { DriveAgent } from './administration/drive-agent.ts';
import type { HostStandby } from './host-standby.ts';

export interface HealthService {
  /** Returns this node's report, optionally after starting an anti-entropy pass. */
  report(startsSync: boolean): Promise<MemberReport>;
  /** Returns the reports of all members that this node can reach. */
  collect(isScrape: boolean): Promise<readonly MemberReport[]>;
  /** Returns a page of this node's lost items. */
  listLost(after: string, limit: number): readonly LostItem[];
  /** Absent if this node keeps no drive records. */
  readonly syncDrives?: MemberDrives['handle'] | undefined;
}

export interface RequestRouterDeps {
  readonly clockMonitor: ClockMonitor;
  readonly cacheInvalidator: CacheInvalidator;
  readonly member: RingMember;
  readonly replication: Replication;
  readonly repair: Repair;
  readonly getSystemRecords: () => SystemRecordService;
  readonly capacity: () => Promise<CapacityReply>;
  readonly health: HealthService;
  readonly drives: DriveAgent;
  readonly standby: HostStandby | undefined;
  readonly handleBackup: ((request: RequestOf<'backup'>) => Promise<PeerReply>) | undefined;
  readonly getSweeper: (() => BodySweeper) | undefined;
  readonly listPeers: (from: PeerIdentity) => PeersReply;
  readonly dialBack: PeerServer['dialBack'];
  readonly getActivity: (() => NodeActivity) | undefined;
  readonly readChanges: ChangeReader | undefined;
  readonly isDownloading: DownloadCheck | undefined;
  readonly quotas: QuotaResponder | undefined;
  /** Whether the data awaits reconciliation after a restore, or migration (`hasOlderObjects`). */
  readonly isInMaintenance: () => boolean;
}

const NOT_RESTORING = {
  kind: 'restore-status-reply',
  id: '',
  stage: 'running',
  lastWriteMs: 0,
  advertise: '',
  without: [],
  peers: [],
} as const;

export class RequestRouter implements RequestHandler {
  readonly #deps: RequestRouterDeps;

  constructor(deps: RequestRouterDeps) {
    this.#deps = deps;
  }

  // The request kind determines the reply kind, but the compiler cannot infer that through a switch.
  handle<K extends RequestKind>(
    from: PeerIdentity,
    request: RequestOf<K> & { readonly kind: K },
    remainingMs: number,
    epoch: Epoch,
  ): Promise<ReplyOf<K>> {
    return this.#dispatchOrFault(from, request, remainingMs, epoch) as Promise<ReplyOf<K>>;
  }

  /**
   * Converts a DhtError, such as a storage failure, to a `fault` reply. Any other exception is a bug and propagates.
   */
  async #dispatchOrFault(
    from: PeerIdentity,
    request: PeerRequest,
    remainingMs: number,
    epoch: Epoch,
  ): Promise<PeerReply> {
    try {
      return await this.#dispatch(from, request, remainingMs, epoch);
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      return { kind: 'fault', code: error.code, detail: error.message };
    }
  }

  #dispatch(
    from: PeerIdentity,
    request: PeerRequest,
    remainingMs: number,
    epoch: Epoch,
  ): PeerReply | Promise<PeerReply> {
    const { member, replication, repair, getSystemRecords, capacity, health } = this.#deps;
    switch (request.kind) {
      case 'join':
        // A node with an empty disk would not know to reject clients. It repeats its request until it is a member.
        return this.#deps.isInMaintenance()
          ? { kind: 'join-reply', state: 'accepted', detail: '' }
          : member.handle(from, request, epoch);
      case 'ping':
      case 'probe':
      case 'who-are-you':
      case 'find-successor':
      case 'leave':
      case 'notify':
      case 'layout-fetch':
      case 'layout-announce':
      case 'layout-delta':
      case 'layout-prepare':
      case 'layout-accept':
      case 'layout-update':
      case 'code-update':
      case 'version-update':
      case 'profile-update':
      case 'rebalance-update':
      case 'version-check':
      case 'recover-prepare':
      case 'recover-adopt':
      case 'caught':
      case 'position-check':
        return member.handle(from, request, epoch);
      case 'prepare':
      case 'prepare-shard':
      case 'prepare-link':
      case 'accept':
      case 'read':
      case 'ballots':
      case 'history':
      case 'chunk-fetch':
      case 'shard-read':
      case 'body-states':
      case 'stage':
      case 'stage-abort':
      case 'link':
      case 'turn':
      case 'turn-release':
      case 'inspect':
      case 'shard-mismatch':
      case 'list':
      case 'list-window':
      case 'describe':
        return accessesSystemRecords(request)
          ? this.#handleOnceRestored(request, remainingMs)
          : replication.handle(request, remainingMs);
      case 'page':
      case 'records':
      case 'key-names':
      case 'receipts':
      case 'digests':
      case 'missed':
      case 'tombstones':
      case 'erase':
        return repair.handle(from.nodeId, request);
      case 'body-handover':
        return repair.handover.handle(from, request);
      case 'corrupt-keys':
        return repair.recordHandover.listCorruptKeys(request);
      case 'record-handover':
        return repair.recordHandover.handle(request);
      case 'system-digests':
      case 'system-slice':
      case 'system-records':
        return getSystemRecords().handle(request);
      case 'time':
        return request.isConfirmed === true ? this.#deps.clockMonitor.confirm() : this.#deps.clockMonitor.buildReply();
      case 'claims':
      case 'link-claims':
      case 'unused-space':
        return (
          this.#deps.getSweeper?.().handle(request) ?? {
            kind: 'fault',
            code: 'DHT_ERR_NOT_READY',
            detail: 'no sweeper',
          }
        );
      case 'download-lease':
        return Promise.resolve(this.#deps.isDownloading?.(request.name, request.uploadId) ?? false).then(
          (isLeased) => ({ kind: 'download-lease-reply', isLeased }),
        );
      case 'quota-report':
      case 'quota-abort':
        return this.#handleQuota(request);
      case 'invalidate':
        return this.#deps.cacheInvalidator.handle(request);
      case 'peers':
        return this.#deps.listPeers(from);
      case 'dial-back':
        return this.#deps.dialBack(from, request.token, remainingMs);
      case 'activity': {
        const { requests = [], backlogs = [], webhookBacklogs = [] } = this.#deps.getActivity?.() ?? {};
        return { kind: 'activity-reply', backlogs, webhookBacklogs, body: requests };
      }
      case 'changes': {
        const { cursor = 0, changes = [] } = this.#deps.readChanges?.(request.feed, request.cursor) ?? {};
        return { kind: 'changes-reply', cursor, body: changes };
      }
      case 'restore-status':
        return { ...NOT_RESTORING, layout: member.driver.current()?.layout ?? null };
      case 'backup':
        return this.#deps.handleBackup?.(request) ?? { kind: 'fault', code: 'DHT_ERR_NOT_READY', detail: 'no disk' };
      case 'restore-point':
      case 'restore-record':
      case 'restore-shard':
        throw new DhtError('DHT_ERR_NOT_READY', 'this node is not merging snapshots');
      case 'drive-control':
        return this.#deps.drives.control(request);
      case 'drive-claim':
        return this.#deps.drives.claim(request);
      case 'wake':
        this.#deps.standby?.wake(request);
        return { kind: 'wake-reply' };
      case 'capacity':
        return capacity();
      case 'report':
        return health.report(request.startsSync).then((report) => ({ kind: 'report-reply', report }));
      case 'lost-items':
        return { kind: 'lost-items-reply', body: health.listLost(request.after, request.limit) };
      case 'drives':
        return health.syncDrives?.(request) ?? { kind: 'drives-reply', digest: request.digest, body: [] };
      case 'reports':
        return health.collect(request.isScrape).then((body) => ({ kind: 'reports-reply', body }));
      default:
        return assertNever(request);
    }
  }

  #handleQuota(request: RequestOf<'quota-report' | 'quota-abort'>): PeerReply {
    const { quotas } = this.#deps;
    if (quotas === undefined) throw new DhtError('DHT_ERR_NOT_READY', 'this node has no gateway');
    return request.kind === 'quota-report'
      ? { kind: 'quota-report-reply', ...quotas.report(request.bucket, request) }
      : { kind: 'quota-abort-reply', freed: quotas.cancelUpload(request.bucket, request.uploadId) };
  }

  /** A replica that has not restored the system records after a recovery would report them as absent. */
  async #handleOnceRestored(request: ReplicationRequest, remainingMs: number): Promise<PeerReply> {
    const { member, replication, getSystemRecords } = this.#deps;
    const views = member.driver;
    // The layout that is being adopted may be the one that orders the restore.
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    if (getSystemRecords().isRestorePending()) throw createRestorePendingError();
    return await replication.handle(request, remainingMs);
  }
}

/** `ballots` is exempt, because a read also needs a `read` reply that agrees with it. */
function accessesSystemRecords(request: ReplicationRequest): boolean {
  if (request.kind === 'list') return isSystemName(request.prefix) || SYSTEM_PREFIX.startsWith(request.prefix);
  const isRegisterAccess = request.kind === 'prepare' || request.kind === 'accept' || request.kind === 'read';
  return isRegisterAccess && isSystemName(request.name);
}
