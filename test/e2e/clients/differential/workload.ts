/**
 * Generates a reproducible sequence of S3 requests for one bucket, for differential testing against MinIO. It avoids
 * requests that the two servers are known to apply differently, and keys that MinIO cannot store ("a//b", "..", both
 * "a" and "a/b").
 */
import { hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { encodeKey, type Fields, type Request, type Result } from './endpoint.ts';
import { SeededWorkload, toXml } from './seeded-workload.ts';

const KEYS = [
  ...['a', 'a.txt', 'dir/a', 'dir/b c', 'dir/sub/x', 'dir-1', 'dir0/y', 'Dir/z', ' padded ', 'ü+&=?#%2F'],
  ...[`<"'>`, '~!*(),;:@$', '日本/😀', '日本/￠'],
];
const PREFIXES = ['', '', '', 'a', 'dir', 'dir/', 'dir/s', '日本/', 'ü+', 'missing/'];
const MODES = ['unversioned', 'versioned', 'switching', 'locked'] as const;
const SIZES = [0, 1, 10, 10, 1000, 1000, 140_000];
const FULL_PART_BYTES = 5 * 2 ** 20;
const RANGES = ['0-0', '0-', '2-5', '-3', '-5000', '9-9', '10-', '5-2000', '999-', '200000-'];
const RETAIN_UNTIL = ['2090-01-01T00:00:00Z', '2091-01-01T00:00:00Z'];
const PAST_DATE = 'Sat, 01 Jan 2000 00:00:00 GMT';
const WRONG_ETAG = `"${'0'.repeat(32)}"`;

interface Upload {
  readonly key: string;
  readonly id: string;
  readonly parts: Map<number, string>;
}

const escapeXml = (text: string): string => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');

export class Workload extends SeededWorkload {
  readonly #bucket: string;
  readonly #mode: (typeof MODES)[number];
  readonly #keys: readonly string[];
  readonly #etags = new Map<string, string>();
  readonly #versions: { readonly key: string; readonly id: string }[] = [];
  readonly #multipartKeys = new Set<string>();
  /** The keys whose null version may be a delete marker. */
  readonly #nullMarkerKeys = new Set<string>();
  #uploads: Upload[] = [];
  #lastStatus = '';
  #versioning = 'Off';

  constructor(seed: number, bucket: string) {
    super(seed);
    this.#bucket = bucket;
    this.#mode = MODES[seed % MODES.length] ?? 'unversioned';
    this.#keys = Array.from({ length: 7 }, () => this.pick(KEYS));
  }

  override get isVersioned(): boolean {
    return this.#versioning !== 'Off';
  }

  *requests(count: number): Generator<Request> {
    const isLocked = this.#mode === 'locked';
    const headers = isLocked ? { 'x-amz-bucket-object-lock-enabled': 'true' } : {};
    yield { operation: 'CreateBucket', method: 'PUT', headers };
    if (isLocked) this.#versioning = 'Enabled';
    if (this.#mode === 'versioned') yield this.#putVersioning('Enabled');
    const generators = [
      ...[
        this.#generatePut,
        this.#generatePut,
        this.#generatePut,
        this.#generateGet,
        this.#generateGet,
        this.#generateGet,
        this.#generateCopy,
        this.#generateDelete,
      ],
      ...[
        this.#generateDeleteObjects,
        this.#generateTagging,
        this.#generateList,
        this.#generateList,
        this.#generateMultipart,
        this.#generateMultipart,
        this.#generateMultipart,
      ],
      ...(isLocked ? [this.#generateLock, this.#generateLock, this.#generateDelete] : []),
    ];
    for (let i = 1; i <= count; i++) {
      if (this.#mode === 'switching' && i % Math.ceil(count / 3.5) === 0)
        yield this.#putVersioning(this.#versioning === 'Enabled' ? 'Suspended' : 'Enabled');
      const request = this.pick(generators)();
      if (yield* this.#hasRequiredKeys(request)) yield request;
    }
    yield { operation: 'ListObjectVersions', method: 'GET', query: { versions: '' } };
    for (const key of this.#keys) yield { operation: 'GetObject', method: 'GET', key };
  }

  /** Records the ETags and IDs in a response, so that later requests can refer to them. */
  recordResponse({ operation, method, key = '', query = {} }: Request, result: Result): void {
    this.#lastStatus = result['status'] ?? '';
    if (Number(result['status']) >= 300 || method === 'GET' || method === 'HEAD') return;
    const etag = result['etag'] ?? result['ETag'];
    const versionId = result['x-amz-version-id'];
    if (operation === 'CreateMultipartUpload')
      this.#uploads.push({ key, id: result['UploadId'] ?? '', parts: new Map() });
    else if (operation.startsWith('UploadPart'))
      this.#uploads.find(({ id }) => id === query['uploadId'])?.parts.set(Number(query['partNumber']), etag ?? '');
    else this.#uploads = this.#uploads.filter(({ id }) => id !== query['uploadId']);
    if (operation === 'CompleteMultipartUpload') this.#multipartKeys.add(key);
    if (etag !== undefined && !operation.startsWith('UploadPart')) this.#etags.set(key, etag);
    if (versionId !== undefined) this.#versions.push({ key, id: versionId });
  }

  /**
   * Checks with HeadObject that the request's required keys exist. Requests on a missing key are skipped, because
   * MinIO, unlike AWS, then adds no delete marker and ignores If-Match on PutObject.
   */
  *#hasRequiredKeys({ requiredKeys = [] }: Request): Generator<Request, boolean> {
    for (const key of requiredKeys) {
      yield { operation: 'HeadObject', method: 'HEAD', key };
      if (this.#lastStatus !== '200') return false;
    }
    return true;
  }

  #randomBody(size = this.pick(SIZES)): Buffer {
    return Buffer.alloc(size, hash('sha256', String(this.randomInt(1e9))).slice(1));
  }

  /** Picks a key and, half of the time, one of its recent version IDs. */
  #pickTarget(): { readonly key: string; readonly query: Fields } {
    if (this.#versions.length === 0 || this.randomInt(2) === 0) return { key: this.pick(this.#keys), query: {} };
    const { key, id } = this.pick(this.#versions.slice(-12));
    return { key, query: { versionId: this.#mode === 'switching' && this.randomInt(4) === 0 ? 'null' : id } };
  }

  /** Never deletes a null delete marker by its ID, which MinIO keeps and makes current. */
  #pickDeleteTarget(): { readonly key: string; readonly query: Fields } {
    const { key, query } = this.#pickTarget();
    if (query['versionId'] === undefined && this.#versioning === 'Suspended') this.#nullMarkerKeys.add(key);
    return { key, query: query['versionId'] === 'null' && this.#nullMarkerKeys.has(key) ? {} : query };
  }

  #pickEtag(key: string): string {
    return this.pick([this.#etags.get(key) ?? WRONG_ETAG, WRONG_ETAG]);
  }

  #pickReadConditions(key: string, prefix = ''): Fields {
    const name = this.pick(['if-match', 'if-none-match', 'if-modified-since', 'if-unmodified-since']);
    return this.pickOptional(4, { [prefix + name]: name.endsWith('match') ? this.#pickEtag(key) : PAST_DATE });
  }

  #pickMetadata(): Fields {
    return {
      'content-type': this.pick(['text/plain', 'image/png; a=b']),
      ...this.pickOptional(2, { 'x-amz-meta-a_b': `value ${this.randomInt(100)}` }),
      ...this.pickOptional(4, { 'cache-control': 'max-age=60', 'content-language': 'de' }),
      ...this.pickOptional(3, { 'x-amz-tagging': this.pick(['a=1', 'a=&b=x%20y']) }),
    };
  }

  #pickCopySource({ key, query } = this.#pickTarget()): Fields {
    const version = query['versionId'] === undefined ? '' : `?versionId=${query['versionId']}`;
    return {
      'x-amz-copy-source': `/${this.#bucket}/${encodeKey(key)}${version}`,
      ...this.#pickReadConditions(key, 'x-amz-copy-source-'),
    };
  }

  #putVersioning(status: string): Request {
    this.#versioning = status;
    // Abandon open uploads: AWS applies the versioning state at upload completion, but MinIO applies the state at
    // creation.
    this.#uploads = [];
    const body = toXml('VersioningConfiguration', toXml('Status', status));
    return { operation: 'PutBucketVersioning', method: 'PUT', query: { versioning: '' }, body };
  }

  readonly #generatePut = (): Request => {
    const key = this.pick(this.#keys);
    const body = this.#randomBody();
    const checksum = Buffer.alloc(4);
    checksum.writeUInt32BE(this.randomInt(4) === 0 ? 1 : crc32(body));
    const retention = {
      'x-amz-object-lock-mode': this.pick(['GOVERNANCE', 'COMPLIANCE']),
      'x-amz-object-lock-retain-until-date': this.pick(RETAIN_UNTIL),
    };
    const headers = {
      ...this.#pickMetadata(),
      ...this.pick<Fields>([
        {},
        {},
        {},
        {},
        { 'if-none-match': '*' },
        { 'if-match': this.#pickEtag(key) },
        { 'x-amz-checksum-crc32': checksum.toString('base64') },
      ]),
      ...(this.#mode === 'locked' && body.length > 0 && this.pickOptional(3, retention)),
    };
    return {
      operation: 'PutObject',
      method: 'PUT',
      key,
      headers,
      body,
      requiredKeys: 'if-match' in headers ? [key] : [],
    };
  };

  readonly #generateGet = (): Request => {
    const { key, query } = this.#pickTarget();
    const headers = {
      ...this.#pickReadConditions(key),
      ...this.pickOptional(3, { range: `bytes=${this.pick(RANGES)}` }),
    };
    const isHead = this.randomInt(3) === 0;
    return { operation: isHead ? 'HeadObject' : 'GetObject', method: isHead ? 'HEAD' : 'GET', key, query, headers };
  };

  readonly #generateCopy = (): Request => {
    const source = this.#pickTarget();
    const headers = {
      ...this.#pickCopySource(source),
      ...this.pickOptional(2, {
        'x-amz-metadata-directive': 'REPLACE',
        'content-type': 'text/html',
        'x-amz-meta-c': 'd',
      }),
      ...this.pickOptional(4, { 'x-amz-tagging-directive': 'REPLACE', 'x-amz-tagging': 'copied=yes' }),
    };
    const key = this.pick(this.#keys);
    // Copying a multipart object onto itself gives it a new ETag on AWS, but not on MinIO.
    if (key === source.key && this.#multipartKeys.has(key)) return this.#generateGet();
    // With versioning suspended, a self-copy writes the null version on AWS, but updates the current version on MinIO.
    if (key === source.key && this.#versioning === 'Suspended') return this.#generateGet();
    return { operation: 'CopyObject', method: 'PUT', key, headers };
  };

  readonly #generateDelete = (): Request => {
    const headers =
      this.#mode === 'locked' ? this.pickOptional(2, { 'x-amz-bypass-governance-retention': 'true' }) : {};
    const { key, query } = this.#pickDeleteTarget();
    const requiredKeys = this.isVersioned && query['versionId'] === undefined ? [key] : [];
    return { operation: 'DeleteObject', method: 'DELETE', key, query, headers, requiredKeys };
  };

  readonly #generateDeleteObjects = (): Request => {
    const targets = new Map(
      [this.#pickDeleteTarget(), this.#pickDeleteTarget()].map(({ key, query }) => [key, query['versionId']]),
    );
    const objects = [...targets].map(([key, id]) =>
      toXml('Object', toXml('Key', escapeXml(key)) + (id === undefined ? '' : toXml('VersionId', id))),
    );
    const requiredKeys = [...targets.keys()].filter((key) => this.isVersioned && targets.get(key) === undefined);
    const body = toXml('Delete', objects.join(''));
    return { operation: 'DeleteObjects', method: 'POST', query: { delete: '' }, body, requiredKeys };
  };

  readonly #generateTagging = (): Request => {
    const { key, query } = this.#pickTarget();
    const tags = toXml('Tag', toXml('Key', this.pick(['k', 'a b'])) + toXml('Value', this.pick(['', 'v+/='])));
    const request = this.pick<Request>([
      { operation: 'GetObjectTagging', method: 'GET' },
      { operation: 'GetObjectTagging', method: 'GET' },
      { operation: 'PutObjectTagging', method: 'PUT', body: toXml('Tagging', toXml('TagSet', tags)) },
      { operation: 'DeleteObjectTagging', method: 'DELETE' },
    ]);
    return { ...request, key, query: { ...query, tagging: '' } };
  };

  readonly #generateList = (): Request => {
    const marker = this.pick(KEYS);
    const prefix = this.pick(PREFIXES);
    const pickMarker = (name: string): Fields => (prefix === '' ? this.pickOptional(3, { [name]: marker }) : {});
    const [operation, query] = this.pick<[string, Fields]>([
      ['ListObjects', pickMarker('marker')],
      ['ListObjectsV2', { 'list-type': '2', ...pickMarker('start-after') }],
      ['ListObjectVersions', { versions: '' }],
    ]);
    const maxKeys = this.pickOptional(2, { 'max-keys': String(1 + this.randomInt(3)) });
    // MinIO cannot paginate with a delimiter other than "/": it repeats pages forever.
    const options = this.pick([
      maxKeys,
      maxKeys,
      { ...maxKeys, delimiter: '/' },
      { ...maxKeys, delimiter: '/' },
      { delimiter: 'i' },
    ]);
    return { operation, method: 'GET', query: { ...query, ...options, prefix } };
  };

  readonly #generateMultipart = (): Request => {
    if (this.#uploads.length === 0 || (this.#uploads.length < 3 && this.randomInt(8) === 0)) {
      const key = this.pick(this.#keys);
      return {
        operation: 'CreateMultipartUpload',
        method: 'POST',
        key,
        query: { uploads: '' },
        headers: this.#pickMetadata(),
      };
    }
    const { key, id: uploadId, parts } = this.pick(this.#uploads);
    const choice = this.randomInt(parts.size === 0 ? 6 : 12);
    const partQuery = { uploadId, partNumber: String(this.pick([1, 1, 2, 5])) };
    if (choice < 4) {
      const body =
        partQuery.partNumber === '1' && choice === 0 ? this.#randomBody(FULL_PART_BYTES) : this.#randomBody();
      return { operation: 'UploadPart', method: 'PUT', key, query: partQuery, body };
    }
    if (choice === 4) {
      const headers = {
        ...this.#pickCopySource(),
        ...this.pickOptional(2, { 'x-amz-copy-source-range': 'bytes=2-9' }),
      };
      return { operation: 'UploadPartCopy', method: 'PUT', key, query: partQuery, headers };
    }
    // MinIO lists uploads only for a prefix that is a whole key.
    if (choice === 5 && !this.#keys.some((other) => other !== key && other.startsWith(key)))
      return { operation: 'ListMultipartUploads', method: 'GET', query: { uploads: '', prefix: key } };
    if (choice < 7)
      return {
        operation: 'ListParts',
        method: 'GET',
        key,
        query: { uploadId, ...this.pickOptional(2, { 'max-parts': '1' }) },
      };
    if (choice === 7) return { operation: 'AbortMultipartUpload', method: 'DELETE', key, query: { uploadId } };
    const sorted = [...parts].toSorted(([a], [b]) => a - b);
    const listedParts = this.pick([sorted, sorted, sorted.slice(-1), sorted.toReversed(), [[1, WRONG_ETAG] as const]]);
    const elements = listedParts.map(([number, etag]) =>
      toXml('Part', toXml('PartNumber', number) + toXml('ETag', etag)),
    );
    const body = toXml('CompleteMultipartUpload', elements.join(''));
    return { operation: 'CompleteMultipartUpload', method: 'POST', key, query: { uploadId }, body };
  };

  readonly #generateLock = (): Request => {
    const { key, query } = this.#pickTarget();
    const retention =
      toXml('Mode', this.pick(['GOVERNANCE', 'COMPLIANCE'])) + toXml('RetainUntilDate', this.pick(RETAIN_UNTIL));
    const legalHold = toXml('LegalHold', toXml('Status', this.pick(['ON', 'OFF'])));
    const headers = this.pickOptional(2, { 'x-amz-bypass-governance-retention': 'true' });
    const request = this.pick<Request>([
      {
        operation: 'PutObjectRetention',
        method: 'PUT',
        query: { retention: '' },
        headers,
        body: toXml('Retention', retention),
      },
      { operation: 'GetObjectRetention', method: 'GET', query: { retention: '' } },
      { operation: 'PutObjectLegalHold', method: 'PUT', query: { 'legal-hold': '' }, body: legalHold },
      { operation: 'GetObjectLegalHold', method: 'GET', query: { 'legal-hold': '' } },
    ]);
    return { ...request, key, query: { ...query, ...request.query } };
  };
}
