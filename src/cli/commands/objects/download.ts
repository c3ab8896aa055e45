/**
 * Resumable download of one object.
 *
 * An interrupted download, including one left by an earlier command, resumes with Range and If-Range. The validator is
 * the `x-dht-version` token, because two versions can have the same ETag. If the object was overwritten in the
 * meantime, the server returns the new version in full and the download restarts. The result is verified against
 * Repr-Digest when that header is present. On a mismatch, a download that reused a partial file restarts once; any
 * other download fails.
 */
import { createHash, type Hash } from 'node:crypto';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { startBlake3 } from '../../../common/encoding/blake3.ts';
import { sleep, type Clock } from '../../../common/ports/clock.ts';
import type { HttpDownload } from '../../../common/ports/http-client.ts';
import type { OpenFile } from '../../../common/ports/local-files.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../command-failure.ts';
import { HttpStatusError } from '../connection/node-response.ts';
import type { NodeClient } from '../connection/node-client.ts';

/** The destination of a download. Methods throw CommandFailure. */
export interface DownloadSink {
  /** Returns the partial file left by an earlier command, and its `x-dht-version` token. */
  resume(): Promise<{ readonly version: string; readonly file: OpenFile } | null>;
  /** Starts writing the given object version at offset 0. */
  begin(version: string): Promise<void>;
  append(bytes: Buffer): Promise<void>;
  finish(): Promise<void>;
  abort(partialData: 'keep' | 'drop'): Promise<void>;
}

export interface DownloadResult {
  readonly size: number;
  readonly sha256: string;
  readonly etag: string | null;
}

export interface DownloadDeps {
  readonly client: NodeClient;
  readonly clock: Clock;
  /** Receives the object size in bytes for each response. */
  readonly onTotal?: (bytes: number) => void;
  /** Reports newly received bytes. A restart reports a negative count, which resets the progress. */
  readonly onBytes: (bytes: number) => void;
}

/** The download fails after this many consecutive attempts without progress. */
const MAX_ATTEMPTS = 3;
const RETRY_DELAY_MS = 1000;

export class Download {
  readonly #deps: DownloadDeps;
  readonly #key: string;
  readonly #sink: DownloadSink;
  #version = '';
  #etag: string | null = null;
  #offset = 0;
  #hash: Hash = createHash('sha256');
  /** Both are computed, because a partial file is read before a response names the algorithm. */
  #blake3 = startBlake3();
  /** Whether the data includes a partial file from an earlier command. */
  #isResumed = false;

  constructor(deps: DownloadDeps, key: string, sink: DownloadSink) {
    this.#deps = deps;
    this.#key = key;
    this.#sink = sink;
  }

  async run(): Promise<DownloadResult> {
    try {
      await this.#resume();
      for (let attempt = 1; ; attempt++) {
        const startOffset = this.#offset;
        const outcome = await this.#attempt();
        if (outcome === 'done') break;
        if (this.#offset > startOffset) attempt = 0;
        if (outcome !== 'restart' && attempt >= MAX_ATTEMPTS) throw outcome;
        if (outcome !== 'restart') await sleep(this.#deps.clock, RETRY_DELAY_MS);
      }
      await this.#sink.finish();
    } catch (error) {
      await this.#sink.abort(error instanceof ChecksumMismatchError || this.#version === '' ? 'drop' : 'keep');
      throw error;
    }
    return { size: this.#offset, sha256: this.#hash.digest('hex'), etag: this.#etag };
  }

  async #resume(): Promise<void> {
    const partial = await this.#sink.resume();
    if (partial === null) return;
    const { version, file } = partial;
    try {
      for (let bytes = await file.next(); bytes !== null; bytes = await file.next()) this.#recordChunk(bytes);
    } finally {
      await file.close();
    }
    this.#version = version;
    this.#isResumed = this.#offset > 0;
  }

  /** Sends one request. Retryable failures are returned instead of thrown. */
  async #attempt(): Promise<'done' | 'restart' | CommandFailure> {
    let response: HttpDownload;
    try {
      response = await this.#deps.client.get(
        this.#key,
        this.#offset === 0 ? {} : { range: `bytes=${this.#offset}-`, 'if-range': `"${this.#version}"` },
      );
    } catch (error) {
      if (
        error instanceof HttpStatusError &&
        error.problem !== null &&
        error.response.status === 416 &&
        this.#offset > 0
      )
        return this.#restart();
      if (error instanceof HttpStatusError ? error.isRetryable : error instanceof CommandFailure && this.#offset > 0)
        return error as CommandFailure;
      throw error;
    }
    const version = response.headers.get('x-dht-version') ?? '';
    this.#etag = response.headers.get('etag') ?? null;
    const [, algorithm, digest] = /(sha-256|blake3)=:([^:]+):/.exec(response.headers.get('repr-digest') ?? '') ?? [];
    // Verify that the response is from a dht node. Multipart and encrypted objects have a version header but no digest.
    if (digest === undefined && version === '') {
      response.body.cancel();
      throw new CommandFailure(EXIT.ERROR, `${this.#key}: the response did not come from a dht node; check the URL`);
    }
    const isContinuation =
      response.status === 206 &&
      version === this.#version &&
      response.headers.get('content-range')?.startsWith(`bytes ${this.#offset}-`) === true;
    if (!isContinuation) {
      if (response.status === 206) {
        response.body.cancel();
        if (this.#offset > 0) return this.#restart();
        throw new CommandFailure(EXIT.ERROR, `${this.#key}: unexpected 206 response to a request without Range`);
      }
      if (this.#offset > 0) this.#restart();
      this.#version = version;
      await this.#sink.begin(version);
    }
    this.#deps.onTotal?.(this.#offset + Number(response.headers.get('content-length') ?? 0));
    const failure = await this.#receive(response);
    if (failure !== null) return failure;
    const actual = (algorithm === 'blake3' ? this.#blake3.digestBuffer() : this.#hash.copy().digest()).toString(
      'base64',
    );
    if (digest === undefined || digest === actual) return 'done';
    if (this.#isResumed) return this.#restart();
    throw new ChecksumMismatchError(EXIT.ERROR, `${this.#key}: checksum mismatch; expected ${digest}, got ${actual}`);
  }

  async #receive({ body }: HttpDownload): Promise<CommandFailure | null> {
    for (;;) {
      let bytes: Buffer | null;
      try {
        bytes = await body.next();
      } catch (error) {
        return new CommandFailure(EXIT.UNAVAILABLE, getErrorMessage(error));
      }
      if (bytes === null) return null;
      try {
        await this.#sink.append(bytes);
      } catch (error) {
        body.cancel();
        throw error;
      }
      this.#recordChunk(bytes);
    }
  }

  #recordChunk(bytes: Buffer): void {
    this.#hash.update(bytes);
    this.#blake3.update(bytes);
    this.#offset += bytes.length;
    this.#deps.onBytes(bytes.length);
  }

  #restart(): 'restart' {
    this.#deps.onBytes(-this.#offset);
    this.#offset = 0;
    this.#version = '';
    this.#hash = createHash('sha256');
    this.#blake3 = startBlake3();
    this.#isResumed = false;
    return 'restart';
  }
}

/** The downloaded data is corrupt, so the partial file must not be kept. */
class ChecksumMismatchError extends CommandFailure {}
