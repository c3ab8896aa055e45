/** Nodes that each own a part of the ring deliver to one receiver with a limited number of workers. */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import {
  NoResponseError,
  type HttpClientRequest,
  type HttpDownload,
} from '../../../../src/common/ports/http-client.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { MemoryReplica, RING_SIZE } from '../../../support/memory-replica.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, StoreFixture } from '../../../support/store-fixture.ts';
import { createTestNotifications } from '../../../support/test-notifications.ts';
import type { EventEnvelope } from '../../../support/webhook-receiver.ts';
import { toNotificationSettings } from '../../../../src/model/buckets/bucket.ts';
import { SerialServer } from './serial-server.ts';

const RULE = { id: '', webhook: 'hook', arn: '', events: ['s3:ObjectCreated:*'], prefix: '', suffix: '' };
const EMPTY_BODY = { next: () => Promise.resolve(null), cancel: () => undefined };
const STEP_MS = 1_000;

const isAcceptable = (keyOrEvent: string): boolean => !/^stuck|-bad\b/.test(keyOrEvent);

export interface PacingOptions {
  readonly nodes?: number;
  readonly workers?: number;
  readonly workMs: number;
  readonly timeoutSeconds?: number;
  /** The receiver supports keep-alive, and serves one connection at a time. */
  readonly isSerial?: boolean;
  /** The bug of nodes that each take themselves for the only one. */
  readonly skipsLeases?: boolean;
}

/**
 * The receiver works through its queue even if the sender has given up. It never responds to keys named "stuck...", and
 * responds to those named "...-bad" with `errorStatus`.
 */
export class PacingRun {
  workMs: number;
  isDown = false;
  errorStatus = 400;
  /** The number of requests with `Connection: close`. */
  closingRequests = 0;
  /** The highest number of requests that were waiting for a response. */
  peakRequests = 0;
  readonly fixture: StoreFixture;
  readonly nodes: ObjectModel[] = [];
  /** When each request arrived, by event. */
  readonly arrivals = new Map<string, number[]>();
  readonly #confirmed = new Set<string>();
  /** When each worker will be free. */
  readonly #workers: number[];
  readonly #serial: SerialServer | null;
  #requests = 0;
  #expected = 0;

  private constructor(fixture: StoreFixture, { workers = 1, workMs, isSerial = false }: PacingOptions) {
    this.fixture = fixture;
    this.workMs = workMs;
    this.#serial = isSerial ? new SerialServer(fixture.clock) : null;
    this.#workers = Array.from({ length: workers }, () => 0);
  }

  static async start(options: PacingOptions): Promise<PacingRun> {
    const run = new PacingRun(await StoreFixture.create(), options);
    const { buckets } = run.fixture.node;
    await buckets.update(await buckets.get(BUCKET), (current) => toNotificationSettings(current, [RULE]));
    for (let index = 0; index < (options.nodes ?? 1); index++) run.#startNode(index, options);
    return run;
  }

  async put(keys: readonly string[]): Promise<void> {
    for (const key of keys) await this.fixture.node.objects.put(authorizeOwner(BUCKET, key), buildPut(''));
    this.#expected += keys.filter((key) => isAcceptable(key)).length;
  }

  /** Returns the violations of the invariant: every acceptable event arrives once, and is confirmed in time. */
  async check(limitMs: number): Promise<string[]> {
    for (let ms = 0; ms < limitMs && this.#confirmed.size < this.#expected; ms += STEP_MS)
      await this.fixture.advance(STEP_MS);
    const repeated = [...this.arrivals].filter(([event, times]) => times.length > 1 && isAcceptable(event));
    const missing = this.#expected - this.#confirmed.size;
    return [
      ...repeated.map(([event, times]) => `${event} arrived ${times.length} times`),
      ...(missing > 0 ? [`${missing} events are unconfirmed after ${limitMs} ms`] : []),
    ];
  }

  #startNode(index: number, { nodes = 1, timeoutSeconds, skipsLeases = false }: PacingOptions): void {
    const { registers, clock } = this.fixture;
    const name = `node-${index}`;
    const localReplica = new MemoryReplica(registers, name);
    localReplica.spans = [[(RING_SIZE * index) / nodes, (RING_SIZE * (index + 1)) / nodes]];
    const store = createTestObjectStore(registers, name, clock, { localReplica });
    createTestNotifications({
      store,
      clock,
      keyring: { encrypt: (text) => Promise.resolve(text), decrypt: (text) => Promise.resolve(text) },
      declaredTargets: [{ name: 'hook', endpoint: 'http://hook', authToken: null, ca: null, timeoutSeconds }],
      createHttpClient: (_ca, keepAliveMs) => ({ download: (request) => this.#receive(request, name, keepAliveMs) }),
      getClusterNodeId: () => (nodes === 1 || skipsLeases ? null : name),
    });
    store.start(false);
    this.nodes.push(store);
  }

  async #receive(
    { body, headers, idleTimeoutMs }: HttpClientRequest,
    node: string,
    keepAliveMs: number,
  ): Promise<HttpDownload> {
    if (this.isDown) throw new NoResponseError('connection refused', false);
    const { clock } = this.fixture;
    const { Records } = JSON.parse(Buffer.from(body ?? []).toString()) as EventEnvelope;
    const { key, sequencer } = assertDefined(Records[0], 'record').s3.object;
    const event = `${key} ${sequencer}`;
    const now = clock.monotonicNow();
    this.arrivals.getOrInsert(event, []).push(now);
    this.peakRequests = Math.max(this.peakRequests, ++this.#requests);
    const isClosing = headers['connection'] === 'close';
    if (isClosing) this.closingRequests++;
    if (this.#serial !== null) await this.#serial.connect(node);
    const acceptedAt = clock.monotonicNow();
    const latencyMs = key.startsWith('stuck') ? Infinity : this.#enqueue(acceptedAt) - acceptedAt;
    await new Promise<void>((resolve) => clock.after(Math.min(latencyMs, idleTimeoutMs), resolve));
    this.#serial?.release(node, isClosing ? 0 : keepAliveMs);
    this.#requests--;
    if (acceptedAt + latencyMs > now + idleTimeoutMs) throw new NoResponseError('timeout', true);
    if (!isAcceptable(key)) return { status: this.errorStatus, headers: new Map(), body: EMPTY_BODY };
    this.#confirmed.add(event);
    return { status: 204, headers: new Map(), body: EMPTY_BODY };
  }

  /** Returns when the request will be done. */
  #enqueue(now: number): number {
    const freeAt = Math.min(...this.#workers);
    return (this.#workers[this.#workers.indexOf(freeAt)] = Math.max(now, freeAt) + this.workMs);
  }
}
