/**
 * Whom a command asks, and with which secrets: from flags, the environment, or files. What comes out of a mounted
 * Secret often ends with a line break, so white space around a value never counts.
 */
import type { CommandContext } from './command-context.ts';
import { CommandFailure, EXIT, messageOf, usageFailure } from './exit-code.ts';

const GATEWAY_DEFAULT = 'http://localhost:8080';
const ADMIN_DEFAULT = 'http://localhost:9464';
/** Of a file, which may be the one with the tokens of all users. */
const FILE_BYTES_MAX = 1024 * 1024;
/** A token, a line of the gateway's file of tokens, or an access key: its id and its secret. */
const TOKEN = /^(?:([A-Za-z0-9._-]+):[ \t]*)?([\x21-\x39\x3b-\x7e]+)[ \t\r]*(\n|$)/;

interface Given {
  readonly value: string;
  /** The flag, the variable or the file that has it. */
  readonly from: string;
}

export function gatewayUrl(context: CommandContext): string {
  return baseUrl(flag(context, 'url') ?? variable(context, 'DHT_URL'), GATEWAY_DEFAULT);
}

/** All gateways that were named: each --url, or DHT_URL with commas between. */
export function gatewayUrls(context: CommandContext): readonly string[] {
  const flags = context.args.values('url').map((value) => ({ value, from: '--url' }));
  const variables = (context.options.environment['DHT_URL'] ?? '')
    .split(',')
    .filter((url) => url.trim() !== '')
    .map((value) => ({ value, from: 'DHT_URL' }));
  const urls = flags.length > 0 ? flags : variables;
  return urls.length === 0 ? [GATEWAY_DEFAULT] : urls.map((url) => baseUrl(url, GATEWAY_DEFAULT));
}

export function adminUrl(context: CommandContext): string {
  return baseUrl(flag(context, 'admin-url') ?? variable(context, 'DHT_ADMIN_URL'), ADMIN_DEFAULT);
}

/** Null: requests go without one. */
export async function gatewayToken(context: CommandContext): Promise<string | null> {
  const token =
    flag(context, 'token') ??
    (await contentOf(context, flag(context, 'token-file'))) ??
    variable(context, 'DHT_TOKEN') ??
    (await contentOf(context, variable(context, 'DHT_TOKEN_FILE'))) ??
    rootKey(context);
  const text = token?.value.trim() ?? '';
  if (token === null || text === '') return null;
  const [, name, value, end] = TOKEN.exec(text) ?? [];
  // It isn't shown: whatever is wrong with it, it may be a secret.
  if (value === undefined || (name === undefined && end !== ''))
    throw usageFailure(
      `${token.from} has a character that no token has; it takes a token, an access key as KEY:SECRET, or lines of ` +
        'NAME:TOKEN',
    );
  return name === undefined ? value : `${name}:${value}`;
}

/** The key that nodes take from the same environment. */
function rootKey(context: CommandContext): Given | null {
  const id = variable(context, 'DHT_ROOT_ACCESS_KEY');
  const secret = variable(context, 'DHT_ROOT_SECRET_KEY');
  return id === null || secret === null ? null : { value: `${id.value}:${secret.value}`, from: secret.from };
}

/** Null: none is set. */
export async function clusterSecret(context: CommandContext): Promise<string | null> {
  const file = flag(context, 'cluster-secret-file') ?? variable(context, 'DHT_CLUSTER_SECRET_FILE');
  return ((await contentOf(context, file)) ?? variable(context, 'DHT_CLUSTER_SECRET'))?.value ?? null;
}

function flag({ args }: CommandContext, name: string): Given | null {
  const value = args.value(name);
  return value === null ? null : { value, from: `--${name}` };
}

/** Null: it isn't set, or empty. */
function variable({ options }: CommandContext, name: string): Given | null {
  const value = options.environment[name]?.trim() ?? '';
  return value === '' ? null : { value, from: name };
}

async function contentOf({ deps }: CommandContext, file: Given | null): Promise<Given | null> {
  if (file === null) return null;
  const bytes = await deps.files.read(file.value, FILE_BYTES_MAX).catch((error: unknown) => {
    throw new CommandFailure(EXIT.USAGE, `${file.from} names a file that can't be read: ${messageOf(error)}`);
  });
  const value = bytes.toString('utf8');
  if (value.trim() === '') throw new CommandFailure(EXIT.USAGE, `${file.from} names an empty file: ${file.value}`);
  return { value, from: file.value };
}

function baseUrl(url: Given | null, fallback: string): string {
  if (url === null) return fallback;
  const value = url.value.trim();
  if (!/^https?:\/\/[^/?#\s@]+\/?$/.test(value) || !URL.canParse(value))
    throw usageFailure(`${url.from} is "${value}": allowed is http://HOST:PORT or https://HOST:PORT`);
  return value.replace(/\/$/, '');
}
