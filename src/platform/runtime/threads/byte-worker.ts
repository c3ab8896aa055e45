/** What runs on a thread of byte-threads.ts. */
import { parentPort } from 'node:worker_threads';
import { ownPool, type Pool } from '../../../common/domain/bodies/body-memory.ts';
import { assertDefined, assertNever } from '../../../common/domain/errors/assert.ts';
import type { ErrorResponseFormatter } from '../http/http-protocol.ts';
import type { OpenServer } from './http/messages.ts';
import { relayServer } from './http/server-relay.ts';
import { Links, ROOT_LINK } from './links.ts';
import { StreamRelay, type OpenStream } from './peers/stream-relay.ts';
import { serveSealer, type OpenSealer } from './sealing/fed-sealing.ts';
import { serveDecoder, type OpenDecoder } from './thread-decoders.ts';

export type RootCommand = OpenServer | OpenStream | OpenSealer | OpenDecoder;

/** The thread's first message. */
export interface RootReport {
  readonly pool: Pool | null;
}

export function runByteWorker(formatErrorResponse: ErrorResponseFormatter): void {
  const port = assertDefined(parentPort, 'the parent thread');
  const links = new Links(port, 'thread');
  links.pool = ownPool;
  const root = links.accept<RootReport, RootCommand>(ROOT_LINK, (command) => {
    switch (command.kind) {
      case 'server':
        return relayServer(links, command, formatErrorResponse);
      case 'stream':
        return void new StreamRelay(links, command);
      case 'sealer':
        return serveSealer(links, command);
      case 'decoder':
        return serveDecoder(links, command);
      default:
        return assertNever(command);
    }
  });
  root.send({ pool: ownPool });
  // A skipped message would leave a gap in a body.
  port.on('message', links.receive).on('messageerror', (error) => {
    throw error;
  });
}
