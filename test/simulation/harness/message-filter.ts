/** Intercepts chosen peer messages at their sender, so that a scenario can drop them or deliver them late. */
import type { ByteNetwork, ByteStream } from '../../../src/common/ports/byte-network.ts';
import { decodeMessage } from '../../../src/rpc/protocol/codec.ts';
import type { PeerMessage } from '../../../src/rpc/protocol/message.ts';
import { parseFrame } from '../../support/parse-frame.ts';
import { FrameSplitter } from './frame-tap.ts';
import type { SimNetwork } from './sim-network.ts';

/** `from` and `to` are node names. A node's calls to itself are not messages. */
export type MessageMatcher = (message: PeerMessage, from: string, to: string) => boolean;

/** Holds every matching message. The sender's calls time out as usual. */
export interface MessageHold {
  readonly messages: readonly PeerMessage[];
  /** Ends the hold and discards the messages. */
  drop(): void;
  /** Ends the hold and sends the messages on their connections, if those are still open. */
  release(): void;
  /** Ends the hold and sends the requests on new connections, even if their sender has crashed. Replies are lost. */
  replay(): void;
}

interface HeldFrame {
  readonly release: () => void;
  readonly replay: () => void;
}

export class MessageFilter {
  readonly #network: SimNetwork;
  readonly #holds = new Set<{ matches: MessageMatcher; messages: PeerMessage[]; frames: HeldFrame[] }>();

  constructor(network: SimNetwork) {
    this.#network = network;
  }

  hold(matches: MessageMatcher): MessageHold {
    const hold = { matches, messages: [] as PeerMessage[], frames: [] as HeldFrame[] };
    this.#holds.add(hold);
    const end = (): readonly HeldFrame[] => (this.#holds.delete(hold) ? hold.frames : []);
    return {
      messages: hold.messages,
      drop: () => void end(),
      release: () => end().forEach(({ release }) => release()),
      replay: () => end().forEach(({ replay }) => replay()),
    };
  }

  /** Subjects all connections of a node to the holds. */
  wrap(endpoint: ByteNetwork, node: string): ByteNetwork {
    return {
      lookup: (host) => endpoint.lookup(host),
      dial: async (address, timeoutMs) => this.#wrapStream(await endpoint.dial(address, timeoutMs), node),
      listen: (host, port, onStream) =>
        endpoint.listen(host, port, (stream) => onStream(this.#wrapStream(stream, node))),
    };
  }

  #wrapStream(stream: ByteStream, from: string): ByteStream {
    const splitter = new FrameSplitter();
    const write = stream.write.bind(stream);
    let hello: Buffer | null = null;
    const isHeld = (frame: Buffer): boolean => {
      hello ??= frame;
      const decoded = frame === hello || this.#holds.size === 0 ? null : decodeMessage(parseFrame(frame));
      if (decoded === null || decoded.kind === 'malformed') return false;
      const hold = [...this.#holds].find(({ matches }) => matches(decoded.message, from, stream.remote));
      const frames = [hello, frame];
      hold?.messages.push(decoded.message);
      hold?.frames.push({
        release: () => void write([frame]),
        replay: () => this.#network.replay(from, stream.remote, frames),
      });
      return hold !== undefined;
    };
    stream.write = (chunks) => write(splitter.push(Buffer.concat(chunks)).filter((frame) => !isHeld(frame)));
    return stream;
  }
}
