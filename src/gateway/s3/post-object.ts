/** POST of a browser's form into a bucket: its fields say under which key the file is stored, and who allowed it. */
import { createHash } from 'node:crypto';
import type { BodySource } from '../../domain/object-operation.ts';
import { DhtError } from '../../domain/error-catalogue.ts';
import { attributesMeta } from '../../s3/attributes.ts';
import type { Bucket } from '../../s3/bucket.ts';
import { checksumText, startChecksum, type RunningChecksum } from '../../s3/checksums.ts';
import { failedWrite, s3ErrorOf } from '../../s3/failures.ts';
import { S3Error } from '../../s3/s3-error.ts';
import { formSignature } from '../http/signature.ts';
import type { Identity } from '../http/access.ts';
import { FormReader, type FormPart } from '../objects/form-reader.ts';
import { RequestBody } from '../objects/request-body.ts';
import { newObjectCipher } from './encryption-headers.ts';
import { PUT_BYTES_MAX } from './object-handlers.ts';
import { storedHeaders, versionHeader } from './object-headers.ts';
import { checkPostPolicy, lengthRange, parsePostPolicy } from './post-policy.ts';
import { asHeaders, parseKey, S3Request } from './s3-request.ts';
import { checkTags, parseTagging, tagQuery, TAGS_HEADER } from './tag-document.ts';
import { expectedChecksum, type ExpectedChecksum } from './checksum-headers.ts';
import { parseXml, xmlText, XML_TYPE } from './xml.ts';

const FIELD_BYTES_MAX = 64 * 1024;
/** Fields that stand for headers of a PUT; its access list has a name of its own. */
const AS_HEADER = /^(?:x-amz-(?!acl$)|content-|cache-control$|expires$)/;

export async function postObject(request: S3Request, bucket: Bucket): Promise<void> {
  const { exchange, req } = request;
  const body = new RequestBody(req, exchange.res, {
    bytesMax: Number.MAX_SAFE_INTEGER,
    onBytes: (bytes) => exchange.received(bytes.length),
  });
  const form = FormReader.create(req.headers, body, PUT_BYTES_MAX);
  if (form === null) throw new S3Error('MalformedPOSTRequest', 'The body is not a form (multipart/form-data).');
  try {
    const fields = new Map<string, string>([['bucket', bucket.name]]);
    for (let part = await form.next(); part !== null; part = await form.next()) {
      const name = part.head.field.toLowerCase();
      if (name === 'file') return await storeFile(request, bucket, fields, part);
      fields.set(name, await textOf(part));
    }
    throw new S3Error('InvalidArgument', 'POST requires exactly one file upload per request.', {
      details: { ArgumentName: 'file', ArgumentValue: '0' },
    });
  } catch (error) {
    if (body.failure !== null) return exchange.metrics.aborted('upload');
    throw error instanceof DhtError ? s3ErrorOf(error.code, error.message) : error;
  } finally {
    body.release();
  }
}

async function textOf(part: FormPart): Promise<string> {
  const pieces: Buffer[] = [];
  for (let piece = await part.next(); piece !== null; piece = await part.next()) {
    pieces.push(piece);
    if (part.byteCount > FIELD_BYTES_MAX)
      throw new S3Error('MaxMessageLengthExceeded', `A field has more than ${FIELD_BYTES_MAX} bytes.`);
  }
  return Buffer.concat(pieces).toString('utf8');
}

async function storeFile(
  request: S3Request,
  bucket: Bucket,
  fields: ReadonlyMap<string, string>,
  file: FormPart,
): Promise<void> {
  const { exchange, service, store } = request;
  const text = (name: string): string | null => fields.get(name) ?? null;
  if (!text('key'))
    throw new S3Error('InvalidArgument', 'Bucket POST must contain a field named "key".', {
      details: { ArgumentName: 'key', ArgumentValue: '' },
    });
  const identity = await identify(request, text);
  const fileName = file.head.fileName?.replace(/^.*[/\\]/s, '') ?? '';
  const key = parseKey((text('key') ?? '').replaceAll('${filename}', fileName));
  const policy = text('policy') === null ? null : parsePostPolicy(text('policy') ?? '');
  if (policy !== null)
    checkPostPolicy(policy, new Map([...fields, ['key', key], ['bucket', bucket.name]]), exchange.wallNow());
  const acl = text('acl');
  const tagging = text('tagging');
  const tags = tagging === null ? null : parseTagging(parseXml(Buffer.from(tagging), 'Tagging'));
  if (tags !== null) checkTags(tags);
  const headers = asHeaders([
    ...[...fields].filter(([name]) => AS_HEADER.test(name)),
    ...(acl === null ? [] : [['x-amz-acl', acl] as const]),
    ...(tags === null ? [] : [[TAGS_HEADER, tagQuery(tags)] as const]),
  ]);
  // The policy says nothing of the address, so nothing there counts.
  const asForm = new S3Request(exchange, identity, { bucket: bucket.name, key }, new Map(), service, headers);
  const permit = await asForm.need('s3:PutObject', bucket, key);
  const stored = await storedHeaders(asForm, permit, bucket);
  const { min, max } = policy === null ? { min: 0, max: Infinity } : lengthRange(policy);
  const cipher = await newObjectCipher(asForm, permit, bucket);
  const source = new SummedFile(file, max, expectedChecksum(asForm, null));
  const outcome = await store.objects.putStream(permit, {
    ...stored,
    source,
    cipher,
    expectedSize: null,
    verify: () => {
      if (file.byteCount < min)
        return { code: 'DHT_ERR_REQUEST_INVALID', detail: 'the file is smaller than the policy allows' };
      return source.isAsExpected()
        ? null
        : { code: 'DHT_ERR_DIGEST_MISMATCH', detail: 'the file is not the one of the checksum in the form' };
    },
    metaOfBody: () => attributesMeta({ etag: source.etag(), checksum: source.checksum() }),
    condition: { kind: 'none' },
    opId: null,
    isAwaited: exchange.isAwaited,
  });
  if (outcome.kind !== 'stored') throw sizeError(file.byteCount, min, max) ?? failedWrite(outcome);
  answerForm(asForm, text, source.etag(), outcome.versionId);
}

function sizeError(size: number, min: number, max: number): S3Error | null {
  if (size > Math.min(max, PUT_BYTES_MAX))
    return new S3Error('EntityTooLarge', 'Your proposed upload exceeds the maximum allowed size');
  return size < min
    ? new S3Error('EntityTooSmall', 'Your proposed upload is smaller than the minimum allowed size')
    : null;
}

/** Who signed the policy, or nobody. */
async function identify(request: S3Request, text: (name: string) => string | null): Promise<Identity> {
  const signature = formSignature(text);
  if (signature === null) return request.identity;
  if (text('policy') === null) throw new S3Error('InvalidArgument', 'The form has a signature and no policy.');
  const key = await request.service.accessKey(signature.keyId);
  // In a ring without keys every key is good.
  if (key === null && request.principal.kind === 'user') return request.identity;
  if (key === null) throw new S3Error('InvalidAccessKeyId', 'The access key is not known here.');
  if (signature.verify(key.secret) === null)
    throw new S3Error('SignatureDoesNotMatch', 'The signature of the policy does not match.');
  return { kind: 'known', principal: key.user, payload: null, isPresigned: true };
}

/** Where the form wants to go on, or the status that it asks for. */
function answerForm(
  request: S3Request,
  text: (name: string) => string | null,
  etag: string,
  versionId: string | undefined,
): void {
  const { bucket, key } = request;
  const common = ['etag', `"${etag}"`, ...versionHeader(versionId)];
  const redirect = text('success_action_redirect') ?? text('redirect');
  if (redirect !== null && URL.canParse(redirect) && /^https?:/i.test(redirect)) {
    const url = new URL(redirect);
    const query = new URLSearchParams({ bucket, key, etag: `"${etag}"` }).toString();
    url.search = url.search === '' ? query : `${url.search.slice(1)}&${query}`;
    return request.answer(303, ['location', url.href, ...common]);
  }
  const location = `http://${request.req.headers.host ?? ''}/${bucket}/${encodeURI(key)}`;
  const status = text('success_action_status');
  if (status !== '201') return request.answer(status === '200' ? 200 : 204, ['location', location, ...common]);
  const root = [
    'PostResponse',
    [
      ['Location', location],
      ['Bucket', bucket],
      ['Key', key],
      ['ETag', `"${etag}"`],
    ],
  ] as const;
  request.answer(201, ['content-type', XML_TYPE, 'location', location, ...common], xmlText(root));
}

/** A file with its MD5 and the checksum that the form names. */
class SummedFile implements BodySource {
  readonly #file: FormPart;
  readonly #bytesMax: number;
  readonly #md5 = createHash('md5');
  readonly #expected: ExpectedChecksum | null;
  readonly #running: RunningChecksum | null;
  #etag: string | null = null;
  #sum: string | null = null;

  constructor(file: FormPart, bytesMax: number, expected: ExpectedChecksum | null) {
    this.#expected = expected;
    this.#running = expected === null ? null : startChecksum(expected.algorithm);
    this.#file = file;
    this.#bytesMax = bytesMax;
  }

  async next(): Promise<Buffer | null> {
    const piece = await this.#file.next();
    if (this.#file.byteCount > this.#bytesMax)
      throw new DhtError('DHT_ERR_TOO_LARGE', 'The file is larger than the policy allows.');
    if (piece !== null) {
      this.#md5.update(piece);
      this.#running?.update(piece);
    }
    return piece;
  }

  /** After the last byte, as what follows. */
  isAsExpected(): boolean {
    this.#sum = this.#running?.digest().toString('base64') ?? null;
    const value = this.#expected?.value ?? null;
    return value === null || value === this.#sum;
  }

  checksum(): string | null {
    if (this.#expected === null || this.#sum === null) return null;
    return checksumText({ algorithm: this.#expected.algorithm, type: 'FULL_OBJECT', value: this.#sum });
  }

  etag(): string {
    this.#etag ??= this.#md5.digest('hex');
    return this.#etag;
  }
}
