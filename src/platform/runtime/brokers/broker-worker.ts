/** The thread that holds the connections to a broker. A driver and its library load with their first connection. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { setMaxListeners } from 'node:events';
import type { ConnectionOptions } from 'node:tls';
import { parentPort, type MessagePort } from 'node:worker_threads';
import type { BrokerDefinition, BrokerTls } from '../../../common/domain/targets/broker.ts';
import { BrokerError, type BrokerMessage } from '../../../common/ports/broker-publisher.ts';
import { lookupForSocket } from '../network/name-resolver.ts';
import { createClientContext, trustAuthorities } from '../http/trust-store.ts';
import { describeCauses, type Send, type Session } from './reconnecting-publisher.ts';

export interface OpenRequest {
  readonly definition: BrokerDefinition;
  readonly index: number;
  readonly authorities: readonly string[] | null;
  /** Carries `SendRequest` and `SendReply`. */
  readonly port: MessagePort;
}

export interface SendRequest {
  readonly sequence: number;
  readonly message: BrokerMessage;
}

/** The confirmation or rejection of a message or, without a sequence number, the failure of the session. */
export type SendReply =
  | { readonly sequence: number; readonly error: string | null }
  | { readonly sequence: null; readonly error: string };

const HEARTBEAT_INTERVAL_MS = 1_000;
const DEFAULT_TLS: BrokerTls = { ca: null, cert: null, key: null, skipVerify: false };

const currentSession = new AsyncLocalStorage<Session>();

// This also receives unhandled rejections. If the session is unknown, the timeout of its next message ends it.
process.on('uncaughtException', (error) => currentSession.getStore()?.fail(error));
parentPort?.on('message', serveSession);
// The main thread terminates this one if the heartbeats stop.
setInterval(() => parentPort?.postMessage(null), HEARTBEAT_INTERVAL_MS).unref();

function serveSession({ definition, index, authorities, port }: OpenRequest): void {
  if (authorities !== null) trustAuthorities(authorities);
  const controller = new AbortController();
  const { signal } = controller;
  setMaxListeners(0, signal);
  const reply = (result: SendReply): void => void (signal.aborted || port.postMessage(result));
  const fail = (error: unknown): void => {
    reply({ sequence: null, error: describeCauses(error) });
    controller.abort();
  };
  const session = { signal, index, fail };
  const ready = currentSession.run(session, () => connect(definition, session));
  ready.catch(fail);
  const publish = async ({ sequence, message }: SendRequest): Promise<void> => {
    try {
      const send = await ready;
      signal.throwIfAborted();
      await send(message);
      reply({ sequence, error: null });
    } catch (error) {
      if (error instanceof BrokerError && error.isRejection) reply({ sequence, error: error.message });
      else fail(error);
    }
  };
  port.on('message', (request: SendRequest) => void currentSession.run(session, publish, request));
  port.on('close', () => controller.abort());
}

async function connect(definition: BrokerDefinition, session: Session): Promise<Send> {
  const tls = definition.tls ?? DEFAULT_TLS;
  const getTlsOptions = (): ConnectionOptions => ({
    secureContext: createClientContext(tls),
    rejectUnauthorized: !tls.skipVerify,
    lookup: lookupForSocket,
  });
  switch (definition.type) {
    case 'kafka':
      return await (await import('./kafka.ts')).connectKafka(definition, session, getTlsOptions);
    case 'amqp':
      return await (await import('./amqp.ts')).connectAmqp(definition, session, getTlsOptions);
    case 'nats':
      return await (await import('./nats.ts')).connectNats(definition, session, getTlsOptions);
  }
}
