/**
 * A workload client that sends signed S3 requests to a versioned bucket, one at a time, and records each operation in a
 * Jepsen-style history (`f` is the operation type).
 *
 * S3 has no idempotency key, so writes are sent once. The exception is CompleteMultipartUpload, which SDKs retry and
 * which must still create only one version. If an attempt has an unknown outcome, the operation is recorded as unknown
 * unless a retry succeeds.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { MIN_PART_BYTES, type S3Client, type S3Failure, type S3WriteResult } from './s3-client.ts';
import type { ModelCondition } from '../../simulation/harness/checkers/object-model.ts';
import { between, chance, pick, type SimRandom } from '../../simulation/harness/sim-random.ts';
import type { HistoryResult } from './history-file.ts';
import {
  encodeWorkloadBody,
  buildConditionHeaders,
  pickBodySize,
  pickTimeoutMs,
  decodeWorkloadBody,
  type ClientDeps,
  type GatewayEndpoint,
  type KnownVersions,
  type WorkloadClient,
} from './register-client.ts';
import { createS3Client, sendRequest, type S3Target } from './target.ts';

const MULTIPART_FRACTION = 0.2;
/** Fraction of multipart uploads that have two parts. Such uploads exceed 5 MiB, so they are kept rare. */
const TWO_PART_FRACTION = 0.04;
const MAX_COMPLETE_ATTEMPTS = 3;

export class VersionedClient implements WorkloadClient {
  readonly #name: string;
  readonly #deps: ClientDeps;
  readonly #target: S3Target;
  readonly #random: SimRandom;
  readonly #knownVersions: KnownVersions;
  #putCount = 0;

  constructor(name: string, deps: ClientDeps, target: S3Target, random: SimRandom, knownVersions: KnownVersions) {
    this.#name = name;
    this.#deps = deps;
    this.#target = target;
    this.#random = random;
    this.#knownVersions = knownVersions;
  }

  async runRandomOperation(key: string): Promise<void> {
    const randomValue = this.#random.float();
    const versionId = this.#pickVersionId(key);
    if (randomValue < 0.35) await this.put(key, this.#pickCondition(key, true));
    else if (randomValue < 0.43) await this.#delete(key, this.#pickCondition(key, false));
    else if (randomValue < 0.5) await this.listVersions(key);
    else if (randomValue < 0.6 && versionId !== null) await this.#deleteVersion(key, versionId);
    else if (randomValue < 0.73 && versionId !== null) await this.get(key, undefined, versionId);
    else await this.get(key);
  }

  async get(key: string, endpoint?: GatewayEndpoint, versionId: string | null = null): Promise<boolean> {
    const op = this.#deps.history.invoke(
      this.#name,
      key,
      versionId === null ? { f: 'get' } : { f: 'get-version', versionId },
    );
    const result = await this.#createClient(endpoint).getObject(key, versionId);
    if (result.kind !== 'ok' && result.kind !== 'absent') return this.#recordReadFailure(op, key, result);
    const value = result.kind === 'ok' ? decodeWorkloadBody(result.body) : null;
    if (result.kind === 'ok' && value === null)
      this.#deps.onViolation(
        `${this.#name} read content that was never written from "${key}" (${result.body.length} bytes)`,
      );
    const bytes = result.kind === 'ok' ? { bytes: result.body.length } : {};
    this.#recordOk(op, key, { kind: 'value', value, ...bytes, ...toVersionField(result.versionId) });
    if (versionId !== null) return true;
    this.#knownVersions.observe(key, result.kind === 'ok' && value !== null ? { value, etag: result.etag } : null);
    this.#knownVersions.addVersionId(key, result.versionId);
    return true;
  }

  async listVersions(key: string): Promise<boolean> {
    const op = this.#deps.history.invoke(this.#name, key, { f: 'list-versions' });
    const result = await this.#createClient().listVersions(key);
    if (result.kind !== 'ok') return this.#recordReadFailure(op, key, result);
    const versions = result.versions
      .filter((version) => version.key === key)
      .map(({ versionId, isMarker, isLatest }) => ({ versionId, isMarker, isLatest }));
    this.#recordOk(op, key, { kind: 'versions', versions });
    return true;
  }

  async put(key: string, condition: ModelCondition): Promise<void> {
    const value = `${this.#name}.${this.#putCount++}`;
    const isMultipart = chance(this.#random, MULTIPART_FRACTION);
    const firstPartBytes = isMultipart && chance(this.#random, TWO_PART_FRACTION) ? MIN_PART_BYTES + 1 : 0;
    const body = encodeWorkloadBody(value, firstPartBytes + pickBodySize(this.#random, this.#deps));
    const headers = buildConditionHeaders(condition, this.#knownVersions.get(key));
    const call = { f: 'put', value, condition, ...(isMultipart && { isMultipart }) } as const;
    const op = this.#deps.history.invoke(this.#name, key, call, body.length);
    const result = isMultipart
      ? await this.#upload(key, body, headers)
      : await this.#createClient().putObject(key, body, headers);
    if (result.kind !== 'ok') return this.#recordWriteFailure(op, key, result);
    this.#recordOk(op, key, { kind: 'stored', ...toVersionField(result.versionId) });
    if (result.etag !== null) this.#knownVersions.observe(key, { value, etag: result.etag });
    this.#knownVersions.addVersionId(key, result.versionId);
  }

  async #upload(key: string, body: Buffer, headers: Readonly<Record<string, string>>): Promise<S3WriteResult> {
    const client = this.#createClient();
    const upload = await client.stageUpload(key, body);
    if (upload.kind !== 'ok') return upload;
    const firstResult = await client.completeUpload(upload, headers);
    if (firstResult.kind === 'conflict') await client.abortUpload(key, upload.uploadId);
    if (firstResult.kind !== 'unknown') return firstResult;
    for (let attempt = 1; attempt < MAX_COMPLETE_ATTEMPTS; attempt++) {
      await sleep(between(this.#random, 5, 200));
      const result = await client.completeUpload(upload, headers);
      if (result.kind === 'ok') return result;
    }
    return firstResult;
  }

  async #delete(key: string, condition: ModelCondition): Promise<void> {
    const op = this.#deps.history.invoke(this.#name, key, { f: 'delete', condition });
    const result = await this.#createClient().deleteObject(
      key,
      buildConditionHeaders(condition, this.#knownVersions.get(key)),
    );
    if (result.kind !== 'ok') return this.#recordWriteFailure(op, key, result);
    // A conditional delete of a key without versions succeeds and creates no delete marker.
    if (result.versionId === null && condition.kind !== 'none')
      return this.#recordOk(op, key, { kind: 'precondition-failed' });
    this.#recordOk(op, key, { kind: 'deleted', ...toVersionField(result.versionId) });
    this.#knownVersions.addVersionId(key, result.versionId);
  }

  async #deleteVersion(key: string, versionId: string): Promise<void> {
    const op = this.#deps.history.invoke(this.#name, key, { f: 'delete-version', versionId });
    const result = await this.#createClient().deleteVersion(key, versionId);
    if (result.kind === 'ok') this.#recordOk(op, key, { kind: 'deleted' });
    else this.#recordWriteFailure(op, key, result);
  }

  #recordOk(op: number, key: string, result: HistoryResult): void {
    this.#deps.history.ok(op, result);
    this.#deps.onOutcome('ok', key);
  }

  #recordReadFailure(op: number, key: string, failure: S3Failure): false {
    this.#recordWriteFailure(op, key, failure.kind === 'unknown' ? { ...failure, kind: 'unsent' } : failure);
    return false;
  }

  #recordWriteFailure(op: number, key: string, failure: Exclude<S3WriteResult, { kind: 'ok' }>): void {
    if (failure.kind === 'conflict') return this.#recordOk(op, key, { kind: 'precondition-failed' });
    // Injected faults never justify a 4xx such as NoSuchBucket, InvalidAccessKeyId or InvalidPart, which would mean
    // that an acknowledged write was lost.
    if (failure.kind === 'rejected' && failure.code !== 'RequestTimeout')
      this.#deps.onViolation(`operation ${op} of ${this.#name} on "${key}" was rejected: ${failure.reason}`);
    const outcome = failure.kind === 'unknown' ? 'unknown' : 'fail';
    this.#deps.history[outcome](op, failure.reason);
    this.#deps.onOutcome(outcome, key);
  }

  /** Prefers the newest versions, because deleting the current version must promote a noncurrent version. */
  #pickVersionId(key: string): string | null {
    const ids = this.#knownVersions.versionIds(key);
    return ids.length === 0 ? null : pick(this.#random, chance(this.#random, 0.6) ? ids.slice(-2) : ids);
  }

  #pickCondition(key: string, isPut: boolean): ModelCondition {
    const randomValue = this.#random.float();
    const observed = this.#knownVersions.get(key);
    if (randomValue < 0.3 && observed !== undefined) return { kind: 'tag', tag: observed.value };
    return randomValue < 0.4 && isPut ? { kind: 'absent' } : { kind: 'none' };
  }

  /** Without `endpoint`, each request goes to a random node. */
  #createClient(endpoint?: GatewayEndpoint): S3Client {
    return createS3Client(
      this.#target,
      () => (endpoint ?? pick(this.#random, this.#deps.endpoints())).url,
      (request) => sendRequest(request, pickTimeoutMs(this.#random, this.#deps)),
    );
  }
}

function toVersionField(versionId: string | null): { readonly versionId?: string } {
  return versionId === null ? {} : { versionId };
}
