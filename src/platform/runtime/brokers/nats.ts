/** Publishes to a NATS subject. JetStream confirms that it has stored a message, core NATS only that it has read it. */
import { once } from 'node:events';
import { connect as connectTcp, isIP, type Socket } from 'node:net';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { connect as connectTls, type ConnectionOptions, type TLSSocket } from 'node:tls';
import { jetstream, JetStreamApiError } from '@nats-io/jetstream';
import * as nats from '@nats-io/transport-node';
import { NodeTransport } from '@nats-io/transport-node/lib/node_transport.js';
import type { NatsDefinition } from '../../../common/domain/targets/broker.ts';
import { BrokerError, PUBLISH_TIMEOUT_MS } from '../../../common/ports/broker-publisher.ts';
import { lookupForSocket } from '../network/name-resolver.ts';
import { rotateAddresses, type Send, type Session } from './reconnecting-publisher.ts';

/** For each server. */
const CONNECT_TIMEOUT_MS = 5_000;
const PING_INTERVAL_MS = 20_000;
const MESSAGE_TOO_LARGE = 10_054;

interface TransportOptions extends nats.ConnectionOptions {
  readonly signal: AbortSignal;
  readonly getTlsOptions: () => ConnectionOptions;
}

/**
 * The library's transport leaks the socket if a server hangs during the handshake, calls getaddrinfo on the threads of
 * the disks, and checks the certificate of an IP address against "localhost".
 */
class AbortableTransport extends NodeTransport {
  #host = '';

  override async dial({ hostname: host, port }: { hostname: string; port: number }): Promise<Socket> {
    const { signal } = this.options as TransportOptions;
    signal.throwIfAborted();
    this.#host = host;
    const socket = connectTcp({ host, port, lookup: lookupForSocket, noDelay: true });
    // Without an error, because the library removes all listeners at times.
    signal.addEventListener('abort', () => socket.destroy());
    await once(socket, 'connect', { signal });
    return socket;
  }

  override async startTLS(): Promise<TLSSocket> {
    const { signal, getTlsOptions } = this.options as TransportOptions;
    const host = this.#host;
    const serverName = isIP(host) === 0 ? { servername: host } : {};
    const socket = connectTls({ ...getTlsOptions(), ...serverName, host, socket: this.socket });
    await once(
      socket.on('error', () => undefined),
      'secureConnect',
      { signal },
    );
    return socket;
  }
}

export async function connectNats(
  definition: NatsDefinition,
  session: Session,
  getTlsOptions: () => ConnectionOptions,
): Promise<Send> {
  const options: TransportOptions = {
    name: 'dht',
    servers: rotateAddresses(definition.servers, session),
    noRandomize: true,
    ignoreClusterUpdates: true,
    reconnect: false,
    timeout: CONNECT_TIMEOUT_MS,
    pingInterval: PING_INTERVAL_MS,
    authenticator: selectAuthenticators(definition),
    // Null still uses TLS if the server requires it.
    tls: definition.tls === null ? null : {},
    signal: session.signal,
    getTlsOptions,
  };
  nats.setTransportFactory({ factory: () => new AbortableTransport() });
  const connection = await nats.NatsConnectionImpl.connect(options);
  watchConnection(connection).then(session.fail, session.fail);
  const { subject } = definition;
  const send = definition.jetStream ? createStreamSender(connection, subject) : createCoreSender(connection, subject);
  return (message) =>
    send(message).catch((error: unknown) => {
      const isTooLarge =
        (error instanceof JetStreamApiError && error.code === MESSAGE_TOO_LARGE) ||
        (error instanceof nats.InvalidArgumentError && error.message.includes('max_payload'));
      throw isTooLarge ? new BrokerError('The message exceeds the size limit of the broker', true) : error;
    });
}

function selectAuthenticators({
  username,
  password,
  token,
  credentials,
  nkeySeed,
}: NatsDefinition): nats.Authenticator[] {
  if (username !== null) return [nats.usernamePasswordAuthenticator(username, password ?? '')];
  if (token !== null) return [nats.tokenAuthenticator(token)];
  if (credentials !== null) return [nats.credsAuthenticator(Buffer.from(credentials))];
  return nkeySeed === null ? [] : [nats.nkeyAuthenticator(Buffer.from(nkeySeed))];
}

/** Returns the first error that the server reports, or the cause of the disconnection. */
async function watchConnection(connection: nats.NatsConnection): Promise<unknown> {
  for await (const status of connection.status()) if (status.type === 'error') return status.error;
  return await connection.closed();
}

function createCoreSender(connection: nats.NatsConnection, subject: string): Send {
  return async ({ body }) => {
    connection.publish(subject, body);
    await connection.flush();
    // The server reports a permission violation before its PONG, but the library queues it for watchConnection.
    await yieldToEventLoop();
  };
}

function createStreamSender(connection: nats.NatsConnection, subject: string): Send {
  const client = jetstream(connection, { timeout: PUBLISH_TIMEOUT_MS });
  return async ({ id, body }) => {
    const { seq } = await client.publish(subject, body, { msgID: id, retries: 1 }).catch((error: unknown) => {
      throw (error as Error).name === 'JetStreamNotEnabled' ? new Error(`No stream stores subject ${subject}`) : error;
    });
    // Any subscriber of the subject can reply.
    if (!(seq > 0)) throw new Error('The reply is not an acknowledgment from a stream');
  };
}
