/** Counts the frames that the simulated network delivers. Requests, replies and handshakes are one message each. */
import { HELLO_TYPE } from '../../../src/rpc/protocol/hello.ts';
import { MESSAGES } from '../../../src/rpc/protocol/message.ts';

export interface Traffic {
  readonly messages: number;
  /** Whole frames, without TLS and TCP overhead. */
  readonly bytes: number;
}

export const NO_TRAFFIC: Traffic = { messages: 0, bytes: 0 };

const FRAME_TYPE_OFFSET = 3;
const KINDS_BY_TYPE = new Map<number | undefined, string>([
  [HELLO_TYPE, 'hello'],
  ...Object.entries(MESSAGES).map(([kind, { type }]) => [type, kind] as const),
]);

export class TrafficCounter {
  readonly byKind = new Map<string, Traffic>();
  /** Sent plus received. */
  readonly #byNode = new Map<string, Traffic>();
  readonly #isCounted: (kind: string) => boolean;

  constructor(isCounted: (kind: string) => boolean) {
    this.#isCounted = isCounted;
  }

  record(from: string, to: string, frame: Buffer): void {
    const kind = KINDS_BY_TYPE.get(frame[FRAME_TYPE_OFFSET]) ?? 'other';
    if (!this.#isCounted(kind)) return;
    const traffic = { messages: 1, bytes: frame.length };
    const add = (totals: Map<string, Traffic>, key: string): void =>
      void totals.set(key, addTraffic(totals.get(key) ?? NO_TRAFFIC, traffic));
    add(this.byKind, kind);
    add(this.#byNode, from);
    add(this.#byNode, to);
  }

  sum(): Traffic {
    return [...this.byKind.values()].reduce((sum, part) => addTraffic(sum, part), NO_TRAFFIC);
  }

  /** Returns the most messages and the most bytes that any one node sent and received. */
  findBusiest(): Traffic {
    const nodes = [...this.#byNode.values()];
    return {
      messages: Math.max(0, ...nodes.map(({ messages }) => messages)),
      bytes: Math.max(0, ...nodes.map(({ bytes }) => bytes)),
    };
  }
}

/** Returns `a + factor * b`. */
export function addTraffic(a: Traffic, b: Traffic, factor = 1): Traffic {
  return { messages: a.messages + factor * b.messages, bytes: a.bytes + factor * b.bytes };
}

export function divideTraffic(traffic: Traffic, divisor: number): Traffic {
  return addTraffic(NO_TRAFFIC, traffic, 1 / divisor);
}
