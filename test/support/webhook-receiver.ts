/** An HTTP server that records the bucket notifications that it accepts. */
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';

export interface EventRecord {
  readonly eventName: string;
  readonly s3: {
    readonly object: {
      readonly key: string;
      readonly sequencer: string;
      readonly versionId?: string;
      readonly size?: number;
      readonly userMetadata?: Readonly<Record<string, string>>;
    };
  };
}

export interface EventEnvelope {
  readonly EventName: string;
  readonly Key: string;
  readonly Records: readonly EventRecord[];
}

export class WebhookReceiver {
  readonly requests: { path: string; authorization: string | undefined; body: EventEnvelope }[] = [];
  /** Null closes the connection without a response. 102 is repeated, and has no final response. */
  getStatus: (path: string) => number | null = () => 200;
  getLocation: (path: string) => string = () => '/elsewhere';
  readonly #server: Server = createServer((req, res) => {
    const { url: path = '', headers } = req;
    const respond = (body: unknown): void => {
      const status = this.getStatus(path);
      if (status === null) return void res.destroy();
      if (status === 102) return void res.socket?.write('HTTP/1.1 102 Processing\r\n\r\n'.repeat(10));
      if (status < 300) this.requests.push({ path, authorization: headers.authorization, body: body as EventEnvelope });
      res.writeHead(status, { location: this.getLocation(path) }).end();
    };
    json(req).then(respond, () => res.destroy());
  });

  static async start(): Promise<WebhookReceiver> {
    const receiver = new WebhookReceiver();
    await once(receiver.#server.listen(0, '127.0.0.1'), 'listening');
    return receiver;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  get records(): readonly EventRecord[] {
    return this.requests.flatMap(({ body }) => body.Records);
  }

  async stop(): Promise<void> {
    const closed = once(this.#server.close(), 'close');
    this.#server.closeAllConnections();
    await closed;
  }
}
