/** Publishes to an AMQP 0-9-1 exchange, with publisher confirms. */
import { unescape } from 'node:querystring';
import type { ConnectionOptions } from 'node:tls';
import {
  connect,
  credentials,
  type ChannelModel,
  type ConfirmChannel,
  type Message,
  type SocketOptions,
} from 'amqplib';
import type { AmqpDefinition } from '../../../common/domain/targets/broker.ts';
import { BrokerError, type BrokerMessage } from '../../../common/ports/broker-publisher.ts';
import { lookupForSocket } from '../network/name-resolver.ts';
import type { Send, Session } from './reconnecting-publisher.ts';

const HEARTBEAT_SECONDS = 10;
const NOT_FOUND = 404;
/** RabbitMQ reveals its limit only by closing the channel, which also fails the other messages in flight. */
const SIZE_LIMIT_ERROR = /message size \d+ is larger than (?:configured )?max size (\d+)/;

export async function connectAmqp(
  definition: AmqpDefinition,
  session: Session,
  getTlsOptions: () => ConnectionOptions,
): Promise<Send> {
  const connection = await openConnection(new URL(definition.url), session, getTlsOptions);
  if (definition.exchange !== '') await ensureExchange(connection, definition);
  let maxBytes = Infinity;
  const openChannel = async (): Promise<ConfirmChannel> => {
    const channel = await connection.createConfirmChannel();
    channel.on('error', (error: Error) => {
      const limit = SIZE_LIMIT_ERROR.exec(error.message)?.[1];
      if (limit === undefined) return session.fail(error);
      maxBytes = Number(limit);
      current = openChannel();
      current.catch(session.fail);
    });
    // The broker also confirms a message that it has returned, but only afterwards.
    return channel.on('return', ({ fields: { exchange, routingKey } }: Message) =>
      session.fail(new Error(`No queue is bound to exchange "${exchange}" with routing key "${routingKey}"`)),
    );
  };
  let current = openChannel();
  await current;
  return async function send(message) {
    if (message.body.length > maxBytes)
      throw new BrokerError(`The message exceeds the broker's limit of ${maxBytes} bytes`, true);
    const channel = current;
    await publish(await channel, definition, message).catch((error: unknown) => {
      if (channel === current) throw error;
      return send(message);
    });
  };
}

function publish(
  channel: ConfirmChannel,
  { exchange, routingKey, mandatory, persistent }: AmqpDefinition,
  { id, body, headers }: BrokerMessage,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const options = { mandatory, persistent, contentType: 'application/json', messageId: id, headers };
    channel.publish(exchange, routingKey, Buffer.from(body), options, (cause: unknown) => {
      if (cause === null) resolve();
      else reject(new Error('The broker did not accept the message', { cause }));
    });
  });
}

async function openConnection(
  url: URL,
  { signal, fail }: Session,
  getTlsOptions: () => ConnectionOptions,
): Promise<ChannelModel> {
  signal.throwIfAborted();
  if (!url.searchParams.has('heartbeat')) url.searchParams.set('heartbeat', String(HEARTBEAT_SECONDS));
  const options = {
    ...(url.protocol === 'amqps:' ? getTlsOptions() : {}),
    signal,
    lookup: lookupForSocket,
    noDelay: true,
    credentials: selectCredentials(url),
    clientProperties: { connection_name: 'dht' },
  };
  const connection = await connect(url.href, options as SocketOptions).catch((error: unknown) => {
    // The library discards the broker's reason.
    if (!String(error).includes('Expected ConnectionOpenOk')) throw error;
    throw new Error('The virtual host does not exist, denies this user, or has too many connections');
  });
  connection.on('error', fail);
  connection.on('close', fail);
  connection.on('blocked', (reason: string) => fail(new Error(`The broker blocks publishers: ${reason}`)));
  return connection;
}

/** The library would decode the URL's credentials as Latin-1. See https://www.rabbitmq.com/docs/uri-spec. */
function selectCredentials({ username, password, searchParams }: URL): ReturnType<typeof credentials.external> {
  if (searchParams.get('auth_mechanism')?.toLowerCase() === 'external') return credentials.external();
  if (username === '' && password === '') return credentials.plain('guest', 'guest');
  return credentials.plain(unescape(username), unescape(password));
}

/** An existing exchange is used as it is, which needs neither matching settings nor the configure permission. */
async function ensureExchange(connection: ChannelModel, definition: AmqpDefinition): Promise<void> {
  const { exchange, exchangeType, durable, autoDelete } = definition;
  // A failed method closes its channel, and is reported both as an event and as a rejection.
  const openChannel = async () => (await connection.createChannel()).on('error', () => undefined);
  let channel = await openChannel();
  try {
    await channel.checkExchange(exchange);
  } catch (error) {
    if ((error as { readonly code?: unknown }).code !== NOT_FOUND) throw error;
    channel = await openChannel();
    await channel.assertExchange(exchange, exchangeType, { durable, autoDelete });
  }
  await channel.close();
}
