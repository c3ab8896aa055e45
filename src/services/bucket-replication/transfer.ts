/** Uploads one object version to a target, one buffered part at a time, so that signatures cover the data. */
import { hash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { ByteRange } from '../../common/domain/registers/object-operation.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import { splitIntoParts, uploadMultipart } from '../../common/s3-client/multipart.ts';
import { BRIEF_RETRY, type RetryPolicy } from '../../common/s3-client/retry.ts';
import { SSE_HEADER, type Fields } from '../../common/s3-client/s3-client.ts';
import { S3ClientError } from '../../common/s3-client/s3-error.ts';
import { REPLICATION_LEASE_PREFIX } from '../../documents/reserved-names.ts';
import type { FoundObject } from '../../model/objects/object-reader.ts';
import { BusyError, ReplicationLease, type ReplicationLeaseDeps } from './lease.ts';
import { hasSize } from './object-copy.ts';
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
const SMALL_OBJECT_BYTES = 256 * 2 ** 10;
/** Per node. Other multipart uploads wait without a lease or an open upload. */
const MAX_UPLOADS = 128;
const MAX_UPLOADS_PER_TARGET = 16;
/** About four minutes in total, so that a short outage does not discard the parts that are stored. */
const PATIENT_RETRY: RetryPolicy = {
  delaysMs: [...BRIEF_RETRY.delaysMs, 2_000, 4_000, 8_000, ...Array<number>(15).fill(15_000)],
  maxRetryAfterMs: 60_000,
};
/** A single PUT needs a lease only if it takes this long. */
const SLOW_PUT_MS = 3_000;
const SLOW_LINK_MEMORY_MS = 10 * 60_000;
const PROBE_MAX_AGE_MS = 60_000;
const OWN_METADATA_PREFIX = 'x-amz-meta-dht-';
const PROBE_BODY = Buffer.from('dht-encryption-check');

/** Ends a transfer that has nothing left to do. */
class UnwantedError extends Error {}

export class TargetTransfers {
  readonly #deps: ReplicationLeaseDeps;
  /** Separate, so that neither small objects nor first attempts wait for the transfers that are likeliest to hang. */
  readonly #memory: Record<'small' | 'large' | 'retry', FairSemaphore>;
  readonly #uploads: FairSemaphore;
  /** When each destination last passed the encryption probe, by bucket URL. */
  readonly #probedAt = new LRUCache<string, MonotonicMs>({ max: 1024 });
  /** When a single PUT to each target was last slow, by target name. */
  readonly #slowAt = new LRUCache<string, MonotonicMs>({ max: 1024 });

  constructor(deps: ReplicationLeaseDeps) {
    this.#deps = deps;
    // A target that hangs can hold only half of a pool.
    const createPool = (parts: number): FairSemaphore =>
      new FairSemaphore(deps.clock, parts * PART_BYTES, (parts * PART_BYTES) / 2);
    this.#memory = { small: createPool(2), large: createPool(8), retry: createPool(2) };
    this.#uploads = new FairSemaphore(deps.clock, MAX_UPLOADS, MAX_UPLOADS_PER_TARGET);
  }

  /**
   * Also resolves if another node has stored the version, or if it is no longer wanted.
   *
   * @throws S3ClientError, BusyError, or DhtError if the source cannot be read.
   */
  async run(transfer: Transfer): Promise<void> {
    const { source, headers, targetName, isRetry } = transfer;
    if (SSE_HEADER in headers) await this.#probeEncryption(transfer);
    // The key's other replicas take over a delivery after a minute, and would each upload the object again.
    const lease = new ReplicationLease(this.#deps, REPLICATION_LEASE_PREFIX + hash('sha256', source.name, 'hex'));
    try {
      if (source.version.content.size <= PART_BYTES) await this.#put(transfer, lease);
      else await this.#uploads.run(`${targetName}/${isRetry}`, 1, () => this.#uploadParts(transfer, lease));
    } catch (error) {
      if (!(error instanceof UnwantedError)) throw error;
    } finally {
      await lease.release();
    }
  }

  async #put(transfer: Transfer, lease: ReplicationLease): Promise<void> {
    const { client, key, source, headers, targetName } = transfer;
    const { clock, scope } = this.#deps;
    const startedAt = clock.monotonicNow();
    const send = async (body: Buffer, isRetry: boolean): Promise<HttpClientResponse['headers']> => {
      const now = clock.monotonicNow();
      const slowAt = this.#slowAt.get(targetName);
      const isSlow = slowAt !== undefined && elapsedMs(slowAt, now) < SLOW_LINK_MEMORY_MS;
      const needsLease = isSlow || elapsedMs(startedAt, now) >= SLOW_PUT_MS || (await lease.exists());
      if (needsLease) await lease.hold().catch(rethrowIfBusy);
      if (needsLease || isRetry) await checkNeeded(transfer);
      const put = client.putObject(key, headers, body);
      if ((await scope.withTimeout(put, SLOW_PUT_MS)) !== null) return await put;
      this.#slowAt.set(targetName, clock.monotonicNow());
      void lease.hold().catch(() => undefined);
      return await put;
    };
    const range = { offset: 0, length: source.version.content.size };
    const attempt = (isRetry: boolean) => this.#withBytes(transfer, range, (body) => send(body, isRetry));
    const response = await client.retry(attempt, BRIEF_RETRY);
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
      const response = await client.retry(() => client.uploadPart(key, uploadId, 1, PROBE_BODY));
      if (!this.#confirmEncryption(transfer, response)) throw createEncryptionError();
      this.#probedAt.set(client.bucketUrl, now);
    } finally {
      await client.abortUpload(key, uploadId).catch(() => undefined);
    }
  }

  /** Returns false, and discards the probe's result, if the target has ignored a request for encryption. */
  #confirmEncryption({ client, headers }: Transfer, response: HttpClientResponse['headers']): boolean {
    if (!(SSE_HEADER in headers) || response.has(SSE_HEADER)) return true;
    this.#probedAt.delete(client.bucketUrl);
    return false;
  }

  async #uploadParts(transfer: Transfer, lease: ReplicationLease): Promise<void> {
    const { client, key, source, headers } = transfer;
    await lease.hold();
    await checkNeeded(transfer);
    await uploadMultipart<ByteRange, string>({
      parts: splitIntoParts(source.version.content.size, PART_BYTES),
      concurrency: 1,
      retry: (step, hasParts) => client.retry(step, hasParts ? PATIENT_RETRY : BRIEF_RETRY),
      create: () => client.createUpload(key, headers),
      sendPart: async (uploadId, partNumber, range) => {
        if (!(await transfer.isWanted().catch(() => true))) throw new UnwantedError();
        const send = (body: Buffer) => client.uploadPart(key, uploadId, partNumber, body);
        const response = await this.#withBytes(transfer, range, send);
        if (!this.#confirmEncryption(transfer, response)) throw createEncryptionError();
        return response.get('etag') ?? '';
      },
      complete: (uploadId, etags) => checkWanted(transfer).then(() => client.completeUpload(key, uploadId, etags)),
      isComplete: () => isStored(transfer),
      abort: (uploadId) => client.abortUpload(key, uploadId),
    });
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

/** A lease only saves effort, so one that cannot be stored must not block a delivery. */
function rethrowIfBusy(error: unknown): void {
  if (error instanceof BusyError) throw error;
}

/** An old version must not replace the newer one that another node has delivered meanwhile. */
async function checkWanted({ isWanted }: Transfer): Promise<void> {
  if (!(await isWanted())) throw new UnwantedError();
}

/** The lease's previous holder, or a request whose response was lost, may have stored the version. */
async function checkNeeded(transfer: Transfer): Promise<void> {
  if (await isStored(transfer)) throw new UnwantedError();
  await checkWanted(transfer);
}

async function isStored({ client, key, source, headers }: Transfer): Promise<boolean> {
  const copy = await client.headObject(key);
  if (copy === null || (SSE_HEADER in headers && !copy.has(SSE_HEADER))) return false;
  if (!hasSize(copy, source.version.content.size)) return false;
  return Object.entries(headers).every(
    ([name, value]) => !name.startsWith(OWN_METADATA_PREFIX) || copy.get(name) === value,
  );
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
