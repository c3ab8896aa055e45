/**
 * Wraps a network endpoint so that events are delivered only while the simulated process is running. The ProcessGate
 * defers events while the process is paused, drops them after a crash, and counts open handles.
 */
import { formatAddress, type NodeAddress } from '../../../src/common/domain/cluster/node-address.ts';
import type { ByteNetwork, ByteStream, ByteStreamHandlers, Listener } from '../../../src/common/ports/byte-network.ts';
import type { PipeEndpoint } from '../../../src/common/ports/pipes.ts';
import type { ProcessGate } from './process-gate.ts';

export class ProcessNetwork implements ByteNetwork {
  readonly #endpoint: ByteNetwork;
  readonly #gate: ProcessGate;

  constructor(endpoint: ByteNetwork, gate: ProcessGate) {
    this.#endpoint = endpoint;
    this.#gate = gate;
  }

  /** Not an open handle: a lookup cannot be canceled, and may outlast the process. */
  lookup(host: string): Promise<string> {
    return new Promise((resolve, reject) => {
      this.#endpoint.lookup(host).then(
        (address) => this.#gate.deliver(() => resolve(address)),
        (error: Error) => this.#gate.deliver(() => reject(error)),
      );
    });
  }

  async dial(address: NodeAddress, timeoutMs: number): Promise<ByteStream> {
    const stream = await this.#gate.guard('dial', () => this.#endpoint.dial(address, timeoutMs));
    return new ProcessStream(stream, this.#gate);
  }

  offloadsBulk(host: string): boolean {
    return this.#endpoint.offloadsBulk?.(host) ?? false;
  }

  async listen(host: string, port: number, onStream: (stream: ByteStream) => void): Promise<Listener> {
    const gate = this.#gate;
    const listener = await gate.guard('listener', () =>
      this.#endpoint.listen(host, port, (stream) => {
        if (gate.isDead()) stream.destroy();
        else gate.deliver(() => onStream(new ProcessStream(stream, gate)));
      }),
    );
    gate.adjustOpenCount('listener', 1);
    return {
      port: listener.port,
      close: async () => {
        await gate.guard('listener', () => listener.close());
        gate.adjustOpenCount('listener', -1);
      },
    };
  }
}

/** Lets the node `name` reach the other nodes of its process as `NodeNetwork` does, bypassing the network's faults. */
export function addPipes(network: ByteNetwork, pipes: PipeEndpoint, name: string): ByteNetwork {
  return {
    lookup: (host) => network.lookup(host),
    offloadsBulk: (host) => network.offloadsBulk?.(host) ?? false,
    dial: async (address, timeoutMs) => pipes.dial(formatAddress(address)) ?? (await network.dial(address, timeoutMs)),
    listen: async (host, port, onStream) => {
      const listener = await network.listen(host, port, onStream);
      const stop = pipes.listen(name, onStream);
      const close = (): Promise<void> => {
        stop();
        return listener.close();
      };
      return { port: listener.port, close };
    },
  };
}

class ProcessStream implements ByteStream {
  readonly remote: string;
  readonly #stream: ByteStream;
  readonly #gate: ProcessGate;

  constructor(stream: ByteStream, gate: ProcessGate) {
    this.#stream = stream;
    this.#gate = gate;
    this.remote = stream.remote;
    gate.adjustOpenCount('stream', 1);
  }

  start(handlers: ByteStreamHandlers): void {
    const gate = this.#gate;
    this.#stream.start({
      onBytes: (bytes) => gate.deliver(() => handlers.onBytes(bytes)),
      onDrain: () => gate.deliver(() => handlers.onDrain()),
      onClose: (error) => {
        gate.deliver(() => {
          gate.adjustOpenCount('stream', -1);
          handlers.onClose(error);
        });
      },
    });
  }

  write(chunks: readonly Uint8Array[]): boolean {
    return this.#gate.isDead() ? true : this.#stream.write(chunks);
  }

  queuedBytes(): number {
    return this.#stream.queuedBytes();
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }

  end(): void {
    if (!this.#gate.isDead()) this.#stream.end();
  }

  destroy(): void {
    if (!this.#gate.isDead()) this.#stream.destroy();
  }
}
