/** The definitions of message brokers that receive bucket events. All property names are part of the settings. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import * as z from 'zod';
import { isCertificateBundle, WEBHOOK_FIELDS } from './webhook.ts';

/** With its type, it must fit in a target's ID. */
const name = z.string().regex(/^[\w-]{1,58}$/, 'Expected 1 to 58 letters, digits, hyphens or underscores');
const credential = z.string().min(1).max(16_384);
const optionalCredential = credential.nullable().default(null);
const addresses = z.array(z.string().refine(isHostAndPort, 'Expected HOST:PORT')).min(1).max(32);
const amqpName = z.string().refine((text) => Buffer.byteLength(text) <= 255, 'Expected at most 255 bytes');

const tlsSchema = z
  .strictObject({
    /** PEM certificates to trust instead of the default authorities. */
    ca: WEBHOOK_FIELDS.ca,
    /** The client's certificate chain and private key, as PEM. */
    cert: z.string().refine(isCertificateBundle, 'Expected PEM certificates').nullable().default(null),
    key: optionalCredential,
    skipVerify: z.boolean().default(false),
  })
  .refine(isKeyPair, 'Expected a client certificate together with its unencrypted private key, or neither');

/** Null for plain TCP. */
const tls = tlsSchema.nullable().default(null);

const kafkaSchema = z.strictObject({
  type: z.literal('kafka'),
  name,
  brokers: addresses,
  topic: z.string().regex(/^[\w.-]{1,249}$/, 'Expected 1 to 249 letters, digits, dots, hyphens or underscores'),
  sasl: z
    .strictObject({
      mechanism: z.enum(['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512']).default('PLAIN'),
      username: credential,
      password: credential,
    })
    .nullable()
    .default(null),
  compression: z.enum(['none', 'gzip', 'snappy', 'lz4', 'zstd']).default('none'),
  tls,
});

const amqpSchema = z
  .strictObject({
    type: z.literal('amqp'),
    name,
    /** amqp[s]://[USER:PASSWORD@]HOST[:PORT][/VHOST]. A secret, because it may contain a password. */
    url: credential.refine(
      (text) => /^amqps?:\/\/[^\s#]+$/.test(text) && (URL.parse(text)?.hostname ?? '') !== '',
      'Expected an amqp:// or amqps:// URL',
    ),
    /** Empty for the default exchange, which routes to the queue that `routingKey` names. */
    exchange: amqpName.default(''),
    routingKey: amqpName.default(''),
    /** This and the next two declare the exchange if it does not exist. */
    exchangeType: amqpName.min(1).default('direct'),
    durable: z.boolean().default(true),
    autoDelete: z.boolean().default(false),
    /** Whether a message that reaches no queue counts as a failure. */
    mandatory: z.boolean().default(true),
    /** Delivery mode 2. */
    persistent: z.boolean().default(true),
    /** The URL's scheme decides whether TLS is used. Null with amqps:// means the default authorities. */
    tls,
  })
  .refine(({ url, tls }) => tls === null || url.startsWith('amqps:'), 'TLS settings require an amqps:// URL')
  .refine(
    ({ url }) => /^\d{1,4}$/.test(URL.parse(url)?.searchParams.get('heartbeat') ?? '0'),
    'Expected a heartbeat in seconds',
  )
  .refine(({ exchange, routingKey }) => exchange + routingKey !== '', 'Expected an exchange or a routing key');

const natsSchema = z
  .strictObject({
    type: z.literal('nats'),
    name,
    servers: addresses,
    subject: z
      .string()
      .max(255)
      .regex(/^[^\s.*>]+(?:\.[^\s.*>]+)*$/, 'Expected a subject without spaces or wildcards'),
    /** Whether a stream must acknowledge each message. Otherwise the server only confirms that it has read it. */
    jetStream: z.boolean().default(false),
    username: optionalCredential,
    password: optionalCredential,
    token: optionalCredential,
    /** The contents of a .creds file: a user JWT and its seed. */
    credentials: optionalCredential,
    nkeySeed: z
      .string()
      .regex(/^SU[A-Z2-7]{56}$/, "Expected a user's NKey seed")
      .nullable()
      .default(null),
    tls,
  })
  .refine(({ username, password }) => (username === null) === (password === null), 'Expected a user with a password')
  .refine(
    ({ username, token, credentials, nkeySeed }) => [username, token, credentials, nkeySeed].filter(Boolean).length < 2,
    'Expected at most one of username, token, credentials and nkeySeed',
  );

export const brokerDefinitionSchema = z.discriminatedUnion('type', [kafkaSchema, amqpSchema, natsSchema]);

export type BrokerTls = Readonly<z.infer<typeof tlsSchema>>;
export type KafkaDefinition = Readonly<z.infer<typeof kafkaSchema>>;
export type AmqpDefinition = Readonly<z.infer<typeof amqpSchema>>;
export type NatsDefinition = Readonly<z.infer<typeof natsSchema>>;
/** Includes secrets in plaintext. Certificates and keys are contents, not paths. */
export type BrokerDefinition = KafkaDefinition | AmqpDefinition | NatsDefinition;

function isHostAndPort(text: string): boolean {
  const port = Number(/^(?:[\w.-]{1,253}|\[[\da-f:.]+\]):(\d{1,5})$/i.exec(text)?.[1]);
  return port >= 1 && port <= 65_535;
}

function isKeyPair({ cert, key }: { readonly cert: string | null; readonly key: string | null }): boolean {
  if (cert === null || key === null) return cert === key;
  try {
    return new X509Certificate(cert).checkPrivateKey(createPrivateKey(key));
  } catch {
    return false;
  }
}
