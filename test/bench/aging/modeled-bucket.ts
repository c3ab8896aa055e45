/** A bucket whose every change is also applied to a model. A failed request aborts the benchmark. */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import type { S3Client, S3Request, S3Response } from '../compare/s3-client.ts';
import { findDifferences, type Interval, type ListedVersion, type ModelVersion } from './model.ts';

export const CONCURRENCY = 8;
/** How long after it is due a version may still exist. It covers two restarts, which take days. */
const EXPIRY_GRACE_DAYS = 25;
const NEVER: Interval = { fromMs: Infinity, toMs: Infinity };
const ABORT_RULE =
  '<AbortIncompleteMultipartUpload><DaysAfterInitiation>10</DaysAfterInitiation></AbortIncompleteMultipartUpload>';

export interface BucketRules {
  /** Real milliseconds per day. */
  readonly dayMs: number;
  readonly expiryDays?: number;
  /** Also enables versioning, and the removal of expired delete markers. */
  readonly noncurrentDays?: number;
}

export class ModeledBucket {
  readonly #client: S3Client;
  readonly #name: string;
  readonly #rules: BucketRules;
  /** By key, oldest first. Includes the expired ones. */
  readonly #versions = new Map<string, ModelVersion[]>();

  constructor(client: S3Client, name: string, rules: BucketRules) {
    this.#client = client;
    this.#name = name;
    this.#rules = rules;
  }

  async create(): Promise<void> {
    const { expiryDays, noncurrentDays } = this.#rules;
    await this.#send({ method: 'PUT', key: '' });
    let actions = ABORT_RULE;
    if (expiryDays !== undefined) actions += `<Expiration><Days>${expiryDays}</Days></Expiration>`;
    if (noncurrentDays !== undefined) {
      await this.#configure('versioning', wrap('VersioningConfiguration', '<Status>Enabled</Status>'));
      actions += wrap('NoncurrentVersionExpiration', wrap('NoncurrentDays', noncurrentDays));
      actions += wrap('Expiration', wrap('ExpiredObjectDeleteMarker', 'true'));
    }
    const rule = `<Rule><ID>retention</ID><Filter/><Status>Enabled</Status>${actions}</Rule>`;
    await this.#configure('lifecycle', wrap('LifecycleConfiguration', rule));
  }

  put(key: string, body: Buffer): Promise<void> {
    return this.#write(key, body, () => this.#send({ method: 'PUT', key, body }));
  }

  putMultipart(key: string, body: Buffer): Promise<void> {
    return this.#write(key, body, async () => {
      const response = await this.#send(await this.uploadParts(key, body));
      return { ...response, etag: readElement(response.text, 'ETag') };
    });
  }

  /** Uploads `body` in two parts, and returns the request that would complete the upload. */
  async uploadParts(key: string, body: Buffer): Promise<S3Request> {
    const { text } = await this.#send({ method: 'POST', key, query: 'uploads=' });
    const query = `uploadId=${encodeURIComponent(readElement(text, 'UploadId'))}`;
    const parts = await pMap([body.subarray(0, body.length / 2), body.subarray(body.length / 2)], async (part, i) => {
      const { etag } = await this.#send({ method: 'PUT', key, query: `partNumber=${i + 1}&${query}`, body: part });
      return wrap('Part', wrap('PartNumber', i + 1) + wrap('ETag', etag));
    });
    return { method: 'POST', key, query, body: Buffer.from(wrap('CompleteMultipartUpload', parts.join(''))) };
  }

  delete(key: string): Promise<void> {
    return this.#write(key, null, () => this.#send({ method: 'DELETE', key }));
  }

  /** Compares the current version with the model. Skips a key that was never written. */
  async get(key: string): Promise<void> {
    const expected = this.#versions.get(key)?.at(-1)?.body;
    if (expected) await this.#send({ method: 'GET', key, expected });
  }

  async listFirstPage(): Promise<void> {
    await this.#send({ method: 'GET', key: '', query: 'list-type=2&max-keys=20' });
  }

  /**
   * @param frozenMs - The time at which expiry was stopped, if it was. Every version is then also read.
   * @throws If the listed versions differ from the model.
   */
  async verify(frozenMs?: number): Promise<void> {
    const model = [...this.#versions.values()].flat();
    const fromMs = frozenMs ?? Date.now();
    const listing = await this.#listVersions();
    const differences = findDifferences(model, listing, { fromMs, toMs: frozenMs ?? Date.now() });
    if (differences.length > 0)
      throw new Error(`${differences.length} differences in ${this.#name}:\n${differences.slice(0, 10).join('\n')}`);
    if (frozenMs === undefined) return;
    const read = async ({ key, versionId }: ListedVersion): Promise<void> => {
      const expected = this.#versions.get(key)?.find((version) => version.versionId === versionId)?.body;
      if (expected) await this.#send({ method: 'GET', key, query: `versionId=${versionId}`, expected });
    };
    await pMap(listing, read, { concurrency: CONCURRENCY });
  }

  async #write(key: string, body: Buffer | null, send: () => Promise<S3Response>): Promise<void> {
    const { expiryDays, noncurrentDays, dayMs } = this.#rules;
    const startMs = Date.now();
    const { etag, versionId } = await send();
    const addDays = (days = Infinity): Interval => ({
      fromMs: startMs + days * dayMs,
      toMs: Date.now() + (days + EXPIRY_GRACE_DAYS) * dayMs,
    });
    const version = { key, versionId, etag: body === null ? '' : unquote(etag), body };
    if (noncurrentDays === undefined) {
      this.#versions.set(key, body === null ? [] : [{ ...version, due: addDays(expiryDays) }]);
      return;
    }
    const older = this.#versions.get(key) ?? [];
    const previous = older.at(-1);
    if (previous !== undefined) previous.due = addDays(noncurrentDays);
    const due = body === null ? (previous?.due ?? addDays(0)) : NEVER;
    this.#versions.set(key, [...older, { ...version, due }]);
  }

  async #listVersions(): Promise<ListedVersion[]> {
    const versions: ListedVersion[] = [];
    for (let markers = ''; ;) {
      const { text } = await this.#send({ method: 'GET', key: '', query: `${markers}versions=` });
      for (const [entry] of text.matchAll(/<(Version|DeleteMarker)>.*?<\/\1>/gs)) {
        const etag = unquote(readElement(entry, 'ETag'));
        versions.push({ key: readElement(entry, 'Key'), versionId: readElement(entry, 'VersionId'), etag });
      }
      if (readElement(text, 'IsTruncated') !== 'true') return versions;
      const key = encodeURIComponent(readElement(text, 'NextKeyMarker'));
      markers = `key-marker=${key}&version-id-marker=${readElement(text, 'NextVersionIdMarker')}&`;
    }
  }

  async #configure(subresource: string, xml: string): Promise<void> {
    const headers = { 'content-md5': hash('md5', xml, 'base64') };
    await this.#send({ method: 'PUT', key: '', query: `${subresource}=`, headers, body: Buffer.from(xml) });
  }

  #send(request: S3Request): Promise<S3Response> {
    return this.#client.send({ ...request, bucket: this.#name }).catch((cause: unknown) => {
      throw new Error(`${request.method} /${this.#name}/${request.key}?${request.query ?? ''} failed`, { cause });
    });
  }
}

function wrap(element: string, content: string | number): string {
  return `<${element}>${content}</${element}>`;
}

function readElement(xml: string, element: string): string {
  return new RegExp(`<${element}>([^<]*)`).exec(xml)?.[1] ?? '';
}

function unquote(etag: string): string {
  return etag.replace(/"|&quot;|&#34;/g, '');
}
