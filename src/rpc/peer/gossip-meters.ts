/** Metrics for membership traffic (pings, gossip, joins, layout changes). Excludes handshakes and local calls. */
import { declareLabels, type Counter, type Labels, type Meter } from '../../common/ports/meter.ts';
import { CONTROL_MESSAGE_KINDS, type MessageKind } from '../protocol/message.ts';

const DIRECTIONS = ['in', 'out'] as const;
type Direction = (typeof DIRECTIONS)[number];

export class GossipMeters {
  readonly #messages: Counter;
  readonly #bytes: Counter;
  /** Only the message kinds in these maps are counted. */
  readonly #labels: Readonly<Record<Direction, ReadonlyMap<MessageKind, Labels>>>;

  constructor(meter: Meter) {
    const labels = (direction: Direction): ReadonlyMap<MessageKind, Labels> =>
      new Map(CONTROL_MESSAGE_KINDS.map((type) => [type, { direction, type }]));
    this.#labels = { in: labels('in'), out: labels('out') };
    this.#messages = meter.counter({
      name: 'dht_gossip_messages_total',
      help: 'Membership messages exchanged with other nodes, by kind.',
      labelNames: ['direction', 'type'],
      initial: DIRECTIONS.flatMap((direction) => [...this.#labels[direction].values()]),
    });
    this.#bytes = meter.counter({
      name: 'dht_gossip_bytes_total',
      help: 'Bytes of membership messages exchanged with other nodes.',
      ...declareLabels({ direction: DIRECTIONS }),
    });
  }

  record(direction: Direction, kind: MessageKind, bytes: number): void {
    const labels = this.#labels[direction].get(kind);
    if (labels === undefined) return;
    this.#messages.add(1, labels);
    this.#bytes.add(bytes, { direction });
  }
}
