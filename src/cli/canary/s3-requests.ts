/** The canary's requests to one bucket. Failures are results here, whose `kind` is the `result` metric label. */
import type { HttpResponse } from '../../common/ports/http-client.ts';
import type { Random } from '../../common/ports/random.ts';
import { listUploads, listVersionPages, type ListedVersion } from '../../common/s3-client/listing.ts';
import { S3Client, type Fields, type S3ClientDeps } from '../../common/s3-client/s3-client.ts';
import { ignoreCode, S3Error } from '../../common/s3-client/s3-error.ts';
import type { AccessKey } from '../../common/s3-client/signing.ts';
import { getChildText } from '../../common/s3-client/xml-response.ts';

export interface CanaryRequestOptions {
  /** `http://host:port`, without a trailing slash. */
  readonly gateways: readonly string[];
  /** Null if authentication is disabled. */
  readonly accessKey: AccessKey | null;
  /** Idle timeout. */
  readonly timeoutMs: number;
}

export interface CanaryFailure {
  /** `error` is a 3xx or 4xx response. Only after `unknown` may a write have been applied. */
  readonly kind: 'error' | 'unavailable' | 'unknown';
  /** The S3 error code, or "". */
  readonly code: string;
  readonly reason: string;
}

export type RequestResult<T = object> = ({ readonly kind: 'ok' } & T) | CanaryFailure;

export interface StoredObject {
  readonly body: Buffer;
  readonly etag: string;
}

/** `object` is null if it is absent, and `versionId` then identifies the delete marker, if the request hit one. */
export type CanaryReadResult = RequestResult<{
  readonly object: StoredObject | null;
  readonly versionId: string | null;
}>;

/** `etag` is null for a delete. `conflict` is a failed precondition. */
export type CanaryWriteResult =
  RequestResult<{ readonly etag: string | null; readonly versionId: string | null }> | { readonly kind: 'conflict' };

const ABSENCE_CODES = ['NoSuchKey', 'NoSuchVersion', 'NoSuchBucket'];
/** If-Match on a missing object fails with NoSuchKey instead of PreconditionFailed. */
const CONFLICT_CODES = ['PreconditionFailed', 'NoSuchKey'];
const VERSION_HEADER = 'x-amz-version-id';
const VERSIONING = { path: '', query: { versioning: '' } };
const ENABLE_VERSIONING = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');

/** Writes are conditional: `replaces` is the ETag that the object must have, or null if it must be absent. */
export class S3Requests {
  readonly #client: S3Client;

  constructor(
    deps: S3ClientDeps & { readonly random: Random },
    { gateways, accessKey, timeoutMs }: CanaryRequestOptions,
    bucket: string,
  ) {
    this.#client = new S3Client(deps, {
      pickEndpoint: () => gateways[deps.random.intBelow(gateways.length)] ?? '',
      credential: accessKey && { key: accessKey, region: 'us-east-1' },
      bucket,
      idleTimeoutMs: timeoutMs,
    });
  }

  /** Creates the bucket if it is missing. Never suspends versioning. */
  ensureBucket({ isVersioned }: { readonly isVersioned: boolean }): Promise<RequestResult> {
    const client = this.#client;
    return attemptWrite(async () => {
      const root = await client
        .sendForXml('VersioningConfiguration', 'GET', VERSIONING)
        .catch(ignoreCode('NoSuchBucket'));
      if (root === null) await client.send('PUT', { path: '' }).catch(ignoreCode('BucketAlreadyOwnedByYou'));
      if (isVersioned && (root === null || getChildText(root, 'Status') !== 'Enabled'))
        await client.send('PUT', { ...VERSIONING, body: ENABLE_VERSIONING });
      return {};
    });
  }

  read(key: string, versionId: string | null = null): Promise<CanaryReadResult> {
    return attemptRead(async () => {
      try {
        const query = versionId === null ? {} : { versionId };
        const { body, headers } = await this.#client.getObject({ path: key, query });
        return { object: { body, etag: headers.get('etag') ?? '' }, versionId: headers.get(VERSION_HEADER) ?? null };
      } catch (error) {
        if (!(error instanceof S3Error) || !isRejection(error)) throw error;
        if (error.isDeleteMarker) return { object: null, versionId: error.headers.get(VERSION_HEADER) ?? versionId };
        if (ABSENCE_CODES.includes(error.code)) return { object: null, versionId: null };
        throw error;
      }
    });
  }

  put(key: string, body: Buffer, replaces: string | null): Promise<CanaryWriteResult> {
    return attemptConditionalWrite(() => this.#client.putObject(key, toPrecondition(replaces), body));
  }

  /** Like `put`, but as a multipart upload. */
  async putMultipart(
    key: string,
    body: Buffer,
    replaces: string | null,
    partBytes: number,
  ): Promise<CanaryWriteResult> {
    const client = this.#client;
    // Until CompleteMultipartUpload is sent, no failure can change the object.
    const upload = await attemptRead(async () => {
      const id = await client.createUpload(key, {});
      const etags: string[] = [];
      for (let offset = 0; offset < body.length; offset += partBytes) {
        const part = body.subarray(offset, offset + partBytes);
        etags.push((await client.uploadPart(key, id, etags.length + 1, part)).get('etag') ?? '');
      }
      return { id, etags };
    });
    if (upload.kind !== 'ok') return upload;
    return attemptConditionalWrite(() => client.completeUpload(key, upload.id, upload.etags, toPrecondition(replaces)));
  }

  /** Creates a delete marker. */
  async remove(key: string, replaces: string | null): Promise<CanaryWriteResult> {
    const precondition = toPrecondition(replaces);
    const result = await attemptConditionalWrite(() => this.#client.deleteObject(key, undefined, precondition));
    if (result.kind !== 'ok') return result;
    // If no delete marker was created, the object did not exist, so the precondition did not hold.
    return result.versionId === null ? { kind: 'conflict' } : { ...result, etag: null };
  }

  /** Permanently deletes a version or delete marker. Deleting a missing version succeeds. */
  deleteVersion(key: string, versionId: string): Promise<RequestResult> {
    return attemptWrite(() => this.#client.deleteObject(key, versionId).then(() => ({})));
  }

  abortUpload(key: string, uploadId: string): Promise<RequestResult> {
    return attemptWrite(() => this.#client.abortUpload(key, uploadId).then(() => ({})));
  }

  /** Returns all versions and delete markers under `prefix`, by key and then newest first. */
  listVersions(prefix: string): Promise<RequestResult<{ readonly versions: readonly ListedVersion[] }>> {
    const pages = listVersionPages({ client: this.#client, bucket: '', filter: { prefix } });
    return attemptRead(async () => ({ versions: (await Array.fromAsync(pages)).flat() }));
  }

  listUploads(prefix: string): Promise<RequestResult<{ readonly uploads: readonly { key: string; id: string }[] }>> {
    const uploads = listUploads({ client: this.#client, bucket: '', filter: { prefix } });
    return attemptRead(async () => ({ uploads: await Array.fromAsync(uploads) }));
  }
}

function toPrecondition(replaces: string | null): Fields {
  return replaces === null ? { 'if-none-match': '*' } : { 'if-match': replaces };
}

function isRejection({ status, mayHaveApplied }: S3Error): boolean {
  return status !== null && !mayHaveApplied;
}

async function attemptWrite<T extends object>(send: () => Promise<T>): Promise<RequestResult<T>> {
  try {
    return { kind: 'ok', ...(await send()) };
  } catch (error) {
    if (!(error instanceof S3Error)) throw error;
    const failure = { code: error.code, reason: error.message };
    if (error.mayHaveApplied) return { kind: 'unknown', ...failure };
    return { kind: isRejection(error) ? 'error' : 'unavailable', ...failure };
  }
}

async function attemptRead<T extends object>(send: () => Promise<T>): Promise<RequestResult<T>> {
  const result = await attemptWrite(send);
  return result.kind === 'unknown' ? { ...result, kind: 'unavailable' } : result;
}

async function attemptConditionalWrite(send: () => Promise<HttpResponse['headers']>): Promise<CanaryWriteResult> {
  const result = await attemptWrite(async () => {
    const headers = await send();
    return { etag: headers.get('etag') ?? null, versionId: headers.get(VERSION_HEADER) ?? null };
  });
  return result.kind === 'error' && CONFLICT_CODES.includes(result.code) ? { kind: 'conflict' } : result;
}
