/** Serves ListenBucketNotification by polling every member's change feed. Best effort. Source: protocol#outbox. */
import type { ChangeFetcher } from '../../common/domain/targets/change-feed.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { matchesFilter, type EventFilter } from '../../model/buckets/notification-rules.ts';
import { getFeedName, type KeyChange } from '../../model/transaction/change-feed.ts';
import { buildEventRecord, type EventRecordDeps } from './event-record.ts';

export interface ListenersDeps extends EventRecordDeps {
  readonly buckets: Pick<Buckets, 'find'>;
  readonly fetchChanges: ChangeFetcher;
  readonly scope: TaskScope;
  readonly meter: Meter;
}

const POLL_INTERVAL_MS = 250;
const MAX_LISTENERS = 64;
const MAX_LISTENERS_PER_CLIENT = 32;

export class Listeners {
  readonly #deps: ListenersDeps;
  readonly #scope: TaskScope;
  /** One entry per listener. */
  readonly #clients: string[] = [];

  constructor(deps: ListenersDeps) {
    this.#deps = deps;
    this.#scope = deps.scope.createChild();
    const gauge = deps.meter.gauge({
      name: 'dht_jobs_notification_listeners',
      help: 'Open ListenBucketNotification requests, such as those of mc watch.',
    });
    deps.meter.onScrape(() => gauge.set(this.#clients.length));
  }

  /**
   * Yields the event records of each poll, which may be none. The first result means that every reachable member is
   * recording. Ends when the bucket is deleted or the node stops.
   *
   * @param client - Identifies the user or anonymous client, for its share of the limit.
   * @throws DhtError DHT_ERR_OVERLOADED if there are too many listeners, or another code if the cluster fails.
   */
  async *listen(bucket: Bucket, filter: EventFilter, client: string): AsyncGenerator<readonly object[]> {
    this.#admit(client);
    try {
      const cursors = new Map<string, number>();
      while (!this.#scope.isStopped && (await this.#deps.buckets.find(bucket.name))?.id === bucket.id) {
        yield await this.#poll(bucket, filter, cursors);
        await this.#scope.wait(POLL_INTERVAL_MS);
      }
    } finally {
      this.#clients.splice(this.#clients.indexOf(client), 1);
    }
  }

  /** Ends all listeners, which would otherwise delay a shutdown, and admits no more. */
  stop(): void {
    this.#scope.stop();
  }

  #admit(client: string): void {
    const ownCount = this.#clients.filter((other) => other === client).length;
    if (this.#clients.length >= MAX_LISTENERS || ownCount >= MAX_LISTENERS_PER_CLIENT)
      throw new DhtError(
        'DHT_ERR_OVERLOADED',
        `Too many listeners (limit ${MAX_LISTENERS} per node, and ${MAX_LISTENERS_PER_CLIENT} per user).`,
      );
    this.#clients.push(client);
  }

  async #poll(bucket: Bucket, filter: EventFilter, cursors: Map<string, number>): Promise<object[]> {
    const pages = await this.#deps.fetchChanges(getFeedName(bucket), cursors);
    for (const [nodeId, { cursor }] of pages) cursors.set(nodeId, cursor);
    const changes = [...pages.values()]
      .flatMap((page) => page.changes.map((json) => JSON.parse(json) as KeyChange))
      .filter(({ key, event }) => matchesFilter(filter, key, event.type))
      .sort((a, b) => (a.event.seq < b.event.seq ? -1 : 1));
    const records: object[] = [];
    for (const { key, event } of changes)
      records.push(await buildEventRecord(this.#deps, { bucket, key, configurationId: '', encodesKey: false }, event));
    return records;
  }
}
