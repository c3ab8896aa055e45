/**
 * A TCP proxy that adds latency. Unlike the slow links of the chaos tests, it does not limit the bytes in flight, so
 * only the windows of the application limit the throughput.
 */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

export class DelayProxy {
  /** Applies to data that arrives after the change. */
  roundTripMs = 0;
  readonly #server = createServer({ noDelay: true });

  /** Forwards `port` of one address to the same port of another. */
  async listen(host: string, targetHost: string, port: number): Promise<void> {
    this.#server.on('connection', (client) => {
      const target = connect({ host: targetHost, port, noDelay: true });
      this.#forward(client, target);
      this.#forward(target, client);
    });
    await once(this.#server.listen(port, host), 'listening');
  }

  /** Open connections end with their servers. */
  close(): void {
    this.#server.close();
  }

  #forward(source: Socket, sink: Socket): void {
    let queue: Promise<unknown> = Promise.resolve();
    const delay = (deliver: () => unknown): void => {
      const dueMs = performance.now() + this.roundTripMs / 2;
      queue = queue.then(async () => {
        const leftMs = dueMs - performance.now();
        if (leftMs > 0) await sleep(leftMs);
        deliver();
      });
    };
    source.on('data', (chunk) => delay(() => sink.write(chunk)));
    source.on('close', () => delay(() => sink.end()));
    source.on('error', () => undefined);
  }
}
