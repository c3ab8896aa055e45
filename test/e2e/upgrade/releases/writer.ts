/** Writes the contents of a fixture, as far as its release supports them, and keeps a model of what it wrote. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import type { CreateMultipartUploadRequest, PutObjectRequest } from '@aws-sdk/client-s3';
import pMap from 'p-map';
import { getPartBody, type AccessCheck, type Contents, type Scope } from './contents.ts';
import { CUSTOMER_KEY, Gateway, getCustomerKey, getObjectRoute } from './gateway.ts';

/** In the log of every release. */
const SMALL_BYTES = 128 * 1024;
/** In the log from format 14, and in a file before. */
const MEDIUM_BYTES = SMALL_BYTES + 1;
/** Just too large to be stored in the log, even as two shards. */
const FILE_BYTES = 512 * 1024 + 1;
/** Coded, and longer than one segment of the cipher. Encrypted data does not compress. */
const ENCRYPTED_BYTES = 66_000;
const MIN_PART_BYTES = 5 * 2 ** 20;
/** A node writes a checkpoint when it stops, if its log has grown by 16 MiB. */
const CHECKPOINT_GROWTH_BYTES = 16.25 * 2 ** 20;
const RETAIN_UNTIL = new Date('2200-01-01');
const CENTURY_DAYS = 36_500;
const UNICODE_KEY = 'ünïcödé/日本語 🙂+%.txt';
const KMS_KEY = 'fixture-key';
const ENCRYPTIONS = {
  'sse-s3': { ServerSideEncryption: 'AES256' },
  'sse-kms': { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: KMS_KEY },
  'sse-c': CUSTOMER_KEY,
} as const;

export class Writer {
  /** The ports change at each start. */
  gateway: Gateway;
  readonly #release: string;
  /** The SHA-256 of each object that was written through /v1, or null after its deletion. */
  readonly #objects = new Map<string, string | null>();
  /** The SHA-256 of each S3 version, by `BUCKET/KEY VERSION_ID`. */
  readonly #versions = new Map<string, string>();
  readonly #access: AccessCheck[] = [];
  #bodyCount = 0;

  constructor(gateway: Gateway, release: string) {
    this.gateway = gateway;
    this.#release = release;
  }

  get scope(): Scope {
    return { hasBuckets: this.#isAtLeast('0.2.0'), objectNames: [...this.#objects.keys()], access: this.#access };
  }

  /** Asserts that the release returned the data that was written, and enforced the intended permissions. */
  assertWritten({ objects, versions, access }: Contents): void {
    assert.deepEqual(new Map(objects.map(({ name, sha256 }) => [name, sha256])), this.#objects);
    const entries = versions.map((v) => [`${v.bucket}/${v.key} ${v.versionId}`, v.sha256] as const);
    assert.deepEqual(new Map(entries), this.#versions);
    assert.deepEqual(access, this.#access);
  }

  /** @param encryption - The kind of the one large encrypted object. */
  async writeBeforeCheckpoint(encryption: keyof typeof ENCRYPTIONS): Promise<void> {
    await this.#putV1('empty', 0);
    await this.#putV1('large', 2 ** 20);
    for (const name of ['small', 'overwritten', 'deleted', 'deleted-early', 'stale', 'stale-deleted', 'ünï 🙂'])
      await this.#putV1(name, 100);
    await this.#putV1('shrunk', FILE_BYTES);
    await this.#deleteV1('deleted-early');
    // Later releases refuse to write below a bucket that does not exist.
    if (!this.#isAtLeast('0.4.0'))
      for (const name of ['no-bucket/a', 'no-bucket/deep/b', 'Not_A_Bucket/a']) await this.#putV1(name, 100);
    if (!this.#isAtLeast('0.2.0')) return;
    await this.#writeBuckets();
    await this.#writePlainObjects();
    await this.#writeVersions();
    await this.#writeSuspendedVersions();
    await this.#writeLockedObjects();
    await this.#writeEncryptedObjects(encryption);
    await this.#writeUsers();
    await this.#writeOwnedBucket();
  }

  /** @param isCoded - A coded cluster keeps only bodies below 32 KiB in its log. */
  async growLog(isCoded: boolean): Promise<void> {
    const body = Buffer.alloc(isCoded ? 32 * 1024 - 1 : SMALL_BYTES);
    const names = Array.from({ length: 4 }, (_, i) => `filler-${i}`);
    await pMap(names, async (name) => {
      for (let bytes = 0; bytes < CHECKPOINT_GROWTH_BYTES / names.length; bytes += body.length)
        await this.gateway.request(getObjectRoute(name), { method: 'PUT', body });
    });
    for (const name of names) await this.#deleteV1(name);
  }

  async writeAfterCheckpoint(): Promise<void> {
    await this.#putV1('overwritten', FILE_BYTES);
    await this.#putV1('shrunk', 10);
    await this.#putV1('late', 100);
    await this.#deleteV1('deleted');
    if (!this.#isAtLeast('0.2.0')) return;
    await this.gateway.s3.createBucket({ Bucket: 'late' });
    await this.#put('late', 'medium', MEDIUM_BYTES);
    await this.#put('late', 'large', FILE_BYTES);
    await this.#put('plain', 'overwritten', 200);
    await this.#delete('plain', 'deleted');
    await this.#put('versioned', 'history', 300);
    await this.#beginUpload({ Bucket: 'plain', Key: 'open-late' }, [1000]);
  }

  /** Writes only small bodies, which a coded cluster accepts while one of its three nodes is down. */
  async writeLast(): Promise<void> {
    await this.#putV1('stale', 200);
    await this.#putV1('last', 100);
    await this.#deleteV1('stale-deleted');
    if (!this.#isAtLeast('0.2.0')) return;
    await this.#put('plain', 'stale', 200);
    await this.#delete('plain', 'stale-deleted');
    await this.#put('versioned', 'history', 400);
    await this.#delete('versioned', 'deleted-last');
    await this.gateway.request('keys/reader-deleted', { method: 'DELETE' });
    await this.gateway.request('users/deleted', { method: 'DELETE' });
    if (this.#isAtLeast('0.3.0')) await this.gateway.sendJson('PATCH', 'users/disabled', { isDisabled: true });
  }

  async #writeBuckets(): Promise<void> {
    const { s3 } = this.gateway;
    const Bucket = 'plain';
    for (const name of [Bucket, 'versioned', 'encrypted', 'removed']) await s3.createBucket({ Bucket: name });
    await s3.deleteBucket({ Bucket: 'removed' });
    await s3.putBucketTagging({ Bucket, Tagging: { TagSet: [{ Key: 'team', Value: 'storage' }] } });
    const CORSRules = [{ AllowedMethods: ['GET'], AllowedOrigins: ['https://example.org'] }];
    await s3.putBucketCors({ Bucket, CORSConfiguration: { CORSRules } });
    // No rule comes due, and the second one keeps the default expiry away from the open uploads.
    const Rules = [
      { ID: 'tmp', Filter: { Prefix: 'tmp/' }, Expiration: { Days: 1 } },
      { ID: 'uploads', Filter: { Prefix: '' }, AbortIncompleteMultipartUpload: { DaysAfterInitiation: CENTURY_DAYS } },
    ].map((rule) => ({ ...rule, Status: 'Enabled' as const }));
    await s3.putBucketLifecycleConfiguration({ Bucket, LifecycleConfiguration: { Rules } });
    await this.gateway.sendJson('PUT', 'buckets/plain/quota', { bytes: 2 ** 30, objects: 1000 });
    const Policy = formatPolicy([
      { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::plain/public/*' },
      { Effect: 'Deny', Principal: '*', Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::plain/shared/kept' },
    ]);
    await s3.putBucketPolicy({ Bucket, Policy });
  }

  async #writePlainObjects(): Promise<void> {
    const keys = ['small', 'overwritten', 'deleted', 'stale', 'stale-deleted', 'public/a', 'shared/a', 'shared/kept'];
    for (const key of [...keys, UNICODE_KEY]) await this.#put('plain', key, 100);
    await this.#put('plain', 'empty', 0);
    await this.#put('plain', 'large', 2 ** 20);
    const headers = { ContentType: 'text/x-fixture', CacheControl: 'no-cache', Metadata: { color: 'green' } };
    await this.#put('plain', 'described', 100, { ...headers, Tagging: 'a=b&c=d' });
    await this.gateway.s3.copyObject({ Bucket: 'plain', Key: 'copy', CopySource: 'plain/large' });
    this.#versions.set('plain/copy null', this.#versions.get('plain/large null') ?? '');
    await this.#putV1('plain/from-v1', 100);
    this.#versions.set('plain/from-v1 null', this.#objects.get('plain/from-v1') ?? '');
    await this.#upload({ Bucket: 'plain', Key: 'multipart', ...headers }, [MIN_PART_BYTES, 1000]);
    await this.#beginUpload({ Bucket: 'plain', Key: 'open' }, [MIN_PART_BYTES, 1000]);
  }

  async #writeVersions(): Promise<void> {
    const { s3 } = this.gateway;
    const Bucket = 'versioned';
    await this.#put(Bucket, 'history', MEDIUM_BYTES);
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
    await this.#put(Bucket, 'history', FILE_BYTES, { Tagging: 'old=yes' });
    await this.#delete(Bucket, 'history');
    await this.#upload({ Bucket, Key: 'history' }, [1000]);
    for (const key of ['history', 'deleted', 'deleted-last', 'promoted']) await this.#put(Bucket, key, 100);
    await this.#delete(Bucket, 'deleted');
    await this.#delete(Bucket, 'promoted', await this.#put(Bucket, 'promoted', 200));
  }

  async #writeSuspendedVersions(): Promise<void> {
    const { s3 } = this.gateway;
    const Bucket = 'suspended';
    const keys = ['null-version', 'null-marker'];
    await s3.createBucket({ Bucket });
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
    for (const key of keys) await this.#put(Bucket, key, 100);
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Suspended' } });
    await this.#put(Bucket, 'null-version', 200);
    await this.#delete(Bucket, 'null-marker');
  }

  async #writeLockedObjects(): Promise<void> {
    const Bucket = 'locked';
    await this.gateway.s3.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
    for (const ObjectLockMode of ['COMPLIANCE', 'GOVERNANCE'] as const)
      await this.#put(Bucket, 'retained', 100, { ObjectLockMode, ObjectLockRetainUntilDate: RETAIN_UNTIL });
    await this.#put(Bucket, 'held', 100, { ObjectLockLegalHoldStatus: 'ON' });
    const Rule = { DefaultRetention: { Mode: 'GOVERNANCE', Days: 1 } } as const;
    const ObjectLockConfiguration = { ObjectLockEnabled: 'Enabled', Rule } as const;
    await this.gateway.s3.putObjectLockConfiguration({ Bucket, ObjectLockConfiguration });
  }

  async #writeEncryptedObjects(large: keyof typeof ENCRYPTIONS): Promise<void> {
    const Bucket = 'encrypted';
    if (this.#isAtLeast('0.3.0')) await this.gateway.sendJson('PUT', `kms/keys/${KMS_KEY}`, {});
    for (const [name, encryption] of Object.entries(ENCRYPTIONS)) {
      await this.#put(Bucket, `${name}/object`, name === large ? ENCRYPTED_BYTES : 100, encryption);
      await this.#upload({ Bucket, Key: `${name}/multipart`, ...encryption }, [100]);
      await this.#beginUpload({ Bucket: 'plain', Key: `${name}/open`, ...encryption }, [100]);
    }
    const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
    await this.gateway.s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
    await this.#put(Bucket, 'by-default', 100);
  }

  async #writeUsers(): Promise<void> {
    const grant = (resource: string, permissions: readonly string[]): object => ({
      grants: [{ resource, [this.#isAtLeast('0.4.0') ? 'permissions' : 'rights']: permissions }],
    });
    const reading = grant('plain/', ['list', 'read']);
    await this.#addUser('reader', reading);
    await this.#addKey('reader', 'reader-deleted');
    await this.#addUser('deleted', reading);
    await this.#addUser('writer', grant('plain/shared/', ['read', 'write', 'delete']));
    this.#allow(null, 'plain/public/a');
    this.#deny(null, 'GET plain/small', 'GET versioned/history', 'PUT plain/public/b');
    this.#allow('reader', 'plain/small');
    this.#deny('reader', 'GET versioned/history', 'GET small', 'PUT plain/small', 'DELETE plain/small');
    this.#deny('reader-deleted', 'GET plain/small');
    this.#deny('deleted', 'GET plain/small');
    this.#allow('writer', 'plain/shared/a');
    this.#deny('writer', 'GET plain/small', 'DELETE plain/shared/kept');
    this.#access.push({ credential: getCredential('writer'), method: 'GET', path: '/v1/users', isAllowed: false });
    if (!this.#isAtLeast('0.3.0')) return;
    const document = formatPolicy([
      { Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::plain/*' },
      { Effect: 'Deny', Action: 's3:GetObject', Resource: 'arn:aws:s3:::plain/shared/*' },
    ]);
    await this.gateway.sendJson('PUT', 'policies/read-plain', { document });
    await this.gateway.sendJson('PUT', 'groups/staff', { policies: ['read-plain'] });
    await this.#addUser('member', { groups: ['staff'] });
    await this.#addUser('disabled', reading);
    this.#allow('member', 'plain/small');
    this.#deny('member', 'GET plain/shared/a', 'GET versioned/history');
    this.#deny('disabled', 'GET plain/small');
  }

  async #writeOwnedBucket(): Promise<void> {
    const Bucket = 'owned';
    await this.#addUser('owner', { mayCreateBuckets: true });
    const [id = '', secret = ''] = getCredential('owner').split(':');
    await new Gateway(this.gateway.url, { id, secret }).s3.createBucket({ Bucket, ObjectOwnership: 'ObjectWriter' });
    if (this.#isAtLeast('0.4.0')) await this.gateway.s3.deletePublicAccessBlock({ Bucket });
    await this.#put(Bucket, 'private', 100);
    await this.#put(Bucket, 'public', 100, { ACL: 'public-read' });
    this.#allow(null, 'owned/public');
    this.#deny(null, 'GET owned/private');
    this.#deny('reader', 'GET owned/private');
    this.#deny('owner', 'GET plain/small');
    const path = '/v1/objects?prefix=owned/';
    this.#access.push({ credential: getCredential('owner'), method: 'GET', path, isAllowed: true });
  }

  async #addUser(name: string, access: object): Promise<void> {
    await this.gateway.sendJson('PUT', `users/${name}`, access);
    await this.#addKey(name, name);
  }

  async #addKey(user: string, id: string): Promise<void> {
    const [accessKey, secretKey] = getCredential(id).split(':');
    await this.gateway.sendJson('POST', `users/${user}/keys`, { accessKey, secretKey });
  }

  #allow(accessKey: string | null, name: string): void {
    this.#access.push(createCheck(accessKey, `GET ${name}`, true));
  }

  #deny(accessKey: string | null, ...requests: string[]): void {
    this.#access.push(...requests.map((request) => createCheck(accessKey, request, false)));
  }

  async #putV1(name: string, size: number): Promise<void> {
    const body = this.#createBody(size);
    const headers = { 'content-type': 'text/x-fixture', 'x-dht-meta-origin': 'v1' };
    await this.gateway.request(getObjectRoute(name), { method: 'PUT', body, headers });
    this.#objects.set(name, hash('sha256', body));
  }

  async #deleteV1(name: string): Promise<void> {
    await this.gateway.request(getObjectRoute(name), { method: 'DELETE' });
    this.#objects.set(name, null);
  }

  /** Returns the version ID. */
  async #put(Bucket: string, Key: string, size: number, options: Partial<PutObjectRequest> = {}): Promise<string> {
    const Body = this.#createBody(size);
    const { VersionId = 'null' } = await this.gateway.s3.putObject({ ...options, Bucket, Key, Body });
    this.#versions.set(`${Bucket}/${Key} ${VersionId}`, hash('sha256', Body));
    return VersionId;
  }

  async #delete(Bucket: string, Key: string, VersionId?: string): Promise<void> {
    const { DeleteMarker } = await this.gateway.s3.deleteObject({ Bucket, Key, VersionId });
    if (DeleteMarker !== true) this.#versions.delete(`${Bucket}/${Key} ${VersionId ?? 'null'}`);
  }

  async #beginUpload(request: UploadRequest, sizes: readonly number[]): Promise<BegunUpload> {
    const { Bucket, Key } = request;
    const { UploadId = '' } = await this.gateway.s3.createMultipartUpload(request);
    const Parts = await pMap(sizes, async (size, i) => {
      const part = { PartNumber: i + 1, Body: getPartBody(Key, i + 1, size), ...getCustomerKey(Key) };
      const { ETag = '' } = await this.gateway.s3.uploadPart({ Bucket, Key, UploadId, ...part });
      return { PartNumber: i + 1, ETag };
    });
    return { UploadId, MultipartUpload: { Parts } };
  }

  async #upload(request: UploadRequest, sizes: readonly number[]): Promise<void> {
    const { Bucket, Key } = request;
    const upload = { Bucket, Key, ...(await this.#beginUpload(request, sizes)), ...getCustomerKey(Key) };
    const { VersionId = 'null' } = await this.gateway.s3.completeMultipartUpload(upload);
    const body = Buffer.concat(sizes.map((size, i) => getPartBody(Key, i + 1, size)));
    this.#versions.set(`${Bucket}/${Key} ${VersionId}`, hash('sha256', body));
  }

  /** Returns unique data that compresses well. */
  #createBody(size: number): Buffer {
    return Buffer.alloc(size, `body ${String(++this.#bodyCount).padStart(5, '0')}\n`);
  }

  #isAtLeast(release: string): boolean {
    return this.#release.localeCompare(release, 'en', { numeric: true }) >= 0;
  }
}

type UploadRequest = CreateMultipartUploadRequest & { readonly Bucket: string; readonly Key: string };

interface BegunUpload {
  readonly UploadId: string;
  readonly MultipartUpload: { Parts: { PartNumber: number; ETag: string }[] };
}

function formatPolicy(Statement: readonly object[]): string {
  return JSON.stringify({ Version: '2012-10-17', Statement });
}

function getCredential(accessKey: string): string {
  return `${accessKey}:${accessKey}-secret-key`;
}

/** An anonymous request goes to S3, and any other to /v1. */
function createCheck(accessKey: string | null, request: string, isAllowed: boolean): AccessCheck {
  const [method = '', name = ''] = request.split(' ');
  if (accessKey === null) return { credential: null, method, path: `/${name}`, isAllowed };
  return { credential: getCredential(accessKey), method, path: `/v1/objects/${name}`, isAllowed };
}
