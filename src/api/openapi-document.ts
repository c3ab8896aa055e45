/**
 * The description of the HTTP interface, served on both ports, each its own routes. Written by hand. Tests hold it
 * against the routes, and against every answer that they get. Source: [OpenAPI 3.1].
 */
import { RIGHTS } from '../model/access/actions.ts';
import { ROLES } from '../model/access/principal.ts';
import { ERRORS } from '../common/domain/error-catalogue.ts';
import { FILES_PAGE_MAX, LIST_PAGE_MAX, OBJECT_NAME_BYTES_MAX, OBJECT_BYTES_MAX } from '../common/domain/limits.ts';
import { RING_EVENT_KINDS } from '../node/status/node-service.ts';

export type Port = 'gateway' | 'admin';

export interface OpenApiDocument {
  readonly openapi: '3.1.0';
  readonly info: { readonly title: string; readonly version: string; readonly description: string };
  /** Path, then method in lower case. */
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: unknown;
}

export interface Operation {
  readonly summary: string;
  readonly description?: string;
  readonly parameters?: readonly unknown[];
  readonly requestBody?: unknown;
  readonly responses: Readonly<Record<string, unknown>>;
  readonly security?: readonly unknown[];
}

const text = { type: 'string' } as const;
const integer = { type: 'integer' } as const;
const schema = (name: string): unknown => ({ $ref: `#/components/schemas/${name}` });
const json = (of: unknown): unknown => ({ 'application/json': { schema: of } });
const answer = (description: string, content?: unknown): unknown =>
  content === undefined ? { description } : { description, content };
const problem = (description: string): unknown =>
  answer(description, { 'application/problem+json': { schema: schema('Problem') } });
const query = (name: string, of: unknown, description: string, required = false): unknown => ({
  name,
  in: 'query',
  required,
  schema: of,
  description,
});
const header = (name: string, description: string): unknown => ({
  name,
  in: 'header',
  required: false,
  schema: text,
  description,
});

const NAME = {
  name: 'name',
  in: 'path',
  required: true,
  schema: { type: 'string', minLength: 1 },
  description:
    `1 to ${OBJECT_NAME_BYTES_MAX} bytes of UTF-8 without NUL, percent-encoded once, a "?" too (%3F). Slashes may ` +
    'stand as they are; "." and ".." segments are refused.',
};
const CONSISTENCY = query(
  'consistency',
  { enum: ['linearizable', 'one'] },
  'one: the nearest copy, which may be stale; the answer then has x-dht-consistency: one.',
);
const IF_MATCH = header('If-Match', 'Only if the object has one of these ETags; "*": only if it exists.');
const IDEMPOTENCY_KEY = header(
  'Idempotency-Key',
  'The same for all tries of one write, another for each write. A UUID of version 7 is never applied twice; ' +
    'other texts are remembered for the last writes of the name.',
);

const READ_CONDITIONS = [
  IF_MATCH,
  header('If-None-Match', '304 when the object has one of these ETags.'),
  header('If-Modified-Since', '304 when it is no newer; counts only without If-None-Match, which is surer.'),
  header('If-Unmodified-Since', 'Counts only without If-Match.'),
];
const RANGE = [
  header('Range', 'bytes=a-b, bytes=a- or bytes=-n; several ranges are answered with the whole.'),
  header(
    'If-Range',
    'An ETag: the range only of this version, else the whole. A date never holds, for two versions may share a second.',
  ),
];
const READ_RESPONSES = {
  304: answer('Not modified.'),
  400: problem('The name or a parameter is wrong.'),
  412: problem('The condition does not hold.'),
  404: problem('There is no such object.'),
  503: problem('Too few replicas answered, or the node is not ready or overloaded.'),
};
const BYTES = { '*/*': { schema: { type: 'string', format: 'binary' } } };
const OBJECT = answer(
  'The object: headers ETag, x-dht-version, Last-Modified, Repr-Digest, Accept-Ranges, Content-Type, x-dht-meta-*.',
  BYTES,
);
const RECEIPT = json(schema('Receipt'));
const PARTS = json({ type: 'array', items: { anyOf: [schema('Receipt'), schema('Problem')] } });

const CROSS_SITE = {
  403: problem('Without a token: the request may come from a web page of another site.'),
  429: problem('Too many failed sign-ins from this address.'),
};
const EARLIER_TRY = { 409: problem('Not applied now, but an earlier try of this write may have been.') };

const OPEN_API: Operation = {
  summary: 'This description',
  responses: { 200: answer('OpenAPI 3.1', json({ type: 'object' })), ...CROSS_SITE },
};

const OBJECT_PATHS: OpenApiDocument['paths'] = {
  '/v1/objects': {
    get: {
      summary: 'List objects over the whole ring, in the byte order of their names',
      parameters: [
        query('prefix', text, 'Only names that begin with this.'),
        query('delimiter', text, 'Names that have it behind the prefix are shown as one common prefix.'),
        query(
          'limit',
          { type: 'integer', minimum: 1, maximum: LIST_PAGE_MAX },
          'Objects and common prefixes in a page.',
        ),
        query('cursor', text, 'Where the page before ended.'),
      ],
      responses: {
        200: answer('A page; with cursor while there is more.', json(schema('Listing'))),
        400: problem('A parameter is wrong or unknown.'),
        503: problem('Too few replicas answered, or the node is not ready or overloaded.'),
      },
    },
    post: {
      summary: 'Store each file of a form under its file name',
      parameters: [query('prefix', text, 'Put before each file name.')],
      requestBody: {
        required: true,
        content: {
          'multipart/form-data': {
            schema: { type: 'object', additionalProperties: { type: 'string', format: 'binary' } },
          },
        },
      },
      responses: {
        200: answer('Everything was stored: a receipt for each file, in order.', PARTS),
        207: answer(
          'Every file was stored: a receipt for each, in order, and a problem for each field that is no file and not ' +
            'empty.',
          PARTS,
        ),
        400: problem(
          'No form, or not to its end; parts tells what became of the files before. When a file could not be ' +
            'stored, the status and the code are those of the first such one, as for a PUT, and parts tells of each.',
        ),
        411: problem('The request has no body.'),
        413: problem('Too many files, or too much beside them; parts tells what became of the files before.'),
        503: problem('The node is not ready or overloaded, or a file could not be stored.'),
        507: problem('A file could not be stored: the disk is too full.'),
      },
    },
  },
  '/v1/objects/{name}': {
    get: {
      summary: 'Fetch an object, or a range of it',
      parameters: [NAME, CONSISTENCY, ...READ_CONDITIONS, ...RANGE],
      responses: {
        200: OBJECT,
        206: answer('The range, with Content-Range.', BYTES),
        416: problem('The range is beyond the end; Content-Range tells the size.'),
        ...READ_RESPONSES,
      },
    },
    head: {
      summary: "Fetch an object's headers",
      parameters: [NAME, CONSISTENCY, ...READ_CONDITIONS],
      responses: { 200: answer('As for GET, without the body.'), ...READ_RESPONSES },
    },
    put: {
      summary: 'Store the body as the object',
      parameters: [
        NAME,
        IF_MATCH,
        header('If-None-Match', '"*": only if there is no such object.'),
        IDEMPOTENCY_KEY,
        header('Content-MD5', 'Verified before anything is stored.'),
        header('Content-Digest', 'md5, sha-256 or sha-512, verified before anything is stored.'),
        header('Repr-Digest', 'As Content-Digest.'),
      ],
      requestBody: {
        description:
          `At most ${OBJECT_BYTES_MAX} bytes, of known length or chunked. ` +
          'Content-Type and x-dht-meta-* are kept. A form is refused: POST it to /v1/objects.',
        required: true,
        content: { '*/*': { schema: { type: 'string', format: 'binary' } } },
      },
      responses: {
        200: answer('Replaced.', RECEIPT),
        201: answer('Created.', RECEIPT),
        400: problem('The name or a header is wrong, or there are parameters, which no write takes.'),
        ...EARLIER_TRY,
        411: problem('Neither Content-Length nor chunked.'),
        412: problem('The condition does not hold.'),
        413: problem('The body is too large.'),
        422: problem('The body does not have the announced digest.'),
        503: problem('Not stored (outcome not-applied), or nobody knows (outcome unknown).'),
        507: problem('The disk is too full.'),
      },
    },
    delete: {
      summary: 'Remove the object',
      parameters: [NAME, IF_MATCH, IDEMPOTENCY_KEY],
      responses: {
        204: answer('Gone, whether or not it existed.'),
        400: problem('The name or a header is wrong, or there are parameters, which no write takes.'),
        ...EARLIER_TRY,
        412: problem('The condition does not hold.'),
        422: problem('The Idempotency-Key was already used for a different request.'),
        503: problem('Not removed (outcome not-applied), or nobody knows (outcome unknown).'),
        507: problem('The disk is full.'),
      },
    },
  },
};

const USER_NAME = { name: 'name', in: 'path', required: true, schema: text, description: 'Of the user.' };
const user = (description: string): unknown => answer(description, json(schema('User')));
const OWNERS_ONLY = {
  401: problem('It needs a key of somebody who owns the service, such as the root key.'),
  503: problem('The node is starting, or too few nodes answer.'),
};

const USER_PATHS: OpenApiDocument['paths'] = {
  '/v1/users': { get: { summary: 'All users', responses: { 200: answer('users: a list.'), ...OWNERS_ONLY } } },
  '/v1/users/{name}': {
    put: {
      summary: 'Make a user, or change what one may do',
      parameters: [USER_NAME],
      requestBody: { required: true, content: json(schema('User')) },
      responses: { 200: user('As stored.'), 409: problem('There is such a user already.'), ...OWNERS_ONLY },
    },
    delete: {
      summary: 'Delete a user with all keys',
      parameters: [USER_NAME],
      responses: { 204: answer('Gone.'), 404: problem('There is no such user.'), ...OWNERS_ONLY },
    },
  },
  '/v1/users/{name}/keys': {
    post: {
      summary: 'Make an access key; its secret is in this answer only',
      parameters: [USER_NAME],
      requestBody: {
        description:
          'accessKey and secretKey of a key that exists elsewhere, and expires: a time; all may be left out.',
        required: false,
        content: json({ type: 'object' }),
      },
      responses: {
        200: answer('user, accessKey, secretKey.'),
        404: problem('There is no such user.'),
        409: problem('There is such a key already.'),
        501: problem('The nodes have no secret to seal keys with.'),
        ...OWNERS_ONLY,
      },
    },
  },
  '/v1/keys': { get: { summary: 'All access keys', responses: { 200: answer('keys: a list.'), ...OWNERS_ONLY } } },
  '/v1/keys/{name}': {
    delete: {
      summary: 'End an access key; every node knows within seconds',
      parameters: [{ ...USER_NAME, description: 'The access key.' }],
      responses: { 204: answer('Gone.'), 404: problem('There is no such key.'), ...OWNERS_ONLY },
    },
  },
};

const BUCKET_NAME = { name: 'name', in: 'path', required: true, schema: text, description: 'Of the bucket.' };
const BUSY = { 503: problem('The node is starting, or too few nodes answer.') };
const NO_BUCKET = { 404: problem('There is no such bucket.'), ...BUSY };
const quota = (description: string): unknown => answer(description, json(schema('Quota')));

const BUCKET_PATHS: OpenApiDocument['paths'] = {
  '/v1/buckets': {
    get: {
      summary: 'Buckets that the user has a share in, and which of their settings the user may change',
      responses: {
        200: answer('buckets: a list of name, created, may, which has actions of S3, and folders that may be listed.'),
        ...BUSY,
      },
    },
  },
  '/v1/buckets/{name}/rights': {
    get: {
      summary: 'What the user may do with objects of the bucket',
      parameters: [BUCKET_NAME, query('prefix', text, 'With those whose names in the bucket begin so.')],
      responses: { 200: answer('may: actions of S3.'), ...BUSY },
    },
  },
  '/v1/buckets/{name}/quota': {
    get: {
      summary: 'How much the bucket may hold, and holds',
      parameters: [BUCKET_NAME],
      responses: { 200: quota('As set.'), ...NO_BUCKET },
    },
    put: {
      summary: 'Set how much the bucket may hold; it is counted soon afterwards',
      parameters: [BUCKET_NAME],
      requestBody: { required: true, content: json(schema('Quota')) },
      responses: { 200: quota('As set.'), ...NO_BUCKET },
    },
    delete: {
      summary: 'Let the bucket hold any amount',
      parameters: [BUCKET_NAME],
      responses: { 204: answer('It has no quota.'), ...NO_BUCKET },
    },
  },
};

/** Any of these may ask for a token. */
function withToken(operation: Operation): Operation {
  return {
    ...operation,
    responses: {
      ...operation.responses,
      401: problem('The gateway has tokens, and the request shows none of them.'),
      ...CROSS_SITE,
    },
    security: [{ gatewayToken: [] }, {}],
  };
}

/** What any route answers to a request that breaks the rules of HTTP. */
function withMalformed(operation: Operation): Operation {
  const malformed = { 400: problem('The request is malformed.'), 413: problem('The request body is too large.') };
  return { ...operation, responses: { ...malformed, ...operation.responses } };
}

function changeEach(
  paths: OpenApiDocument['paths'],
  change: (operation: Operation) => Operation,
): OpenApiDocument['paths'] {
  return Object.fromEntries(
    Object.entries(paths).map(([path, operations]) => [
      path,
      Object.fromEntries(Object.entries(operations).map(([method, operation]) => [method, change(operation)])),
    ]),
  );
}

const GATEWAY_PATHS: OpenApiDocument['paths'] = {
  ...changeEach({ ...OBJECT_PATHS, ...USER_PATHS, ...BUCKET_PATHS }, withToken),
  '/v1/openapi.json': { get: OPEN_API },
};

const health = (summary: string, notOk?: string): Operation => ({
  summary,
  responses: {
    200: answer('Yes.', json(schema('Health'))),
    ...(notOk !== undefined && { 503: answer(notOk, json(schema('Health'))) }),
  },
});
const NOT_READY = { 503: problem('The node is starting.') };
const ADMIN_ONLY = [{ adminToken: [] }, {}];

const SEEN_PATHS: OpenApiDocument['paths'] = {
  '/v1/openapi.json': { get: OPEN_API },
  '/v1/node': {
    get: {
      summary: 'This node',
      parameters: [
        query(
          'files',
          { type: 'boolean' },
          'With files[] (this node is the owner) and backUpFiles[] (it holds another copy). Requires the role own.',
        ),
        query('limit', { type: 'integer', minimum: 1, maximum: FILES_PAGE_MAX }, 'Names in a page.'),
        query('cursor', text, 'Where the page before ended.'),
      ],
      responses: {
        200: answer('The node as it sees itself.', json(schema('Node'))),
        400: problem('A parameter is wrong.'),
        ...NOT_READY,
      },
    },
  },
  '/v1/ring': {
    get: {
      summary: 'The ring as seen from this node',
      responses: { 200: answer('Members, liveness, shares, arcs, moves, safety.', json(schema('Ring'))), ...NOT_READY },
    },
  },
  '/v1/ring/capacity': {
    get: {
      summary: 'How full the members are, as each says itself',
      responses: { 200: answer('Bytes, and what is still to be copied.', json(schema('Capacity'))), ...NOT_READY },
    },
  },
  '/v1/events': {
    get: {
      summary: 'What happens to the ring, as server-sent events; those kept come first',
      parameters: [header('Last-Event-ID', 'Only what came behind this event.')],
      responses: {
        200: answer('A stream: `event` is the kind, `data` the event as JSON, `id` for Last-Event-ID.', {
          'text/event-stream': { schema: schema('Event') },
        }),
        503: problem('The node is starting, or too many clients follow the events.'),
      },
    },
  },
  '/v1/ring/lookup': {
    get: {
      summary: 'Explain where an object is (requires the role own)',
      parameters: [query('name', text, "The object's name.", true)],
      responses: {
        200: answer('Hash, position, arc, preference list, what each replica holds.', json(schema('Explanation'))),
        400: problem('The name is wrong.'),
        ...NOT_READY,
      },
    },
  },
};

const ADMIN_PATHS: OpenApiDocument['paths'] = {
  '/livez': { get: health('Does the process answer?') },
  '/readyz': { get: health('Does the node serve?', 'Not yet, or not any more; with the reason.') },
  '/startupz': { get: health('Has the node started?', 'Not yet; with the reason.') },
  '/healthz/cluster': { get: health('Has every arc of the ring a live majority?', 'No; with the reason.') },
  '/metrics': {
    get: {
      summary: 'Metrics for Prometheus',
      responses: { 200: answer('Prometheus text.', { 'text/plain': { schema: text } }), ...CROSS_SITE },
    },
  },
  ...changeEach(SEEN_PATHS, withToken),
  '/v1/ring/preview': {
    get: {
      summary: 'What adding or removing a node would do, and how it is done here',
      parameters: [
        query('add', text, 'Where the new node shall run; may be empty.'),
        query('remove', text, 'The member, host:port.'),
      ],
      responses: {
        200: answer('What moves, for how long, what is at risk; or why it is refused.', json(schema('Preview'))),
        400: problem('Neither or both were said, or there is no such member.'),
        401: problem('The admin token is needed.'),
        ...CROSS_SITE,
        ...NOT_READY,
      },
      security: ADMIN_ONLY,
    },
  },
  '/v1/ring/remove': {
    post: {
      summary: 'A member hands everything over and leaves; one that is down is left out',
      requestBody: {
        required: true,
        content: json({ type: 'object', required: ['member'], properties: { member: text } }),
      },
      responses: {
        202: answer('Begun; GET /v1/ring tells when it is done.', json(schema('Ring'))),
        400: problem('The body is wrong, or there is no such member.'),
        401: problem('The admin token is needed.'),
        ...CROSS_SITE,
        409: problem('Refused, with the reason that the preview gives.'),
        ...NOT_READY,
      },
      security: ADMIN_ONLY,
    },
  },
  '/v1/node/join': {
    post: {
      summary: 'Join a ring through any of the seeds; none founds a ring of one',
      requestBody: {
        required: true,
        content: json({ type: 'object', required: ['seeds'], properties: { seeds: { type: 'array', items: text } } }),
      },
      responses: {
        200: answer('Member and serving.', json(schema('Node'))),
        400: problem('The body is wrong.'),
        401: problem('The admin token is needed.'),
        ...CROSS_SITE,
        409: problem('Already in another ring.'),
        413: problem('The body is too large.'),
        503: problem('No seed answered in time.'),
      },
      security: ADMIN_ONLY,
    },
  },
  '/v1/sign-in-link': {
    post: {
      summary: "A link to this node's console that signs in the owner, once and within 10 minutes",
      responses: {
        200: answer('Behind the address of the console.', json({ type: 'object', properties: { path: text } })),
        401: problem('The admin token is needed, or the key of an owner.'),
        ...CROSS_SITE,
        409: problem('This node was not told the key of the owner.'),
        503: problem('The ring can not tell who may come in.'),
      },
      security: ADMIN_ONLY,
    },
  },
  '/v1/node/leave': {
    post: {
      summary: 'Hand everything over, then leave',
      responses: {
        202: answer('Begun; GET /v1/node tells the progress.', json(schema('Node'))),
        401: problem('The admin token is needed.'),
        ...CROSS_SITE,
        409: problem('Not possible in this state.'),
        ...NOT_READY,
      },
      security: ADMIN_ONLY,
    },
  },
  '/v1/ring/recover': {
    post: {
      summary:
        'Give up the members that are down, when the voters or an arc lost their majority for good; without ' +
        'acceptDataLoss it only tells the cost',
      requestBody: {
        required: true,
        content: json({ type: 'object', properties: { acceptDataLoss: { type: 'boolean' } } }),
      },
      responses: {
        200: answer('Recovered: the ring of the survivors.', json(schema('Ring'))),
        400: problem('The body is wrong.'),
        401: problem('The admin token is needed.'),
        ...CROSS_SITE,
        409: problem(
          'Refused: nothing to recover, the cost was not accepted (the detail tells it), or a survivor does not agree.',
        ),
        ...NOT_READY,
      },
      security: ADMIN_ONLY,
    },
  },
};

const address = { type: 'object', properties: { host: text, port: integer, key: integer } };

const SCHEMAS = {
  Problem: {
    type: 'object',
    required: ['type', 'title', 'status', 'code', 'detail', 'retryable', 'requestId'],
    properties: {
      type: text,
      title: text,
      status: integer,
      code: { enum: Object.keys(ERRORS) },
      detail: text,
      retryable: { type: 'boolean' },
      requestId: text,
      outcome: { enum: ['not-applied', 'unknown'], description: 'For writes: whether it may be there.' },
      currentEtag: { type: ['string', 'null'] },
      name: { type: ['string', 'null'], description: 'In the answer to a form: the file.' },
      parts: {
        type: 'array',
        description: 'Of a form that was not read to its end or not stored.',
        items: { type: 'object' },
      },
    },
  },
  Receipt: {
    type: 'object',
    required: [
      'name',
      'key',
      'size',
      'sha256',
      'etag',
      'version',
      'owner',
      'replicas',
      'replicationFactor',
      'durableCopies',
    ],
    properties: {
      name: text,
      key: integer,
      size: integer,
      sha256: text,
      etag: text,
      version: text,
      owner: text,
      replicas: { type: 'array', items: { type: 'object', properties: { node: text, durable: { type: 'boolean' } } } },
      replicationFactor: integer,
      durableCopies: integer,
    },
  },
  Listing: {
    type: 'object',
    required: ['objects', 'commonPrefixes'],
    properties: {
      objects: {
        type: 'array',
        items: {
          type: 'object',
          required: ['name', 'size', 'etag', 'modified'],
          properties: { name: text, size: integer, etag: text, modified: { type: 'string', format: 'date-time' } },
        },
      },
      commonPrefixes: { type: 'array', items: text },
      cursor: text,
    },
  },
  User: {
    type: 'object',
    properties: {
      name: text,
      grants: {
        type: 'array',
        items: {
          type: 'object',
          properties: {
            resource: { ...text, description: 'BUCKET/, BUCKET/PREFIX, or "" for everything.' },
            rights: { type: 'array', items: { enum: RIGHTS } },
          },
        },
      },
      mayCreateBuckets: { type: 'boolean' },
      roles: { type: 'array', items: { enum: ROLES } },
      mode: { enum: ['create'], description: 'Only where there is no such user.' },
    },
  },
  Quota: {
    type: 'object',
    properties: {
      bytes: { type: ['integer', 'null'], description: 'Null: no limit.' },
      objects: { type: ['integer', 'null'], description: 'Null: no limit. Earlier versions count too.' },
      used: {
        type: ['object', 'null'],
        description: 'Null: nobody has counted yet.',
        properties: { bytes: integer, objects: integer, counted: { type: 'string', format: 'date-time' } },
      },
    },
  },
  Event: {
    type: 'object',
    required: ['id', 'at', 'kind', 'member', 'epoch', 'count', 'message'],
    properties: {
      id: text,
      at: { type: 'string', format: 'date-time' },
      kind: { enum: RING_EVENT_KINDS },
      member: { type: ['string', 'null'] },
      epoch: integer,
      count: { type: ['integer', 'null'], description: 'Of moved: arcs. Of repaired: what had lacked a copy.' },
      message: text,
    },
  },
  Health: {
    type: 'object',
    required: ['status', 'reason'],
    properties: { status: { enum: ['ok', 'unavailable'] }, reason: text },
  },
  Node: {
    type: 'object',
    properties: {
      host: text,
      port: integer,
      httpPort: { type: ['integer', 'null'] },
      adminPort: { type: ['integer', 'null'] },
      M: integer,
      N: integer,
      key: integer,
      nodeId: text,
      protocolMin: integer,
      protocolMax: integer,
      clusterId: { type: ['string', 'null'] },
      incarnation: integer,
      storage: {
        type: 'object',
        properties: {
          totalBytes: integer,
          freeBytes: integer,
          totalInodes: integer,
          freeInodes: integer,
          ballastBytes: integer,
          indexBytes: integer,
          indexBytesMax: integer,
          level: { enum: ['ample', 'low', 'full', 'read-only'] },
          isReadOnly: { type: 'boolean' },
          detail: text,
        },
      },
      state: text,
      stateDetail: text,
      epoch: integer,
      successor: address,
      predecessor: address,
      successors: { type: 'array', items: address },
      replicationFactor: integer,
      log: text,
      transport: { enum: ['tls-psk', 'plaintext'] },
      files: { type: 'array', items: text },
      backUpFiles: { type: 'array', items: text },
      cursor: { type: ['string', 'null'] },
    },
  },
  Ring: {
    type: 'object',
    properties: {
      epoch: integer,
      phase: text,
      members: { type: 'array', items: { type: 'object' } },
      isSafe: { type: 'boolean' },
      safety: text,
    },
  },
  Capacity: {
    type: 'object',
    properties: {
      history: { type: 'array', items: { type: 'object', properties: { atMs: integer, bodyBytes: integer } } },
      firstFull: { type: ['object', 'null'] },
      members: { type: 'array', items: { type: 'object' } },
    },
  },
  Preview: {
    type: 'object',
    properties: {
      name: text,
      refusal: { type: ['string', 'null'] },
      command: { type: ['string', 'null'], description: 'What does it, where the ring can not.' },
      arcs: integer,
      bytes: integer,
      receivers: { type: 'array', items: { type: 'object' } },
      seconds: { type: 'number' },
      bytesPerSecond: { type: 'number' },
      isPaceMeasured: { type: 'boolean' },
      risks: { type: 'array', items: text },
    },
  },
  Explanation: {
    type: 'object',
    properties: {
      name: text,
      hash: text,
      key: integer,
      owner: { type: ['string', 'null'] },
      preferenceList: { type: 'array', items: { type: 'object' } },
    },
  },
} as const;

export function openApiDocument(port: Port, version: string): OpenApiDocument {
  return {
    openapi: '3.1.0',
    info: {
      title: port === 'gateway' ? 'dht: objects' : 'dht: node and ring',
      version,
      description: 'A distributed hash table that stores files. Every node answers for every name.',
    },
    paths: changeEach(port === 'gateway' ? GATEWAY_PATHS : ADMIN_PATHS, withMalformed),
    components: {
      schemas: SCHEMAS,
      securitySchemes: {
        gatewayToken: { type: 'http', scheme: 'bearer', description: 'When the node has a tokens file.' },
        adminToken: { type: 'http', scheme: 'bearer', description: 'Off loopback; derived from the cluster secret.' },
      },
    },
  };
}
