/** Converts MinIO's IAM files into the archive of `mc admin cluster iam export`. */
import * as z from 'zod';
import { countJsonValues } from '../../../common/domain/http/json-values.ts';
import { MAX_IAM_EXPORT_BYTES } from '../../../common/domain/limits.ts';
import { parseExpiration } from '../../../compat/minio/admin/accounts.ts';
import { MAX_UNZIPPED_BYTES, MAX_VALUES, writeIamExport } from '../../iam/iam-export.ts';
import { computeJsonDigest, parseJson } from './codecs.ts';
import { describeDamage } from './damage.ts';
import type { MinioIdentities, NamedProblem, VolumeProblem } from './minio-volume.ts';
import { decodeJsonFile, MALFORMED, readContent, type SystemFiles } from './system-files.ts';

/** One kind of IAM file. */
interface Collection {
  readonly label: string;
  /** Below config/iam. */
  readonly directory: string;
  /** What follows the name in a file's key. */
  readonly suffix: string;
  /** Yields the entry of the export. */
  readonly schema: z.ZodType<unknown>;
  /** Whether a file can take permissions away. */
  readonly canRestrict: boolean;
}

type Entries = Record<keyof typeof COLLECTIONS, Map<string, unknown>>;

/** The import assumes that a malformed policy has a Deny, and disables its users. */
const UNREADABLE_POLICY = { Statement: 'unreadable' };
/** The name of such a policy, for users whose own policies are unknown. */
const UNREADABLE_NAME = 'unreadable-in-minio';
/** MinIO creates it for site replication, and does not export it. */
const SITE_REPLICATOR = 'site-replicator-0';
const ALL_BUCKETS = { Resource: ['arn:aws:s3:::*'] };
const DIAGNOSTICS = 'BandwidthMonitor ConsoleLog OBDInfo Profiling Prometheus ServerInfo ServerTrace TopLocksInfo';
const allow = (...statements: readonly object[]): object => ({
  Version: '2012-10-17',
  Statement: statements.map((statement) => ({ Effect: 'Allow', ...statement })),
});
/** MinIO does not store these unless they are redefined. */
const BUILT_IN_POLICIES = {
  consoleAdmin: allow({ Action: ['admin:*'] }, { Action: ['kms:*'] }, { Action: ['s3:*'], ...ALL_BUCKETS }),
  diagnostics: allow({ Action: DIAGNOSTICS.split(' ').map((action) => `admin:${action}`), ...ALL_BUCKETS }),
  readonly: allow({ Action: ['s3:GetBucketLocation', 's3:GetObject'], ...ALL_BUCKETS }),
  readwrite: allow({ Action: ['s3:*'], ...ALL_BUCKETS }),
  writeonly: allow({ Action: ['s3:PutObject'], ...ALL_BUCKETS }),
};

const decodeBase64 = (text: string): unknown => parseJson(Buffer.from(text, 'base64'));
const document = z.looseObject({ Statement: z.array(z.unknown()).nullable() });
const status = z.enum(['on', 'off', 'enabled', 'disabled', '']).default('');
const isOff = (value: string): boolean => value === 'off' || value === 'disabled';
const mapping = z.object({ policy: z.string() });
/** Releases before 2022 store the bare document. */
const policy = z.union([z.object({ Policy: document }).transform(({ Policy }) => Policy), document]);
const group = z.object({ status: z.enum(['enabled', 'disabled']), members: z.array(z.string()).nullish() });
const user = z
  .object({ credentials: z.object({ secretKey: z.string(), status, parentUser: z.literal('').optional() }) })
  .transform(({ credentials }) => ({
    secretKey: credentials.secretKey,
    status: isOff(credentials.status) ? 'disabled' : 'enabled',
  }));
const expiry = { exp: z.coerce.number().min(0).max(253e9).optional() };
const claims = z.discriminatedUnion('sa-policy', [
  z.object({ 'sa-policy': z.literal('inherited-policy'), ...expiry }),
  z.object({
    'sa-policy': z.literal('embedded-policy'),
    sessionPolicy: z.string().transform(decodeBase64).pipe(document),
    ...expiry,
  }),
]);
const serviceAccount = z
  .object({
    credentials: z.object({
      secretKey: z.string(),
      parentUser: z.string(),
      sessionToken: z
        .string()
        .transform((token) => decodeBase64(token.split('.')[1] ?? ''))
        .pipe(claims),
      expiration: z.iso.datetime({ offset: true }).nullish(),
      status,
      name: z.string().default(''),
      description: z.string().optional(),
      comment: z.string().default(''),
    }),
  })
  .transform(({ credentials: { sessionToken: token, ...account } }) => {
    const expiresMs = Math.min(parseExpiration(account.expiration) ?? Infinity, (token.exp ?? 0) * 1000 || Infinity);
    return {
      parent: account.parentUser,
      secretKey: account.secretKey,
      claims: { 'sa-policy': token['sa-policy'] },
      sessionPolicy: 'sessionPolicy' in token ? token.sessionPolicy : null,
      status: isOff(account.status) ? 'off' : 'on',
      name: account.name,
      description: account.description ?? account.comment,
      expiration: new Date(expiresMs === Infinity ? 0 : expiresMs).toISOString(),
    };
  });

const define = (
  label: string,
  directory: string,
  suffix: string,
  schema: Collection['schema'],
  canRestrict: boolean,
): Collection => ({ label, directory, suffix, schema, canRestrict });
/** By the name of the export's file. Temporary credentials, in sts/, are not exported. */
const COLLECTIONS = {
  policies: define('policy', 'policies', '/policy.json', policy, true),
  groups: define('group', 'groups', '/members.json', group, true),
  user_mappings: define('policies of the user', 'policydb/users', '.json', mapping, true),
  group_mappings: define('policies of the group', 'policydb/groups', '.json', mapping, true),
  users: define('user', 'users', '/identity.json', user, false),
  svcaccts: define('service account', 'service-accounts', '/identity.json', serviceAccount, false),
  stsuser_mappings: define('policies of the external user', 'policydb/sts-users', '.json', mapping, false),
};
const COLLECTION_NAMES = Object.keys(COLLECTIONS) as readonly (keyof Entries)[];
const TOO_LARGE = {
  name: 'identities',
  ...describeDamage('they exceed the limits of the IAM import', 'remove unused ones in MinIO'),
};

export async function readIdentities(system: SystemFiles, kmsKey: Buffer | undefined): Promise<MinioIdentities> {
  const entries = createEntries();
  const problems: NamedProblem[] = [];
  let isAnyUserAffected = false;
  let totalBytes = 0;
  let totalValues = 0;
  for (const file of COLLECTION_NAMES) {
    const { label, directory, canRestrict } = COLLECTIONS[file];
    for await (const { name, key, result } of readCollection(system, COLLECTIONS[file], kmsKey)) {
      const text = Buffer.from(JSON.stringify([key, result]));
      totalBytes += text.length;
      totalValues += countJsonValues(text);
      if (totalBytes > MAX_UNZIPPED_BYTES || totalValues > 2 * MAX_VALUES) return pack(createEntries(), [TOO_LARGE]);
      if ('entry' in result) {
        if (name !== null) entries[file].set(name, result.entry);
        continue;
      }
      problems.push({ name: name === null ? `IAM directory ${directory}/${key}` : `${label} ${name}`, ...result });
      if (name !== null && file === 'policies') entries[file].set(name, UNREADABLE_POLICY);
      else if (name !== null && canRestrict && file !== 'groups') restrict(entries, entries[file], name);
      // Any user may be a member of an unreadable group, which may be disabled or have a Deny.
      else isAnyUserAffected ||= canRestrict;
    }
  }
  entries.svcaccts.delete(SITE_REPLICATOR);
  if (isAnyUserAffected) for (const name of entries.users.keys()) restrict(entries, entries.user_mappings, name);
  else
    for (const [name, document] of Object.entries(BUILT_IN_POLICIES))
      if (!entries.policies.has(name)) entries.policies.set(name, document);
  return pack(entries, problems);
}

/** The name is null for an unreadable directory. */
async function* readCollection(
  system: SystemFiles,
  { directory, suffix, schema }: Collection,
  kmsKey: Buffer | undefined,
): AsyncGenerator<{ name: string | null; key: string; result: { readonly entry: unknown } | VolumeProblem }> {
  const prefix = `config/iam/${directory}`;
  for await (const stored of system.walk(prefix)) {
    const { key, problem } = stored;
    // An unreadable directory is named with a final slash.
    const file = problem === null ? key : key.replace(/\/$/, '');
    const name = file.endsWith(suffix) ? file.slice(0, -suffix.length) : null;
    const content = name === null ? problem : await readContent(stored);
    if (content === null) continue;
    const decoded = await decodeJsonFile(system, `${prefix}/${key}`, content, kmsKey);
    const entry = 'json' in decoded ? schema.safeParse(decoded.json).data : undefined;
    yield { name, key, result: entry === undefined ? ('json' in decoded ? MALFORMED : decoded) : { entry } };
  }
}

function createEntries(): Entries {
  return Object.fromEntries(COLLECTION_NAMES.map((name) => [name, new Map()])) as Entries;
}

function restrict(entries: Entries, mappings: Map<string, unknown>, name: string): void {
  entries.policies.set(UNREADABLE_NAME, UNREADABLE_POLICY);
  mappings.set(name, { policy: UNREADABLE_NAME });
}

function pack(entries: Entries, problems: readonly NamedProblem[]): MinioIdentities {
  const files = COLLECTION_NAMES.map(
    (name) => [`${name}.json`, Buffer.from(JSON.stringify(Object.fromEntries(entries[name])))] as const,
  );
  const zip = writeIamExport(files);
  const all = Buffer.concat(files.map(([, bytes]) => bytes));
  if (zip.length > MAX_IAM_EXPORT_BYTES || all.length > MAX_UNZIPPED_BYTES || countJsonValues(all) > MAX_VALUES)
    return pack(createEntries(), [TOO_LARGE]);
  // MinIO writes a mapping for each OpenID login, and removes it when the credentials expire.
  const lasting = files.filter(([name]) => name !== 'stsuser_mappings.json').map(([, bytes]) => bytes.toString());
  return { zip, problems, digest: computeJsonDigest([lasting, problems.map(({ name }) => name)]) };
}
