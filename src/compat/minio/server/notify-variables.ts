/**
 * Translates MINIO_NOTIFY_TYPE_SETTING[_NAME] into DHT_WEBHOOKS and DHT_BROKERS, with MinIO's defaults.
 * Source: docs/guides/notifications.md#minios-variables.
 */
import { brokerDefinitionSchema } from '../../../common/domain/targets/broker.ts';
import {
  describeTargetId,
  NOTIFICATION_TARGET_TYPES,
  toTargetId,
  type NotificationTargetType,
} from '../../../common/domain/targets/notification-target.ts';
import { webhookDefinitionSchema } from '../../../common/domain/targets/webhook.ts';
import { decodePem } from '../../../common/domain/text/decode-text.ts';
import type { Environment } from '../../../config/parse-settings.ts';
import type { ServerEnvironment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';
import { readBytes, type ServerFiles } from './server-files.ts';

interface Inputs {
  readonly environment: ServerEnvironment;
  readonly files: ServerFiles;
  readonly warnings: string[];
}

/** Returns the fields of a target's definition, not yet validated. */
type Translator = (variables: TargetVariables) => Promise<object>;

/** The name in the ARN of a target whose variables have no suffix. */
const DEFAULT_NAME = '_';
const COMMON_SETTINGS = 'ENABLE QUEUE_DIR QUEUE_LIMIT COMMENT';
/** Any other variable stays unused, which rejects it. One of these that no translation reads gets a warning. */
const SETTINGS: Readonly<Record<NotificationTargetType, string>> = {
  webhook: 'ENDPOINT AUTH_TOKEN',
  kafka:
    'BROKERS TOPIC TLS TLS_SKIP_VERIFY TLS_CLIENT_AUTH CLIENT_TLS_CERT CLIENT_TLS_KEY SASL SASL_USERNAME ' +
    'SASL_PASSWORD SASL_MECHANISM VERSION BATCH_SIZE BATCH_COMMIT_TIMEOUT PRODUCER_COMPRESSION_CODEC ' +
    'PRODUCER_COMPRESSION_LEVEL',
  amqp:
    'URL EXCHANGE EXCHANGE_TYPE ROUTING_KEY DELIVERY_MODE MANDATORY IMMEDIATE DURABLE INTERNAL NO_WAIT AUTO_DELETED ' +
    'PUBLISHING_CONFIRMS PUBLISHER_CONFIRMS',
  nats:
    'ADDRESS SUBJECT JETSTREAM USERNAME PASSWORD TOKEN USER_CREDENTIALS NKEY_SEED TLS TLS_SKIP_VERIFY ' +
    'TLS_HANDSHAKE_FIRST CERT_AUTHORITY CLIENT_CERT CLIENT_KEY PING_INTERVAL STREAMING STREAMING_ASYNC ' +
    'STREAMING_CLUSTER_ID STREAMING_MAX_PUB_ACKS_IN_FLIGHT',
};
const TRANSLATORS: Readonly<Record<NotificationTargetType, Translator>> = {
  webhook: readWebhook,
  kafka: readKafka,
  amqp: readAmqp,
  nats: readNats,
};
const SASL_MECHANISMS = { plain: 'PLAIN', sha256: 'SCRAM-SHA-256', sha512: 'SCRAM-SHA-512' };
const IS_PERSISTENT_BY_DELIVERY_MODE = { 0: false, 1: false, 2: true };

/** @throws DhtError DHT_ERR_SETTING_INVALID. The message never includes a secret. */
export async function translateNotifyTargets(inputs: Inputs): Promise<Environment> {
  const targets = { DHT_WEBHOOKS: [] as object[], DHT_BROKERS: [] as object[] };
  for (const type of NOTIFICATION_TARGET_TYPES) {
    const name = type === 'webhook' ? 'DHT_WEBHOOKS' : 'DHT_BROKERS';
    for (const suffix of listSuffixes(inputs.environment, type)) {
      const target = await readTarget(new TargetVariables(inputs, type, suffix), inputs.warnings);
      if (target === null) continue;
      if (name in inputs.environment.variables) rejectSetting(`set either ${toPrefix(type)}* or ${name}, not both`);
      targets[name].push(target);
    }
  }
  const used = Object.entries(targets).filter(([, list]) => list.length > 0);
  return Object.fromEntries(used.map(([name, list]) => [name, JSON.stringify(list)]));
}

/** The variables of one target. */
class TargetVariables {
  readonly type: NotificationTargetType;
  readonly suffix: string;
  /** The settings that have a value, and have not been read. */
  readonly unread: Set<string>;
  readonly #inputs: Inputs;

  constructor(inputs: Inputs, type: NotificationTargetType, suffix: string) {
    this.#inputs = inputs;
    this.type = type;
    this.suffix = suffix;
    this.unread = new Set(listSettings(type).filter((setting) => inputs.environment.take(this.getName(setting))));
  }

  getName(setting: string): string {
    return toPrefix(this.type) + setting + this.suffix;
  }

  get(setting: string): string | undefined {
    this.unread.delete(setting);
    return this.#inputs.environment.take(this.getName(setting));
  }

  isOn(setting: string): boolean {
    this.unread.delete(setting);
    return this.#inputs.environment.takeSwitch(this.getName(setting), false);
  }

  getList(setting: string): string[] | undefined {
    return this.get(setting)
      ?.trim()
      .split(/\s*,\s*/);
  }

  getChoice<T>(setting: string, choices: Readonly<Record<string, T>>): T | undefined {
    const value = this.get(setting)?.toLowerCase();
    if (value === undefined) return undefined;
    if (Object.hasOwn(choices, value)) return choices[value];
    return rejectSetting(`invalid ${this.getName(setting)}: expected one of ${Object.keys(choices).join(', ')}`);
  }

  async readFile(setting: string): Promise<string | undefined> {
    const path = this.get(setting);
    if (path === undefined) return undefined;
    // The cause would quote the path, which may be the secret itself by mistake.
    const source = `the file that ${this.getName(setting)} names`;
    const bytes = await readBytes(this.#inputs.files, path, setting).catch(() =>
      rejectSetting(`cannot read ${source}`),
    );
    return decodePem(bytes, source);
  }

  rejectIfOn(setting: string, advice: string): void {
    if (this.isOn(setting)) rejectSetting(`${this.getName(setting)} is not supported: ${advice}`);
  }
}

function toPrefix(type: NotificationTargetType): string {
  return `MINIO_NOTIFY_${type.toUpperCase()}_`;
}

/** Longest first, so that TLS_SKIP_VERIFY is not taken for TLS of the target SKIP_VERIFY. */
function listSettings(type: NotificationTargetType): string[] {
  return `${COMMON_SETTINGS} ${SETTINGS[type]}`.split(' ').sort((a, b) => b.length - a.length);
}

function listSuffixes({ variables }: ServerEnvironment, type: NotificationTargetType): string[] {
  const pattern = new RegExp(`^${toPrefix(type)}(?:${listSettings(type).join('|')})(_.+)?$`);
  const matches = Object.keys(variables).map((name) => pattern.exec(name));
  return [...new Set(matches.flatMap((match) => (match === null ? [] : [match[1] ?? ''])))].sort();
}

/** Returns null if the target is disabled. */
async function readTarget(variables: TargetVariables, warnings: string[]): Promise<object | null> {
  const { type, suffix } = variables;
  const name = suffix.slice(1) || DEFAULT_NAME;
  if (!variables.isOn('ENABLE')) {
    const label = describeTargetId(toTargetId({ name, type }));
    warnings.push(`${label} is disabled, because ${variables.getName('ENABLE')} is not on`);
    return null;
  }
  // Events are always queued on disk, and a comment has no meaning.
  for (const setting of ['QUEUE_DIR', 'COMMENT']) variables.get(setting);
  const schema = type === 'webhook' ? webhookDefinitionSchema : brokerDefinitionSchema;
  const { data, error } = schema.safeParse({ name, ...(await TRANSLATORS[type](variables)) });
  for (const setting of variables.unread) {
    const advice = setting === 'QUEUE_LIMIT' ? '; see DHT_EVENT_BACKLOG_LIMIT' : '';
    warnings.push(`${variables.getName(setting)} has no effect${advice}`);
  }
  const problems = error?.issues.map(({ path, message }) => [path.join('.'), message].filter(Boolean).join(': ')) ?? [];
  return data ?? rejectSetting(`invalid ${variables.getName('*')}: ${problems.join('; ')}`);
}

function readWebhook(variables: TargetVariables): Promise<object> {
  return Promise.resolve({ endpoint: variables.get('ENDPOINT'), authToken: variables.get('AUTH_TOKEN') });
}

async function readKafka(variables: TargetVariables): Promise<object> {
  return {
    type: 'kafka',
    brokers: variables.getList('BROKERS'),
    topic: variables.get('TOPIC'),
    compression: variables.get('PRODUCER_COMPRESSION_CODEC')?.toLowerCase(),
    ...(variables.isOn('SASL') && {
      sasl: {
        mechanism: variables.getChoice('SASL_MECHANISM', SASL_MECHANISMS),
        username: variables.get('SASL_USERNAME'),
        password: variables.get('SASL_PASSWORD'),
      },
    }),
    ...(variables.isOn('TLS') && {
      tls: {
        cert: await variables.readFile('CLIENT_TLS_CERT'),
        key: await variables.readFile('CLIENT_TLS_KEY'),
        skipVerify: variables.isOn('TLS_SKIP_VERIFY'),
      },
    }),
  };
}

function readAmqp(variables: TargetVariables): Promise<object> {
  variables.rejectIfOn('IMMEDIATE', 'RabbitMQ does not implement it');
  variables.rejectIfOn('INTERNAL', 'a client cannot publish to an internal exchange');
  // Confirms are always used, so only "off" gets a warning.
  for (const setting of ['PUBLISHING_CONFIRMS', 'PUBLISHER_CONFIRMS'])
    if (variables.unread.has(setting) && !variables.isOn(setting)) variables.unread.add(setting);
  return Promise.resolve({
    type: 'amqp',
    url: variables.get('URL'),
    exchange: variables.get('EXCHANGE'),
    exchangeType: variables.get('EXCHANGE_TYPE'),
    routingKey: variables.get('ROUTING_KEY'),
    durable: variables.isOn('DURABLE'),
    autoDelete: variables.isOn('AUTO_DELETED'),
    mandatory: variables.isOn('MANDATORY'),
    // Unlike in MinIO, messages are persistent by default, so that a confirmed one survives a restart of the broker.
    persistent: variables.getChoice('DELIVERY_MODE', IS_PERSISTENT_BY_DELIVERY_MODE),
  });
}

async function readNats(variables: TargetVariables): Promise<object> {
  variables.rejectIfOn('STREAMING', 'NATS Streaming is discontinued; use JetStream');
  variables.rejectIfOn('TLS_HANDSHAKE_FIRST', 'set handshake_first to "auto" on the NATS server');
  const ca = await variables.readFile('CERT_AUTHORITY');
  const [cert, key] = [await variables.readFile('CLIENT_CERT'), await variables.readFile('CLIENT_KEY')];
  const usesTls = variables.isOn('TLS') || (ca ?? cert ?? key) !== undefined;
  const seedFile = await variables.readFile('NKEY_SEED');
  return {
    type: 'nats',
    servers: variables.getList('ADDRESS'),
    subject: variables.get('SUBJECT'),
    jetStream: variables.isOn('JETSTREAM'),
    username: variables.get('USERNAME'),
    password: variables.get('PASSWORD'),
    token: variables.get('TOKEN'),
    credentials: await variables.readFile('USER_CREDENTIALS'),
    nkeySeed: /^SU\w+/m.exec(seedFile ?? '')?.[0] ?? seedFile,
    ...(usesTls && { tls: { ca, cert, key, skipVerify: variables.isOn('TLS_SKIP_VERIFY') } }),
  };
}
