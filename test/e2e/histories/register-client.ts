/**
 * A workload client for the /v1 API that records a history for linearizability checking. It runs one operation at a
 * time through a random node. Some writes are retried with the same Idempotency-Key; all attempts count as one
 * operation.
 *
 * A failed connection attempt has no effect, but a broken connection makes the outcome of a write unknown. A rejected
 * retry does not resolve an unknown outcome, because the first attempt may still be in flight. Only a successful retry
 * does.
 *
 * Each write has a unique value, which is repeated to fill the body. A reader can therefore identify the write and
 * detect mixed content.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import { createIdempotencyKey } from '../../../src/common/domain/registers/operation-key.ts';
import { NoResponseError } from '../../../src/common/ports/http-client.ts';
import type { ModelCondition } from '../../simulation/harness/checkers/object-model.ts';
import { between, chance, pick, type SimRandom } from '../../simulation/harness/sim-random.ts';
import type { HistoryRecorder } from './history-file.ts';
import { sendRequest, type Target, type V1Target } from './target.ts';

export interface GatewayEndpoint {
  readonly name: string;
  /** The gateway, as `http://host:port`. */
  readonly url: string;
  readonly objectUrl: (key: string) => string;
}

export interface WorkloadClient {
  /** Runs one random operation on the key. */
  runRandomOperation(key: string): Promise<void>;
  /** Returns whether the read succeeded. */
  get(key: string, endpoint: GatewayEndpoint): Promise<boolean>;
  /** Writes a new unique value. */
  put(key: string, condition: ModelCondition): Promise<void>;
}

export interface ClientDeps {
  readonly target: Target;
  readonly history: HistoryRecorder;
  /** The nodes that a client may use, including those that are down. */
  readonly endpoints: () => readonly GatewayEndpoint[];
  /** Reports a response that is invalid regardless of ordering, such as a body that no client wrote. */
  readonly onViolation: (description: string) => void;
  readonly onOutcome: (outcome: 'ok' | 'fail' | 'unknown', key: string) => void;
  /** Idle timeout. Defaults to 32 seconds. */
  readonly idleTimeoutMs?: number;
  /** Whether the cluster uses erasure coding. More bodies are then large, and some have several stripes. */
  readonly isCoded?: boolean;
}

interface ObservedObject {
  readonly etag: string;
  readonly value: string;
}

interface GatewayResponse {
  readonly status: number;
  /** The quoted `x-dht-version` token. Unlike the ETag, it makes If-Match an exact compare-and-swap. */
  readonly etag: string | null;
  readonly body: Buffer;
}

type Attempt =
  | { readonly kind: 'response'; readonly response: GatewayResponse }
  | { readonly kind: 'not-sent' | 'broken'; readonly reason: string };

/** Longer than the server's deadline for a small operation. */
const IDLE_TIMEOUT_MS = 32_000;
/** Shorter than the server's deadline, to produce unknown outcomes. */
const SHORT_TIMEOUT_MS = 1_500;
const MAX_INLINE_BYTES = 131_072;
const MIN_CODED_BYTES = 32_768;
const INLINE_SHARD_PROBABILITY = 0.3;
const LARGE_BODIES = { probability: 0.06, maxBytes: 700_000 };
const CODED_BODIES = { probability: 0.4, maxBytes: 1_500_000 };
const STAMP_INTERVAL_BYTES = 4096;
const MAX_ATTEMPTS = 4;

export function encodeWorkloadBody(value: string, bytes: number): Buffer {
  const text = `${value}\n`;
  const body = Buffer.alloc(Math.max(text.length, bytes), text);
  // Otherwise two chunks of a body could be equal, and a read that swapped them would pass.
  for (let offset = STAMP_INTERVAL_BYTES; offset + 4 <= body.length; offset += STAMP_INTERVAL_BYTES)
    body.writeUInt32BE(offset, offset);
  return body;
}

/** Returns the value that a body encodes, or null if the body is corrupt. */
export function decodeWorkloadBody(body: Buffer): string | null {
  const end = body.indexOf(0x0a);
  const value = end < 0 ? null : body.toString('utf8', 0, end);
  return value !== null && body.equals(encodeWorkloadBody(value, body.length)) ? value : null;
}

/**
 * Returns a body length in bytes: mostly tiny, sometimes near or above the size at which the server starts streaming.
 * With a code, some are also of the size whose shards are stored in the log.
 */
export function pickBodySize(random: SimRandom, { isCoded = false }: ClientDeps): number {
  if (isCoded && chance(random, INLINE_SHARD_PROBABILITY))
    return Math.floor(between(random, MIN_CODED_BYTES - 500, MAX_INLINE_BYTES));
  const { probability, maxBytes } = isCoded ? CODED_BODIES : LARGE_BODIES;
  return chance(random, probability)
    ? Math.floor(between(random, MAX_INLINE_BYTES - 500, maxBytes))
    : random.intBelow(300);
}

/** Returns a client timeout. For one request in ten, it is shorter than the server's deadline. */
export function pickTimeoutMs(random: SimRandom, { idleTimeoutMs = IDLE_TIMEOUT_MS }: ClientDeps): number {
  return chance(random, 0.1) ? SHORT_TIMEOUT_MS : idleTimeoutMs;
}

export function buildConditionHeaders(
  condition: ModelCondition,
  observed: ObservedObject | undefined,
): Record<string, string> {
  switch (condition.kind) {
    case 'none':
      return {};
    case 'absent':
      return { 'if-none-match': '*' };
    case 'present':
      return { 'if-match': '*' };
    case 'tag':
      return { 'if-match': observed?.etag ?? '""' };
  }
}

/** The latest state of each key that any client has observed. Clients use it to build write preconditions. */
export class KnownVersions {
  readonly #observed = new Map<string, ObservedObject>();
  readonly #versionIds = new Map<string, Set<string>>();

  /** Returns the version IDs that clients wrote or read, oldest first, including those of deleted versions. */
  versionIds(key: string): readonly string[] {
    return [...(this.#versionIds.get(key) ?? [])];
  }

  addVersionId(key: string, versionId: string | null): void {
    if (versionId !== null) this.#versionIds.set(key, (this.#versionIds.get(key) ?? new Set<string>()).add(versionId));
  }

  get(key: string): ObservedObject | undefined {
    return this.#observed.get(key);
  }

  observe(key: string, observed: ObservedObject | null): void {
    if (observed === null) this.#observed.delete(key);
    else this.#observed.set(key, observed);
  }
}

export class RegisterClient implements WorkloadClient {
  readonly #name: string;
  readonly #deps: ClientDeps;
  readonly #random: SimRandom;
  readonly #knownVersions: KnownVersions;
  readonly #target: V1Target;
  #putCount = 0;

  constructor(name: string, deps: ClientDeps, target: V1Target, random: SimRandom, knownVersions: KnownVersions) {
    this.#target = target;
    this.#name = name;
    this.#deps = deps;
    this.#random = random;
    this.#knownVersions = knownVersions;
  }

  async runRandomOperation(key: string): Promise<void> {
    const roll = this.#random.float();
    if (roll < 0.45) await this.get(key, pick(this.#random, this.#deps.endpoints()));
    else if (roll < 0.88) await this.put(key, this.#pickCondition(key, true));
    else await this.remove(key, this.#pickCondition(key, false));
  }

  async get(key: string, endpoint: GatewayEndpoint): Promise<boolean> {
    const { history } = this.#deps;
    const op = history.invoke(this.#name, key, { f: 'get' });
    const attempt = await this.#send(endpoint, key, 'GET', {}, null);
    if (attempt.kind === 'response' && (attempt.response.status === 200 || attempt.response.status === 404)) {
      const { status, body, etag } = attempt.response;
      const value = status === 404 ? null : decodeWorkloadBody(body);
      if (status === 200 && value === null)
        this.#deps.onViolation(
          `${this.#name} read content that was never written from "${key}" through ${endpoint.name} ` +
            `(${body.length} bytes): ${body.toString('latin1', 0, 60)}...`,
        );
      history.ok(op, { kind: 'value', value, ...(value !== null && { bytes: body.length }) });
      this.#deps.onOutcome('ok', key);
      this.#knownVersions.observe(key, value === null || etag === null ? null : { value, etag });
      return true;
    }
    history.fail(op, describeAttempt(attempt));
    this.#deps.onOutcome('fail', key);
    return false;
  }

  async put(key: string, condition: ModelCondition): Promise<void> {
    const value = `${this.#name}.${this.#putCount++}`;
    const body = encodeWorkloadBody(value, pickBodySize(this.#random, this.#deps));
    const op = this.#deps.history.invoke(this.#name, key, { f: 'put', value, condition }, body.length);
    const response = await this.#write(op, key, 'PUT', condition, body);
    if (response === null) return;
    this.#deps.history.ok(op, { kind: 'stored', isCreated: response.status === 201 });
    this.#deps.onOutcome('ok', key);
    if (response.etag !== null) this.#knownVersions.observe(key, { value, etag: response.etag });
  }

  async remove(key: string, condition: ModelCondition): Promise<void> {
    const op = this.#deps.history.invoke(this.#name, key, { f: 'delete', condition });
    if ((await this.#write(op, key, 'DELETE', condition, null)) === null) return;
    this.#deps.history.ok(op, { kind: 'deleted' });
    this.#deps.onOutcome('ok', key);
  }

  /**
   * Sends a write, possibly with retries. Returns the successful response, or null after recording any other outcome.
   */
  async #write(
    op: number,
    key: string,
    method: 'PUT' | 'DELETE',
    condition: ModelCondition,
    body: Buffer | null,
  ): Promise<GatewayResponse | null> {
    const { history, endpoints, onOutcome } = this.#deps;
    const usesRetries = chance(this.#random, 0.5);
    const headers = {
      ...buildConditionHeaders(condition, this.#knownVersions.get(key)),
      ...(usesRetries && { 'idempotency-key': createIdempotencyKey(Date.now() as WallMs, this.#random) }),
    };
    let isUnknown = false;
    let reason = '';
    for (let i = 0; i < (usesRetries ? MAX_ATTEMPTS : 1); i++) {
      const attempt = await this.#send(pick(this.#random, endpoints()), key, method, headers, body);
      reason = describeAttempt(attempt);
      if (attempt.kind === 'response') {
        const { response } = attempt;
        if (response.status === 200 || response.status === 201 || response.status === 204) return response;
        // This attempt had no effect, and the server cannot determine the outcome of the earlier ones.
        if (response.status === 409 && getProblemField(response, 'code') === 'DHT_ERR_EARLIER_TRY_UNKNOWN') break;
        // A node whose clock is behind rejects the idempotency key, and another node may accept it.
        const isExpected = response.status === 412 || getProblemField(response, 'code') === 'DHT_ERR_KEY_TIME_AHEAD';
        if (response.status < 500 && !isExpected) throw new Error(`${method} of "${key}": ${reason}`);
        if (response.status === 412 && !isUnknown) {
          history.ok(op, { kind: 'precondition-failed' });
          onOutcome('ok', key);
          return null;
        }
        if (response.status === 412) break;
        if (getProblemField(response, 'outcome') !== 'not-applied') isUnknown = true;
      }
      if (attempt.kind === 'broken') isUnknown = true;
      await sleep(between(this.#random, 5, 200));
    }
    if (isUnknown) history.unknown(op, reason);
    else history.fail(op, reason);
    onOutcome(isUnknown ? 'unknown' : 'fail', key);
    return null;
  }

  /** Picks a random precondition. The mix makes conditional writes both succeed and fail regularly. */
  #pickCondition(key: string, mayBeAbsent: boolean): ModelCondition {
    const roll = this.#random.float();
    const observed = this.#knownVersions.get(key);
    if (roll < 0.35 && observed !== undefined) return { kind: 'tag', tag: observed.value };
    if (roll < 0.5 && mayBeAbsent) return { kind: 'absent' };
    if (roll < 0.55) return { kind: 'present' };
    return { kind: 'none' };
  }

  async #send(
    endpoint: GatewayEndpoint,
    key: string,
    method: 'GET' | 'PUT' | 'DELETE',
    headers: Readonly<Record<string, string>>,
    body: Buffer | null,
  ): Promise<Attempt> {
    const request = {
      method,
      url: endpoint.objectUrl(key),
      headers: { ...this.#target.authHeaders, ...headers },
      body,
    };
    try {
      const response = await sendRequest(request, pickTimeoutMs(this.#random, this.#deps));
      const version = response.headers.get('x-dht-version');
      return { kind: 'response', response: { ...response, etag: version === undefined ? null : `"${version}"` } };
    } catch (error) {
      if (!(error instanceof NoResponseError)) throw error;
      return { kind: error.mayHaveArrived ? 'broken' : 'not-sent', reason: error.message };
    }
  }
}

/** Returns a field of a problem+json response, or null. */
function getProblemField({ body }: GatewayResponse, name: 'code' | 'outcome'): string | null {
  try {
    const problem = JSON.parse(body.toString('utf8')) as Readonly<Record<string, unknown>> | null;
    return problem !== null && name in problem ? String(problem[name]) : null;
  } catch {
    return null;
  }
}

function describeAttempt(attempt: Attempt): string {
  return attempt.kind === 'response'
    ? `${attempt.response.status} ${attempt.response.body.toString('utf8', 0, 200)}`
    : `${attempt.kind}: ${attempt.reason}`;
}
