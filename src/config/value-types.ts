/** The types of setting values. Each is a zod schema that parses the text of a flag or environment variable. */
import * as z from 'zod';
import { CODE_SYNTAX, parseCode, type ErasureCode } from '../common/domain/bodies/erasure-code.ts';
import { MIN_CLUSTER_SECRET_BYTES } from '../common/domain/limits.ts';
import { formatAddress, isSameAddress, parseAddress, type NodeAddress } from '../common/domain/cluster/node-address.ts';
import { parseWeight, WEIGHT_VALUES, type WeightSetting } from '../common/domain/cluster/topology.ts';
import { isInRange } from '../iam/access/ip-range.ts';
import { isHost } from './host-name.ts';

export interface ValueType<T> {
  readonly schema: z.ZodType<T, string>;
  /** Name of the value in `--help`, such as PORT. Empty for a boolean flag. */
  readonly placeholder: string;
  /** Describes the valid values. Completes the phrase "expected ..." in errors. */
  readonly allowedValues: string;
  /** Whether the flag may be repeated. */
  readonly isList?: true;
}

const MAX_SECRET_BYTES = 4096;

export function integer(min: number, max: number, placeholder = 'COUNT'): ValueType<number> {
  const schema = z
    .string()
    .regex(/^\d{1,9}$/)
    .transform(Number)
    .pipe(z.number().min(min).max(max));
  const unit = placeholder === 'MIB' ? ', in MiB' : '';
  return { schema, placeholder, allowedValues: `an integer from ${min} to ${max}${unit}` };
}

export const WEIGHT: ValueType<WeightSetting> = {
  schema: z
    .string()
    .transform(parseWeight)
    .pipe(z.union([z.number(), z.literal('auto')])),
  placeholder: 'WEIGHT',
  allowedValues: WEIGHT_VALUES,
};

export const CODE: ValueType<ErasureCode> = {
  schema: z
    .string()
    .transform(parseCode)
    .pipe(z.object({ dataShards: z.number(), parityShards: z.number() })),
  placeholder: 'K+M',
  allowedValues: CODE_SYNTAX,
};

export function seconds(min: number, max: number): ValueType<number> {
  return integer(min, max, 'SECONDS');
}

export function defineEnum<const T extends string>(placeholder: string, values: readonly T[]): ValueType<T> {
  return { schema: z.enum(values), placeholder, allowedValues: `one of ${values.join(', ')}` };
}

export function matching(placeholder: string, pattern: RegExp, allowedValues: string): ValueType<string> {
  return { schema: z.string().regex(pattern), placeholder, allowedValues };
}

function list<T>({ schema, placeholder, allowedValues }: ValueType<T>): ValueType<readonly T[]> {
  return {
    schema: z
      .string()
      .transform((text) => text.split(',').map((item) => item.trim()))
      .pipe(z.array(schema)),
    placeholder,
    allowedValues: `${allowedValues} (repeat the flag or separate with commas)`,
    isList: true,
  };
}

export const BOOLEAN: ValueType<boolean> = {
  schema: z.stringbool({ truthy: ['true'], falsy: ['false'], case: 'sensitive' }),
  placeholder: '',
  allowedValues: 'true or false',
};

export const PORT: ValueType<number> = {
  ...integer(0, 65_535, 'PORT'),
  allowedValues: 'a port from 0 (ephemeral) to 65535',
};

export const HOST: ValueType<string> = {
  schema: z.string().refine(isHost),
  placeholder: 'HOST',
  allowedValues: 'a host name or an IP address, without a port',
};

export const HOSTS = list(HOST);

export const FILE = matching('FILE', /^[^\0]+$/, 'a path');

/** Stays one string, which `listDataDirectories` splits. */
export const DIRECTORIES: ValueType<string> = {
  ...list({ ...FILE, placeholder: 'DIRECTORY' }),
  schema: FILE.schema.refine((text) => !text.includes(',') || text.split(',').every((item) => item.trim() !== '')),
};

export const ADDRESS: ValueType<NodeAddress> = {
  schema: z
    .string()
    .transform(parseAddress)
    .pipe(z.object({ host: HOST.schema, port: z.number() })),
  placeholder: 'HOST:PORT',
  allowedValues: 'host:port',
};

/** Ignores duplicates and empty items, such as the trailing comma that scripts often produce. */
export const SEED_ADDRESSES: ValueType<readonly NodeAddress[]> = {
  ...list({ ...ADDRESS, allowedValues: 'host:port with a port from 1 to 65535' }),
  schema: z
    .string()
    .transform((text) => text.split(',').flatMap((item) => item.trim() || []))
    .pipe(z.array(ADDRESS.schema.refine(({ port }) => port !== 0)).min(1))
    .transform((addresses) =>
      addresses.filter((a, i) => addresses.findIndex((b) => isSameAddress(formatAddress(a), formatAddress(b))) === i),
    ),
};

export const ORIGIN: ValueType<string> = {
  schema: z
    .string()
    .regex(/^https?:\/\/[^/?#\s]+\/?$/)
    .transform((url) => url.replace(/\/$/, '')),
  placeholder: 'URL',
  allowedValues: 'a URL without a path, such as https://files.example.com',
};

export const SECRET: ValueType<string> = {
  schema: z
    .string()
    .refine(
      (text) => Buffer.byteLength(text) >= MIN_CLUSTER_SECRET_BYTES && Buffer.byteLength(text) <= MAX_SECRET_BYTES,
    ),
  placeholder: 'TEXT',
  allowedValues: `${MIN_CLUSTER_SECRET_BYTES} to ${MAX_SECRET_BYTES} bytes of text`,
};

export const ACCESS_KEY = matching('TEXT', /^[\w.@-]{3,128}$/, '3 to 128 letters, digits and _ . @ -');

export const SECRET_KEY = matching(
  'TEXT',
  /^[\x21-\x7e]{8,128}$/,
  '8 to 128 printable ASCII characters, without spaces',
);

export const KUBERNETES_NAME = matching(
  'NAME',
  /^[a-z0-9](?:[a-z0-9.-]{0,251}[a-z0-9])?$/,
  'a Kubernetes object name (lowercase letters, digits, hyphens and dots)',
);

export const VAULT_NAME = matching('NAME', /^\w[\w.-]{0,127}$/, 'up to 128 letters, digits and _ . -');

export const VAULT_PATH = matching(
  'PATH',
  /^(?=.{1,256}$)\w[\w.-]*(?:\/\w[\w.-]*)*$/,
  'a path of letters, digits and _ . - without a leading or trailing slash',
);

export const BUCKET_NAMES = list(
  matching('NAME', /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/, '3 to 63 lowercase letters, digits, dots or hyphens'),
);

export const HOST_PATTERNS = list(
  matching('HOST', /^(?:\*|(?:\*\.)?\w[\w.-]{0,252})$/, 'a host name without a port, "*.example.org" or "*"'),
);

export const CORS_ORIGINS = list(
  matching(
    'ORIGIN',
    /^(?:none|\*|(?!.*\*.*\*)[\w*+.-]+:\/\/[^\s/?]+)$/,
    'SCHEME://HOST[:PORT] with at most one "*", or "*" or "none"',
  ),
);

export const IP_RANGES = list({
  // A range is well-formed if and only if it contains its own base address.
  schema: z.string().refine((range) => isInRange(range.split('/')[0] ?? '', range)),
  placeholder: 'CIDR',
  allowedValues: 'an IP address or a CIDR range such as 10.0.0.0/8',
});
