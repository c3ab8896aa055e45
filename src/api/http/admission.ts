/**
 * Lets requests for objects begin: who asks, a place among those in work, and a turn while the node has much to do.
 * Both interfaces share the places.
 *
 * Invariant: a request over the bound is refused before its body is read.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { INLINE_BODY_BYTES_MAX } from '../../common/domain/limits.ts';
import { canonicalIdOf } from '../../model/access/principal.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Access, Identity, Refusal } from './access.ts';
import { disconnected, type AuditFields } from './audit-log.ts';
import { announcedLength, announcesBody } from './body-collector.ts';
import { Exchange, type ExchangeDeps } from './exchange.ts';
import { GatewayMetrics, type Route } from './gateway-metrics.ts';
import type { RequestIds } from './request-ids.ts';
import { RequestPlaces } from './request-places.ts';
import { ResponseMemory } from './response-memory.ts';
import { withRechecks } from './revocation.ts';
import { WorkTurns } from './work-turns.ts';

/** Entries of all listings that are being built. Each takes about 2 KiB, and up to 25 KiB. */
const LISTED_ENTRIES_MAX = 8000;
/** Requests of each bulk operation that run at once. Each takes a few MiB, however small its body is. */
const BULK_WRITES_MAX = 32;
/** The share of each of these limits that one user can hold. Its requests can run for minutes. */
const CLIENT_SHARE = 3 / 4;

export interface AdmissionDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly meter: Meter;
  readonly requestIds: RequestIds;
  readonly access: Access;
  /** Who counts as one client. */
  readonly clientOf: (req: IncomingMessage) => string;
}

export interface AdmissionOptions {
  /**
   * Requests served at a time, each with up to a few hundred KiB of a body in memory; see request-places.ts for who
   * gets a place.
   */
  readonly requestsMax: number;
  /** How many of them may send a large body, or one of unknown length. */
  readonly uploadsMax: number;
}

/** What an interface does with a request. `refuse` and `serve` end the exchange. */
export interface Admitted {
  readonly route: Route;
  /** For the audit log. Called before authentication, so that rejected requests are described too. */
  describe?(): AuditFields;
  refuse(exchange: Exchange, refusal: Refusal | 'overload'): void;
  serve(exchange: Exchange, identity: Identity): Promise<void>;
  failed(exchange: Exchange, error: unknown): void;
}

export class Admission {
  readonly #deps: AdmissionDeps;
  readonly #exchangeDeps: ExchangeDeps;
  readonly #requests: RequestPlaces;
  readonly #uploads: RequestPlaces;
  readonly #turns: WorkTurns;

  constructor(deps: AdmissionDeps, options: AdmissionOptions) {
    this.#deps = deps;
    const { clock, log } = deps;
    this.#requests = new RequestPlaces(clock, options.requestsMax);
    this.#uploads = new RequestPlaces(clock, options.uploadsMax);
    this.#turns = new WorkTurns(clock);
    const metrics = new GatewayMetrics(deps.meter, () => this.#requests.takenCount);
    const createSemaphore = (capacity: number): FairSemaphore =>
      new FairSemaphore(clock, capacity, capacity * CLIENT_SHARE);
    const listedEntries = createSemaphore(LISTED_ENTRIES_MAX);
    const bulkWrites = {
      keys: createSemaphore(BULK_WRITES_MAX),
      parts: createSemaphore(BULK_WRITES_MAX),
    };
    this.#exchangeDeps = { clock, log, metrics, responseMemory: new ResponseMemory(), listedEntries, bulkWrites };
  }

  get requestsInWork(): number {
    return this.#requests.takenCount;
  }

  begin(req: IncomingMessage, res: ServerResponse, admitted: Admitted): void {
    const requestId = this.#deps.requestIds.next();
    const audit = this.#deps.access.beginAudit(req);
    audit?.set(admitted.describe?.() ?? {});
    const exchange = new Exchange(this.#exchangeDeps, { req, res, requestId, route: admitted.route });
    const handled = withRechecks(req, () => this.#admit(exchange, admitted)).catch((error: unknown) =>
      admitted.failed(exchange, error),
    );
    // Any response has finished the audit by then.
    if (audit !== undefined) void handled.then(() => audit.finish(disconnected(requestId)));
  }

  async #admit(exchange: Exchange, admitted: Admitted): Promise<void> {
    const { access, clientOf } = this.#deps;
    const { req, requestId } = exchange;
    const identity = await access.identify(req, requestId);
    if (identity.kind !== 'known') {
      exchange.metrics.rejected(identity.code === 'DHT_ERR_CROSS_SITE' ? 'cross_site' : 'unauthorized');
      return admitted.refuse(exchange, identity);
    }
    const client = clientOf(req);
    exchange.client = client;
    const user = canonicalIdOf(identity.principal);
    exchange.queueKey = user === null ? `client ${client}` : `user ${user}`;
    const leave = this.#enter(exchange, client);
    if (leave === null) {
      exchange.metrics.rejected('overload');
      return admitted.refuse(exchange, 'overload');
    }
    try {
      const turn = this.#turns.begin(client);
      if (turn === null || (await exchange.waitFor(turn))) await admitted.serve(exchange, identity);
    } finally {
      exchange.releaseHeld();
      this.#turns.end();
      leave();
    }
  }

  /** What gives the request's places back; null: there is none for its client. */
  #enter(exchange: Exchange, client: string): (() => void) | null {
    const leave = this.#requests.take(exchange, client);
    if (leave === null || !isLargeUpload(exchange.req)) return leave;
    const leaveUploads = this.#uploads.take(exchange, client);
    if (leaveUploads === null) leave();
    return leaveUploads === null
      ? null
      : () => {
          leave();
          leaveUploads();
        };
  }
}

function isLargeUpload(req: IncomingMessage): boolean {
  return announcesBody(req) && (announcedLength(req) ?? Infinity) > INLINE_BODY_BYTES_MAX;
}
