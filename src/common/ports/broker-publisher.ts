/** Publishes bucket events to a message broker. */
import type { BrokerDefinition } from '../domain/targets/broker.ts';

/** `publish` settles within this time, including any connection setup. */
export const PUBLISH_TIMEOUT_MS = 10_000;

export interface BrokerMessage {
  /** "BUCKET/KEY". Kafka's record key, which selects the partition. */
  readonly key: string;
  /** JSON. */
  readonly body: Uint8Array;
  /** Printable ASCII that is the same for each attempt to send an event to a target, for deduplication. */
  readonly id: string;
  /** Only AMQP sends them. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** The broker did not confirm a message, but may have it. The text is suitable for users and contains no secret. */
export class BrokerError extends Error {
  /** True if the broker refused this message and may accept others. False for an outage or a bad setting. */
  readonly isRejection: boolean;

  constructor(message: string, isRejection = false) {
    super(message);
    this.isRejection = isRejection;
  }
}

export interface BrokerPublisher {
  /**
   * Resolves only when the broker has confirmed the message. Connects if necessary. Calls may be concurrent. After a
   * failure, the message must not be sent again in the background, where it could overtake a later one.
   *
   * @throws BrokerError
   */
  publish(message: BrokerMessage): Promise<void>;
  /** Closes the connections. Never throws. */
  close(): Promise<void>;
}

/** Loads no library and opens no connection before the first message. */
export type CreateBrokerPublisher = (definition: BrokerDefinition) => BrokerPublisher;
