/**
 * The OpenAPI documents of the gateway and admin ports. Schemas are generated from zod. Tests check that the paths
 * match the routers and that every observed status code is documented. Source: [OpenAPI 3.1].
 */
import type { RequestListener } from 'node:http';
import { z } from 'zod';
import * as api from '../common/domain/api-types.ts';
import { ERRORS } from '../common/domain/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE, MAX_OBJECT_NAME_BYTES, MAX_OBJECT_BYTES } from '../common/domain/limits.ts';
import type { WriteReceipt } from '../common/domain/object-operation.ts';
import type * as status from '../node/status/node-service.ts';
import { RING_EVENT_KINDS } from '../common/domain/ring-events.ts';
import { sendText } from './http/express-app.ts';
import type { RequestIds } from './http/request-ids.ts';
import * as requests from './request-schemas.ts';

export type ApiPort = 'gateway' | 'admin';

export interface OpenApiDocument {
  readonly openapi: '3.1.0';
  readonly info: { readonly title: string; readonly version: string; readonly description: string };
  /** Keyed by path, then by lowercase method. */
  readonly paths: Readonly<Record<string, Readonly<Record<string, OpenApiOperation>>>>;
  readonly components: unknown;
}

export interface OpenApiOperation {
  readonly summary: string;
  readonly parameters?: readonly unknown[];
  readonly requestBody?: unknown;
  readonly responses: Readonly<Record<string, unknown>>;
  readonly security?: readonly unknown[];
}

type Paths = OpenApiDocument['paths'];

const SCHEMAS = {
  Problem: z.object({
    type: z.string(),
    title: z.string(),
    status: z.int(),
    code: z.enum(Object.keys(ERRORS)),
    detail: z.string(),
    retryable: z.boolean(),
    requestId: z.string(),
    outcome: z.enum(['not-applied', 'unknown']).optional().describe('Whether a failed write may have been applied.'),
    currentEtag: z.string().nullish().describe('After a failed precondition. Null if the object does not exist.'),
    currentVersion: z.string().nullish().describe('The x-dht-version token that goes with currentEtag.'),
    name: z.string().nullish().describe('For form uploads, the file that failed.'),
    parts: z.array(z.looseObject({})).optional().describe('For form uploads, the result of each part.'),
  }),
  Event: z.object({
    id: z.string(),
    at: z.iso.datetime(),
    kind: z.enum(RING_EVENT_KINDS),
    member: z.string().nullable(),
    epoch: z.int(),
    count: z
      .int()
      .nullable()
      .describe('The number of token ranges in a "moved" event, or of objects in a "repaired" event.'),
    message: z.string(),
  }) satisfies z.ZodType<status.RingEvent>,
  Capacity: z.object({
    history: z.array(z.object({ atMs: z.number(), bodyBytes: z.int() })),
    firstFull: z.object({ name: z.string(), seconds: z.number(), measuredSeconds: z.number() }).nullable(),
    members: z.array(
      z.object({
        name: z.string(),
        capacity: z
          .record(
            z.enum(['totalBytes', 'freeBytes', 'bodyBytes', 'rangesLeft', 'bytesLeft', 'copyBytesPerSecond']),
            z.number(),
          )
          .nullable(),
      }),
    ),
  }) satisfies z.ZodType<status.CapacityView>,
  Health: z.object({ status: z.enum(['ok', 'unavailable']), reason: z.string() }),
  Receipt: api.receiptSchema satisfies z.ZodType<WriteReceipt>,
  Node: api.nodeSchema,
  Ring: api.ringSchema,
  Preview: api.previewSchema,
  TopologyChange: api.topologyChangeSchema,
  Explanation: api.explanationSchema,
  FsckPage: api.fsckPageSchema,
  FsckResults: api.fsckResultsSchema,
  FsckSummary: api.fsckSummarySchema,
  Activity: api.activitySchema,
  ReplicationLag: api.replicationLagSchema,
  WebhookLag: api.webhookLagSchema,
  Listing: api.listPageSchema,
  User: api.userSchema,
  UserList: api.userListSchema,
  Policy: api.policySchema,
  PolicyList: api.policyListSchema,
  Group: api.groupSchema,
  GroupDetails: api.groupDetailsSchema,
  GroupList: api.groupListSchema,
  Key: api.keySchema,
  KeyList: api.keyListSchema,
  NewKey: api.newKeySchema,
  KmsKey: api.kmsKeySchema,
  KmsKeyList: api.kmsKeyListSchema,
  Target: api.targetSchema,
  TargetList: api.targetListSchema,
  Webhook: api.webhookSchema,
  WebhookList: api.webhookListSchema,
  WebhookTest: api.webhookTestSchema,
  ReplicationPage: api.replicationPageSchema,
  RestorePage: api.restorePageSchema,
  RestoreStep: api.restoreStepSchema,
  ConfigFile: api.configFileSchema,
  ConfigImport: api.configImportSchema,
  DeclarationStatus: api.declarationStatusSchema,
  DeclarationPlan: api.declarationPlanSchema,
  BucketList: api.bucketListSchema,
  Permissions: api.permissionsSchema,
  Quota: api.quotaSchema,
  SignInLink: api.signInLinkSchema,
};

/**
 * Uses zod's "input" mode, which omits `additionalProperties: false`, so that new response fields do not break clients.
 */
function toJsonSchema(schema: z.ZodType, io: 'input' | 'output' = 'input'): z.core.JSONSchema.JSONSchema {
  const jsonSchema = z.toJSONSchema(schema, { io });
  delete jsonSchema.$schema;
  return jsonSchema;
}

const STRING = { type: 'string' } as const;
const BINARY = { type: 'string', format: 'binary' } as const;
const BYTES = { '*/*': { schema: BINARY } };

const ref = (name: keyof typeof SCHEMAS): unknown => ({ $ref: `#/components/schemas/${name}` });
const json = (schema: unknown): unknown => ({ 'application/json': { schema } });
const response = (description: string, content?: unknown): unknown =>
  content === undefined ? { description } : { description, content };
const jsonResponse = (description: string, name: keyof typeof SCHEMAS): unknown =>
  response(description, json(ref(name)));
const problemResponse = (description: string): unknown =>
  response(description, { 'application/problem+json': { schema: ref('Problem') } });
const jsonBody = (schema: z.ZodType, required = true): unknown => ({ required, content: json(toJsonSchema(schema)) });
const queryParameter = (
  name: string,
  description: string | undefined,
  schema: unknown = STRING,
  required = false,
): unknown => ({
  name,
  in: 'query',
  required,
  schema,
  description,
});
const queryParameters = ({ shape }: z.ZodObject<Record<string, z.ZodType>>): unknown[] =>
  Object.entries(shape).map(([name, schema]) =>
    queryParameter(name, schema.description, toJsonSchema(schema, 'output')),
  );
const headerParameter = (name: string, description: string): unknown => ({
  name,
  in: 'header',
  schema: STRING,
  description,
});
const pathParameter = (description: string): unknown => ({
  name: 'name',
  in: 'path',
  required: true,
  schema: { ...STRING, minLength: 1 },
  description,
});

const OBJECT_NAME = pathParameter(
  `The object key: 1 to ${MAX_OBJECT_NAME_BYTES} bytes of UTF-8 without NUL, percent-encoded once ("?" is %3F). ` +
    'Slashes need no encoding. "." and ".." segments are rejected.',
);
const USER_NAME = pathParameter('The user name.');
const BUCKET_NAME = pathParameter('The bucket name.');
const IF_MATCH = headerParameter(
  'If-Match',
  'Proceed only if the object has one of these ETags or quoted x-dht-version tokens, or for "*", if it exists. An ' +
    'ETag depends on the content; only a token detects every write.',
);
const IDEMPOTENCY_KEY = headerParameter(
  'Idempotency-Key',
  'Unique per write and reused for its retries. A write with a UUIDv7 is never applied twice. Other values are ' +
    'deduplicated only against the most recent writes to the object.',
);
const READ_PARAMETERS = [
  OBJECT_NAME,
  queryParameter(
    'consistency',
    '"one" reads the nearest replica, which may be stale. The response then has x-dht-consistency: one.',
    { enum: ['linearizable', 'one'] },
  ),
  IF_MATCH,
  headerParameter('If-None-Match', 'Return 304 if the object has one of these ETags or quoted version tokens.'),
  headerParameter('If-Modified-Since', 'Return 304 if the object is not newer. Ignored if If-None-Match is present.'),
  headerParameter('If-Unmodified-Since', 'Return 412 if the object is newer. Ignored if If-Match is present.'),
];

const UNAVAILABLE = { 503: problemResponse('No quorum, or the node is starting or overloaded.') };
const NOT_READY = { 503: problemResponse('The node is starting.') };
const PRECONDITION_FAILED = { 412: problemResponse('Precondition failed.') };
const USER_NOT_FOUND = { 404: problemResponse('The user does not exist.') };
const BUCKET_NOT_FOUND = { 404: problemResponse('The bucket does not exist.') };
const FORBIDDEN_OR_THROTTLED = {
  403: problemResponse('Access denied, or a cross-site request without credentials.'),
  429: problemResponse('Too many failed sign-ins from this address.'),
};
const READ_RESPONSES = {
  304: response('Not modified.'),
  400: problemResponse('Invalid object key or parameter.'),
  404: problemResponse('The object does not exist.'),
  ...PRECONDITION_FAILED,
  ...UNAVAILABLE,
};
const WRITE_RESPONSES = {
  400: problemResponse('Invalid object key or header, or an unexpected query parameter.'),
  409: problemResponse('This attempt was not applied, but an earlier attempt of the same write may have been.'),
  ...PRECONDITION_FAILED,
  503: problemResponse('The write failed (outcome "not-applied") or may have been applied (outcome "unknown").'),
  507: problemResponse('Out of disk space.'),
};
const PART_RESULTS = json({ type: 'array', items: { anyOf: [ref('Receipt'), ref('Problem')] } });

const OPEN_API: OpenApiOperation = {
  summary: 'Get this OpenAPI document',
  responses: { 200: response('OpenAPI 3.1', json({ type: 'object' })), ...FORBIDDEN_OR_THROTTLED },
};

const OBJECT_PATHS: Paths = {
  '/v1/objects': {
    get: {
      summary: 'List objects across the cluster, in byte order of their keys',
      parameters: [
        queryParameter('prefix', 'Return only keys that start with this prefix.'),
        queryParameter('delimiter', 'Group keys that contain the delimiter after the prefix into common prefixes.'),
        queryParameter('limit', 'Maximum number of objects and common prefixes per page.', {
          type: 'integer',
          minimum: 1,
          maximum: MAX_LIST_PAGE_SIZE,
        }),
        queryParameter('cursor', 'The cursor of the previous page.'),
      ],
      responses: {
        200: jsonResponse('One page of results.', 'Listing'),
        400: problemResponse('Invalid or unknown parameter.'),
        ...UNAVAILABLE,
      },
    },
    post: {
      summary: 'Upload the files of a form, using their file names as object keys',
      parameters: [queryParameter('prefix', 'Prepended to each file name.')],
      requestBody: {
        required: true,
        content: { 'multipart/form-data': { schema: { type: 'object', additionalProperties: BINARY } } },
      },
      responses: {
        200: response('All parts were stored. One result per file, in order.', PART_RESULTS),
        207: response(
          'All files were stored. Each non-empty form field that is not a file was ignored and is reported as an ' +
            'error.',
          PART_RESULTS,
        ),
        400: problemResponse(
          'Malformed or truncated form. If a file could not be stored, the status and code are those of the first ' +
            'such file, as for a PUT. "parts" has the result of each part that was processed.',
        ),
        411: problemResponse('The request has no body.'),
        413: problemResponse(
          'Too many parts or too much non-file data. "parts" has the results of the preceding parts.',
        ),
        503: problemResponse('The node is starting or overloaded, or a file could not be stored.'),
        507: problemResponse('Out of disk space.'),
      },
    },
  },
  '/v1/objects/{name}': {
    get: {
      summary: 'Get an object or a byte range of it',
      parameters: [
        ...READ_PARAMETERS,
        headerParameter('Range', 'bytes=a-b, bytes=a- or bytes=-n. Multiple ranges return the whole object.'),
        headerParameter(
          'If-Range',
          'Return the whole object unless it has this ETag or quoted version token, never a date.',
        ),
      ],
      responses: {
        200: response(
          'The object, with ETag, x-dht-version, Last-Modified, Accept-Ranges, its stored headers and x-dht-meta-*. ' +
            'Repr-Digest is omitted for multipart and encrypted objects.',
          BYTES,
        ),
        206: response('The requested range, with Content-Range.', BYTES),
        416: problemResponse('Range not satisfiable. Content-Range has the object size.'),
        ...READ_RESPONSES,
      },
    },
    head: {
      summary: 'Get object metadata',
      parameters: READ_PARAMETERS,
      responses: { 200: response('The same headers as GET.'), ...READ_RESPONSES },
    },
    put: {
      summary: 'Create or replace an object',
      parameters: [
        OBJECT_NAME,
        IF_MATCH,
        headerParameter('If-None-Match', '"*" writes only if the object does not exist.'),
        IDEMPOTENCY_KEY,
        headerParameter('Content-MD5', 'Verified before the write is committed.'),
        headerParameter('Content-Digest', 'md5, sha-256 or sha-512. Verified before the write is committed.'),
        headerParameter('Repr-Digest', 'Same as Content-Digest.'),
      ],
      requestBody: {
        description:
          `At most ${MAX_OBJECT_BYTES} bytes, with Content-Length or chunked. Content-Type and x-dht-meta-* are ` +
          'stored. To upload a form, POST it to /v1/objects.',
        required: true,
        content: BYTES,
      },
      responses: {
        200: jsonResponse('Replaced.', 'Receipt'),
        201: jsonResponse('Created.', 'Receipt'),
        411: problemResponse('Content-Length or chunked encoding is required.'),
        422: problemResponse('The body does not match the declared digest.'),
        ...WRITE_RESPONSES,
      },
    },
    delete: {
      summary: 'Delete an object',
      parameters: [OBJECT_NAME, IF_MATCH, IDEMPOTENCY_KEY],
      responses: {
        204: response('Deleted, or the object did not exist.'),
        422: problemResponse('The Idempotency-Key was already used for a different request.'),
        ...WRITE_RESPONSES,
      },
    },
  },
};

const changeKmsKey = (summary: string): OpenApiOperation => ({
  summary,
  parameters: [pathParameter('The name of the KMS key, percent-encoded.')],
  responses: {
    200: jsonResponse('The key after the change.', 'KmsKey'),
    404: problemResponse('The KMS key does not exist.'),
    409: problemResponse('The key to create already exists, or the key to rotate has too many versions.'),
    501: problemResponse('No secret is configured for encrypting keys.'),
  },
});

const KMS_PATHS: Paths = {
  '/v1/kms/keys': {
    get: {
      summary: 'List KMS keys',
      parameters: queryParameters(requests.pageQuery),
      responses: { 200: jsonResponse('The keys, in no particular order.', 'KmsKeyList') },
    },
  },
  '/v1/kms/keys/{name}': { put: changeKmsKey('Create a KMS key') },
  '/v1/kms/keys/{name}/rotate': { post: changeKmsKey('Add a key version for new writes') },
  '/v1/kms/keys/{name}/disable': { post: changeKmsKey('Disable a KMS key (effective on all nodes within seconds)') },
  '/v1/kms/keys/{name}/enable': { post: changeKmsKey('Enable a KMS key') },
};

const TARGET_NAME = pathParameter('The name of the replication target.');

const RESTORE_ERRORS = {
  404: problemResponse('The bucket does not exist or is not replicated.'),
  409: problemResponse('The target cannot be read.'),
};

const WEBHOOK_NAME = pathParameter('The name of the webhook.');

const WEBHOOK_PATHS: Paths = {
  '/v1/webhooks': {
    get: {
      summary: 'List the webhooks of bucket notifications',
      responses: { 200: jsonResponse('The webhooks, without their tokens.', 'WebhookList') },
    },
  },
  '/v1/webhooks/{name}': {
    put: {
      summary: 'Register a webhook',
      parameters: [WEBHOOK_NAME],
      requestBody: jsonBody(requests.putWebhookBody),
      responses: {
        200: jsonResponse('The webhook.', 'Webhook'),
        409: problemResponse('The webhook already exists.'),
        501: problemResponse('No secret is configured for encrypting the token.'),
      },
    },
    delete: {
      summary: 'Unregister a webhook',
      parameters: [WEBHOOK_NAME],
      responses: {
        204: response('Deleted.'),
        404: problemResponse('The webhook does not exist.'),
        409: problemResponse("A bucket uses the webhook, or it is declared in the node's settings."),
      },
    },
  },
  '/v1/webhooks/{name}/test': {
    post: {
      summary: 'Send a test event',
      parameters: [WEBHOOK_NAME],
      responses: {
        200: jsonResponse('The receiver accepted the event.', 'WebhookTest'),
        404: problemResponse('The webhook does not exist.'),
        409: problemResponse('The receiver did not accept the event.'),
      },
    },
  },
};

const REPLICATION_PATHS: Paths = {
  '/v1/targets': {
    get: {
      summary: 'List replication targets',
      responses: { 200: jsonResponse('The targets, without their secret keys.', 'TargetList') },
    },
  },
  '/v1/targets/{name}': {
    put: {
      summary: 'Check and register a replication target',
      parameters: [TARGET_NAME],
      requestBody: jsonBody(requests.putTargetBody),
      responses: {
        200: jsonResponse('The target.', 'Target'),
        409: problemResponse('The target already exists.'),
        501: problemResponse('No secret is configured for encrypting keys.'),
      },
    },
    delete: {
      summary: 'Unregister a replication target',
      parameters: [TARGET_NAME],
      responses: {
        204: response('Deleted.'),
        404: problemResponse('The target does not exist.'),
        409: problemResponse('A bucket is replicated to the target.'),
      },
    },
  },
  '/v1/buckets/{name}/replication/verify': {
    post: {
      summary: 'Compare one page of a bucket with its replication destination',
      parameters: [pathParameter('The name of the bucket.')],
      requestBody: jsonBody(requests.verifyReplicationBody, false),
      responses: {
        200: jsonResponse('The differences in this page.', 'ReplicationPage'),
        404: problemResponse('The bucket does not exist or has no enabled replication rule.'),
        409: problemResponse('The target cannot be read.'),
      },
    },
  },
  '/v1/buckets/{name}/replication/missing': {
    post: {
      summary: 'List one page of the off-site copies whose keys a bucket lacks',
      parameters: [pathParameter('The name of the bucket.')],
      requestBody: jsonBody(requests.listMissingBody, false),
      responses: { 200: jsonResponse('The copies to restore.', 'RestorePage'), ...RESTORE_ERRORS },
    },
  },
  '/v1/buckets/{name}/replication/restore': {
    post: {
      summary: 'Restore an object, or its next part, from the off-site copy',
      parameters: [pathParameter('The name of the bucket.')],
      requestBody: jsonBody(requests.restoreObjectBody),
      responses: { 200: jsonResponse('The result of this step.', 'RestoreStep'), ...RESTORE_ERRORS },
    },
  },
  '/v1/buckets/{name}/replication/resume': {
    post: {
      summary: 'Put the rules that an import or a snapshot restore has held into effect',
      parameters: [pathParameter('The name of the bucket.')],
      responses: { 204: response('The rules are in effect.'), 404: RESTORE_ERRORS[404] },
    },
  },
  '/v1/declaration': {
    get: {
      summary: 'Get the applied revision of the declaration, and its conflicts',
      responses: { 200: jsonResponse('The state of the cluster and of this node.', 'DeclarationStatus') },
    },
  },
  '/v1/declaration/validate': {
    post: {
      summary: 'Check a declaration and list what it would change',
      requestBody: jsonBody(requests.validateDeclarationBody),
      responses: { 200: jsonResponse('The changes and conflicts. Nothing was changed.', 'DeclarationPlan') },
    },
  },
  '/v1/config/export': {
    post: {
      summary: 'Export bucket settings, users, keys and replication targets',
      responses: {
        200: jsonResponse('The encrypted configuration.', 'ConfigFile'),
        501: problemResponse('No secret is configured for encrypting keys.'),
      },
    },
  },
  '/v1/config/import': {
    post: {
      summary: 'Import one page of an exported configuration',
      requestBody: jsonBody(requests.importConfigBody),
      responses: {
        200: jsonResponse('The outcome for each entry of this page.', 'ConfigImport'),
        501: problemResponse('No secret is configured for encrypting keys.'),
      },
    },
  },
};

const POLICY_NAME = pathParameter('The policy name.');
const GROUP_NAME = pathParameter('The group name.');

const POLICY_PATHS: Paths = {
  '/v1/policies': {
    get: {
      summary: 'List identity policies',
      parameters: queryParameters(requests.pageQuery),
      responses: { 200: jsonResponse('The built-in and stored policies, in name order.', 'PolicyList') },
    },
  },
  '/v1/policies/{name}': {
    get: {
      summary: 'Get an identity policy',
      parameters: [POLICY_NAME],
      responses: { 200: jsonResponse('The policy.', 'Policy'), 404: problemResponse('The policy does not exist.') },
    },
    put: {
      summary: 'Create or replace an identity policy',
      parameters: [POLICY_NAME],
      requestBody: jsonBody(requests.putPolicyBody),
      responses: {
        200: jsonResponse('The stored policy.', 'Policy'),
        404: problemResponse('The policy with the given version does not exist.'),
        409: problemResponse('The policy already exists or does not have the given version, or there are too many.'),
      },
    },
    delete: {
      summary: 'Delete an identity policy',
      parameters: [POLICY_NAME, ...queryParameters(requests.dryRunQuery)],
      responses: {
        204: response('Deleted, or it did not exist.'),
        400: problemResponse('A built-in policy cannot be deleted.'),
        409: problemResponse('The policy is attached to a user or group.'),
      },
    },
  },
  '/v1/groups': {
    get: {
      summary: 'List groups',
      parameters: queryParameters(requests.pageQuery),
      responses: { 200: jsonResponse('The groups, in name order.', 'GroupList') },
    },
  },
  '/v1/groups/{name}': {
    get: {
      summary: 'Get a group and its members',
      parameters: [GROUP_NAME],
      responses: { 200: jsonResponse('The group.', 'GroupDetails'), 404: problemResponse('The group does not exist.') },
    },
    put: {
      summary: 'Create a group or replace the given properties',
      parameters: [GROUP_NAME],
      requestBody: jsonBody(requests.putGroupBody, false),
      responses: {
        200: jsonResponse('The stored group.', 'Group'),
        404: problemResponse('A policy does not exist.'),
        409: problemResponse('The group already exists, or there are too many.'),
      },
    },
    patch: {
      summary: 'Attach or detach policies, or enable or disable a group',
      parameters: [GROUP_NAME],
      requestBody: jsonBody(requests.patchGroupBody),
      responses: {
        200: jsonResponse('The stored group.', 'Group'),
        404: problemResponse('The group or a policy does not exist.'),
      },
    },
    delete: {
      summary: 'Delete a group',
      parameters: [GROUP_NAME, ...queryParameters(requests.dryRunQuery)],
      responses: { 204: response('Deleted, or it did not exist.'), 409: problemResponse('The group has members.') },
    },
  },
};

const USER_AND_BUCKET_PATHS: Paths = {
  ...POLICY_PATHS,
  '/v1/users': {
    get: {
      summary: 'List users',
      parameters: queryParameters(requests.pageQuery),
      responses: { 200: jsonResponse('The users, in name order.', 'UserList') },
    },
  },
  '/v1/users/{name}': {
    get: {
      summary: 'Get a user',
      parameters: [USER_NAME],
      responses: { 200: jsonResponse('The user.', 'User'), ...USER_NOT_FOUND },
    },
    put: {
      summary: 'Create a user or replace its permissions',
      parameters: [USER_NAME],
      requestBody: jsonBody(requests.putUserBody),
      responses: {
        200: jsonResponse('The stored user.', 'User'),
        404: problemResponse('A policy or group does not exist, or the user with the given version does not.'),
        409: problemResponse('The user already exists, or does not have the given version.'),
      },
    },
    patch: {
      summary: 'Attach or detach policies, join or leave groups, or enable or disable a user',
      parameters: [USER_NAME],
      requestBody: jsonBody(requests.patchUserBody),
      responses: {
        200: jsonResponse('The stored user.', 'User'),
        404: problemResponse('The user, a policy or a group does not exist.'),
      },
    },
    delete: {
      summary: 'Delete a user and its access keys',
      parameters: [USER_NAME],
      responses: {
        204: response('Deleted.'),
        400: problemResponse('The root user cannot be deleted.'),
        ...USER_NOT_FOUND,
      },
    },
  },
  '/v1/users/{name}/keys': {
    post: {
      summary: 'Create an access key',
      parameters: [USER_NAME],
      requestBody: jsonBody(requests.createKeyBody, false),
      responses: {
        200: jsonResponse('The new key. The secret key cannot be retrieved later.', 'NewKey'),
        ...USER_NOT_FOUND,
        409: problemResponse('The access key already exists.'),
        501: problemResponse('No secret is configured for encrypting access keys.'),
      },
    },
  },
  '/v1/users/{name}/trust': {
    post: {
      summary: 'Allow or forbid an OIDC subject to act as the user',
      parameters: [USER_NAME],
      requestBody: jsonBody(requests.trustBody),
      responses: {
        200: jsonResponse('The stored user.', 'User'),
        404: problemResponse('The user or the provider does not exist.'),
      },
    },
  },
  '/v1/keys': {
    get: {
      summary: 'List access keys',
      parameters: queryParameters(requests.keysQuery),
      responses: { 200: jsonResponse('The keys, without their secrets.', 'KeyList') },
    },
  },
  '/v1/keys/{name}': {
    patch: {
      summary: 'Change the inline policy, status, expiry, name or description of an access key',
      parameters: [pathParameter('The access key ID.')],
      requestBody: jsonBody(requests.patchKeyBody),
      responses: { 200: jsonResponse('The key.', 'Key'), 404: problemResponse('The access key does not exist.') },
    },
    delete: {
      summary: 'Delete an access key (effective on all nodes within seconds)',
      parameters: [pathParameter('The access key ID.')],
      responses: {
        204: response('Deleted.'),
        400: problemResponse('The root key cannot be deleted.'),
        404: problemResponse('The access key does not exist.'),
      },
    },
  },
  '/v1/buckets': {
    get: {
      summary: 'List the buckets that the caller can access',
      responses: { 200: jsonResponse("The buckets, with their usage and the caller's permissions.", 'BucketList') },
    },
  },
  '/v1/buckets/{name}/permissions': {
    get: {
      summary: "Get the caller's object permissions in a bucket",
      parameters: [BUCKET_NAME, ...queryParameters(requests.permissionsQuery)],
      responses: { 200: jsonResponse('The allowed actions.', 'Permissions') },
    },
  },
  '/v1/buckets/{name}/quota': {
    get: {
      summary: 'Get the quota and usage of a bucket',
      parameters: [BUCKET_NAME],
      responses: { 200: jsonResponse('The quota.', 'Quota'), ...BUCKET_NOT_FOUND },
    },
    put: {
      summary: 'Set the quota of a bucket and recount its usage',
      parameters: [BUCKET_NAME],
      requestBody: jsonBody(requests.putQuotaBody),
      responses: { 200: jsonResponse('The new quota.', 'Quota'), ...BUCKET_NOT_FOUND },
    },
    delete: {
      summary: 'Remove the quota of a bucket',
      parameters: [BUCKET_NAME],
      responses: { 204: response('Removed.'), ...BUCKET_NOT_FOUND },
    },
  },
  '/v1/buckets/{name}/owner': {
    put: {
      summary: 'Transfer a bucket to another user (requires the admin role)',
      parameters: [BUCKET_NAME],
      requestBody: jsonBody(requests.putOwnerBody),
      responses: {
        204: response('Transferred, and effective on all nodes.'),
        404: problemResponse('The bucket or the user does not exist.'),
      },
    },
  },
};

const STATUS_PATHS: Paths = {
  '/v1/node': {
    get: {
      summary: 'Get the status of this node',
      parameters: [...queryParameters(requests.nodeQuery), ...queryParameters(requests.filesPageQuery)],
      responses: { 200: jsonResponse('Node status.', 'Node') },
    },
  },
  '/v1/ring': {
    get: {
      summary: "Get this node's view of the cluster",
      responses: { 200: jsonResponse('Members, liveness, token ranges, rebalancing and redundancy.', 'Ring') },
    },
  },
  '/v1/ring/capacity': {
    get: {
      summary: 'Get the disk usage reported by each member',
      responses: { 200: jsonResponse('Disk usage, and the data that remains to be streamed.', 'Capacity') },
    },
  },
  '/v1/events': {
    get: {
      summary: 'Stream cluster events as server-sent events, starting with the retained history',
      parameters: [headerParameter('Last-Event-ID', 'Resume after this event.')],
      responses: {
        200: response('`event` is the kind, `data` is the event as JSON, and `id` is for Last-Event-ID.', {
          'text/event-stream': { schema: ref('Event') },
        }),
        503: problemResponse('The node is starting, or too many event streams are open.'),
      },
    },
  },
  '/v1/fsck': {
    get: {
      summary: 'Check one page of object versions for damage (requires the admin role)',
      parameters: queryParameters(requests.fsckQuery),
      responses: {
        200: jsonResponse('The findings, and the cursor of the next page.', 'FsckPage'),
        400: problemResponse('A parameter is invalid.'),
        404: problemResponse('The prefix matches neither a bucket nor an object.'),
        503: problemResponse('The keys cannot be listed, because a token range has no quorum or the node is starting.'),
      },
    },
  },
  '/v1/activity': {
    get: {
      summary: 'Get the requests of the last 15 minutes and the replication lag, for the whole cluster',
      responses: { 200: jsonResponse('Request counts, errors and latency by S3 operation.', 'Activity') },
    },
  },
  '/v1/activity/replication': {
    get: {
      summary: 'Get the lag of each replicated bucket (requires the admin role)',
      responses: { 200: jsonResponse('The replicated buckets.', 'ReplicationLag') },
    },
  },
  '/v1/activity/webhooks': {
    get: {
      summary: 'Get the backlog of each webhook (requires the admin role)',
      responses: { 200: jsonResponse('The webhooks with undelivered events.', 'WebhookLag') },
    },
  },
  '/v1/fsck/summary': {
    get: {
      summary: 'Get the stored results of dht fsck, without names',
      responses: { 200: jsonResponse('The counts of the last run, and of the known damage.', 'FsckSummary') },
    },
  },
  '/v1/fsck/results': {
    get: {
      summary: 'Get the stored results of dht fsck (requires the admin role)',
      responses: { 200: jsonResponse('The last runs and the known damage.', 'FsckResults') },
    },
    post: {
      summary: 'Store the result of a completed run of dht fsck (requires the admin role)',
      requestBody: jsonBody(api.fsckReportSchema),
      responses: {
        200: jsonResponse('The results, including this run.', 'FsckResults'),
        400: problemResponse('Invalid body.'),
      },
    },
  },
  '/v1/ring/lookup': {
    get: {
      summary: 'Explain the placement of an object (requires the admin role)',
      parameters: [queryParameter('name', 'The object key.', STRING, true)],
      responses: { 200: jsonResponse('Hash, token range, preference list and replica states.', 'Explanation') },
    },
  },
};

const MANAGEMENT_PATHS: Paths = {
  '/v1/ring/preview': {
    get: {
      summary: 'Preview adding or removing a node',
      parameters: queryParameters(requests.previewQuery),
      responses: {
        200: jsonResponse('The data to move, estimated duration and risks, or the reason for rejection.', 'Preview'),
        400: problemResponse('Exactly one of add and remove is required, or the member does not exist.'),
      },
    },
  },
  '/v1/ring/remove': {
    post: {
      summary: 'Decommission a live member, or remove one that is down',
      requestBody: jsonBody(requests.removeMemberBody),
      responses: {
        202: jsonResponse('Started. Poll GET /v1/ring for progress.', 'Ring'),
        400: problemResponse('Invalid body, or the member does not exist.'),
        409: problemResponse('Rejected, for the reason shown by the preview.'),
      },
    },
  },
  '/v1/ring/topology': {
    post: {
      summary: 'Change the replication factor or the weights of members, or preview the change',
      requestBody: jsonBody(requests.topologyBody),
      responses: {
        200: jsonResponse('The effect of the change. Poll GET /v1/ring until isSettled.', 'TopologyChange'),
        400: problemResponse('Invalid body, or a member does not exist.'),
        409: problemResponse('Rejected, for the reason shown by a dry run, or not confirmed.'),
      },
    },
  },
  '/v1/node/join': {
    post: {
      summary: 'Join a cluster through any of the seeds, or bootstrap a new cluster if the list is empty',
      requestBody: jsonBody(requests.joinBody),
      responses: {
        200: jsonResponse('The node has joined and is serving.', 'Node'),
        409: problemResponse('The node belongs to another cluster.'),
        503: problemResponse('No seed responded in time.'),
      },
    },
  },
  '/v1/sign-in-link': {
    post: {
      summary: 'Create a single-use console sign-in link for the administrator, valid for 10 minutes',
      responses: {
        200: jsonResponse('The link.', 'SignInLink'),
        409: problemResponse('No administrator access key is configured on this node.'),
        503: problemResponse('The credentials cannot be verified because the cluster is unavailable.'),
      },
    },
  },
  '/v1/node/leave': {
    post: {
      summary: 'Decommission this node',
      parameters: queryParameters(requests.leaveQuery),
      responses: {
        202: jsonResponse('Started. Poll GET /v1/node for progress.', 'Node'),
        409: problemResponse('The node cannot leave safely, or not in its current state.'),
      },
    },
  },
  '/v1/ring/recover': {
    post: {
      summary:
        'Force-remove the members that are down after permanent loss of quorum. Without acceptDataLoss, only reports ' +
        'what would be lost',
      requestBody: jsonBody(requests.recoverBody),
      responses: {
        200: jsonResponse('The recovered cluster.', 'Ring'),
        409: problemResponse(
          'Nothing to recover, data loss was not accepted (see "detail"), or a surviving node rejected the ' +
            'recovery.',
        ),
      },
    },
  },
};

/** Adds responses, and optionally a security scheme, to every operation. Existing responses take precedence. */
function withDefaults(
  paths: Paths,
  responses: OpenApiOperation['responses'],
  scheme?: 'accessKey' | 'adminToken',
): Paths {
  const mapValues = <T>(record: Readonly<Record<string, T>>, map: (value: T) => T): Record<string, T> =>
    Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value)]));
  const authErrors = {
    401: problemResponse('Missing or invalid credentials, or insufficient role.'),
    ...FORBIDDEN_OR_THROTTLED,
  };
  return mapValues(paths, (operations) =>
    mapValues(operations, (operation) => ({
      ...operation,
      responses: { ...responses, ...(scheme && authErrors), ...operation.responses },
      ...(scheme && { security: [{ [scheme]: [] }, {}] }),
    })),
  );
}

const healthCheck = (summary: string, failure?: string): OpenApiOperation => ({
  summary,
  responses: { 200: jsonResponse('Healthy.', 'Health'), ...(failure && { 503: jsonResponse(failure, 'Health') }) },
});

const PATHS: Readonly<Record<ApiPort, Paths>> = {
  gateway: {
    ...withDefaults({ ...OBJECT_PATHS, ...USER_AND_BUCKET_PATHS, ...KMS_PATHS }, UNAVAILABLE, 'accessKey'),
    ...withDefaults(REPLICATION_PATHS, UNAVAILABLE, 'accessKey'),
    ...withDefaults(WEBHOOK_PATHS, UNAVAILABLE, 'accessKey'),
    '/v1/openapi.json': { get: OPEN_API },
  },
  admin: {
    '/livez': { get: healthCheck('Liveness probe') },
    '/readyz': { get: healthCheck('Readiness probe', 'The node is not serving.') },
    '/startupz': { get: healthCheck('Startup probe', 'The node is still starting.') },
    '/healthz/cluster': {
      get: healthCheck('Check that the cluster is available', 'No quorum, too many full nodes, or a restore.'),
    },
    '/metrics': {
      get: {
        summary: 'Get Prometheus metrics',
        responses: { 200: response('Text format.', { 'text/plain': { schema: STRING } }), ...FORBIDDEN_OR_THROTTLED },
      },
    },
    ...withDefaults({ '/v1/openapi.json': { get: OPEN_API } }, {}, 'accessKey'),
    ...withDefaults(STATUS_PATHS, NOT_READY, 'accessKey'),
    ...withDefaults(MANAGEMENT_PATHS, NOT_READY, 'adminToken'),
  },
};

export function buildOpenApiDocument(port: ApiPort, version: string): OpenApiDocument {
  return {
    openapi: '3.1.0',
    info: {
      title: port === 'gateway' ? 'dht gateway API' : 'dht admin API',
      version,
      description: 'An S3-compatible, strongly consistent object store. Any node can serve any object.',
    },
    paths: withDefaults(PATHS[port], {
      400: problemResponse('Invalid request.'),
      413: problemResponse('Request body too large.'),
    }),
    components: {
      schemas: Object.fromEntries(Object.entries(SCHEMAS).map(([name, schema]) => [name, toJsonSchema(schema)])),
      securitySchemes: {
        accessKey: {
          type: 'http',
          scheme: 'bearer',
          description: 'ACCESS_KEY:SECRET_KEY. Required if authentication is enabled.',
        },
        adminToken: {
          type: 'http',
          scheme: 'bearer',
          description: 'Derived from the cluster secret. Required if the admin port is not bound to loopback.',
        },
      },
    },
  };
}

/** Returns the handler of GET /v1/openapi.json. The document is serialized once, so all responses share one buffer. */
export function serveOpenApi(port: ApiPort, version: string, requestIds: RequestIds): RequestListener {
  const body = Buffer.from(`${JSON.stringify(buildOpenApiDocument(port, version), null, 2)}\n`);
  return (_req, res) => sendText(res, 200, 'application/json', body, requestIds.next());
}
