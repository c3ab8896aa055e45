/** Uploads one object version to a target, one buffered part at a time, so that signatures cover the data. */
import { hash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { ByteRange } from '../../common/domain/registers/object-operation.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { HttpResponse } from '../../common/ports/http-client.ts';
import { SSE_HEADER, type Fields } from '../../common/s3-client/s3-client.ts';
import { S3ClientError } from '../../common/s3-client/s3-error.ts';
import { REPLICATION_LEASE_PREFIX } from '../../documents/reserved-names.ts';
import type { FoundObject } from '../../model/objects/object-reader.ts';
import { ReplicationLease, type ReplicationLeaseDeps } from './lease.ts';
import type { TargetClient } from './target-client.ts';

export interface Transfer {
  readonly client: TargetClient;
  readonly targetName: string;
  readonly key: string;
  readonly source: FoundObject;
  readonly headers: Fields;
  /** Whether the version is still the one that the target should have. */
  readonly isWanted: () => Promise<boolean>;
  /** The key's last transfer failed, so this one may hang. */
  readonly isRetry: boolean;
}

export const PART_BYTES = 8 * 2 ** 20;
const MAX_PARTS = 10_000;
const SMALL_OBJECT_BYTES = 256 * 2 ** 10;
/** Per node. Other multipart uploads wait before they take a lease, which could expire while they wait for memory. */
const MAX_UPLOADS = 128;
const MAX_UPLOADS_PER_TARGET = 16;
const PROBE_MAX_AGE_MS = 60_000;
const PROBE_BODY = Buffer.from('dht-encryption-check');

export class TargetTransfers {
  readonly #deps: ReplicationLeaseDeps & { readonly scope: TaskScope };
  /** Separate, so that neither small objects nor first attempts wait for the transfers that are likeliest to hang. */
  readonly #memory: Record<'small' | 'large' | 'retry', FairSemaphore>;
  readonly #uploads: FairSemaphore;
  /** When each destination last passed the encryption probe, by bucket URL. */
  readonly #probedAt = new LRUCache<string, MonotonicMs>({ max: 1024 });

  constructor(deps: ReplicationLeaseDeps & { readonly scope: TaskScope }) {
    this.#deps = deps;
    // A target that hangs can hold only half of a pool.
    const createPool = (parts: number): FairSemaphore =>
      new FairSemaphore(deps.clock, parts * PART_BYTES, (parts * PART_BYTES) / 2);
    this.#memory = { small: createPool(2), large: createPool(8), retry: createPool(2) };
    this.#uploads = new FairSemaphore(deps.clock, MAX_UPLOADS, MAX_UPLOADS_PER_TARGET);
  }

  /** @throws S3ClientError, BusyError, or DhtError if the source cannot be read. */
  async run(transfer: Transfer): Promise<void> {
    const { client, key, source, headers, targetName, isRetry } = transfer;
    const { size } = source.version.content;
    if (SSE_HEADER in headers) await this.#probeEncryption(transfer);
    if (size > PART_BYTES)
      return await this.#uploads.run(`${targetName}/${isRetry}`, 1, () => this.#runWithLease(transfer));
    const put = (body: Buffer): Promise<HttpResponse['headers']> => client.putObject(key, headers, body);
    const response = await this.#withBytes(transfer, { offset: 0, length: size }, put);
    if (this.#confirmEncryption(transfer, response)) return;
    await client.deleteObject(key, response.get('x-amz-version-id'));
    throw createEncryptionError();
  }

  /**
   * A target that ignores the request for encryption would replace the older copy with plaintext. An aborted upload
   * finds that out and changes nothing. It needs a part, because MinIO confirms encryption only for parts.
   */
  async #probeEncryption(transfer: Transfer): Promise<void> {
    const { client, key } = transfer;
    const now = this.#deps.clock.monotonicNow();
    const probedAt = this.#probedAt.get(client.bucketUrl);
    if (probedAt !== undefined && elapsedMs(probedAt, now) < PROBE_MAX_AGE_MS) return;
    const uploadId = await client.createUpload(key, { [SSE_HEADER]: 'AES256' });
    try {
      const response = await client.uploadPart(key, uploadId, 1, PROBE_BODY);
      if (!this.#confirmEncryption(transfer, response)) throw createEncryptionError();
      this.#probedAt.set(client.bucketUrl, now);
    } finally {
      await client.abortUpload(key, uploadId).catch(() => undefined);
    }
  }

  /** Returns false, and discards the probe's result, if the target has ignored a request for encryption. */
  #confirmEncryption({ client, headers }: Transfer, response: HttpResponse['headers']): boolean {
    if (!(SSE_HEADER in headers) || response.has(SSE_HEADER)) return true;
    this.#probedAt.delete(client.bucketUrl);
    return false;
  }

  /** The key's other replicas take over a delivery after a minute, and would each upload the object again. */
  async #runWithLease(transfer: Transfer): Promise<void> {
    const { client, key, source, headers } = transfer;
    const lease = new ReplicationLease(this.#deps, REPLICATION_LEASE_PREFIX + hash('sha256', source.name, 'hex'));
    await lease.hold();
    let openUploadId: string | null = null;
    try {
      const uploadId = await client.createUpload(key, headers);
      openUploadId = uploadId;
      const etags = await this.#uploadParts(transfer, uploadId, lease);
      if (!(await transfer.isWanted())) return;
      await client.completeUpload(key, uploadId, etags);
      openUploadId = null;
    } finally {
      if (openUploadId !== null) await client.abortUpload(key, openUploadId).catch(() => undefined);
      await lease.release();
    }
  }

  async #uploadParts(transfer: Transfer, uploadId: string, lease: ReplicationLease): Promise<string[]> {
    const { client, key, source } = transfer;
    const { size } = source.version.content;
    const partBytes = getPartBytes(size);
    const etags: string[] = [];
    for (let offset = 0; offset < size; offset += partBytes) {
      await lease.hold();
      const upload = (body: Buffer): Promise<HttpResponse['headers']> =>
        client.uploadPart(key, uploadId, etags.length + 1, body);
      const response = await this.#withBytes(transfer, { offset, length: Math.min(partBytes, size - offset) }, upload);
      if (!this.#confirmEncryption(transfer, response)) throw createEncryptionError();
      etags.push(response.get('etag') ?? '');
    }
    return etags;
  }

  #withBytes<T>(
    { targetName, source, isRetry }: Transfer,
    range: ByteRange,
    send: (body: Buffer) => Promise<T>,
  ): Promise<T> {
    const size = source.version.content.size <= SMALL_OBJECT_BYTES ? 'small' : 'large';
    return this.#memory[isRetry ? 'retry' : size].run(targetName, range.length, async () => {
      if (this.#deps.scope.isStopped) throw new DhtError('DHT_ERR_NOT_READY', 'The node is stopping.');
      return await send(await readRange(source, range));
    });
  }
}

export function getPartBytes(size: number): number {
  return Math.max(PART_BYTES, Math.ceil(size / MAX_PARTS));
}

export async function readRange(source: FoundObject, range: ByteRange): Promise<Buffer> {
  const bytes = Buffer.allocUnsafe(range.length);
  if (range.length === 0) return bytes;
  const reader = source.open(range);
  let length = 0;
  try {
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
      length += chunk.copy(bytes, length);
      reader.free?.(chunk);
    }
  } finally {
    reader.cancel();
  }
  if (length !== range.length) throw new DhtError('DHT_ERR_DATA_DAMAGED', 'The object is shorter than its size.');
  return bytes;
}

function createEncryptionError(): S3ClientError {
  return new S3ClientError('the target ignores the request for server-side encryption', { code: 'NotImplemented' });
}
