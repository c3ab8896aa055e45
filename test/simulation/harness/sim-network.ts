/**
 * The simulated network. Each machine has an endpoint named `host:port`, each connection is a pair of SimStreams, and
 * all faults are drawn from one random generator. The network carries bytes instead of messages, so production framing,
 * pooling, timeouts and backpressure are exercised.
 *
 * A blocked link silently drops bytes in one direction, so only timeouts detect it. Packet loss appears as
 * retransmission delay. TCP never duplicates data, so duplication is modeled by replaying earlier requests on new
 * connections. Source: protocol#tests; [VOPR] "network simulation".
 */
import { formatAddress, type NodeAddress } from '../../../src/common/domain/cluster/node-address.ts';
import type { ByteNetwork, ByteStream, Listener } from '../../../src/common/ports/byte-network.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { FrameSplitter, Recording } from './frame-tap.ts';
import { createSystemError } from './sim-error.ts';
import { SimStream, type Link } from './sim-stream.ts';

export interface NetworkFaults {
  /** One-way latency in milliseconds, uniform in [min, max). */
  readonly latencyMinMs: number;
  readonly latencyMaxMs: number;
  /** Added to every transmission during a delay spike. */
  readonly extraDelayMs: number;
  /** Probability in [0, 1) that a batch of written bytes is lost and retransmitted. */
  readonly lossProbability: number;
  /** Probability that the connection is reset partway through a batch. */
  readonly resetProbability: number;
  /** Probability that a batch arrives in two chunks at different times. */
  readonly splitProbability: number;
}

export const HEALTHY_NETWORK: NetworkFaults = {
  latencyMinMs: 0.1,
  latencyMaxMs: 0.5,
  extraDelayMs: 0,
  lossProbability: 0,
  resetProbability: 0,
  splitProbability: 0,
};

export interface SimNetworkDeps {
  readonly clock: Clock;
  readonly random: Random;
}

/** Initial TCP retransmission timeout. Doubles with each consecutive loss. */
const RETRANSMIT_MS = 200;
const MAX_CONSECUTIVE_LOSSES = 5;
const FIRST_EPHEMERAL_PORT = 49_152;
/** Virtual milliseconds that a replay connection stays open. Its replies are discarded. */
const REPLAY_OPEN_MS = 2_000;
const REPLAY_DIAL_TIMEOUT_MS = 1_000;
/** Number of most recent connections to replay, including closed ones. */
const MAX_REPLAYED_CONNECTIONS = 12;

/** Called with each complete frame on arrival. */
export type FrameWatcher = (from: string, to: string, frame: Buffer) => void;

/** `hang` never replies. A number is the delay of a correct reply, in milliseconds. */
export type LookupFault = 'servfail' | 'nxdomain' | 'hang' | number;

interface OpenPort {
  readonly node: string;
  readonly onStream: (stream: ByteStream) => void;
}

export class SimNetwork {
  readonly #deps: SimNetworkDeps;
  readonly #link: Link;
  #faults: NetworkFaults;
  readonly #ports = new Map<string, OpenPort>();
  /** Open streams by local node. */
  readonly #streams = new Map<string, Set<SimStream>>();
  /** Blocked links, as `from>to`. */
  readonly #blockedLinks = new Set<string>();
  /** Crashes per node. A connection attempt is abandoned if the count changes before it completes. */
  readonly #crashCounts = new Map<string, number>();
  /** By node. The key null applies to all others. */
  readonly #lookupFaults = new Map<string | null, LookupFault>();
  /** The address of each name. By default, a name is its own address. */
  readonly #records = new Map<string, string>();
  /** The host at each address, if that is not the host of the same name. */
  readonly #routes = new Map<string, string>();
  #nextFreePort = FIRST_EPHEMERAL_PORT;
  #watcher: FrameWatcher | null = null;
  #isRecording = false;
  /** Frame reassembly and recording state per sender, while frames are watched or recorded. */
  readonly #taps = new Map<SimStream, { readonly splitter: FrameSplitter; readonly recording: Recording | null }>();
  readonly #outboundStreams = new WeakSet<SimStream>();

  constructor(deps: SimNetworkDeps, faults: NetworkFaults) {
    this.#deps = deps;
    this.#faults = faults;
    this.#link = {
      clock: deps.clock,
      drawLatencyMs: () => this.#drawTransitMs(),
      isBlocked: (from, to) => this.#blockedLinks.size > 0 && this.#blockedLinks.has(`${from}>${to}`),
      drawDelivery: (bytes) => this.#drawDelivery(bytes),
      onDelivered: (sender, bytes) => {
        this.#tap(sender, bytes);
      },
    };
  }

  /** Reports every frame on new connections to the watcher. */
  watchFrames(watcher: FrameWatcher): void {
    this.#watcher = watcher;
  }

  /** Starts recording requests on new connections, so that they can be replayed. */
  recordRequests(): void {
    this.#isRecording = true;
  }

  /** Replays recent requests to the node on new connections. Returns the number of connections replayed. */
  replayRequests(to: string, delayMs: number): number {
    const { clock } = this.#deps;
    const recordings = [...this.#taps.values()]
      .flatMap(({ recording }) => recording ?? [])
      .filter((recording) => recording.to === to)
      .slice(-MAX_REPLAYED_CONNECTIONS);
    const replays = recordings
      .map((recording) => ({ from: recording.from, frames: recording.frames() }))
      .filter(({ frames }) => frames.length > 0);
    for (const { from, frames } of replays)
      clock.after(delayMs, () => {
        this.replay(from, to, frames);
      });
    return replays.length;
  }

  /** Returns the network interface of one machine. */
  endpoint(node: string): ByteNetwork {
    return {
      lookup: (host) => this.#lookup(node, host),
      dial: (address, timeoutMs) => this.#dial(node, address, timeoutMs),
      listen: (host, port, onStream) => this.#listen(node, host, port, onStream),
    };
  }

  /** Updates the fault rates. Bytes in flight are unaffected. */
  setFaults(change: Partial<NetworkFaults>): void {
    this.#faults = { ...this.#faults, ...change };
  }

  /** Sets the fault of one node's lookups, or by default of all nodes. Null ends it. `healAll` does not. */
  setLookupFault(fault: LookupFault | null, node: string | null = null): void {
    if (fault !== null) this.#lookupFaults.set(node, fault);
    else if (node === null) this.#lookupFaults.clear();
    else this.#lookupFaults.delete(node);
  }

  /** Gives a host a new address, like a new pod. Its previous address leads to `successor`, or else to no listener. */
  moveHost(host: string, address: string, successor = 'unassigned'): void {
    this.#routes.set(this.#records.get(host) ?? host, successor);
    this.#routes.set(address, host);
    this.#records.set(host, address);
  }

  /** Blocks all traffic from `from` to `to`. */
  block(from: string, to: string): void {
    this.#blockedLinks.add(`${from}>${to}`);
  }

  heal(from: string, to: string): void {
    this.#blockedLinks.delete(`${from}>${to}`);
  }

  /** Blocks every link between the two sides, in both directions. */
  partition(sideA: readonly string[], sideB: readonly string[]): void {
    for (const a of sideA) {
      for (const b of sideB) {
        this.block(a, b);
        this.block(b, a);
      }
    }
  }

  healAll(): void {
    this.#blockedLinks.clear();
  }

  /** Resets all of the node's connections at both ends. */
  resetConnections(node: string): void {
    const error = createSystemError('ECONNRESET', 'connection reset by the network');
    for (const stream of [...(this.#streams.get(node) ?? [])]) stream.reset(error, error);
  }

  /** Closes a dead process's listeners and connections without invoking its handlers. */
  crash(node: string): void {
    this.#crashCounts.set(node, this.#getCrashCount(node) + 1);
    for (const [port, { node: owner }] of [...this.#ports]) if (owner === node) this.#ports.delete(port);
    for (const stream of [...(this.#streams.get(node) ?? [])]) stream.crash();
  }

  /** Returns the number of open connections at this node. */
  connectionCount(node: string): number {
    return this.#streams.get(node)?.size ?? 0;
  }

  /** Sends a HELLO frame and requests on a new connection, and discards the replies. */
  replay(from: string, to: string, frames: readonly Buffer[]): void {
    const [host = '', port = ''] = to.split(':');
    const ignore = (): void => {};
    this.#dial(from, { host, port: Number(port) }, REPLAY_DIAL_TIMEOUT_MS).then((stream) => {
      stream.start({ onBytes: ignore, onDrain: ignore, onClose: ignore });
      stream.write(frames);
      this.#deps.clock.after(REPLAY_OPEN_MS, () => {
        stream.destroy();
      });
    }, ignore);
  }

  #tap(sender: SimStream, bytes: Buffer): void {
    if (this.#watcher === null && !this.#isRecording) return;
    let tap = this.#taps.get(sender);
    if (tap === undefined) {
      const shouldRecord = this.#isRecording && this.#outboundStreams.has(sender);
      tap = {
        splitter: new FrameSplitter(),
        recording: shouldRecord ? new Recording(sender.node, sender.remote) : null,
      };
      this.#taps.set(sender, tap);
    }
    for (const frame of tap.splitter.push(bytes)) {
      tap.recording?.add(frame);
      this.#watcher?.(sender.node, sender.remote, frame);
    }
  }

  #getCrashCount(node: string): number {
    return this.#crashCounts.get(node) ?? 0;
  }

  #lookup(node: string, host: string): Promise<string> {
    const fault = this.#lookupFaults.get(node) ?? this.#lookupFaults.get(null);
    const address = this.#records.get(host) ?? host;
    return new Promise((resolve, reject) => {
      if (fault === undefined) resolve(address);
      else if (typeof fault === 'number') this.#deps.clock.after(fault, () => resolve(address));
      else if (fault !== 'hang') reject(createSystemError(fault === 'nxdomain' ? 'ENOTFOUND' : 'EAI_AGAIN', host));
    });
  }

  #dial(node: string, address: NodeAddress, timeoutMs: number): Promise<ByteStream> {
    const { clock } = this.#deps;
    const target = formatAddress({ ...address, host: this.#routes.get(address.host) ?? address.host });
    const crashCount = this.#getCrashCount(node);
    const startedAt = clock.monotonicNow();
    return new Promise((resolve, reject) => {
      const attempt = (): void => {
        const port = this.#ports.get(target);
        const owner = port?.node ?? target;
        if (this.#link.isBlocked(node, owner) || this.#link.isBlocked(owner, node)) {
          const remainingMs = timeoutMs - (clock.monotonicNow() - startedAt);
          if (remainingMs <= 0) reject(createSystemError('ETIMEDOUT', `connection to ${target} timed out`));
          else clock.after(Math.min(RETRANSMIT_MS, remainingMs), attempt);
          return;
        }
        if (this.#getCrashCount(node) !== crashCount) return;
        if (port === undefined) {
          clock.after(this.#drawTransitMs(), () =>
            reject(createSystemError('ECONNREFUSED', `no listener at ${target}`)),
          );
          return;
        }
        const clientStream = this.#createStream(node, owner);
        const serverStream = this.#createStream(owner, node);
        this.#outboundStreams.add(clientStream);
        SimStream.connect(clientStream, serverStream);
        port.onStream(serverStream);
        clock.after(this.#drawTransitMs(), () => {
          if (clock.monotonicNow() - startedAt > timeoutMs) {
            clientStream.destroy();
            reject(createSystemError('ETIMEDOUT', `connection to ${target} timed out`));
          } else {
            resolve(clientStream);
          }
        });
      };
      clock.after(this.#drawTransitMs(), attempt);
    });
  }

  #createStream(node: string, remote: string): SimStream {
    const open = this.#streams.get(node) ?? new Set<SimStream>();
    this.#streams.set(node, open);
    const stream = new SimStream(this.#link, node, remote, (closed) => open.delete(closed));
    open.add(stream);
    return stream;
  }

  #listen(node: string, host: string, port: number, onStream: (stream: ByteStream) => void): Promise<Listener> {
    const boundPort = port === 0 ? this.#nextFreePort++ : port;
    const key = formatAddress({ host, port: boundPort });
    if (this.#ports.has(key)) return Promise.reject(createSystemError('EADDRINUSE', `${key} is in use`));
    const open: OpenPort = { node, onStream };
    this.#ports.set(key, open);
    return Promise.resolve({
      port: boundPort,
      close: () => {
        if (this.#ports.get(key) === open) this.#ports.delete(key);
        return Promise.resolve();
      },
    });
  }

  #drawTransitMs(): number {
    const { latencyMinMs, latencyMaxMs, extraDelayMs, lossProbability } = this.#faults;
    const { random } = this.#deps;
    let transitMs = extraDelayMs + latencyMinMs + random.float() * (latencyMaxMs - latencyMinMs);
    if (lossProbability > 0) {
      for (let losses = 0; losses < MAX_CONSECUTIVE_LOSSES && random.float() < lossProbability; losses++)
        transitMs += RETRANSMIT_MS * 2 ** losses;
    }
    return transitMs;
  }

  #drawDelivery(bytes: number): { bytes: number; isReset: boolean } {
    const { resetProbability, splitProbability } = this.#faults;
    const { random } = this.#deps;
    if (resetProbability > 0 && random.float() < resetProbability)
      return { bytes: random.intBelow(bytes + 1), isReset: true };
    if (splitProbability > 0 && bytes > 1 && random.float() < splitProbability)
      return { bytes: 1 + random.intBelow(bytes - 1), isReset: false };
    return { bytes, isReset: false };
  }
}
