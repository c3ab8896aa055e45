/** The format of a declaration file. All property names are public. Source: docs/guides/declarations.md. */
import { hash } from 'node:crypto';
import {
  isAlias,
  isCollection,
  isNode,
  isPair,
  isScalar,
  Lexer,
  LineCounter,
  parseDocument,
  visit,
  type Document,
  type YAMLMap,
} from 'yaml';
import * as z from 'zod';
import { toDotPath } from 'zod/v4/core';
import { hostListSchema } from '../../common/domain/http/bucket-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isJsonObject } from '../../common/domain/http/json-values.ts';
import { MAX_DECLARATION_BYTES, MAX_WEB_IDENTITIES } from '../../common/domain/limits.ts';
import { toAnonymousPolicy } from '../../iam/access/anonymous-policy.ts';
import { USER_PERMISSIONS, ROLES } from '../../common/domain/identity/permissions.ts';
import { parseIdentityPolicy } from '../../iam/access/identity-policy.ts';
import { parsePolicy } from '../../iam/access/policy.ts';
import { RESERVED_USER_NAMES } from '../../iam/access/principal.ts';
import { PROVIDER_NAME, SUBJECT, RECORD_NAME, RECORD_NAME_RULE } from '../../common/domain/identity/identity-names.ts';
import { isBucketName } from '../../common/domain/identity/bucket-name.ts';
import type { BucketSettings, ObjectLock } from '../../model/buckets/bucket.ts';
import {
  CORS_METHODS,
  hasAtMostOneWildcard,
  MAX_ALLOWED_HEADERS,
  MAX_RESPONSE_LIST_BYTES,
} from '../../model/buckets/cors-rules.ts';
import type { LifecycleRule } from '../../model/buckets/lifecycle-rules.ts';
import { KEY_ID, USER_NAME, USER_NAME_RULE } from '../../iam/identity/identities.ts';
import { isBuiltInPolicy, MAX_ATTACHED_POLICIES } from '../../iam/identity/policies.ts';
import { MAX_GROUPS_PER_USER } from '../../iam/identity/user-record.ts';

/** Bounds the work of one revision, and the list of entries to retry, which must fit into one record. */
const MAX_ENTRIES = 2_000;
/** The parser needs about 500 bytes per token. Ordinary YAML or JSON of the maximum size has fewer tokens. */
const MAX_TOKENS = 400_000;
/** The limit on a document with its aliases expanded, in characters. */
const MAX_EXPANDED_LENGTH = 8 * 2 ** 20;
/** What a node counts toward that limit, in addition to its text. */
const NODE_LENGTH = 16;
const MAX_POLICY_BYTES = 20 * 1024;
const MAX_CORS_BYTES = 64 * 1024;
const MAX_RETENTION_DAYS = 36_500;
const MAX_REPORTED_ISSUES = 5;
const SIZE = /^(\d{1,15}) ?(?:([KMGTP])(i?)B?)?$/;

const object = z.strictObject;
const days = z.int().min(1).max(MAX_RETENTION_DAYS);
/** S3 returns these in XML, which cannot represent most control characters. */
const text = (min: number, max: number) =>
  z
    .string()
    .min(min)
    .max(max)
    .regex(/^[^\p{Cc}\p{Cs}\ufffe\uffff]*$/u, 'Expected no control characters');
const identityName = z.string().regex(USER_NAME, `Expected ${USER_NAME_RULE}`);
const recordName = z.string().regex(RECORD_NAME, `Expected ${RECORD_NAME_RULE}`);
const names = (max: number) =>
  z
    .array(recordName)
    .max(max)
    .transform((list) => [...new Set(list)].sort())
    .default([]);
const subsetOf = <T extends string>(values: readonly T[]) =>
  z.array(z.enum(values)).transform((selected) => values.filter((value) => selected.includes(value)));

const listOf = <T>(item: z.ZodType<T>, getName: (item: T) => string, max = MAX_ENTRIES) =>
  z
    .array(item)
    .max(max)
    .superRefine((items, context) => {
      const duplicate = findDuplicate(items.map(getName));
      if (duplicate !== undefined) context.addIssue(`"${duplicate}" is listed twice`);
    });
const byName = ({ name }: { readonly name: string }): string => name;

const tags = (max: number) =>
  z
    .record(text(1, 128), text(0, 256))
    .transform((record) => Object.entries(record).toSorted(([a], [b]) => (a < b ? -1 : 1)))
    .refine((pairs) => pairs.length <= max, `Expected at most ${max} tags`);

const size = z
  .union([z.int(), z.string().regex(SIZE).transform(parseSize)], 'Expected bytes, or a size such as 10Gi')
  .pipe(z.int().min(0));

/** A policy is written in place, or as a string of JSON. */
const policyText = z
  .union([z.string(), z.record(z.string(), z.unknown()).transform((value) => JSON.stringify(sortKeys(value)))])
  .refine((json) => Buffer.byteLength(json) <= MAX_POLICY_BYTES, `Expected at most ${MAX_POLICY_BYTES} bytes`);

const lifecycleRule = object({
  id: text(1, 255),
  prefix: text(0, 1024).default(''),
  tags: tags(10).default([]),
  expireDays: days.optional(),
  expireDeleteMarkers: z.boolean().default(false),
  noncurrentDays: days.optional(),
  keepNoncurrent: z.int().min(1).max(100).optional(),
  abortUploadsDays: days.optional(),
  expireExistingObjects: z.boolean().default(false),
})
  .refine(
    (rule) => rule.expireDeleteMarkers || (rule.expireDays ?? rule.noncurrentDays ?? rule.abortUploadsDays ?? 0) > 0,
    'Specify expireDays, expireDeleteMarkers, noncurrentDays or abortUploadsDays',
  )
  .refine(
    (rule) => rule.expireDays === undefined || !rule.expireDeleteMarkers,
    'Specify expireDays or expireDeleteMarkers, not both',
  )
  .refine(
    (rule) => rule.keepNoncurrent === undefined || rule.noncurrentDays !== undefined,
    'keepNoncurrent requires noncurrentDays',
  )
  .refine(
    (rule) => rule.tags.length === 0 || (rule.abortUploadsDays === undefined && !rule.expireDeleteMarkers),
    'Uploads and delete markers have no tags to match',
  );

const corsPatterns = z.array(text(1, 1024).refine(hasAtMostOneWildcard, 'Expected at most one wildcard')).max(1000);
const corsRule = object({
  id: text(1, 255).nullable().default(null),
  origins: corsPatterns.min(1),
  methods: z.array(z.enum(CORS_METHODS)).min(1).max(100),
  headers: corsPatterns.default([]),
  exposedHeaders: z
    .array(z.string().regex(/^[!-~]+$/, 'Expected a header name'))
    .max(1000)
    .default([]),
  maxAgeSeconds: z.int32().min(0).nullable().default(null),
}).refine(
  ({ methods, exposedHeaders }) => [...methods, ...exposedHeaders].join(', ').length <= MAX_RESPONSE_LIST_BYTES,
  `Expected at most ${MAX_RESPONSE_LIST_BYTES} bytes of methods and exposedHeaders`,
);
const corsRules = z
  .array(corsRule)
  .max(100)
  .refine(
    (rules) => rules.flatMap(({ headers }) => headers).length <= MAX_ALLOWED_HEADERS,
    `Expected at most ${MAX_ALLOWED_HEADERS} headers in all rules`,
  )
  .refine(
    (rules) => Buffer.byteLength(JSON.stringify(rules)) <= MAX_CORS_BYTES,
    `Expected at most ${MAX_CORS_BYTES} bytes`,
  );

const retentionMode = z.enum(['GOVERNANCE', 'COMPLIANCE']);
const objectLock = z.union(
  [z.literal(true), object({ mode: retentionMode, days }), object({ mode: retentionMode, years: days.max(100) })],
  'Expected true, or a mode (GOVERNANCE or COMPLIANCE) with either days or years',
);

const bucketFields = object({
  name: z.string().refine(isBucketName, 'Expected 3 to 63 lowercase letters, digits, dots and hyphens'),
  versioning: z.boolean().optional(),
  objectLock: objectLock.optional(),
  encryption: z
    .union([z.literal('sse-s3'), object({ kmsKey: z.string().regex(/^[!-~]{1,256}$/) })], 'Expected sse-s3 or kmsKey')
    .optional(),
  quota: object({ bytes: size.optional(), objects: z.int().min(0).optional() })
    .refine(({ bytes, objects }) => (bytes ?? objects) !== undefined, 'Specify bytes, objects, or both')
    .optional(),
  anonymous: subsetOf(['list', 'read', 'write', 'delete']).optional(),
  policy: policyText.optional(),
  lifecycle: listOf(lifecycleRule, ({ id }) => id, 100).optional(),
  cors: corsRules.optional(),
  tags: tags(50).optional(),
  sandboxExemptHosts: hostListSchema.optional(),
});

const bucket = bucketFields
  .superRefine(({ name, versioning, objectLock: lock, anonymous, policy }, context) => {
    if (lock !== undefined && versioning === false) context.addIssue('objectLock requires versioning');
    if (anonymous !== undefined && policy !== undefined) context.addIssue('Specify anonymous or policy, not both');
    const parsed = policy === undefined ? null : parsePolicy(policy, name);
    if (typeof parsed === 'string') context.addIssue({ code: 'custom', path: ['policy'], message: parsed });
  })
  .transform(toDeclaredBucket);

const policy = object({
  name: recordName.refine((name) => !isBuiltInPolicy(name), 'A built-in policy has this name'),
  document: policyText.superRefine((json, context) => {
    const parsed = parseIdentityPolicy(json);
    if (typeof parsed === 'string') context.addIssue(parsed);
  }),
});

const key = object({
  accessKey: z.string().regex(KEY_ID, 'Expected 3 to 128 letters, digits and _ . @ -'),
  secretKeyFile: z.string().min(1).max(4096).optional(),
  generatedSecret: z
    .string()
    .regex(/^[a-z0-9][a-z0-9.-]{0,252}$/, 'Expected the name of a Kubernetes Secret')
    .optional(),
}).refine(({ secretKeyFile, generatedSecret }) => (secretKeyFile === undefined) !== (generatedSecret === undefined), {
  message: 'Specify either secretKeyFile or generatedSecret; a declaration contains no secrets',
  // Also after an unrecognized property, which may be a secret key.
  when: ({ value }) => typeof value === 'object' && value !== null,
});

const grant = object({
  resource: z
    .string()
    // Stored without a slash, "Photos" would match every name that starts with it. "Photos/" matches none.
    .overwrite((text) => (text === '' || text.includes('/') || isBucketName(text) ? text : `${text}/`))
    .regex(/^$|\//, 'Expected BUCKET/, BUCKET/PREFIX, or "" for all buckets'),
  permissions: subsetOf(USER_PERMISSIONS).refine(
    (permissions) => permissions.length > 0,
    'Expected at least one permission',
  ),
});

const webIdentity = object({
  provider: z.string().regex(PROVIDER_NAME, 'Expected the name of an OIDC provider'),
  subject: z.string().regex(SUBJECT, 'Expected 1 to 255 printable characters'),
});

const user = object({
  name: identityName.refine((name) => !RESERVED_USER_NAMES.includes(name), 'The name is reserved'),
  policies: names(MAX_ATTACHED_POLICIES),
  groups: names(MAX_GROUPS_PER_USER),
  grants: z.array(grant).max(1000).default([]),
  roles: subsetOf(ROLES).default([]),
  mayCreateBuckets: z.boolean().default(false),
  disabled: z.boolean().optional(),
  keys: z.array(key).max(100).default([]),
  webIdentities: listOf(webIdentity, (it) => `${it.provider} ${it.subject}`, MAX_WEB_IDENTITIES).default([]),
});

const group = object({ name: recordName, policies: names(MAX_ATTACHED_POLICIES) });

const declarationSchema = object({
  revision: z.int('Expected a positive integer that grows with every change').min(1),
  empty: z.boolean().default(false),
  policies: listOf(policy, byName).default([]),
  groups: listOf(group, byName).default([]),
  users: listOf(user, byName).default([]),
  buckets: listOf(bucket, byName).default([]),
}).superRefine(({ empty, policies, groups, users, buckets }, context) => {
  const keyIds = users.flatMap(({ keys }) => keys.map(({ accessKey }) => accessKey));
  const duplicate = findDuplicate(keyIds);
  if (duplicate !== undefined) context.addIssue(`Access key "${duplicate}" is listed twice`);
  const count = [policies, groups, users, buckets, keyIds].flat().length;
  // A template that failed to render must not delete every user.
  if (count === 0 && !empty) context.addIssue('It declares nothing. If that is intended, set empty: true');
  if (count > 0 && empty) context.addIssue('It has entries despite empty: true');
  if (count > MAX_ENTRIES) context.addIssue(`It has more than ${MAX_ENTRIES} entries`);
});

/** A user whose entry is invalid. An omitted property may be misspelled or misplaced, so it has no default. */
const partialUser = z.object({
  name: user.shape.name,
  policies: ifValid(user.shape.policies),
  groups: ifValid(user.shape.groups),
  grants: ifValid(user.shape.grants),
  roles: ifValid(user.shape.roles),
  mayCreateBuckets: ifValid(user.shape.mayCreateBuckets),
  disabled: ifValid(z.boolean()),
  keys: ifValid(z.array(z.object({ accessKey: key.shape.accessKey }))),
  webIdentities: ifValid(user.shape.webIdentities),
});
const partialGroup = z.object({ name: recordName, policies: ifValid(group.shape.policies) });

export type DeclaredUser = z.infer<typeof user>;

export interface DeclaredBucket {
  readonly name: string;
  /** Only the settings that the file specifies. */
  readonly settings: Partial<
    Pick<
      BucketSettings,
      | 'versioning'
      | 'objectLock'
      | 'encryption'
      | 'quota'
      | 'policy'
      | 'lifecycle'
      | 'cors'
      | 'tags'
      | 'sandboxExemptHosts'
    >
  >;
  /** The IDs of the lifecycle rules that may expire objects which were stored before the rule. */
  readonly confirmedRules: readonly string[];
}

export type Declaration = Readonly<z.infer<typeof declarationSchema>> & {
  /** SHA-256 of the content as written, ignoring comments, formatting and the order of properties. */
  readonly digest: string;
};

/** What can be read of an invalid declaration. An undefined property removes nothing. */
export interface Outline extends Pick<Declaration, 'revision' | 'digest' | 'policies' | 'buckets'> {
  readonly users: readonly z.infer<typeof partialUser>[];
  readonly groups: readonly z.infer<typeof partialGroup>[];
  /** The sections that may have further entries, so that an omitted name is no removal. */
  readonly incomplete?: readonly string[];
}

/**
 * Parses YAML or JSON.
 *
 * @throws DhtError DHT_ERR_REQUEST_INVALID. The message quotes no values, in case the file holds a secret by mistake.
 */
export function parseDeclaration(source: string): Declaration {
  const json = toCanonicalJson(source);
  if (json === 'null') throw invalidDeclaration('It is empty');
  const { success, data, error } = declarationSchema.safeParse(JSON.parse(json));
  // The digest is not taken of `data`, which changes when a release adds a default.
  if (success) return { ...data, digest: hash('sha256', json) };
  const describe = ({ path, message }: z.core.$ZodIssue): string =>
    path.length === 0 ? message : `${toDotPath(path)}: ${message}`;
  throw invalidDeclaration(error.issues.slice(0, MAX_REPORTED_ISSUES).map(describe).join('; '));
}

/** Reads the valid parts of a file, so that a mistake does not delay a revocation. Returns null if there are none. */
export function parseOutline(source: string): Outline | null {
  try {
    const json = toCanonicalJson(source);
    const file = z.looseObject({ revision: declarationSchema.shape.revision }).parse(JSON.parse(json));
    const isMisspelled = Object.keys(file).some((name) => !Object.hasOwn(declarationSchema.shape, name));
    const incomplete: string[] = [];
    const read = <T extends { readonly name: string }>(section: string, entry: z.ZodType<T>): T[] => {
      const { [section]: list = isMisspelled ? null : [] } = file;
      const items: unknown[] = Array.isArray(list) && list.length <= MAX_ENTRIES ? list : [null];
      const valid = items.flatMap((item) => entry.safeParse(item).data ?? []);
      const unique = [...Map.groupBy(valid, byName).values()].filter(({ length }) => length === 1).flat();
      if (unique.length < items.length) incomplete.push(section);
      return unique;
    };
    const entries = {
      policies: read('policies', policy),
      groups: read('groups', group.or(partialGroup)),
      users: read('users', user.or(partialUser)),
      buckets: read('buckets', bucket),
    };
    // A template that failed to render must not revoke everything.
    if (Object.keys(entries).every((section) => [file[section] ?? []].flat().length === 0)) return null;
    const misplaced = listUserNames(json).difference(new Set(entries.users.map(byName)));
    const users = [...entries.users, ...Array.from(misplaced, (name) => ({ name }))];
    return { revision: file.revision, digest: hash('sha256', json), ...entries, users, incomplete };
  } catch {
    return null;
  }
}

/** Finds users at any depth, because wrong indentation or a deleted heading moves them into another list. */
function listUserNames(json: string): Set<string> {
  const isUserProperty = (name: string): boolean => name in user.shape && !(name in group.shape);
  const found = new Set<string>();
  JSON.parse(json, (_, value: unknown) => {
    if (isJsonObject(value) && typeof value['name'] === 'string' && Object.keys(value).some(isUserProperty))
      found.add(value['name']);
    return value;
  });
  return found;
}

function ifValid<T>(schema: z.ZodType<T>) {
  return z
    .unknown()
    .transform((value) => schema.safeParse(value).data)
    .optional();
}

function toCanonicalJson(source: string): string {
  checkSize(source);
  const lineCounter = new LineCounter();
  const fail = (offset: number, code: string): never => {
    const { line, col } = lineCounter.linePos(offset);
    throw invalidDeclaration(`Invalid YAML in line ${line}, column ${col} (${code})`);
  };
  try {
    const document = parseYaml(source, lineCounter);
    const [problem] = [...document.errors, ...document.warnings];
    if (problem !== undefined) fail(problem.pos[0], problem.code);
    visit(document, {
      Map: (_key, map) => {
        const offset = findDuplicateKey(map);
        if (offset !== null) fail(offset, 'DUPLICATE_KEY');
      },
    });
    if (measureExpanded(document.contents, new Map()) > MAX_EXPANDED_LENGTH)
      throw invalidDeclaration(`Its aliases expand to over ${MAX_EXPANDED_LENGTH} characters`);
    return JSON.stringify(sortKeys(document.toJS()));
  } catch (error) {
    if (error instanceof DhtError) throw error;
    throw invalidDeclaration('It is nested too deeply, or has unresolved or excessive aliases');
  }
}

function parseYaml(source: string, lineCounter: LineCounter): Document.Parsed {
  const { stackTraceLimit } = Error;
  // The parser continues after an error and keeps every one. Their stack traces could fill the heap.
  Error.stackTraceLimit = 0;
  try {
    // Its check for duplicate keys takes quadratic time.
    return parseDocument(source, {
      lineCounter,
      prettyErrors: false,
      merge: true,
      stringKeys: true,
      uniqueKeys: false,
    });
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

function checkSize(source: string): void {
  if (source.length > MAX_DECLARATION_BYTES) throw invalidDeclaration(`It exceeds ${MAX_DECLARATION_BYTES} bytes`);
  const tokens = new Lexer().lex(source);
  for (let count = 1; tokens.next().done !== true; count++)
    if (count > MAX_TOKENS) throw invalidDeclaration(`It has more than ${MAX_TOKENS} YAML tokens`);
}

/** Returns the source offset of the first key that repeats an earlier one, or null. */
function findDuplicateKey({ items }: YAMLMap): number | null {
  const seen = new Set<unknown>();
  for (const { key } of items) {
    if (!isScalar(key)) continue;
    if (seen.has(key.value)) return key.range?.[0] ?? 0;
    seen.add(key.value);
  }
  return null;
}

/** @param anchorLengths - Collects the expanded length of each anchor, in document order. */
function measureExpanded(node: unknown, anchorLengths: Map<string, number>): number {
  if (isAlias(node)) return anchorLengths.get(node.source) ?? 0;
  const children: readonly unknown[] = isPair(node) ? [node.key, node.value] : isCollection(node) ? node.items : [];
  const anchor = isNode(node) ? node.anchor : undefined;
  // An alias inside its own anchor is a cycle.
  if (anchor !== undefined) anchorLengths.set(anchor, Infinity);
  const ownLength = isPair(node) ? 0 : NODE_LENGTH + (isScalar(node) ? (node.source?.length ?? 0) : 0);
  const length = children.reduce<number>((sum, child) => sum + measureExpanded(child, anchorLengths), ownLength);
  // An inner anchor of the same name takes precedence.
  if (anchor !== undefined && anchorLengths.get(anchor) === Infinity) anchorLengths.set(anchor, length);
  return length;
}

function sortKeys(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sortKeys);
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  // zod would drop this property, and a lifecycle rule without its tag filter expires more.
  if (Object.hasOwn(value, '__proto__')) throw invalidDeclaration('The name __proto__ is not allowed');
  return Object.fromEntries(entries.map(([name, child]) => [name, sortKeys(child)]));
}

function toDeclaredBucket(fields: z.infer<typeof bucketFields>): DeclaredBucket {
  const { name, versioning, objectLock: lock, encryption, quota, anonymous, lifecycle } = fields;
  const settings: DeclaredBucket['settings'] = {
    ...(versioning !== undefined && { versioning: versioning ? 'enabled' : 'off' }),
    ...(lock !== undefined && { versioning: 'enabled', objectLock: toObjectLock(lock) }),
    ...(encryption !== undefined && {
      encryption: encryption === 'sse-s3' ? { kind: 'sse-s3' } : { kind: 'sse-kms', keyId: encryption.kmsKey },
    }),
    ...(quota !== undefined && { quota: { bytes: quota.bytes ?? null, objects: quota.objects ?? null } }),
    ...(anonymous !== undefined && { policy: toAnonymousPolicy(name, anonymous) }),
    ...(fields.policy !== undefined && { policy: fields.policy }),
    ...(lifecycle !== undefined && { lifecycle: lifecycle.map(toLifecycleRule) }),
    ...(fields.cors !== undefined && { cors: fields.cors }),
    ...(fields.tags !== undefined && { tags: fields.tags }),
    ...(fields.sandboxExemptHosts !== undefined && { sandboxExemptHosts: fields.sandboxExemptHosts }),
  };
  const confirmedRules = (lifecycle ?? []).filter((rule) => rule.expireExistingObjects).map(({ id }) => id);
  return { name, settings, confirmedRules };
}

function toObjectLock(lock: z.infer<typeof objectLock>): ObjectLock {
  if (lock === true) return { default: null };
  const period =
    'days' in lock ? ({ unit: 'Days', count: lock.days } as const) : ({ unit: 'Years', count: lock.years } as const);
  return { default: { mode: lock.mode, ...period } };
}

function toLifecycleRule(rule: z.infer<typeof lifecycleRule>): LifecycleRule {
  const { id, prefix, expireDays, noncurrentDays } = rule;
  const markers = rule.expireDeleteMarkers ? ({ markers: true } as const) : null;
  return {
    id,
    isEnabled: true,
    prefix,
    tags: rule.tags,
    sizeAbove: null,
    sizeBelow: null,
    form: rule.tags.length + (prefix === '' ? 0 : 1) > 1 ? 'and' : 'filter',
    expiration: expireDays === undefined ? markers : { days: expireDays },
    noncurrent: noncurrentDays === undefined ? null : { days: noncurrentDays, kept: rule.keepNoncurrent ?? 0 },
    abortUploadsDays: rule.abortUploadsDays ?? null,
  };
}

/** As in Kubernetes, 1K is 1,000 bytes and 1Ki is 1,024. */
function parseSize(quantity: string): number {
  const [, count, prefix = ' ', binary] = SIZE.exec(quantity) ?? [];
  return Number(count) * (binary === 'i' ? 1024 : 1000) ** ' KMGTP'.indexOf(prefix);
}

function findDuplicate(values: readonly string[]): string | undefined {
  const seen = new Set<string>();
  return values.find((value) => seen.size === seen.add(value).size);
}

function invalidDeclaration(detail: string): DhtError {
  return new DhtError('DHT_ERR_REQUEST_INVALID', `Invalid declaration: ${detail.replace(/\.$/, '')}.`);
}
