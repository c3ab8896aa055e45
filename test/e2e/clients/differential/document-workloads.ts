/** Generates policies, lifecycle configurations and presigned URLs, and the requests that show their effect. */
import type { Fields, Presigning, Request, Result } from './endpoint.ts';
import { SeededWorkload, toXml } from './seeded-workload.ts';

const KEYS = ['a', 'dir/a', 'dir/b c', 'dir/ü+'];
const TAGS = toXml('Tagging', toXml('TagSet', toXml('Tag', toXml('Key', 'k') + toXml('Value', 'v'))));

/** Continues with a document only if both servers have accepted it, so that their states stay equal. */
abstract class DocumentWorkload extends SeededWorkload {
  protected readonly bucket: string;
  #isAccepted = false;
  #minioDocument = '';

  constructor(seed: number, bucket: string) {
    super(seed);
    this.bucket = bucket;
  }

  *requests(count: number): Generator<Request> {
    yield { operation: 'CreateBucket', method: 'PUT' };
    for (const key of KEYS) yield createPut(key);
    for (let i = 0; i < count; i++) yield* this.generateStep();
  }

  recordResponse(_request: Request, ours: Result, minio: Result): void {
    this.#isAccepted = [ours, minio].every(({ status }) => Number(status) < 300);
    this.#minioDocument = minio['document'] ?? '';
  }

  protected abstract generateStep(): Generator<Request>;

  /** Returns whether both servers accepted the request. */
  protected *attempt(request: Request): Generator<Request, boolean> {
    yield request;
    return this.#isAccepted;
  }

  /** Sets a bucket's document, and sets it again as MinIO returns it, as a migration or Terraform does. */
  protected *configure(name: string, subresource: string, body: string): Generator<Request, boolean> {
    const query = { [subresource]: '' };
    if (!(yield* this.attempt({ operation: `PutBucket${name}`, method: 'PUT', query, body }))) return false;
    yield { operation: `GetBucket${name}`, method: 'GET', query };
    const copy = { operation: `PutBucket${name}`, method: 'PUT', query, body: this.#minioDocument };
    return yield* this.attempt(copy);
  }
}

function createPut(key: string): Request {
  return { operation: 'PutObject', method: 'PUT', key, body: 'data', headers: { 'content-type': 'text/plain' } };
}

const OBJECT_ACTIONS = [
  ...[
    's3:GetObject',
    's3:GetObject',
    's3:PutObject',
    's3:DeleteObject',
    's3:GetObjectVersion',
    's3:DeleteObjectVersion',
  ],
  ...['s3:GetObjectTagging', 's3:PutObjectTagging', 's3:*'],
];
const BUCKET_ACTIONS = ['s3:ListBucket', 's3:ListBucket', 's3:ListBucketVersions', 's3:GetBucketLocation', 's3:*'];
const CONDITIONS = [
  { StringEquals: { 'aws:Referer': 'https://app.example/' } },
  { StringNotLike: { 'aws:Referer': ['https://*.example/*'] } },
  { IpAddress: { 'aws:SourceIp': '127.0.0.0/8' } },
  { NotIpAddress: { 'aws:SourceIp': ['10.0.0.0/8'] } },
  { Bool: { 'aws:SecureTransport': 'true' } },
  { StringEquals: { 's3:authType': 'REST-HEADER' } },
  { StringNotEquals: { 's3:signatureversion': 'AWS4-HMAC-SHA256' } },
  { DateGreaterThan: { 'aws:CurrentTime': '2020-01-01T00:00:00Z' } },
];
const LIST_CONDITIONS = [{ StringLike: { 's3:prefix': 'dir/*' } }, { StringEquals: { 's3:prefix': ['dir/', 'a'] } }];
/** Elements that replace those of a valid statement. */
const ODD_ELEMENTS = [
  { Sid: '' },
  { Condition: {} },
  { Effect: 'Maybe' },
  { Action: 's3:Unknown' },
  { Action: [] },
  { NotResource: [] },
  { Resource: 'bucket/*' },
  { Condition: { Unknown: { 'aws:Referer': 'a' } } },
  { Condition: { StringEquals: { 'aws:Unknown': 'a' } } },
  { Condition: { IpAddress: { 'aws:SourceIp': 'localhost' } } },
];

/** Bucket policies with anonymous requests, and identity policies, in the form of session policies. */
export class PolicyWorkload extends DocumentWorkload {
  protected *generateStep(): Generator<Request> {
    const caller = this.pick(['anonymous', 'session'] as const);
    const Statement = this.pickSome([0, 1, 2, 3], 4).map((_, i) => ({
      ...(caller === 'anonymous' && { Principal: this.pick(['*', { AWS: '*' }, { AWS: ['*'] }]) }),
      ...this.#generateStatement(i === 0 || this.randomInt(2) === 0 ? 'Allow' : 'Deny'),
    }));
    const policy = JSON.stringify({ Version: '2012-10-17', Statement });
    const isSet = yield* caller === 'session'
      ? this.attempt({ operation: 'AssumeRole', method: 'POST', body: policy })
      : this.configure('Policy', 'policy', policy);
    for (let i = 0; isSet && i < 10; i++) {
      const probe = this.#generateProbe();
      const referer = this.pickOptional(2, { referer: 'https://app.example/' });
      yield { ...probe, headers: { ...probe.headers, ...referer }, caller, policy };
      // Undoes the change, which only one server may have allowed.
      if (probe.key !== undefined && !/GET|HEAD/.test(probe.method)) yield createPut(probe.key);
    }
    yield { operation: 'DeleteBucketPolicy', method: 'DELETE', query: { policy: '' } };
  }

  #generateStatement(Effect: string): object {
    const arn = `arn:aws:s3:::${this.bucket}`;
    const isOnBucket = this.randomInt(3) === 0;
    const Action = this.pickSome(isOnBucket ? BUCKET_ACTIONS : OBJECT_ACTIONS, 3);
    const paths = isOnBucket ? ['', '', '/*'] : ['/*', '/*', '/dir/*', '/dir/?', '/a', '/*ü+'];
    const Resource = this.pickSome(paths, 2).map((path) => arn + path);
    const conditions = Action.join() === 's3:ListBucket' ? LIST_CONDITIONS : CONDITIONS;
    return {
      Effect,
      Action: Action.length === 1 ? this.pick([Action, Action[0]]) : Action,
      Resource,
      ...(this.randomInt(3) === 0 && { Condition: this.pick<object>(conditions) }),
      ...(this.randomInt(12) === 0 && this.pick<object>(ODD_ELEMENTS)),
    };
  }

  #generateProbe(): Request {
    const key = this.pick(KEYS);
    const version = this.pickOptional(3, { versionId: 'null' });
    const prefix = this.pickOptional(2, { prefix: this.pick(['dir/', 'a']) });
    return this.pick<Request>([
      { operation: 'GetObject', method: 'GET', key, query: version },
      { operation: 'HeadObject', method: 'HEAD', key, query: version },
      { ...createPut(key), headers: this.pickOptional(3, { 'x-amz-tagging': 'k=v' }) },
      { operation: 'DeleteObject', method: 'DELETE', key, query: version },
      { operation: 'GetObjectTagging', method: 'GET', key, query: { tagging: '', ...version } },
      { operation: 'PutObjectTagging', method: 'PUT', key, query: { tagging: '', ...version }, body: TAGS },
      { operation: 'ListObjectsV2', method: 'GET', query: { 'list-type': '2', ...prefix } },
      { operation: 'ListObjectVersions', method: 'GET', query: { versions: '', ...prefix } },
      { operation: 'HeadBucket', method: 'HEAD' },
    ]);
  }
}

const TAG = toXml('Tag', toXml('Key', 'k') + toXml('Value', 'v'));
const FILTERS = [
  ...['', '<Filter/>', '<Prefix/>', toXml('Prefix', 'dir/')],
  ...[
    ...['<Prefix/>', toXml('Prefix', 'dir/'), toXml('Prefix', 'dir/ü'), TAG, toXml('Prefix', 'dir/') + TAG],
    ...[toXml('ObjectSizeGreaterThan', 3), toXml('ObjectSizeLessThan', 4)],
    ...[TAG, toXml('ObjectSizeLessThan', 100)].map((test) => toXml('And', toXml('Prefix', 'dir/') + test)),
  ].map((content) => toXml('Filter', content)),
];
const EXPIRATIONS = [
  ...[1, 7, 30, 365, 0, -1].map((days) => toXml('Days', days)),
  ...['2090-01-01T00:00:00Z', '2090-01-01T00:00:00.000Z', '2090-01-01T12:00:00Z'].map((date) => toXml('Date', date)),
  ...['true', 'false'].map((flag) => toXml('ExpiredObjectDeleteMarker', flag)),
  toXml('Days', 1) + toXml('ExpiredObjectDeleteMarker', 'true'),
].map((content) => toXml('Expiration', content));
const NONCURRENT_EXPIRATIONS = [
  ...[toXml('NoncurrentDays', 1), toXml('NoncurrentDays', 0), toXml('NewerNoncurrentVersions', 2)],
  toXml('NoncurrentDays', 3) + toXml('NewerNoncurrentVersions', 5),
].map((content) => toXml('NoncurrentVersionExpiration', content));
const ABORT = toXml('AbortIncompleteMultipartUpload', toXml('DaysAfterInitiation', 7));

/** Lifecycle configurations, whose effect shows in the x-amz-expiration header. */
export class LifecycleWorkload extends DocumentWorkload {
  protected *generateStep(): Generator<Request> {
    const rules = this.pickSome(['first', 'second'], 2).map((id) => this.#generateRule(id));
    const policy = toXml('LifecycleConfiguration', rules.join(''));
    if (yield* this.configure('LifecycleConfiguration', 'lifecycle', policy))
      for (const key of this.pickSome(KEYS, 2)) {
        yield { ...createPut(key), headers: this.pickOptional(2, { 'x-amz-tagging': 'k=v' }), policy };
        yield { operation: 'HeadObject', method: 'HEAD', key, policy };
      }
    yield { operation: 'DeleteBucketLifecycle', method: 'DELETE', query: { lifecycle: '' } };
  }

  #generateRule(id: string): string {
    const [expiration, noncurrent] = [this.pick(EXPIRATIONS), this.pick(NONCURRENT_EXPIRATIONS)];
    const actions = this.pick([expiration, expiration, expiration, noncurrent, expiration + noncurrent, ABORT]);
    const status = toXml('Status', this.pick(['Enabled', 'Enabled', 'Enabled', 'Disabled']));
    return toXml('Rule', toXml('ID', id) + status + this.pick(FILTERS) + actions);
  }
}

const DEFECTS: readonly Partial<Presigning>[] = [
  { ageSeconds: 3600 },
  { ageSeconds: 3600, expires: '604800' },
  { ageSeconds: -300 },
  { ageSeconds: -3600 },
  ...['604801', '-1', 'soon'].map((expires) => ({ expires })),
  { edit: [/Signature=\w{8}/, 'Signature=00000000'] },
  { edit: [/Expires=\d+/, 'Expires=601'] },
  { edit: [/Credential=/, 'Credential=unknown'] },
  { edit: [/&X-Amz-SignedHeaders=[^&]*/, ''] },
  { edit: [/\?/, 'x?'] },
  { edit: [/$/, '&response-content-type=text%2Fhtml'] },
  { unsignedHeaders: { 'content-language': 'de' } },
  { unsignedHeaders: { 'x-amz-meta-unsigned': 'a' } },
];
const RESPONSE_OVERRIDES: readonly Fields[] = [
  { 'response-content-type': 'text/csv' },
  { 'response-cache-control': 'no-store', 'response-content-language': 'de' },
  { 'response-content-disposition': 'attachment; filename="a b.txt"' },
  { 'response-content-disposition': 'attachment; filename="Büro 写真.txt"' },
];

/** Valid, expired and altered presigned URLs, as a script of another origin sends them. */
export class PresignedWorkload extends DocumentWorkload {
  override *requests(count: number): Generator<Request> {
    const Statement = [{ Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::*' }];
    yield { operation: 'AssumeRole', method: 'POST', body: JSON.stringify({ Version: '2012-10-17', Statement }) };
    yield* super.requests(count);
  }

  protected *generateStep(): Generator<Request> {
    const key = this.pick(KEYS);
    const metadata = { 'content-type': 'text/plain', ...this.pickOptional(2, { 'x-amz-meta-a': 'b' }) };
    const request = this.pick<Request>([
      { operation: 'GetObject', method: 'GET', key, query: this.pick([{}, ...RESPONSE_OVERRIDES]) },
      { operation: 'GetObject', method: 'GET', key, headers: { range: 'bytes=1-2' } },
      { ...createPut(key), body: 'presigned', headers: metadata },
      { operation: 'DeleteObject', method: 'DELETE', key },
      { operation: 'ListObjectsV2', method: 'GET', query: { 'list-type': '2', prefix: 'dir/' } },
    ]);
    const defect = this.randomInt(2) === 0 ? this.pick(DEFECTS) : {};
    const unsignedHeaders = { origin: 'https://app.example', ...defect.unsignedHeaders };
    const presigning = { expires: '600', ageSeconds: 0, ...defect, unsignedHeaders };
    const isAccepted = yield* this.attempt({
      ...request,
      presigning,
      ...(this.randomInt(3) === 0 && { caller: 'session' }),
    });
    if (request.method === 'GET') return;
    if (isAccepted) yield { operation: 'GetObject', method: 'GET', key };
    yield createPut(key);
  }
}
