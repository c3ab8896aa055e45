/**
 * Decides when the drives of a single host may spin down. The host stays awake for some minutes after a client request,
 * and in a maintenance window every few hours. A node that wakes tells the others, so that their jobs coincide and
 * their drives spin up concurrently. No safety property depends on that message.
 *
 * Source: protocol#standby.
 */
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { countMachines } from '../../cluster/ring/failure-domains.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { MaintenanceWindow } from '../../common/ports/standby.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';

export interface HostStandbyDeps {
  readonly clock: Clock;
  readonly caller: PeerCaller;
  readonly getView: () => ClusterView | null;
  readonly isLocalVolume: boolean;
  /** Called when the standby begins or ends, before any job resumes. */
  readonly onChange: (isActive: boolean) => void;
}

const MINUTE_MS = 60_000;
/** Includes the start of a usage scan, and leaves time for it and the kernel's writeback within ten minutes. */
const AWAKE_MS = 7 * MINUTE_MS;
/** Bounds the timers and messages that requests cause. */
const RENEWAL_MS = MINUTE_MS / 2;
/** How long after a renewal the clients count as active. */
const CLIENT_ACTIVITY_MS = 2 * MINUTE_MS;
/** Divides a day, so that a window opens at midnight UTC, when lifecycle rules come due. */
const WINDOW_INTERVAL_MS = 240 * MINUTE_MS;
/** A window that would end a standby sooner is skipped. */
const MIN_STANDBY_MS = 60 * MINUTE_MS;

export class HostStandby implements MaintenanceWindow {
  readonly #deps: HostStandbyDeps;
  #renewedAt: MonotonicMs;
  #isMaintenance = false;
  #standby: (PromiseWithResolvers<void> & { readonly since: MonotonicMs }) | null = null;
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(deps: HostStandbyDeps) {
    this.#deps = deps;
    this.#renewedAt = deps.clock.monotonicNow();
  }

  /** How long the standby has lasted, or null if the host is awake. */
  get durationMs(): number | null {
    return this.#standby && elapsedMs(this.#standby.since, this.#deps.clock.monotonicNow());
  }

  isActive(): boolean {
    return this.#standby !== null;
  }

  getIdleMs(): number {
    // A request shortly after a renewal is not recorded.
    return this.isActive() ? elapsedMs(this.#renewedAt, this.#deps.clock.monotonicNow()) - RENEWAL_MS : 0;
  }

  async waitUntilAwake(): Promise<void> {
    await this.#standby?.promise;
  }

  isInMaintenance(): boolean {
    return this.#isMaintenance;
  }

  requestMaintenance(): void {
    if (this.#isRenewedWithin(this.#isMaintenance ? RENEWAL_MS : CLIENT_ACTIVITY_MS)) return;
    if (this.#mayEnterStandby()) this.#wakeHost({ isMaintenance: true });
  }

  recordRequest(): void {
    if (this.#isMaintenance || !this.#isRenewedWithin(RENEWAL_MS)) this.#wakeHost({ isMaintenance: false });
  }

  /** Keeps only this node awake. Call it at the start, for each new layout, and when another node has woken. */
  wake({ isMaintenance } = { isMaintenance: false }): void {
    if (this.#isStopped) return;
    const { clock, onChange } = this.#deps;
    this.#renewedAt = clock.monotonicNow();
    this.#isMaintenance = isMaintenance;
    this.#timer?.cancel();
    this.#timer = this.#mayEnterStandby() ? clock.after(AWAKE_MS, () => this.#enterStandby()) : null;
    if (this.#standby === null) return;
    this.#resumeJobs();
    onChange(false);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#resumeJobs();
  }

  #resumeJobs(): void {
    this.#standby?.resolve();
    this.#standby = null;
  }

  #isRenewedWithin(durationMs: number): boolean {
    return elapsedMs(this.#renewedAt, this.#deps.clock.monotonicNow()) < durationMs;
  }

  /** With several hosts, or a file server, a failure must be found before a client needs the drive. */
  #mayEnterStandby(): boolean {
    const layout = this.#deps.getView()?.layout;
    return this.#deps.isLocalVolume && layout?.phase === 'stable' && countMachines(layout.members) === 1;
  }

  #wakeHost(reason: { readonly isMaintenance: boolean }): void {
    this.wake(reason);
    const view = this.#deps.getView();
    if (view === null || this.#isStopped || countMachines(view.layout.members) > 1) return;
    for (const member of view.layout.members)
      if (member.nodeId !== view.self) void this.#deps.caller.call(member, { kind: 'wake', ...reason }, RENEWAL_MS);
  }

  #enterStandby(): void {
    const { clock, onChange } = this.#deps;
    const delayMs = MIN_STANDBY_MS + WINDOW_INTERVAL_MS - ((clock.wallNow() + MIN_STANDBY_MS) % WINDOW_INTERVAL_MS);
    this.#timer = clock.after(delayMs, () => this.#wakeHost({ isMaintenance: true }));
    this.#standby = { ...Promise.withResolvers<void>(), since: clock.monotonicNow() };
    this.#isMaintenance = false;
    onChange(true);
  }
}
