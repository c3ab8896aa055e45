/**
 * Streams objects as one ZIP archive. All of them are listed and authorized first, which gives a refusal a proper error
 * and the response a Content-Length. Any later failure closes the connection, which the client therefore detects.
 */
import { makeZip, predictLength } from 'client-zip';
import * as z from 'zod';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_OBJECT_KEY_BYTES, SKIP_PAGE_SIZE } from '../../common/domain/limits.ts';
import type { ListPosition } from '../../common/domain/registers/list-cursor.ts';
import type { BodyReader } from '../../common/domain/registers/object-operation.ts';
import { DownloadArchive } from '../../common/operations/buckets.ts';
import { keyText } from '../../common/operations/inputs.ts';
import type { ValidInput } from '../../common/operations/operation.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import type { ListedKey } from '../../model/objects/listings.ts';
import { estimateListingBytes, estimatePolicyBytes } from '../http/admission/request-memory.ts';
import { authorizeAction, describeCaller } from '../http/auth/gate.ts';
import { streamObject } from '../http/bodies/stream-object.ts';
import type { RequestContext } from '../http/request/request-context.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { invalidRequest, parseJsonBody, validate } from '../http/routing/json-requests.ts';
import { sendNoContent } from '../http/routing/router.ts';
import type { BucketTraffic } from '../http/telemetry/bucket-traffic.ts';
import { ArchiveNames } from './archive-names.ts';

/** The central directory stays in memory until the end, and the library cannot count more than 65,535 entries. */
const MAX_ENTRIES = 50_000;
const ENTRY_BYTES = 640;
/** For each file and folder. A key can have hundreds of folders. */
const NAME_BYTES = 128;
/** The key, the name and its folded form as strings, and the name in UTF-8. */
const BYTES_PER_KEY_CHARACTER = 9;
const NAMES = z.array(keyText(MAX_OBJECT_KEY_BYTES).regex(/^[^/]*\/?$/, 'Expected one path segment')).max(1000);

interface Download {
  readonly store: ObjectModel;
  readonly context: RequestContext;
  readonly input: ValidInput<typeof DownloadArchive>;
}

interface Entry {
  readonly key: string;
  readonly name: string;
  readonly size: number;
}

export function implementArchive(store: ObjectModel, bucketTraffic: BucketTraffic | undefined): Implementation {
  return implement(DownloadArchive, async (input, context) => {
    const download = { store, context, input };
    context.bucketName = input.bucket;
    context.bucketTraffic = bucketTraffic;
    context.audit?.set({ key: input.prefix || null });
    const entries = await planEntries(download);
    if (input.dryRun || context.req.method === 'HEAD') return sendNoContent(context);
    const length = Number(predictLength(entries));
    const headers = [
      ...['content-type', 'application/zip', 'content-length', String(length), 'content-disposition', 'attachment'],
      // Without a strong validator, Chromium may take a truncated response for one with a wrong Content-Length.
      ...['etag', `"${context.requestId}"`, 'cache-control', 'no-store', 'x-request-id', context.requestId],
    ];
    await streamObject(context, { open: () => openArchive(download, entries) }, { offset: 0, length }, 200, headers);
  });
}

async function planEntries(download: Download): Promise<Entry[]> {
  const { context, input } = download;
  const { bucket } = await authorizeListing(download, input.prefix);
  const listingBytes = estimateListingBytes(SKIP_PAGE_SIZE);
  let bytes = estimatePolicyBytes(context.identity.principal, bucket?.policy);
  await context.memory.reserve(listingBytes + bytes);
  const names = new ArchiveNames();
  const entries: Entry[] = [];
  for await (const { key, version } of selectObjects(download)) {
    const { size, encryption } = version.content;
    if (key.endsWith('/') && size === 0) continue;
    await authorizeRead(download, key);
    if (encryption?.kind === 'sse-c') throw invalidRequest(`"${key}" is encrypted with a customer-provided key.`);
    if (entries.length === MAX_ENTRIES)
      throw invalidRequest(`Too many objects for one archive (limit ${MAX_ENTRIES}).`);
    entries.push({ key, name: names.add(key.slice(input.prefix.lastIndexOf('/') + 1)), size });
    bytes += ENTRY_BYTES + BYTES_PER_KEY_CHARACTER * key.length;
    await context.memory.reserve(listingBytes + bytes + NAME_BYTES * names.size);
  }
  if (entries.length === 0) throw new DhtError('DHT_ERR_NOT_FOUND', 'There are no objects to download.');
  context.memory.holdStream(bytes + NAME_BYTES * names.size);
  return entries;
}

async function* selectObjects(download: Download): AsyncGenerator<Pick<ListedKey, 'key' | 'version'>> {
  const { prefix, only, except = '[]' } = download.input;
  const parseNames = (json: string): Set<string> => new Set(validate(NAMES, parseJsonBody(Buffer.from(json))).sort());
  const excluded = parseNames(except);
  if (only === undefined) return yield* listObjects(download, prefix, excluded);
  for (const name of parseNames(only).difference(excluded)) {
    const key = prefix + name;
    if (name.endsWith('/')) yield* listObjects(download, key, new Set());
    else {
      const found = await download.store.reader.find(await authorizeRead(download, key), null);
      if (found.kind === 'absent') throw new DhtError('DHT_ERR_NOT_FOUND', `"${key}" does not exist.`);
      yield { key, version: found.version };
    }
  }
}

async function* listObjects(
  download: Download,
  prefix: string,
  excluded: Set<string>,
): AsyncGenerator<ListedKey, void> {
  const { store, context } = download;
  const { authz } = await authorizeListing(download, prefix);
  const request = { prefix, delimiter: null, limit: SKIP_PAGE_SIZE, isClientWaiting: context.isClientWaiting };
  let after: ListPosition | null = null;
  do {
    await context.pace();
    const page = await store.listings.listKeys(authz, { ...request, after });
    yield* page.objects.filter(({ key }) => !excluded.has(key.slice(prefix.length).replace(/\/.*/s, '/')));
    after = page.next;
  } while (after !== null);
}

function authorizeListing({ store, context, input }: Download, prefix: string): ReturnType<typeof authorizeAction> {
  const values = { 's3:prefix': prefix, 's3:max-keys': String(SKIP_PAGE_SIZE) };
  return authorizeAction(store, context, 's3:ListBucket', input.bucket, values);
}

/** Uses the current permissions each time, because a download can take hours. */
async function authorizeRead({ store, context, input }: Download, key: string): Promise<Authorization> {
  await context.pace();
  await context.accessChecks.recheckIfDue();
  const action = 's3:GetObject';
  const bucket = await store.buckets.find(input.bucket);
  const authz = bucket && (await store.authorizer.authorize({ ...describeCaller(context), action }, bucket, key));
  if (authz !== null) return authz;
  context.audit?.finishItem({ key, action }, false, { requestId: context.requestId, status: 403 });
  throw new DhtError('DHT_ERR_FORBIDDEN', `Access denied: requires read permission on "${key}".`);
}

function openArchive(download: Download, entries: readonly Entry[]): BodyReader {
  const { store, context } = download;
  const sources = new WeakMap<Uint8Array, BodyReader>();
  let current: BodyReader | undefined;
  let isCanceled = false;
  async function* readChunks(reader: BodyReader): AsyncGenerator<Buffer> {
    current = reader;
    for (let chunk; !isCanceled && (chunk = await reader.next()) !== null; await context.pace()) {
      sources.set(chunk, reader);
      yield chunk;
    }
  }
  async function* openFiles() {
    for (const { key, name, size } of entries) {
      const authz = await authorizeRead(download, key);
      const found = await store.reader.get(authz, { wantBody: true, versionId: null, customerKey: null });
      if (isCanceled) return;
      if (found.kind === 'absent' || found.version.content.size !== size)
        throw new DhtError('DHT_ERR_CONFLICT', 'An object was deleted or replaced during the download.');
      context.audit?.finishItem({ key, action: authz.action }, true, { requestId: context.requestId, status: 200 });
      const input = found.body ?? readChunks(found.open({ offset: 0, length: size }));
      yield { name, size, input, lastModified: found.version.modifiedMs };
    }
  }
  const zip = makeZip(openFiles()).getReader();
  return {
    next: async () => {
      const { value } = await zip.read();
      return value === undefined ? null : Buffer.isBuffer(value) ? value : Buffer.from(value);
    },
    free: (chunk) => sources.get(chunk)?.free?.(chunk),
    cancel: () => {
      isCanceled = true;
      current?.cancel();
    },
  };
}
