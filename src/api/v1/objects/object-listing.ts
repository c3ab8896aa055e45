/** GET /v1/objects returns one page of a cluster-wide object listing as JSON. */
import { MAX_LIST_PAGE_SIZE, MAX_OBJECT_NAME_BYTES } from '../../../common/domain/limits.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import { retainLimits } from '../../../iam/access/principal.ts';
import type { NamesRequest } from '../../../model/objects/listings.ts';
import type { AccessQuery } from '../../../model/objects/authorizer.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import type { RequestContext } from '../../http/request/request-context.ts';
import { formatEtag } from './entity-tag.ts';
import { parseQueryText } from '../../http/request/object-name.ts';
import { getRawQueryValue, checkUnknownParameters } from '../../http/request/request-target.ts';
import { estimateListingBytes, estimatePolicyBytes } from '../../http/admission/request-memory.ts';

/** Large enough for an object key plus overhead, in any encoding. */
const MAX_CURSOR_BYTES = 4 * MAX_OBJECT_NAME_BYTES;
/** Other parameters are rejected. Ignoring a misspelled "prefix" would return all objects as if they matched. */
const PARAMETERS = ['prefix', 'delimiter', 'limit', 'cursor'];

export async function listV1Objects(
  context: RequestContext,
  store: ObjectModel,
  caller: Omit<AccessQuery, 'action'>,
  authz: Authorization,
  request: NamesRequest,
): Promise<void> {
  const { memory, isClientWaiting } = context;
  const spansBuckets = !request.prefix.includes('/');
  await memory.reserve(
    estimateListingBytes(request.limit) + (spansBuckets ? estimatePolicyBytes(caller.principal) : 0),
  );
  const query = spansBuckets ? { ...caller, principal: retainLimits(caller.principal) } : caller;
  const findUnlistable = (names: readonly string[]) => store.authorizer.findUnlistable(query, names, isClientWaiting);
  const { objects, commonPrefixes, cursor } = await store.listings.listNames(authz, {
    ...request,
    isClientWaiting,
    ...(spansBuckets && { findUnlistable }),
  });
  const entries = objects.map(({ name, version, revision }) => ({
    name,
    size: version.content.size,
    etag: formatEtag(version),
    version: revision,
    modified: new Date(version.modifiedMs).toISOString(),
  }));
  context.respondJson({ objects: entries, commonPrefixes, ...(cursor !== null && { cursor }) });
}

/** Returns the listing request, or an error message if a parameter is invalid. */
export function parseV1Listing(query: string): NamesRequest | string {
  const queryError = checkUnknownParameters(query, PARAMETERS);
  if (queryError !== null) return queryError;
  const parseParameter = (name: string, maxBytes: number): string | null =>
    parseQueryText(getRawQueryValue(query, name) ?? '', maxBytes);
  const prefix = parseParameter('prefix', MAX_OBJECT_NAME_BYTES);
  if (prefix === null) return `prefix must be at most ${MAX_OBJECT_NAME_BYTES} bytes of UTF-8 without NUL.`;
  const delimiter = parseParameter('delimiter', MAX_OBJECT_NAME_BYTES);
  if (delimiter === null) return `delimiter must be at most ${MAX_OBJECT_NAME_BYTES} bytes of UTF-8 without NUL.`;
  const cursor = parseParameter('cursor', MAX_CURSOR_BYTES);
  if (cursor === null) return 'Invalid cursor.';
  const limitText = getRawQueryValue(query, 'limit') ?? String(MAX_LIST_PAGE_SIZE);
  const limit = /^\d{1,6}$/.test(limitText) ? Number(limitText) : 0;
  if (limit < 1 || limit > MAX_LIST_PAGE_SIZE) return `limit must be an integer from 1 to ${MAX_LIST_PAGE_SIZE}.`;
  return { prefix, delimiter: delimiter === '' ? null : delimiter, limit, cursor: cursor === '' ? null : cursor };
}
