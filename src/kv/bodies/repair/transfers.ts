/** State shared by all background transfers between replicas: downloads, rate limiter, byte counters and timers. */
import type { BodyLimits } from '../../../common/domain/bodies/body-limits.ts';
import { MAX_FRAME_BODY_BYTES } from '../../../common/domain/limits.ts';
import type { LostItems } from '../../../common/domain/status/lost-items.ts';
import { BackgroundThrottle, type BackgroundRateOptions } from '../../../common/pacing/background-throttle.ts';
import { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { DecoderWorkers } from '../../../common/ports/byte-workers.ts';
import { declareLabels, type Counter, type Meter } from '../../../common/ports/meter.ts';
import type { ViewSource } from '../../../cluster/ring/cluster-view.ts';
import type { Store } from '../../../storage/io/store.ts';
import type { RemoteBodyReaderOptions } from '../read/body-reader.ts';
import { BodyDownloads, REBUILD_RESULTS, type BodyDownloadOptions } from './download.ts';
import { LostBodies } from './lost-bodies.ts';
import { PartialCopies } from './partial-copies.ts';
import { PeerLatencies } from '../read/peer-latencies.ts';

export interface TransfersDeps {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly caller: PeerCaller;
  readonly store: Store;
  readonly views: ViewSource;
  readonly lostItems: LostItems;
  readonly decoderWorkers?: DecoderWorkers | undefined;
}

export interface TransfersOptions extends BackgroundRateOptions {
  readonly bodies: BodyLimits;
  readonly downloads: Omit<BodyDownloadOptions, keyof RemoteBodyReaderOptions>;
  /** Timeout for one replication RPC. */
  readonly transferTimeoutMs: number;
}

function getReaderOptions({ bodies, transferTimeoutMs }: TransfersOptions): RemoteBodyReaderOptions {
  return {
    chunkBytes: bodies.chunkBytes,
    fetchBytes: Math.min(4 * bodies.chunkBytes, MAX_FRAME_BODY_BYTES),
    readAheadWindowBytes: 8 * bodies.chunkBytes,
    grownWindowBytesMax: 64 * bodies.chunkBytes,
    callTimeoutMs: transferTimeoutMs,
    progressTimeoutMs: bodies.progressTimeoutMs,
  };
}

export function getDownloadOptions(options: TransfersOptions): BodyDownloadOptions {
  // Fetch one chunk per request, because the store writes one chunk at a time. The budget covers no larger window.
  const fetchBytes = options.bodies.chunkBytes;
  return { ...getReaderOptions(options), ...options.downloads, fetchBytes, grownWindowBytesMax: 0 };
}

export class Transfers {
  readonly #transferredBytes: Counter;
  readonly sleeper: Sleeper;
  readonly latencies: PeerLatencies;
  readonly rate: BackgroundThrottle;
  readonly downloads: BodyDownloads;
  readonly partialCopies: PartialCopies;
  readonly lostBodies: LostBodies;
  /** Options for streaming large bodies from other nodes. */
  readonly readerOptions: RemoteBodyReaderOptions;

  constructor(
    { clock, meter, caller, store, views, lostItems, decoderWorkers }: TransfersDeps,
    options: TransfersOptions,
  ) {
    this.#transferredBytes = meter.counter({
      name: 'dht_rebalance_transferred_bytes_total',
      help:
        'Object bytes transferred between replicas. in: received. out: sent, excluding large bodies, whose ' +
        'fetches are indistinguishable from client reads.',
      ...declareLabels({ direction: ['in', 'out'] }),
    });
    const rebuilds = meter.counter({
      name: 'dht_shard_rebuilds_total',
      help:
        'Attempts to rebuild a shard on this node. linked: shared with another version. copied: from the node ' +
        'that stored it before. decoded: from other shards.',
      ...declareLabels({ result: REBUILD_RESULTS }),
    });
    this.sleeper = new Sleeper(clock);
    this.latencies = new PeerLatencies(clock);
    this.rate = new BackgroundThrottle(this.sleeper, options);
    this.readerOptions = getReaderOptions(options);
    this.downloads = new BodyDownloads(
      {
        caller,
        store,
        views,
        sleeper: this.sleeper,
        latencies: this.latencies,
        decoderWorkers,
        onBytes: this.recordReceived,
        onRebuild: (result) => rebuilds.add(1, { result }),
        throttle: this.rate.throttleReceive,
      },
      getDownloadOptions(options),
    );
    this.partialCopies = new PartialCopies(
      { caller, store, views, sleeper: this.sleeper, throttle: this.rate.throttleReceive },
      this.readerOptions,
    );
    const { downloads, partialCopies } = this;
    this.lostBodies = new LostBodies({ caller, clock, store, views, lostItems, downloads, partialCopies });
  }

  readonly recordReceived = (bytes: number): void => {
    this.#transferredBytes.add(bytes, { direction: 'in' });
  };

  readonly recordSent = (bytes: number): void => {
    this.#transferredBytes.add(bytes, { direction: 'out' });
  };
}
