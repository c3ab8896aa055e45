/**
 * POST /v1/objects: a form as a browser or `curl -F` sends it. Each file is stored under its file name, one after the
 * other and in order, while it still comes; the answer has a receipt or a problem for each.
 *
 * Invariants: 200 says that all of the form was stored, 207 that all files were and other fields were not, and the
 * answer tells of each part. In any other case it is a problem whose `parts` do so. A file that breaks off is not
 * stored. Memory: bounded for each form, whatever its size.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { DhtError, ERRORS } from '../../../common/domain/error-catalogue.ts';
import { CONTENT_TYPE_BYTES_MAX, OBJECT_NAME_BYTES_MAX } from '../../../common/domain/limits.ts';
import type { Receipt } from '../../../common/domain/object-operation.ts';
import type { Permit } from '../../../model/access/decision.ts';
import type { ObjectStore } from '../../../model/objects/object-store.ts';
import { describeName } from '../../http/api-operations.ts';
import { announcesBody } from '../../http/body-collector.ts';
import { writeProblem, type Exchange } from '../../http/exchange.ts';
import { FormReader, type FormPart } from './form-reader.ts';
import { objectName, parseQueryText } from './object-name.ts';
import { problemMembers, type Problem } from '../../http/problem.ts';
import { RequestBody } from './request-body.ts';
import { rawQueryValue, strangeParameter } from '../../http/request-target.ts';

/** Bytes of an answer: far above 10,000 ordinary receipts. */
const ANSWER_BYTES_MAX = 16 * 1024 * 1024;
/** A name is held twice, in the results and for finding duplicates, with up to two bytes per character. */
const MEMORY_PER_RESPONSE_BYTE = 4;
/** Characters of a field's name that a problem shows. */
const FIELD_SHOWN_MAX = 100;
/** Headers that mean one object and one body; ignoring them would break a promise. */
const HEADERS_OF_ONE = [
  'if-match',
  'if-none-match',
  'if-unmodified-since',
  'content-md5',
  'content-digest',
  'repr-digest',
  'content-encoding',
  'content-range',
  'idempotency-key',
];
/** What became of a part that is not stored. */
type PartProblem = { readonly name: string | null } & Pick<Problem, 'code' | 'detail' | 'outcome'>;
type PartResult = Receipt | PartProblem;

/** What the audit log needs to know about a file, beyond its result. */
interface FileProgress {
  isAuthorized: boolean;
  createdVersionId?: string | undefined;
}

const PLAIN_ENCODINGS = ['7bit', '8bit', 'binary'];
/** What a header may have. */
const CONTENT_TYPE = /^[\t\x20-\x7e\x80-\xff]*$/;

/** Null: the user may not write an object of this name. */
type PermitFor = (name: string) => Promise<Permit | null>;

export async function uploadForm(
  exchange: Exchange,
  store: ObjectStore,
  permitFor: PermitFor,
  query: string,
  fileBytesMax: number,
): Promise<void> {
  const { req, res } = exchange;
  const strange = strangeParameter(query, ['prefix']);
  if (strange !== null) return exchange.refuse('DHT_ERR_REQUEST_INVALID', strange);
  const prefix = parseQueryText(rawQueryValue(query, 'prefix') ?? '', OBJECT_NAME_BYTES_MAX);
  if (prefix === null)
    return exchange.refuse(
      'DHT_ERR_REQUEST_INVALID',
      `prefix is no UTF-8 without NUL of at most ${OBJECT_NAME_BYTES_MAX} bytes.`,
    );
  const unsupported = unsupportedHeader(req.headers);
  if (unsupported !== null)
    return exchange.refuse(
      'DHT_ERR_REQUEST_INVALID',
      `${unsupported} is not supported for a form; PUT the files one by one.`,
    );
  if (!announcesBody(req)) return exchange.refuse('DHT_ERR_LENGTH_REQUIRED', 'The request has no body.');
  const body = new RequestBody(req, res, {
    bytesMax: Number.MAX_SAFE_INTEGER,
    onBytes: (bytes) => exchange.received(bytes.length),
  });
  const form = FormReader.create(req.headers, body, fileBytesMax);
  if (form === null)
    return exchange.refuse('DHT_ERR_REQUEST_INVALID', 'Content-Type is not multipart/form-data with a boundary.');
  const results: PartResult[] = [];
  const names = new Set<string>();
  let answerBytes = 0;
  try {
    for (let part = await form.next(); part !== null; part = await form.next()) {
      const { fileName } = part.head;
      const progress: FileProgress = { isAuthorized: false };
      const result =
        fileName === null
          ? await skipField(exchange, part)
          : names.has(fileName)
            ? problemOf(exchange, prefix + fileName, DOUBLED)
            : await storeFile(exchange, store, permitFor, part, prefix + fileName, progress);
      if (fileName !== null && result !== null) auditFile(exchange, prefix + fileName, progress, result);
      if (fileName !== null) names.add(fileName);
      if (result !== null) results.push(result);
      // What a refused file has left.
      await part.skip();
      answerBytes += Buffer.byteLength(JSON.stringify(result));
      if (answerBytes > ANSWER_BYTES_MAX)
        throw new DhtError('DHT_ERR_TOO_LARGE', `The answer would be longer than ${ANSWER_BYTES_MAX} bytes.`);
      exchange.reserveMemory(MEMORY_PER_RESPONSE_BYTE * answerBytes);
    }
  } catch (error) {
    if (body.failure !== null) return exchange.metrics.aborted('upload');
    if (!(error instanceof DhtError)) throw error;
    return exchange.problem(error.code, error.message, { parts: results });
  } finally {
    body.release();
  }
  if (names.size === 0) return exchange.problem('DHT_ERR_REQUEST_INVALID', 'The form has no file.', { parts: results });
  const problems = results.filter((result) => 'code' in result);
  const [firstFile, ...otherFiles] = problems.filter(({ name }) => name !== null);
  if (firstFile === undefined) return exchange.answerJson(results, problems.length === 0 ? 200 : 207);
  const storedCount = results.length - problems.length;
  const start =
    storedCount === 0
      ? ''
      : `Only ${storedCount} of ${storedCount + 1 + otherFiles.length} files were stored, as parts tells. The first ` +
        'that was not: ';
  exchange.problem(firstFile.code, start + firstFile.detail, { parts: results });
}

function auditFile({ audit, requestId }: Exchange, name: string, progress: FileProgress, result: PartResult): void {
  audit?.finishItem(
    { ...describeName(name), action: 's3:PutObject', createdVersionId: progress.createdVersionId },
    progress.isAuthorized,
    'code' in result
      ? { requestId, status: ERRORS[result.code].status, error: result.code, outcome: result.outcome }
      : { requestId, status: 200 },
  );
}

const problemOf = (
  exchange: Exchange,
  name: string | null,
  members: Pick<Problem, 'code' | 'detail' | 'outcome' | 'currentEtag'>,
): PartProblem => ({ name, ...problemMembers({ outcome: 'not-applied', requestId: exchange.requestId, ...members }) });

/**
 * A problem, because only files are stored; null for an empty one, which a browser also sends for a file input left
 * empty.
 */
async function skipField(exchange: Exchange, part: FormPart): Promise<PartProblem | null> {
  await part.skip();
  if (part.byteCount === 0) return null;
  return problemOf(exchange, null, {
    code: 'DHT_ERR_NAME_EMPTY',
    detail:
      `The field ${JSON.stringify(part.head.field.slice(0, FIELD_SHOWN_MAX))} has no file name; only files are ` +
      'stored.',
  });
}

/** A receipt or a problem. Never rejects. */
async function storeFile(
  exchange: Exchange,
  store: ObjectStore,
  permitFor: PermitFor,
  file: FormPart,
  fullName: string,
  progress: FileProgress,
): Promise<PartResult> {
  const problem = (members: Parameters<typeof problemOf>[2]): PartProblem => problemOf(exchange, fullName, members);
  const name = objectName(fullName);
  if (name.kind === 'refused') return problem(name);
  const { contentType, encoding } = file.head;
  if (!PLAIN_ENCODINGS.includes(encoding))
    return problem({
      code: 'DHT_ERR_REQUEST_INVALID',
      detail: 'The part has a Content-Transfer-Encoding; send its bytes as they are.',
    });
  if (!CONTENT_TYPE.test(contentType))
    return problem({ code: 'DHT_ERR_REQUEST_INVALID', detail: "The part's Content-Type has a control character." });
  if (Buffer.byteLength(contentType) > CONTENT_TYPE_BYTES_MAX)
    return problem({
      code: 'DHT_ERR_REQUEST_INVALID',
      detail: `The part's Content-Type has more than ${CONTENT_TYPE_BYTES_MAX} bytes.`,
    });
  try {
    const permit = await permitFor(name.name);
    if (permit === null) return problem({ code: 'DHT_ERR_FORBIDDEN', detail: 'You have no right to write this.' });
    progress.isAuthorized = true;
    const outcome = await store.objects.putStream(permit, {
      source: file,
      expectedSize: null,
      verify: () => null,
      contentType,
      meta: [],
      condition: { kind: 'none' },
      opId: null,
      isAwaited: exchange.isAwaited,
    });
    if (outcome.kind === 'stored') {
      progress.createdVersionId = outcome.versionId;
      return outcome.receipt;
    }
    return problem(file.isTooLarge ? TOO_LARGE : writeProblem(outcome));
  } catch (error) {
    if (file.isTooLarge) return problem(TOO_LARGE);
    if (error instanceof DhtError) return problem({ code: error.code, detail: error.message });
    exchange.log.error('A file of a form could not be stored', {
      requestId: exchange.requestId,
      error: error instanceof Error ? error.stack : String(error),
    });
    return problem({ code: 'DHT_ERR_INTERNAL', detail: 'The log of the node has the details.', outcome: 'unknown' });
  }
}

/** Files of different directories may have the same name, and browsers write a"b and a%22b in the same way. */
const DOUBLED = {
  code: 'DHT_ERR_REQUEST_INVALID',
  detail:
    'The form has a file of this name before this one: rename this one, or send it in a request of its own to ' +
    'replace the other.',
} as const;
const TOO_LARGE = { code: 'DHT_ERR_TOO_LARGE', detail: 'The file is longer than this node takes.' } as const;

function unsupportedHeader(headers: IncomingHttpHeaders): string | null {
  return HEADERS_OF_ONE.find((header) => headers[header] !== undefined) ?? null;
}
