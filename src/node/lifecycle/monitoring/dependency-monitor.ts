/**
 * Checks this node's dependencies periodically. Client requests never count as evidence, so a client cannot fake an
 * outage, and an idle node notices a recovery.
 */
import { DEPENDENCIES, type Dependency, type DependencyOutage } from '../../../common/domain/status/dependency.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { TaskScope } from '../../../common/pacing/task-scope.ts';
import type { Log } from '../../../common/ports/log.ts';
import type { Gauge, Meter } from '../../../common/ports/meter.ts';

/**
 * Returns why the dependency is unavailable, or null if it works or is not in use. Must take bounded time.
 *
 * @throws DhtError if that is unknown, as without a quorum. The previous result then stands.
 */
export type DependencyCheck = () => string | null | Promise<string | null>;

export interface DependencyMonitorDeps {
  readonly log: Log;
  readonly meter: Meter;
  readonly checks: Readonly<Record<Dependency, DependencyCheck>>;
}

/** Every member checks the same services, so the interval grows with the cluster. */
const INTERVAL = { minMs: 10_000, perMemberMs: 2_000, maxMs: 60_000 };
const MAX_DETAIL_LENGTH = 400;

export class DependencyMonitor {
  readonly #deps: DependencyMonitorDeps;
  readonly #gauge: Gauge;
  readonly #outages = new Map<Dependency, DependencyOutage>();
  readonly #inFlight = new Set<Dependency>();

  constructor(deps: DependencyMonitorDeps) {
    this.#deps = deps;
    this.#gauge = deps.meter.gauge({
      name: 'dht_dependency_unavailable',
      help: '1 while this node cannot use a dependency that requests need. See docs/operations/health.md.',
      labelNames: ['dependency'],
    });
    for (const dependency of DEPENDENCIES) this.#gauge.set(0, { dependency });
  }

  start(scope: TaskScope, countMembers: () => number): void {
    const checkAll = (): number => {
      for (const dependency of DEPENDENCIES) scope.run(`${dependency}-check`, () => this.#check(dependency));
      return Math.min(Math.max(INTERVAL.minMs, INTERVAL.perMemberMs * countMembers()), INTERVAL.maxMs);
    };
    scope.every(INTERVAL.minMs, 'dependency-checks', checkAll, { startsNow: true });
  }

  listOutages(): readonly DependencyOutage[] {
    return [...this.#outages.values()];
  }

  async #check(dependency: Dependency): Promise<void> {
    if (this.#inFlight.has(dependency)) return;
    this.#inFlight.add(dependency);
    try {
      this.#record(dependency, await this.#deps.checks[dependency]());
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
    } finally {
      this.#inFlight.delete(dependency);
    }
  }

  #record(dependency: Dependency, problem: string | null): void {
    const { log } = this.#deps;
    this.#gauge.set(Number(problem !== null), { dependency });
    if (problem !== null) {
      const outage = { dependency, detail: sanitize(problem) };
      if (!this.#outages.has(dependency)) log.warn('Dependency is unavailable', outage);
      this.#outages.set(dependency, outage);
    } else if (this.#outages.delete(dependency)) log.info('Dependency is available again', { dependency });
  }
}

/** A problem may quote a remote server, or a URL with a secret in its user information or query. */
function sanitize(problem: string): string {
  return problem
    .replace(/:\/\/[^\s/]*@/g, '://')
    .replace(/\?[^\s"]+/g, '')
    .replace(/[^!-~]+/g, ' ')
    .slice(0, MAX_DETAIL_LENGTH);
}
