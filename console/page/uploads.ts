/**
 * Upload queue with bounded concurrency. Large files use multipart upload. Transient failures, such as a node restart
 * or a network outage, are retried, and completed parts are never resent.
 *
 * Uploads are conditional (If-None-Match), so overwriting an existing object requires the user's confirmation.
 */
import {
  ApiError,
  apiFetch,
  fetchXml,
  toObjectUrl,
  getConsoleHeaders,
  parseErrorMessage,
  getElementText,
  formatError,
  session,
  isOutage,
  startWatchdog,
  DISCONNECTED_MESSAGE,
  TIMEOUT_MESSAGE,
  WRITE_DEADLINE_MS,
} from './api.ts';

export type UploadState = 'waiting' | 'sending' | 'paused' | 'conflict' | 'failed' | 'done';

/** Browsers allow six connections per host. The rest of the page would time out if uploads took them all. */
const MAX_CONNECTIONS = 4;
const PART_CONCURRENCY = 2;
/** Minimum part size. Increased for files that would otherwise exceed the S3 limit on the number of parts. */
const MIN_PART_BYTES = 16 * 2 ** 20;
const MAX_PARTS = 10_000;
/** Backoff schedule, about ten minutes in total. */
const RETRY_DELAYS_MS = [500, 1000, 2000, 4000, 8000, ...Array.from({ length: 60 }, () => 10_000)];
/** A proxy or tunnel accepts data long before it has forwarded it. The browser sees no progress in the meantime. */
const RELAY_BUFFER_BYTES = 4 * 2 ** 20;
const RELAY_BYTES_PER_MS = 16;
const MAX_DEADLINE_FACTOR = 8;
/** Client errors that are not final: an ended session, a conflict, and a proxy's timeout or rate limit. */
const RESUMABLE_STATUSES: ReadonlySet<number> = new Set([401, 408, 412, 429]);

let uploadCount = 0;

export class Upload {
  readonly id = uploadCount++;
  readonly bucket: string;
  readonly key: string;
  readonly file: File;
  state: UploadState = 'waiting';
  /** Error or retry message for display. */
  statusMessage = '';
  onConflict: 'ask' | 'overwrite' | 'skip' = 'ask';
  /** Multipart upload ID. Null for a single PUT, or before the multipart upload is created. */
  uploadId: string | null = null;
  /** Of the object, once the upload is done. */
  etag = '';
  readonly etags = new Map<number, string>();
  /** Bytes sent so far for each in-flight part, by part number. */
  readonly inFlightBytes = new Map<number, number>();
  controller = new AbortController();
  /** Whether an attempt may have created the object without a response that says so. */
  wasRetried = false;

  constructor(bucket: string, key: string, file: File) {
    this.bucket = bucket;
    this.key = key;
    this.file = file;
  }

  get connectionCount(): number {
    return this.file.size <= MIN_PART_BYTES ? 1 : PART_CONCURRENCY;
  }

  get partBytes(): number {
    return Math.max(MIN_PART_BYTES, Math.ceil(this.file.size / MAX_PARTS));
  }

  get sentBytes(): number {
    if (this.state === 'done') return this.file.size;
    let count = 0;
    for (const partNumber of this.etags.keys())
      count += Math.min(this.partBytes, this.file.size - (partNumber - 1) * this.partBytes);
    for (const bytes of this.inFlightBytes.values()) count += bytes;
    return Math.min(count, this.file.size);
  }
}

export class UploadQueue {
  items: readonly Upload[] = [];
  skippedCount = 0;
  /** Set when the session has ended. Nothing is sent until `start`. */
  #isSuspended = false;
  onChange: () => void = () => undefined;
  /** Called when an upload completes. */
  onDone: (upload: Upload) => void = () => undefined;

  add(uploads: readonly Upload[]): void {
    this.items = [...this.items, ...uploads];
    this.#schedule();
  }

  pause(upload: Upload): void {
    upload.state = 'paused';
    upload.controller.abort();
    this.#schedule();
  }

  /** Continues after a sign-in. */
  start(): void {
    this.#isSuspended = false;
    this.#schedule();
  }

  /** Requeues a paused or failed upload. */
  resume(upload: Upload): void {
    requeue(upload);
    this.#schedule();
  }

  /** Decides the conflicts of these uploads, including those that have yet to occur. */
  resolve(uploads: readonly Upload[], onConflict: 'overwrite' | 'skip'): void {
    for (const upload of uploads) upload.onConflict = onConflict;
    const conflicts = uploads.filter(({ state }) => state === 'conflict');
    if (onConflict === 'overwrite') conflicts.forEach(requeue);
    else this.skippedCount += conflicts.length;
    void this.remove(onConflict === 'skip' ? conflicts : []);
  }

  /** Cancels the uploads, and tries to abort their multipart uploads. */
  async remove(uploads: readonly Upload[]): Promise<void> {
    const removed = new Set(uploads);
    for (const { controller } of uploads) controller.abort();
    this.items = this.items.filter((item) => !removed.has(item));
    this.#schedule();
    await Promise.all(uploads.filter(({ state }) => state !== 'done').map(abortMultipart));
  }

  clearCompleted(): void {
    this.items = this.unfinished;
    this.skippedCount = 0;
    this.onChange();
  }

  get unfinished(): readonly Upload[] {
    return this.items.filter(({ state }) => state !== 'done');
  }

  #schedule(): void {
    let freeCount = MAX_CONNECTIONS;
    for (const { state, connectionCount } of this.items) if (state === 'sending') freeCount -= connectionCount;
    for (const upload of this.items) {
      if (upload.state !== 'waiting') continue;
      freeCount -= upload.connectionCount;
      if (freeCount < 0 || this.#isSuspended) break;
      void this.#run(upload);
    }
    this.onChange();
  }

  async #run(upload: Upload): Promise<void> {
    upload.state = 'sending';
    const { signal } = upload.controller;
    try {
      if (upload.file.size <= MIN_PART_BYTES) await this.#putObject(upload, signal);
      else await this.#uploadMultipart(upload, signal);
      upload.state = 'done';
      this.onDone(upload);
    } catch (error) {
      if (!signal.aborted) this.#fail(upload, error);
    }
    upload.inFlightBytes.clear();
    this.#schedule();
  }

  #fail(upload: Upload, error: unknown): void {
    const status = error instanceof ApiError ? error.status : null;
    upload.controller.abort();
    upload.state = status === 412 ? 'conflict' : 'failed';
    const origin = upload.wasRetried ? ', possibly from an earlier attempt of this upload' : '';
    upload.statusMessage = status === 412 ? `An object with this key already exists${origin}.` : formatError(error);
    if (status === 412 && upload.onConflict !== 'ask') this.resolve([upload], upload.onConflict);
    // The parts of a refused upload would count toward the bucket's quota, unseen.
    if (status !== null && status >= 400 && status < 500 && !RESUMABLE_STATUSES.has(status))
      void abortMultipart(upload);
    if (status !== 401) return;
    this.#isSuspended = true;
    requeue(upload);
    session.recheck();
  }

  async #putObject(upload: Upload, signal: AbortSignal): Promise<void> {
    const { file } = upload;
    upload.etag = await this.#send(upload, 1, toUploadUrl(upload), file, signal, {
      ...toContentTypeHeader(file),
      ...toConditionalHeaders(upload),
    });
  }

  async #uploadMultipart(upload: Upload, signal: AbortSignal): Promise<void> {
    const { file, partBytes, etags } = upload;
    const path = toUploadUrl(upload);
    if (upload.uploadId === null) {
      // Detect a conflict now rather than at CompleteMultipartUpload, after all the data has been sent.
      const exists = (): Promise<boolean> => isKnownToExist(path, signal);
      if (upload.onConflict !== 'overwrite' && (await this.#withRetries(upload, signal, exists)))
        throw new ApiError(412, '');
      const createUpload = (): Promise<Document> =>
        fetchXml(`${path}?uploads`, { method: 'POST', headers: toContentTypeHeader(file), signal });
      upload.uploadId = getElementText(await this.#withRetries(upload, signal, createUpload), 'UploadId');
    }
    const { uploadId } = upload;
    const count = Math.ceil(file.size / partBytes);
    const pendingParts = Array.from({ length: count }, (_, i) => i + 1).filter((partNumber) => !etags.has(partNumber));
    const worker = async (): Promise<void> => {
      for (let partNumber = pendingParts.shift(); partNumber !== undefined; partNumber = pendingParts.shift()) {
        const part = file.slice((partNumber - 1) * partBytes, partNumber * partBytes);
        const target = `${path}?partNumber=${partNumber}&uploadId=${uploadId}`;
        etags.set(partNumber, await this.#send(upload, partNumber, target, part, signal, {}));
        upload.inFlightBytes.delete(partNumber);
      }
    };
    await Promise.all(Array.from({ length: PART_CONCURRENCY }, worker));
    const parts = [...etags].sort(([a], [b]) => a - b);
    const elements = parts.map(
      ([partNumber, etag]) => `<Part><PartNumber>${partNumber}</PartNumber><ETag>${etag}</ETag></Part>`,
    );
    const body = `<CompleteMultipartUpload>${elements.join('')}</CompleteMultipartUpload>`;
    const headers = { 'content-type': 'application/xml', ...toConditionalHeaders(upload) };
    const result = await this.#withRetries(upload, signal, () =>
      fetchXml(`${path}?uploadId=${uploadId}`, { method: 'POST', body, headers, signal }),
    );
    upload.etag = getElementText(result, 'ETag');
  }

  /** Sends one PUT with progress reporting and retries. Returns the ETag. */
  #send(
    upload: Upload,
    partNumber: number,
    path: string,
    body: Blob,
    signal: AbortSignal,
    headers: Readonly<Record<string, string>>,
  ): Promise<string> {
    const deadlineMs = WRITE_DEADLINE_MS + Math.floor(Math.min(body.size, RELAY_BUFFER_BYTES) / RELAY_BYTES_PER_MS);
    let factor = 1;
    const attempt = (): Promise<string> =>
      new Promise((resolve, reject) => {
        // fetch() does not report upload progress.
        const request = new XMLHttpRequest();
        const abort = (): void => request.abort();
        signal.addEventListener('abort', abort);
        let lossMessage = DISCONNECTED_MESSAGE;
        const watchdog = startWatchdog(deadlineMs * factor, () => {
          factor = Math.min(2 * factor, MAX_DEADLINE_FACTOR);
          lossMessage = TIMEOUT_MESSAGE;
          abort();
        });
        request.open('PUT', path);
        for (const [name, value] of Object.entries({ ...getConsoleHeaders(), ...headers }))
          request.setRequestHeader(name, value);
        request.upload.onprogress = ({ loaded }) => {
          watchdog.reset();
          upload.inFlightBytes.set(partNumber, loaded);
          this.onChange();
        };
        request.onloadend = () => {
          watchdog.stop();
          signal.removeEventListener('abort', abort);
          const { status, responseText } = request;
          if (status === 200) resolve(request.getResponseHeader('etag') ?? '');
          else if (status === 0) reject(new ApiError(0, lossMessage, { isOutcomeUnknown: true }));
          else reject(new ApiError(status, parseErrorMessage(responseText, status)));
        };
        request.send(body);
      });
    // The browser reports a file that it can no longer read as a network error.
    const checkFile = async (error: unknown): Promise<never> => {
      await body
        .slice(0, 1)
        .arrayBuffer()
        .catch(() => {
          throw new Error('The file was changed or removed after you chose it. Upload it again.');
        });
      throw error;
    };
    return this.#withRetries(upload, signal, () => attempt().catch(checkFile));
  }

  /** Retries on network errors and 5xx responses. */
  async #withRetries<T>(upload: Upload, signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
    for (let failures = 0; ; failures += 1) {
      try {
        signal.throwIfAborted();
        const result = await attempt();
        upload.statusMessage = '';
        return result;
      } catch (error) {
        const waitMs = RETRY_DELAYS_MS[failures];
        if (signal.aborted || !isOutage(error) || waitMs === undefined) throw error;
        upload.wasRetried = true;
        upload.statusMessage = `${error.message} Retrying…`;
        this.onChange();
        await new Promise((resolve) => {
          setTimeout(resolve, waitMs);
        });
      }
    }
  }
}

/** Tries to abort the multipart upload, if there is one. A resumed upload then starts from its first part. */
async function abortMultipart(upload: Upload): Promise<void> {
  const { uploadId } = upload;
  if (uploadId === null) return;
  upload.uploadId = null;
  upload.etags.clear();
  await apiFetch(`${toUploadUrl(upload)}?uploadId=${uploadId}`, { method: 'DELETE' }).catch(() => undefined);
}

function requeue(upload: Upload): void {
  Object.assign(upload, { state: 'waiting', statusMessage: '', controller: new AbortController() });
}

function toUploadUrl({ bucket, key }: Upload): string {
  return toObjectUrl(bucket, key);
}

function toContentTypeHeader({ type }: File): Readonly<Record<string, string>> {
  return { 'content-type': type === '' ? 'application/octet-stream' : type };
}

function toConditionalHeaders({ onConflict }: Upload): Readonly<Record<string, string>> {
  return onConflict === 'overwrite' ? {} : { 'if-none-match': '*' };
}

/** A user who may write an object need not be allowed to read it. */
async function isKnownToExist(path: string, signal: AbortSignal): Promise<boolean> {
  try {
    await apiFetch(path, { method: 'HEAD', signal });
    return true;
  } catch (error) {
    if (error instanceof ApiError && [403, 404].includes(error.status)) return false;
    throw error;
  }
}

/** Returns the dropped files with their relative paths, recursing into directories. */
export async function readDroppedFiles(
  items: DataTransferItemList,
): Promise<readonly (readonly [path: string, file: File])[]> {
  const files: (readonly [string, File])[] = [];
  // Read the items synchronously, because the browser clears the list after the first await.
  const entries = [...items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null);
  const walk = async (entry: FileSystemEntry, path: string): Promise<void> => {
    if (entry.isFile) {
      const file = await new Promise<File>((resolve, reject) => {
        (entry as FileSystemFileEntry).file(resolve, reject);
      });
      files.push([path + entry.name, file]);
      return;
    }
    const reader = (entry as FileSystemDirectoryEntry).createReader();
    for (;;) {
      const batch = await new Promise<FileSystemEntry[]>((resolve, reject) => {
        reader.readEntries(resolve, reject);
      });
      if (batch.length === 0) return;
      for (const child of batch) await walk(child, `${path}${entry.name}/`);
    }
  };
  for (const entry of entries) await walk(entry, '');
  return files;
}
