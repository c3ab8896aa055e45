/**
 * Emulates a Kubernetes Service: a round-robin TCP proxy to the ready nodes. Resets connections if no node is ready.
 */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

export class LocalService {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  readonly #scheme: string;
  #nextIndex = 0;

  private constructor(getReadyPorts: () => readonly number[], scheme: string) {
    this.#scheme = scheme;
    this.#server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
      const readyPorts = getReadyPorts();
      const port = readyPorts[this.#nextIndex++ % Math.max(1, readyPorts.length)];
      if (port === undefined) {
        client.resetAndDestroy();
        return;
      }
      const target = connect({ port, host: '127.0.0.1', allowHalfOpen: true, noDelay: true });
      for (const [socket, other] of [
        [client, target],
        [target, client],
      ] as const) {
        this.#sockets.add(socket);
        socket.on('error', () => {
          other.resetAndDestroy();
        });
        socket.once('close', () => {
          this.#sockets.delete(socket);
          if (socket.errored === null) other.end();
        });
        socket.pipe(other);
      }
    });
  }

  /**
   * @param getReadyPorts - Returns the gateway ports of the ready nodes.
   * @param scheme - Used only in `url`; the proxy does not terminate TLS.
   */
  static async start(getReadyPorts: () => readonly number[], scheme: 'http' | 'https'): Promise<LocalService> {
    const service = new LocalService(getReadyPorts, scheme);
    service.#server.listen(0, '127.0.0.1');
    await once(service.#server, 'listening');
    return service;
  }

  get url(): string {
    return `${this.#scheme}://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => {
      this.#server.close(resolve);
    });
  }
}
