/**
 * POST /v1/objects uploads a multipart form, as sent by a browser or `curl -F`. Files are streamed to storage in order,
 * each under its file name. The response has a result for every file.
 *
 * Status 200 means that every part was stored. Status 207 means that all files were stored but non-file fields were
 * skipped. Any other response is an RFC 9457 problem document with the results in its `parts` field. A truncated file
 * is never stored. Memory use is bounded regardless of the size of the form.
 */
import { DhtError, ERRORS } from '../../../common/domain/errors/error-catalog.ts';
import { MAX_CONTENT_TYPE_BYTES, MAX_OBJECT_NAME_BYTES } from '../../../common/domain/limits.ts';
import type { WriteReceipt } from '../../../common/domain/registers/object-operation.ts';
import { yieldIfDue } from '../../../common/pacing/time-slice.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import { admitBody } from '../../http/admission/admission.ts';
import { describeName } from '../../http/telemetry/audit-log.ts';
import { hasRequestBody } from '../../http/bodies/body-collector.ts';
import type { RequestContext } from '../../http/request/request-context.ts';
import { toWriteProblem } from './object-problems.ts';
import { getCreatedVersionId, storeObject } from './object-writing.ts';
import { parseDigestHeaders } from './body-digest.ts';
import { checkFileHeaders, checkFormField, checkFormHeaders } from './form-inputs.ts';
import { FormReader, type FormPart } from '../../http/bodies/form-reader.ts';
import { validateObjectName, parseQueryText } from '../../http/request/object-name.ts';
import { toProblemJson, type Problem } from '../../http/errors/problem.ts';
import { RequestBody } from '../../http/bodies/request-body.ts';
import { getRawQueryValue, checkUnknownParameters, MAX_ECHOED_LENGTH } from '../../http/request/request-target.ts';

const MAX_RESPONSE_BYTES = 16 * 1024 * 1024;
/** Each file name is kept in memory twice (in the results and to detect duplicates), at up to 2 bytes per character. */
const MEMORY_PER_RESPONSE_BYTE = 4;
/** A file that is not authorized costs its client about 60 bytes, and the node up to three policy evaluations. */
export const MAX_UNAUTHORIZED_FILES = 100;

type PartProblem = { readonly name: string | null } & Pick<Problem, 'code' | 'detail' | 'outcome'>;
type PartResult = WriteReceipt | PartProblem;

/** Per-file audit fields that the result does not include. */
interface FileProgress {
  isAuthorized: boolean;
  createdVersionId?: string | undefined;
}

const CONTENT_TYPE = /^[\t\x20-\x7e\x80-\xff]*$/;

/** Resolves to null if the caller may not write the object. */
type AuthorizeWrite = (name: string) => Promise<Authorization | null>;

export async function uploadForm(
  context: RequestContext,
  store: ObjectModel,
  authorizeWrite: AuthorizeWrite,
  query: string,
  maxFileBytes: number,
): Promise<void> {
  const { req, res } = context;
  const queryError = checkUnknownParameters(query, ['prefix']);
  if (queryError !== null) return context.reject('DHT_ERR_REQUEST_INVALID', queryError);
  const prefix = parseQueryText(getRawQueryValue(query, 'prefix') ?? '', MAX_OBJECT_NAME_BYTES);
  if (prefix === null)
    return context.reject(
      'DHT_ERR_REQUEST_INVALID',
      `prefix must be at most ${MAX_OBJECT_NAME_BYTES} bytes of UTF-8 without NUL.`,
    );
  const headerError = checkFormHeaders(req.headers, context.clock.wallNow());
  if (headerError !== null) return context.reject('DHT_ERR_REQUEST_INVALID', headerError);
  if (!hasRequestBody(req)) return context.reject('DHT_ERR_LENGTH_REQUIRED', 'The request has no body.');
  const body = new RequestBody(req, res, {
    maxBytes: Number.MAX_SAFE_INTEGER,
    onBytes: (count) => context.recordReceived(count),
  });
  const form = FormReader.create(req.headers, body, maxFileBytes);
  if (form === null)
    return context.reject('DHT_ERR_REQUEST_INVALID', 'Content-Type must be multipart/form-data with a boundary.');
  // The request is admitted with its first authorized file.
  context.ticket.expectBody();
  const results: PartResult[] = [];
  const names = new Set<string>();
  let responseBytes = 0;
  let unauthorizedCount = 0;
  const authorizeFile: AuthorizeWrite = async (name) => {
    // Counted in advance, because a missing bucket throws.
    unauthorizedCount++;
    const authz = await authorizeWrite(name);
    if (authz !== null) unauthorizedCount--;
    return authz;
  };
  try {
    for (let part = await form.next(); part !== null; part = await form.next()) {
      if (unauthorizedCount >= MAX_UNAUTHORIZED_FILES)
        throw new DhtError('DHT_ERR_FORBIDDEN', `Too many files were denied (limit ${MAX_UNAUTHORIZED_FILES}).`);
      await yieldIfDue(context.clock, context.client.key);
      const fieldError = checkFormField(part.headers);
      if (fieldError !== null) throw new DhtError('DHT_ERR_REQUEST_INVALID', fieldError + describeStored(results));
      const { fileName } = part.headers;
      const progress: FileProgress = { isAuthorized: false };
      const result =
        fileName === null
          ? await skipField(context, part)
          : names.has(fileName)
            ? createPartProblem(context, prefix + fileName, DUPLICATE_NAME)
            : await storeFile(context, store, authorizeFile, part, prefix + fileName, progress);
      if (fileName !== null && result !== null) auditFile(context, prefix + fileName, progress, result);
      if (fileName !== null) names.add(fileName);
      if (result !== null) results.push(result);
      if (context.ticket.isRejected) throw context.ticket.reject();
      // Discard the rest of a rejected file.
      await part.skip();
      responseBytes += Buffer.byteLength(JSON.stringify(result));
      if (responseBytes > MAX_RESPONSE_BYTES)
        throw new DhtError('DHT_ERR_TOO_LARGE', `The response would exceed ${MAX_RESPONSE_BYTES} bytes.`);
      await context.memory.reserve(MEMORY_PER_RESPONSE_BYTE * responseBytes);
    }
  } catch (error) {
    if (body.failure === 'aborted') return context.metrics?.recordAbort('upload');
    if (!(error instanceof DhtError)) throw error;
    return context.sendProblem(error.code, error.message, { parts: results });
  } finally {
    body.detach();
  }
  if (names.size === 0)
    return context.sendProblem('DHT_ERR_REQUEST_INVALID', 'The form contains no files.', { parts: results });
  const problems = results.filter((result) => 'code' in result);
  const [firstFailure, ...otherFailures] = problems.filter(({ name }) => name !== null);
  if (firstFailure === undefined) return context.respondJson(results, problems.length === 0 ? 200 : 207);
  const storedCount = results.length - problems.length;
  const summary =
    storedCount === 0
      ? ''
      : `Only ${storedCount} of ${storedCount + 1 + otherFailures.length} files were stored (see "parts"). First ` +
        'error: ';
  context.sendProblem(firstFailure.code, summary + firstFailure.detail, { parts: results });
}

/** Files are stored as they arrive, so a field that follows them is rejected too late. */
function describeStored(results: readonly PartResult[]): string {
  return results.some((result) => !('code' in result)) ? ' Earlier files were stored without it (see "parts").' : '';
}

function auditFile(
  { audit, requestId }: RequestContext,
  name: string,
  progress: FileProgress,
  result: PartResult,
): void {
  audit?.finishItem(
    { ...describeName(name), action: 's3:PutObject', createdVersionId: progress.createdVersionId },
    progress.isAuthorized,
    'code' in result
      ? { requestId, status: ERRORS[result.code].status, error: result.code, outcome: result.outcome }
      : { requestId, status: 200 },
  );
}

const createPartProblem = (
  context: RequestContext,
  name: string | null,
  fields: Pick<Problem, 'code' | 'detail' | 'outcome' | 'currentEtag'>,
): PartProblem => {
  const detail = context.redactDetail(fields.code, fields.detail);
  return { name, ...toProblemJson({ outcome: 'not-applied', requestId: context.requestId, ...fields, detail }) };
};

/**
 * Skips a non-file field and returns an error result. Returns null for an empty field, such as an unused file input.
 */
async function skipField(context: RequestContext, part: FormPart): Promise<PartProblem | null> {
  await part.skip();
  if (part.byteCount === 0) return null;
  return createPartProblem(context, null, {
    code: 'DHT_ERR_NAME_EMPTY',
    detail:
      `The field ${JSON.stringify(part.headers.field.slice(0, MAX_ECHOED_LENGTH))} has no file name. Only files are ` +
      'stored.',
  });
}

/** Stores one file and returns its result. Never rejects. */
async function storeFile(
  context: RequestContext,
  store: ObjectModel,
  authorizeWrite: AuthorizeWrite,
  file: FormPart,
  fullName: string,
  progress: FileProgress,
): Promise<PartResult> {
  const toPartProblem = (fields: Parameters<typeof createPartProblem>[2]): PartProblem =>
    createPartProblem(context, fullName, fields);
  const name = validateObjectName(fullName);
  if (name.kind === 'rejected') return toPartProblem(name);
  const { contentType } = file.headers;
  const headerError = checkFileHeaders(file.headers) ?? checkContentType(contentType);
  if (headerError !== null) return toPartProblem({ code: 'DHT_ERR_REQUEST_INVALID', detail: headerError });
  const digests = parseDigestHeaders(Object.fromEntries(file.headers.all));
  if (typeof digests === 'string') return toPartProblem({ code: 'DHT_ERR_REQUEST_INVALID', detail: digests });
  try {
    const authz = await authorizeWrite(name.name);
    if (authz === null)
      return toPartProblem({ code: 'DHT_ERR_FORBIDDEN', detail: 'Access denied: requires write permission.' });
    progress.isAuthorized = true;
    await admitBody(context);
    const metadata = { contentType, user: [], headers: {} };
    const result = await storeObject(context, store, authz, file, { metadata, digests });
    progress.createdVersionId = getCreatedVersionId(result);
    return result.receipt;
  } catch (error) {
    if (file.isTooLarge) return toPartProblem(TOO_LARGE);
    const problem = toWriteProblem(error);
    if (problem !== null) return toPartProblem(problem);
    context.log.error('Failed to store a file from a form upload', {
      requestId: context.requestId,
      error: error instanceof Error ? error.stack : String(error),
    });
    return toPartProblem({ code: 'DHT_ERR_INTERNAL', detail: 'See the node log for details.', outcome: 'unknown' });
  }
}

/** Returns an error message, or null if the type is valid. */
function checkContentType(contentType: string): string | null {
  if (!CONTENT_TYPE.test(contentType)) return "The part's Content-Type has a control character.";
  if (Buffer.byteLength(contentType) > MAX_CONTENT_TYPE_BYTES)
    return `The part's Content-Type exceeds ${MAX_CONTENT_TYPE_BYTES} bytes.`;
  return null;
}

/** Duplicate names can be accidental, for example when the files come from different directories. */
const DUPLICATE_NAME = {
  code: 'DHT_ERR_REQUEST_INVALID',
  detail: 'Duplicate file name in the form. Rename the file, or upload it separately to overwrite the first one.',
} as const;
const TOO_LARGE = { code: 'DHT_ERR_TOO_LARGE', detail: 'The file exceeds the maximum object size.' } as const;
