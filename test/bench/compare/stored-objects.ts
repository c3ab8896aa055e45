/** The small objects that every store holds before its first row, and the requests that read, list and delete them. */
import { hash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { WrongBodyError, type S3Client } from './s3-client.ts';

/** Small enough for every system to store the data with its metadata, which keeps a large fill feasible. */
export const STORED_BYTES = 1024;
export const PAGE_KEYS = 1000;
export const DELETE_KEYS = 100;
/** MinIO reads a whole directory for each listing, so a flat bucket would be its worst case. */
export const FOLDER_KEYS = 3 * PAGE_KEYS;
const BODY_STRIDE = 8;
const FILL_CONCURRENCY = 64;
const FILL_ATTEMPTS = 5;
const PROGRESS_INTERVAL_MS = 30_000;

type Client = Pick<S3Client, 'send'>;

/** A listing of one folder. `first` and `end` are object numbers. */
interface Cursor {
  readonly first: number;
  readonly end: number;
  readonly token?: string;
}

/** Maps 0, 1, 2 and so on to scattered numbers below `count`, in the same order for every system. */
export function scatter(n: number, count: number): number {
  // The step is prime, so a number repeats only after all others, unless `count` is a multiple of it.
  return (n * 7919) % count;
}

/** The objects of one store. Each request throws WrongBodyError if its response is wrong. */
export class StoredObjects {
  readonly #client: Client;
  readonly #count: number;
  readonly #pool: Buffer;
  readonly #idleCursors: Cursor[] = [];
  readonly #deletedBatches: number[] = [];
  #listingCount = 0;

  /** @param count - A multiple of `PAGE_KEYS`. */
  constructor(client: Client, count: number) {
    this.#client = client;
    this.#count = count;
    this.#pool = randomBytes(STORED_BYTES + count * BODY_STRIDE);
  }

  /** Writes all objects, and reports its progress. @throws If a write keeps failing. */
  async fill(report: (line: string) => void): Promise<void> {
    const startMs = performance.now();
    let next = 0;
    const reportProgress = (): void => {
      const rate = (1000 * next) / (performance.now() - startMs);
      const rest = next < this.#count ? `, ${Math.ceil((this.#count - next) / rate / 60)} min left` : '';
      report(`Fill: ${next} of ${this.#count} objects, ${Math.round(rate)} per second${rest}`);
    };
    const write = async (): Promise<void> => {
      while (next < this.#count) await this.#put(next++);
    };
    const timer = setInterval(reportProgress, PROGRESS_INTERVAL_MS);
    try {
      await Promise.all(Array.from({ length: FILL_CONCURRENCY }, write));
      reportProgress();
    } finally {
      clearInterval(timer);
      next = this.#count;
    }
  }

  get(n: number): Promise<unknown> {
    const number = this.#pick(n);
    return this.#client.send({ method: 'GET', key: getKey(number), expected: this.#getBody(number) });
  }

  async head(n: number): Promise<void> {
    const number = this.#pick(n);
    const { etag, contentLength } = await this.#client.send({ method: 'HEAD', key: getKey(number) });
    if (etag !== `"${hash('md5', this.#getBody(number))}"` || contentLength !== STORED_BYTES)
      throw new WrongBodyError(`HEAD ${getKey(number)} returned the ETag ${etag} and the size ${contentLength}`);
  }

  /** Requests the next page of a listing. Each one is followed to its end, because MinIO keeps working on the rest. */
  async listPage(): Promise<void> {
    const { first, end, token } = this.#idleCursors.pop() ?? this.#startListing();
    const text = await this.#list(getKey(first).replace(/\d+$/, ''), token);
    checkKeys('ListObjectsV2', readKeys(text), listKeys(first, PAGE_KEYS));
    if (first + PAGE_KEYS === end) return;
    const nextToken = /<NextContinuationToken>([^<]+)/.exec(text)?.[1];
    if (nextToken === undefined) throw new WrongBodyError(`The listing from ${getKey(first)} ended early`);
    this.#idleCursors.push({ first: first + PAGE_KEYS, end, token: nextToken });
  }

  /** @param n - Less than the number of batches. No other request may follow a deletion. */
  async deleteBatch(n: number): Promise<void> {
    const first = DELETE_KEYS * scatter(n, this.#count / DELETE_KEYS);
    const keys = listKeys(first, DELETE_KEYS);
    const body = Buffer.from(`<Delete>${keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('')}</Delete>`);
    const headers = { 'content-md5': hash('md5', body, 'base64') };
    const { text } = await this.#client.send({ method: 'POST', key: '', query: 'delete=', headers, body });
    checkKeys('DeleteObjects', readKeys(text).sort(), keys);
    this.#deletedBatches.push(first);
  }

  async verifyDeletions(): Promise<void> {
    // The keys of a batch differ in their last two digits.
    for (const first of this.#deletedBatches)
      checkKeys('A listing after DeleteObjects', readKeys(await this.#list(getKey(first).slice(0, -2))), []);
  }

  async #put(number: number, attempt = 1): Promise<void> {
    try {
      await this.#client.send({ method: 'PUT', key: getKey(number), body: this.#getBody(number) });
    } catch (error) {
      if (attempt === FILL_ATTEMPTS) throw error;
      await sleep(1000 * attempt);
      await this.#put(number, attempt + 1);
    }
  }

  /** Omits the last object, or round-robin requests would always send a key to the same node. */
  #pick(n: number): number {
    return scatter(n, this.#count - 1);
  }

  #getBody(number: number): Buffer {
    return this.#pool.subarray(number * BODY_STRIDE, number * BODY_STRIDE + STORED_BYTES);
  }

  #startListing(): Cursor {
    const first = FOLDER_KEYS * scatter(this.#listingCount++, Math.ceil(this.#count / FOLDER_KEYS));
    return { first, end: Math.min(first + FOLDER_KEYS, this.#count) };
  }

  async #list(prefix: string, token?: string): Promise<string> {
    const continuation = token === undefined ? '' : `continuation-token=${encodeURIComponent(token)}&`;
    const query = `${continuation}list-type=2&max-keys=${PAGE_KEYS}&prefix=${encodeURIComponent(prefix)}`;
    return (await this.#client.send({ method: 'GET', key: '', query })).text;
  }
}

function getKey(number: number): string {
  return `stored/${Math.floor(number / FOLDER_KEYS)}/${String(number % FOLDER_KEYS).padStart(4, '0')}`;
}

function listKeys(first: number, count: number): string[] {
  return Array.from({ length: count }, (_, i) => getKey(first + i));
}

function readKeys(xml: string): string[] {
  return Array.from(xml.matchAll(/<Key>([^<]*)/g), ([, key = '']) => key);
}

function checkKeys(request: string, actual: readonly string[], expected: readonly string[]): void {
  if (actual.length === expected.length && actual.every((key, i) => key === expected[i])) return;
  const describe = (keys: readonly string[]): string => `${keys.length} (${keys[0] ?? ''} to ${keys.at(-1) ?? ''})`;
  throw new WrongBodyError(`${request} returned the wrong keys: ${describe(actual)} instead of ${describe(expected)}`);
}
