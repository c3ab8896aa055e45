/** Streams the cluster's requests to the watchers of `dht trace` and `mc admin trace`. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import type { TracedRequest, TraceMessage, TraceOrigin } from '../../common/domain/status/trace.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { RequestContext } from '../http/request/request-context.ts';
import { TraceFeed } from './trace-feed.ts';
import { createNotice, TracePoller, type TracePoll, type TracePollerDeps } from './trace-poller.ts';

export interface Watch {
  readonly isErrorsOnly: boolean;
  readonly minDurationMs: number;
  readonly matches: (request: TracedRequest) => boolean;
  readonly encode: (message: TraceMessage) => string;
  /** Text that the client ignores. */
  readonly heartbeat: string;
}

export const MAX_WATCHERS = 8;
const POLL_INTERVAL_MS = 250;
const CATCH_UP_INTERVAL_MS = 20;
/** Below the idle timeouts of proxies and of the CLI. */
const HEARTBEAT_MS = 5_000;
/** A watcher that is further behind loses entries until it has caught up. */
const MAX_BUFFERED_BYTES = 2 ** 20;
const HEADERS = ['content-type', 'text/event-stream', 'cache-control', 'no-store', 'x-accel-buffering', 'no'];

export class Tracer {
  readonly feed: TraceFeed;
  readonly #deps: TracePollerDeps;
  readonly #watchers = new Set<TaskScope>();
  #isStopped = false;

  constructor(deps: TracePollerDeps) {
    this.#deps = deps;
    this.feed = new TraceFeed(deps.clock);
  }

  /**
   * Responds to an authorized request. Resolves once every reachable member is recording. The response continues until
   * the client disconnects, its access is revoked or the node stops.
   *
   * @throws DhtError DHT_ERR_OVERLOADED or DHT_ERR_NOT_READY
   */
  async serve(context: RequestContext, watch: Watch): Promise<void> {
    const { req, res, requestId } = context;
    if (this.#isStopped) throw new DhtError('DHT_ERR_NOT_READY', 'The node is stopping.');
    if (this.#watchers.size >= MAX_WATCHERS)
      throw new DhtError('DHT_ERR_OVERLOADED', `Too many traces (limit ${MAX_WATCHERS} per node).`);
    if (req.method === 'HEAD' || res.closed) return context.respond(200, [...HEADERS], null);
    const scope = new TaskScope(context.clock, context.log);
    this.#watchers.add(scope);
    scope.onStop(() => this.#watchers.delete(scope));
    res.once('close', () => scope.stop());
    const poller = new TracePoller(this.#deps, watch);
    const first = await poller.poll();
    context.audit?.recordSensitiveRead();
    context.writeHead(200, [...HEADERS, 'x-request-id', requestId]);
    // Ending the response of a watcher that does not read would leave its connection open.
    scope.onStop(() => (res.writableNeedDrain ? res.destroy() : res.end()));
    if (scope.isStopped) return;
    context.accessChecks.closeOnRevocation(() => true);
    res.write(watch.heartbeat);
    const send = createSender(context, watch);
    send(first);
    scope.every(POLL_INTERVAL_MS, 'trace', async () => {
      // A client that has exited has only half-closed the connection.
      if (req.socket.readableEnded) return void res.destroy();
      const poll = await poller.poll();
      if (!scope.isStopped) send(poll);
      return poll.hasMore ? CATCH_UP_INTERVAL_MS : POLL_INTERVAL_MS;
    });
  }

  /** Ends all traces, which would otherwise delay a shutdown, and admits no more. */
  stop(): void {
    this.#isStopped = true;
    for (const scope of this.#watchers) scope.stop();
  }
}

function createSender({ res, clock }: RequestContext, watch: Watch): (poll: TracePoll) => void {
  let sentAt = clock.monotonicNow();
  /** By node. A watcher that is behind gets only the sum of the drops, and the latest notice of each other kind. */
  const dropped = new Map<string, readonly [origin: TraceOrigin, count: number]>();
  const pending = new Map<string, TraceMessage>();
  const addDrops = (origin: TraceOrigin, count: number) =>
    dropped.set(origin.node, [origin, (dropped.get(origin.node)?.[1] ?? 0) + count]);
  return ({ requests, notices }) => {
    for (const notice of notices) {
      const key = `${notice.code} ${notice.node}`;
      pending.delete(key);
      if (notice.count === undefined) pending.set(key, notice);
      else addDrops(notice, notice.count);
    }
    const matches = requests.filter(watch.matches);
    if (res.writableLength > MAX_BUFFERED_BYTES) {
      for (const request of matches) addDrops(request, 1);
      return;
    }
    const drops = Array.from(dropped.values(), ([origin, count]) => createNotice(clock, origin, count));
    const text = [...pending.values(), ...drops, ...matches].map(watch.encode).join('');
    pending.clear();
    dropped.clear();
    if (text === '' && elapsedMs(sentAt, clock.monotonicNow()) < HEARTBEAT_MS) return;
    res.write(Buffer.from(text || watch.heartbeat));
    sentAt = clock.monotonicNow();
  };
}
