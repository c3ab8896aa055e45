/**
 * Entry point of the membership subsystem. Assembles the state machine, its driver and its metrics, and routes
 * membership requests.
 *
 * Nodes also record each other's boot count and write-ahead log position. After a restart,
 * `BootConfirmation` compares the local log with those records to detect lost writes.
 */
import { getWantedVersion, type BodyLimits } from '../../../common/domain/bodies/body-limits.ts';
import type { Epoch, NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs } from '../../../common/domain/instant.ts';
import type { PeerIdentity } from '../../../common/domain/cluster/peer-identity.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import type { MembershipRequest } from '../membership-event.ts';
import type { MembershipOptions, MembershipTimes } from '../membership-options.ts';
import { Membership } from '../membership.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { BootstrapAuthorization } from '../../../common/ports/cluster-info.ts';
import type { Log } from '../../../common/ports/log.ts';
import type { Meter } from '../../../common/ports/meter.ts';
import type { VersionSpan } from '../../../common/domain/cluster/protocol-versions.ts';
import type { Random } from '../../../common/ports/random.ts';
import type { PeerReply, RequestOf } from '../../../rpc/protocol/message.ts';
import type { NodeStateStore, Store } from '../../../storage/io/store.ts';
import { BootConfirmation } from './boot-confirmation.ts';
import { registerFailureDetectorMetrics } from './failure-detector-metrics.ts';
import { MembershipDriver, type MembershipDriverDeps, type MembershipDriverEvents } from './membership-driver.ts';
import { PeerPositions } from './peer-positions.ts';

export interface RingMemberDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly meter: Meter;
  readonly rules: Rules;
  readonly store: Pick<Store, 'node' | 'totals'>;
  readonly caller: PeerCaller;
  /** Called with this node's ID before it bootstraps a cluster. Null if no authorization is required. */
  readonly authorizeBootstrap: ((nodeId: NodeId) => Promise<BootstrapAuthorization>) | null;
  /** See `MembershipDriverDeps`. */
  readonly prepareJoin: () => Promise<void>;
  readonly getStoreBarrier?: MembershipDriverDeps['getStoreBarrier'];
  readonly authorizeJoin?: MembershipDriverDeps['authorizeJoin'];
  readonly getBackupAgeMs?: MembershipOptions['getBackupAgeMs'];
  readonly events: MembershipDriverEvents;
}

export interface RingMemberOptions extends Pick<
  MembershipOptions,
  'machine' | 'weight' | 'weightRequest' | 'getDrives' | 'ring'
> {
  readonly versions: VersionSpan;
  /** Null keeps the zone that the stored layout records for this node. */
  readonly zone: string | null;
  /** How long a member may be down before it is removed automatically. Null disables removal. */
  readonly outAfterMs: number | null;
  readonly metricsPerPeer: boolean;
  readonly tuning: {
    readonly tickMs: number;
    readonly bodies: BodyLimits;
    readonly membership: Omit<MembershipTimes, 'tickMs' | 'outAfterMs'>;
    readonly peerRequestsMax: number;
    readonly peerPositionSaveIntervalMs: number;
    readonly confirmRetryMs: number;
    readonly transferTimeoutMs: number;
  };
}

export type RingMemberRequest = MembershipRequest | RequestOf<'position-check'>;

export class RingMember {
  readonly #store: NodeStateStore;
  readonly #peerLogPositions: PeerPositions;
  readonly membership: Membership;
  readonly driver: MembershipDriver;
  readonly confirmation: BootConfirmation;

  constructor(deps: RingMemberDeps, options: RingMemberOptions, names: Pick<PeerIdentity, 'name' | 'advertise'>) {
    const { clock, store, rules } = deps;
    this.#store = store.node;
    this.#peerLogPositions = new PeerPositions(
      { clock, state: store.node },
      { saveIntervalMs: options.tuning.peerPositionSaveIntervalMs },
    );
    this.membership = this.#buildMembership(deps, options, names);
    this.driver = this.#buildDriver(deps, options);
    this.confirmation = this.#buildConfirmation(deps, options);
    // `amnesiaCheck` is the lost-write check described above. Only tests disable it.
    if (!rules.amnesiaCheck) this.driver.confirmLogPosition();
  }

  #buildMembership(
    { clock, random, meter, rules, store, authorizeBootstrap, getBackupAgeMs, events }: RingMemberDeps,
    {
      versions,
      zone,
      machine,
      weight,
      weightRequest,
      getDrives,
      ring,
      outAfterMs,
      metricsPerPeer,
      tuning,
    }: RingMemberOptions,
    names: Pick<PeerIdentity, 'name' | 'advertise'>,
  ): Membership {
    const detectorMetrics = registerFailureDetectorMetrics(meter, { isPerPeer: metricsPerPeer }, () => ({
      localHealthScore: this.membership.localHealthScore,
      gossipQueueLength: this.membership.gossipQueueLength,
      suspicions: this.membership.suspicions,
      toWallTime: (lastContactAt) => clock.wallNow() - elapsedMs(lastContactAt, clock.monotonicNow()),
    }));
    return new Membership(
      {
        random: random.fork('membership'),
        now: clock.monotonicNow(),
        metrics: { ...detectorMetrics, recordJoinAttempt: events.onJoinAttempted },
        durable: {
          layout: store.node.layout(),
          layoutAcceptorState: store.node.getLayoutSlot(),
          caughtUpRanges: store.node.caughtUpRanges(),
          promisedBootstrapNode: store.node.promisedBootstrapNode(),
        },
      },
      {
        self: { ...names, nodeId: store.node.nodeId },
        bootCount: store.node.bootCount,
        versionMax: versions.max,
        versionMin: versions.min,
        zone: zone ?? store.node.layout()?.members.find(({ nodeId }) => nodeId === store.node.nodeId)?.zone ?? '',
        machine,
        weight,
        weightRequest,
        getDrives,
        getStoredBytes: () => store.totals().bodyBytes,
        getBackupAgeMs,
        ring: { ...ring, minVersion: getWantedVersion(tuning.bodies, versions) },
        needsBootstrapAuthorization: authorizeBootstrap !== null,
        times: { ...tuning.membership, tickMs: tuning.tickMs, outAfterMs },
        rules,
      },
    );
  }

  #buildDriver(deps: RingMemberDeps, { tuning }: RingMemberOptions): MembershipDriver {
    const { clock, log, caller, store, rules, authorizeBootstrap, events } = deps;
    return new MembershipDriver(
      {
        clock,
        log,
        caller,
        state: store.node,
        membership: this.membership,
        rules,
        getLogPosition: () => this.position(),
        isEmpty: () => store.totals().registers === 0,
        prepareJoin: deps.prepareJoin,
        getStoreBarrier: deps.getStoreBarrier,
        authorizeJoin: deps.authorizeJoin,
        recordPeerPosition: (peer, bootCount, position) => {
          this.#peerLogPositions.record(peer, { bootCount, position });
        },
        authorizeBootstrap: authorizeBootstrap === null ? null : () => authorizeBootstrap(store.node.nodeId),
        events,
      },
      { tickMs: tuning.tickMs, requestsMax: tuning.peerRequestsMax },
    );
  }

  /** Verifies with peers that the recovered log is complete (R16). */
  #buildConfirmation(
    { clock, caller, store, events }: RingMemberDeps,
    { tuning }: RingMemberOptions,
  ): BootConfirmation {
    const recovered = { bootCount: store.node.bootCount, position: store.node.recoveredPosition };
    return new BootConfirmation(
      {
        caller,
        clock,
        self: store.node.nodeId,
        recoveredPosition: recovered,
        layout: () => this.driver.current()?.layout ?? null,
        onConfirmed: () => {
          this.driver.confirmLogPosition();
          events.onView();
        },
        onStateLost: (lastSeen, reportedBy) => {
          events.onIdentityLost(
            `acknowledged state was lost: ${reportedBy} last saw this node at boot ${lastSeen.bootCount}, ` +
              `log position ${lastSeen.position}, but the disk has boot ${recovered.bootCount}, ` +
              `position ${recovered.position}`,
            true,
          );
        },
      },
      { retryMs: tuning.confirmRetryMs, callTimeoutMs: tuning.transferTimeoutMs },
    );
  }

  /**
   * Returns the log position to report to peers. After a restart, the position does not advance until a majority has
   * confirmed that no log entries were lost.
   */
  position(): number {
    return this.confirmation.isConfirmed ? this.#store.durablePosition() : this.#store.recoveredPosition;
  }

  /** Records the layout epoch and log position that a peer reported in a frame or handshake. */
  onPeerSeen(
    peer: PeerIdentity,
    epoch: Epoch,
    reported: { readonly bootCount: number; readonly position: number },
  ): void {
    this.#peerLogPositions.record(peer.nodeId, reported);
    this.driver.onPeerSeen(peer, epoch);
  }

  handle(from: PeerIdentity, request: RingMemberRequest, epoch: Epoch): PeerReply | Promise<PeerReply> {
    return request.kind === 'position-check'
      ? this.#peerLogPositions.check(request)
      : this.driver.handle(from, request, epoch);
  }

  start(): void {
    this.driver.start();
    this.confirmation.start();
  }

  stop(): void {
    this.confirmation.stop();
    this.driver.stop();
  }
}
