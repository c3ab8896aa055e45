/**
 * Every collection of named system records. Configuration export and import iterate over `COLLECTIONS`. The keys and
 * all property names of the schemas are part of the stored format and of the configuration file format.
 */
import * as z from 'zod';
import { RECORD_NAME, RECORD_NAME_RULE } from '../common/domain/identity/identity-names.ts';
import { TARGET_FIELDS, TARGET_NAME } from '../common/domain/targets/replication-target.ts';
import { storedWebhookSchema, WEBHOOK_NAME } from '../common/domain/targets/webhook.ts';
import { isPlaceholderPolicy } from '../common/domain/identity/placeholder-policy.ts';
import { writtenPolicySchema } from '../common/domain/identity/written-policy.ts';
import {
  Collection,
  type CollectionDefinition,
  type CollectionDeps,
  type NamedRecord,
  type Referrer,
} from './collection.ts';
import { BUCKET_PREFIX, toCollectionPrefix, USER_PREFIX } from './reserved-names.ts';

const RECORD_NAMES = { pattern: RECORD_NAME, rule: RECORD_NAME_RULE };
const recordName = z.string().regex(RECORD_NAME);
const managedBy = z.literal('declaration').exactOptional();

/** The references in a stored user or group. */
export interface Attachments {
  readonly policies?: readonly string[];
  readonly groups?: readonly string[];
}

/** The references in a stored bucket. */
interface BucketRules {
  readonly state?: string;
  readonly notifications?: readonly { readonly webhook: string }[];
  readonly replication?: { readonly destination: { readonly target: string } } | null;
}

/** A collection may refer only to those before it, because an import creates them in this order. */
export const COLLECTIONS = {
  policies: defineCollection({
    kind: 'policy',
    names: RECORD_NAMES,
    schema: z.strictObject({
      name: recordName,
      /** The JSON text that is enforced. */
      document: z.string(),
      written: writtenPolicySchema.exactOptional(),
      /** Set if MinIO had this policy under the name of a built-in one; see `toImportedName`. */
      replacesBuiltIn: z.literal(true).exactOptional(),
      managedBy,
    }),
    maxCount: 5000,
    isPlaceholder: (policy) => isPlaceholderPolicy(policy),
    // Deleting an attached policy would lift its Deny statements.
    references: {
      problem: 'is still attached to',
      from: [
        { label: 'user', prefix: USER_PREFIX, getNames: (user) => (user as Attachments).policies },
        { label: 'group', prefix: toCollectionPrefix('group'), getNames: (group) => (group as Attachments).policies },
      ],
    },
  }),
  groups: defineCollection({
    kind: 'group',
    names: RECORD_NAMES,
    // A disabled group allows nothing, but its Deny statements still apply.
    schema: z.strictObject({
      name: recordName,
      policies: z.array(recordName).readonly(),
      isDisabled: z.boolean(),
      managedBy,
    }),
    maxCount: 1000,
    // Most of the groups that an identity provider reports do not exist here.
    cachesAbsence: true,
    // A group gives federated users permissions by its name alone.
    staysDeleted: true,
    references: {
      problem: 'still has members',
      from: [{ prefix: USER_PREFIX, getNames: (user) => (user as Attachments).groups }],
    },
  }),
  targets: defineCollection({
    kind: 'target',
    names: { pattern: TARGET_NAME, rule: '1 to 63 characters: a-z, 0-9 and hyphens, not starting with a hyphen' },
    schema: z.strictObject({
      ...TARGET_FIELDS,
      endpoint: TARGET_FIELDS.endpoint.transform((text) => new URL(text).origin),
    }),
    maxCount: 1000,
    secret: { field: 'secret', boundTo: ['name'] },
    references: {
      problem:
        'is in use. First delete the lifecycle rules (if it is an archive) and then the replication configuration of',
      from: [fromBuckets(({ replication }) => (replication ? [replication.destination.target] : []))],
    },
  }),
  webhooks: defineCollection({
    kind: 'webhook',
    names: { pattern: WEBHOOK_NAME, rule: '1 to 64 characters: letters, digits, hyphens and underscores' },
    schema: storedWebhookSchema,
    maxCount: 1000,
    // Bound to the endpoint, so that editing the record cannot redirect the token.
    secret: { field: 'authToken', boundTo: ['name', 'endpoint'] },
    references: {
      problem: 'is in use. First remove its notification rules from',
      from: [fromBuckets(({ notifications }) => notifications?.map(({ webhook }) => webhook))],
    },
  }),
};

export type CollectionName = keyof typeof COLLECTIONS;
export type RecordOf<Name extends CollectionName> = Readonly<z.infer<(typeof COLLECTIONS)[Name]['schema']>>;
export type Collections = { readonly [Name in CollectionName]: Collection<RecordOf<Name>> };

/** @param opened - Subclasses with further rules, which take the place of the plain collections. */
export function openCollections(deps: CollectionDeps, opened: Partial<Collections>): Collections {
  const names = Object.keys(COLLECTIONS) as CollectionName[];
  const entries = names.map((name) => [name, opened[name] ?? new Collection<NamedRecord>(COLLECTIONS[name], deps)]);
  return Object.fromEntries(entries) as Collections;
}

/** Not exported, so that no collection can be defined outside `COLLECTIONS` and be missing from backups. */
function defineCollection<T extends NamedRecord>(definition: CollectionDefinition<T>): CollectionDefinition<T> {
  return definition;
}

function fromBuckets(getNames: (bucket: BucketRules) => readonly string[] | undefined): Referrer {
  return {
    prefix: BUCKET_PREFIX,
    getNames: (bucket) => ((bucket as BucketRules).state === 'deleted' ? [] : getNames(bucket)),
  };
}
