/**
 * The durability canary: continuously writes, reads, deletes and verifies a bounded set of objects, and counts
 * violations. It starts operations at a fixed rate, with at most one in flight per object and MAX_IN_FLIGHT in total.
 * An operation is a read, a write (preceded by a state save) or, over S3, an audit of an object's versions.
 *
 * Reads prioritize objects with an unconfirmed anomaly, then the least recently read object. See expectation.ts for how
 * reads are checked, version-auditor.ts for noncurrent versions, and canary-state.ts for what survives a restart.
 */
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { HttpClient } from '../../common/ports/http-client.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Random } from '../../common/ports/random.ts';
import { CanaryMetrics, type CanaryOperation, type CanaryResult } from './canary-metrics.ts';
import { V1Requests, type CanaryPrecondition, type CanaryWriteResult } from './v1-requests.ts';
import {
  NEW_SLOT,
  NO_FINDINGS,
  NO_VERSIONS,
  parseSlotIndex,
  getStateKey,
  type CanaryState,
  type Findings,
  type VersionHistory,
} from './canary-state.ts';
import {
  ABSENT,
  INITIAL_EXPECTATION,
  acknowledgeWrite,
  beginWrite,
  isWritable,
  checkRead,
  MAX_PENDING_WRITES,
  discardWrite,
  type AnomalyThresholds,
  type Expectation,
} from './expectation.ts';
import { formatContentDigest, generatePayload, choosePayloadSize, verifyPayload } from './payload.ts';
import { MIN_PART_BYTES } from './s3-client.ts';
import { S3Requests, type S3RequestOptions } from './s3-requests.ts';
import { CanaryStateStore, type StateSaveResult } from './state-store.ts';
import { addVersion, VersionAuditor } from './version-auditor.ts';

/** `auto` uses S3, and falls back to /v1 if the gateway rejects the bucket setup. */
export const CANARY_APIS = ['auto', 's3', 'v1'] as const;

export interface CanaryOptions extends S3RequestOptions {
  readonly api: (typeof CANARY_APIS)[number];
  /** Key prefix of all canary objects. */
  readonly prefix: string;
  /** Lowercase hex seed for the object contents. */
  readonly seed: string;
  readonly objects: number;
  /** Operations per second. */
  readonly rate: number;
  /** Maximum object size in bytes, excluding the first part of a two-part upload. */
  readonly sizeMax: number;
}

export interface CanaryDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly http: HttpClient;
  readonly meter: Meter;
  readonly log: (line: string) => void;
}

const MAX_IN_FLIGHT = 16;
const LOAD_RETRY_MS = 1000;
/** Delay before rereading an object with an anomaly, so that in-flight writes can finish. */
const REREAD_DELAY_MS = 500;
const ANOMALY_THRESHOLDS: AnomalyThresholds = { minReads: 5, minDurationMs: 10_000 };
const RUN_ID_BYTES = 8;
/** Share of operations that are writes or audits. The rest are reads. */
const WRITE_PERCENT = 40;
/** Share of writes to an existing object that are deletes. */
const DELETE_PERCENT = 20;
/** After this many writes, an object's S3 versions must be audited before the next write. This bounds their number. */
const WRITES_PER_AUDIT = 3;
/** Every Nth version of an S3 object is a multipart upload. */
const MULTIPART_INTERVAL = 4;
/**
 * Every Nth version of the first object has two parts. Other objects never do, to avoid the 5 MiB minimum part size.
 */
const TWO_PART_INTERVAL = 2 * MULTIPART_INTERVAL;
const GC_INTERVAL_MS = 300_000;

/** The state of one canary object. `generation` is the suffix of its key, which `#rotateKey` increments. */
interface Slot {
  readonly index: number;
  generation: number;
  expectation: Expectation;
  history: VersionHistory;
  writesSinceAudit: number;
  /** Entity tag of the last acknowledged or observed version, or null if the object is absent. */
  etag: string | null;
  /** If false, the object must be read before it is written again. */
  isFresh: boolean;
  isBusy: boolean;
  isCorrupt: boolean;
  /** Unix time in seconds; 0 if never verified. */
  verifiedAt: number;
  readAtMs: number;
  /** Earliest monotonic time of the next operation. */
  notBeforeMs: number;
}

export class Canary {
  readonly #deps: CanaryDeps;
  readonly #options: CanaryOptions;
  readonly #v1Requests: V1Requests;
  readonly #metrics: CanaryMetrics;
  readonly #stateStore: CanaryStateStore;
  readonly #runId: string;
  readonly #startedAt: number;
  readonly #completion = Promise.withResolvers<'stopped' | 'superseded'>();
  /** Null if the canary uses the /v1 API. */
  #s3: { readonly requests: S3Requests; readonly auditor: VersionAuditor } | null = null;
  /** The state loaded at startup. It has slots for both APIs; those of the unused API are saved back unchanged. */
  #initialState: CanaryState | null = null;
  #nextGcAtMs = 0;
  #seed: string;
  #findings: Findings = NO_FINDINGS;
  #slots: readonly Slot[] = [];
  #inFlight = 0;
  #timer: Timer | null = null;
  #isStopping = false;

  constructor(deps: CanaryDeps, options: CanaryOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#seed = options.seed;
    this.#runId = deps.random.hex(RUN_ID_BYTES);
    this.#startedAt = deps.clock.wallNow() / 1000;
    this.#v1Requests = new V1Requests({ ...deps, random: deps.random.fork('gateway') }, options);
    this.#stateStore = new CanaryStateStore(this.#v1Requests, getStateKey(options.prefix), this.#runId, () =>
      this.#snapshotState(),
    );
    this.#metrics = new CanaryMetrics(deps.meter, () => ({
      objects: this.#slots.filter(({ expectation: { confirmed } }) => confirmed !== null && confirmed !== ABSENT)
        .length,
      usesS3: Number(this.#s3 !== null),
      anomalies: this.#slots.filter(({ expectation }) => expectation.anomaly !== null).length,
      unknownWrites: this.#slots.reduce((sum, { expectation }) => sum + expectation.pending.length, 0),
      oldestVerifiedAtSeconds: this.#slots.reduce(
        (oldest, { verifiedAt }) => Math.min(oldest, verifiedAt === 0 ? this.#startedAt : verifiedAt),
        this.#slots.length === 0 ? this.#startedAt : Infinity,
      ),
    }));
  }

  /** Resolves when the canary has stopped and its requests have finished, or when another canary has taken over. */
  get whenStopped(): Promise<'stopped' | 'superseded'> {
    return this.#completion.promise;
  }

  get findings(): Findings {
    return this.#findings;
  }

  start(): void {
    void this.#load();
  }

  stop(): void {
    this.#shutDown('stopped');
  }

  async #load(): Promise<void> {
    const loadResult = await this.#stateStore.load();
    if (loadResult.kind === 'unavailable') return this.#scheduleReload(loadResult.reason);
    const failure = await this.#selectApi();
    if (failure !== null) return this.#scheduleReload(failure);
    const { prefix, objects, seed, bucket } = this.#options;
    const savedState = loadResult.kind === 'found' ? loadResult.state : null;
    this.#seed = savedState?.seed ?? seed;
    this.#findings = savedState?.findings ?? NO_FINDINGS;
    this.#initialState = savedState;
    const s3Slots = savedState?.s3?.bucket === bucket ? savedState.s3.slots : [];
    const slots = this.#s3 === null ? (savedState?.slots ?? []) : s3Slots;
    const count = Math.max(objects, slots.length);
    this.#slots = Array.from({ length: count }, (_, index) => ({
      ...(slots[index] ?? NEW_SLOT),
      index,
      writesSinceAudit: WRITES_PER_AUDIT,
      etag: null,
      isFresh: false,
      isBusy: false,
      isCorrupt: false,
      verifiedAt: 0,
      readAtMs: -1,
      notBeforeMs: 0,
    }));
    // Saves are conditional, so this one makes the next save of any older canary process fail, which stops that
    // process.
    if ((await this.#stateStore.save()) !== 'ok') return this.#scheduleReload('cannot save the canary state');
    for (const [finding, total] of Object.entries(this.#findings) as [keyof Findings, number][])
      this.#metrics.recordFinding(finding, total);
    if (loadResult.kind === 'unreadable') this.#reportFinding('corrupt', 1, getStateKey(prefix));
    const signing = this.#s3?.requests.isSigned === false ? ', unsigned because the token has no name' : '';
    const target = this.#s3 === null ? 'over /v1' : `in S3 bucket ${bucket}${signing}`;
    this.#deps.log(`${slots.length === 0 ? 'starting' : 'resuming'} with ${count} objects under ${prefix} ${target}`);
    this.#tick();
  }

  /** Sets up the bucket if S3 is used. Returns null on success, or the reason to retry. */
  async #selectApi(): Promise<string | null> {
    const { api, bucket } = this.#options;
    this.#s3 = null;
    if (api === 'v1') return null;
    const requests = new S3Requests({ ...this.#deps, random: this.#deps.random.fork('s3') }, this.#options);
    const result = await requests.client.ensureVersionedBucket();
    if (result.kind !== 'ok') {
      const reason = `cannot set up versioned bucket ${bucket} (${result.reason})`;
      if (api === 's3' || result.kind !== 'rejected' || result.code === 'RequestTimeTooSkewed') return reason;
      this.#deps.log(`WARNING: ${reason}; falling back to /v1, so S3 is not checked`);
      return null;
    }
    const auditor = new VersionAuditor({
      requests,
      decode: (key, body) => verifyPayload(body, this.#seed, key),
      report: (finding, subject) => this.#reportFinding(finding, 1, subject),
      save: async () => (await this.#save()) === 'ok' && !this.#isStopping,
      measure: (op, send, toResult) => this.#measure(op, send, toResult),
    });
    this.#s3 = { requests, auditor };
    return null;
  }

  #scheduleReload(reason: string): void {
    if (this.#isStopping) return;
    const hint = reason === 'DHT_ERR_UNAUTHORIZED' ? '; check DHT_TOKEN, DHT_TOKEN_FILE or --token-file' : '';
    this.#deps.log(`waiting for the cluster: ${reason}${hint}`);
    this.#timer = this.#deps.clock.after(LOAD_RETRY_MS, () => void this.#load());
  }

  #tick(): void {
    if (this.#isStopping) return;
    this.#timer = this.#deps.clock.after(1000 / this.#options.rate, () => this.#tick());
    if (this.#inFlight >= MAX_IN_FLIGHT) {
      this.#metrics.recordSkip();
      return;
    }
    if (this.#s3 !== null && this.#deps.clock.monotonicNow() >= this.#nextGcAtMs)
      this.#trackInFlight(this.#collectGarbage(this.#s3.auditor));
    const step = this.#chooseNextStep();
    if (step === null) return;
    const { kind, slot } = step;
    slot.isBusy = true;
    this.#trackInFlight(
      (kind === 'read' ? this.#read(slot) : this.#writeOrAudit(slot)).then(() => {
        slot.isBusy = false;
      }),
    );
  }

  #trackInFlight(work: Promise<void>): void {
    this.#inFlight += 1;
    void work.then(() => {
      this.#inFlight -= 1;
      if (this.#isStopping && this.#inFlight === 0) this.#completion.resolve('stopped');
    });
  }

  async #collectGarbage(auditor: VersionAuditor): Promise<void> {
    const { prefix } = this.#options;
    this.#nextGcAtMs = Infinity;
    await auditor.collectGarbage(prefix, (key) => {
      const slot = this.#slots[parseSlotIndex(key, prefix) ?? -1];
      if (slot === undefined || slot.isBusy) return 'ignore';
      return key === this.#getKey(slot) ? 'current' : 'retired';
    });
    this.#nextGcAtMs = this.#deps.clock.monotonicNow() + GC_INTERVAL_MS;
  }

  async #writeOrAudit(slot: Slot): Promise<void> {
    if (this.#s3 === null || slot.writesSinceAudit < WRITES_PER_AUDIT) await this.#write(slot);
    else if (await this.#s3.auditor.audit(this.#getKey(slot), slot)) slot.writesSinceAudit = 0;
  }

  #chooseNextStep(): { readonly kind: 'read' | 'write'; readonly slot: Slot } | null {
    const now = this.#deps.clock.monotonicNow();
    const idle = this.#slots.filter(({ isBusy, notBeforeMs }) => !isBusy && now >= notBeforeMs);
    const anomalousSlot = idle.find(({ expectation }) => expectation.anomaly !== null);
    if (anomalousSlot !== undefined) return { kind: 'read', slot: anomalousSlot };
    if (this.#deps.random.intBelow(100) < WRITE_PERCENT) {
      const writable = idle.filter(({ expectation, isFresh }) => isFresh && isWritable(expectation));
      const slot = writable.length === 0 ? undefined : writable[this.#deps.random.intBelow(writable.length)];
      if (slot !== undefined) return { kind: 'write', slot };
    }
    const [first, ...others] = idle;
    return first === undefined
      ? null
      : {
          kind: 'read',
          slot: others.reduce((oldest, slot) => (slot.readAtMs < oldest.readAtMs ? slot : oldest), first),
        };
  }

  async #read(slot: Slot): Promise<void> {
    const { clock } = this.#deps;
    const key = this.#getKey(slot);
    const response = await this.#measure(
      'get',
      () => (this.#s3?.requests ?? this.#v1Requests).read(key),
      ({ kind }) => (kind === 'body' || kind === 'absent' ? 'ok' : kind),
    );
    const now = clock.monotonicNow();
    slot.readAtMs = now;
    if (response.kind === 'unavailable' || response.kind === 'error') return;
    const observedVersion = response.kind === 'absent' ? ABSENT : verifyPayload(response.body, this.#seed, key);
    if (observedVersion === null) {
      if (!slot.isCorrupt) this.#reportFinding('corrupt', 1, key);
      slot.isCorrupt = true;
      return;
    }
    slot.isCorrupt = false;
    const { expectation, check } = checkRead(slot.expectation, observedVersion, now, ANOMALY_THRESHOLDS);
    slot.expectation = expectation;
    slot.etag = response.kind === 'absent' ? null : response.etag;
    slot.isFresh = true;
    switch (check.kind) {
      case 'anomalous':
        slot.notBeforeMs = now + REREAD_DELAY_MS;
        return;
      case 'expected':
        break;
      case 'stale':
        this.#reportFinding('stale', check.reads, key);
        break;
      case 'lost':
      case 'resurrected':
      case 'unexpected':
        this.#reportFinding(check.kind, 1, key);
        // The audit must not count the same loss again.
        slot.history = NO_VERSIONS;
        break;
    }
    slot.history = addVersion(slot.history, response.versionId, observedVersion);
    slot.verifiedAt = clock.wallNow() / 1000;
    if (expectation.pending.length >= MAX_PENDING_WRITES) await this.#rotateKey(slot, key);
  }

  async #write(slot: Slot): Promise<void> {
    const key = this.#getKey(slot);
    const isDelete = slot.expectation.confirmed !== ABSENT && this.#deps.random.intBelow(100) < DELETE_PERCENT;
    const { expectation, write } = beginWrite(slot.expectation, isDelete ? 'delete' : 'put');
    const condition: CanaryPrecondition = slot.etag === null ? { kind: 'absent' } : { kind: 'etag', etag: slot.etag };
    slot.expectation = expectation;
    const saveResult = await this.#save();
    if (saveResult !== 'ok' || this.#isStopping) {
      // The write was never sent.
      slot.expectation = discardWrite(slot.expectation, write);
      return;
    }
    slot.writesSinceAudit += 1;
    const response = isDelete
      ? await this.#measure(
          'delete',
          () => (this.#s3?.requests ?? this.#v1Requests).remove(key, condition),
          toWriteLabel,
        )
      : await this.#measure('put', () => this.#put(slot, write.result, condition), toWriteLabel);
    switch (response.kind) {
      case 'ok':
        slot.expectation = acknowledgeWrite(slot.expectation, write);
        slot.etag = isDelete ? null : response.etag;
        slot.history = addVersion(slot.history, response.versionId, write.result);
        return;
      case 'unknown':
        slot.isFresh = false;
        return;
      case 'conflict':
      case 'error':
        slot.isFresh = false;
        slot.expectation = discardWrite(slot.expectation, write);
        return;
      case 'unavailable':
        slot.expectation = discardWrite(slot.expectation, write);
        return;
    }
  }

  #put(slot: Slot, version: number, condition: CanaryPrecondition): Promise<CanaryWriteResult> {
    const payloadId = { seed: this.#seed, object: this.#getKey(slot), version };
    const hasTwoParts = this.#s3 !== null && slot.index === 0 && version % TWO_PART_INTERVAL === 0;
    const body = generatePayload(
      payloadId,
      choosePayloadSize(payloadId, this.#options.sizeMax) + (hasTwoParts ? MIN_PART_BYTES : 0),
    );
    return this.#s3 === null
      ? this.#v1Requests.put(payloadId.object, body, formatContentDigest(body), condition)
      : this.#s3.requests.put(payloadId.object, body, condition, version % MULTIPART_INTERVAL === 0);
  }

  /**
   * Switches the slot to a new object key, because too many writes to the current key have unknown outcomes. The old
   * object is deleted only after the new key is saved; otherwise a restarted canary would report it as lost.
   */
  async #rotateKey(slot: Slot, oldKey: string): Promise<void> {
    const { generation, expectation, history, etag } = slot;
    slot.generation += 1;
    slot.expectation = INITIAL_EXPECTATION;
    slot.history = NO_VERSIONS;
    slot.isFresh = false;
    if ((await this.#save()) !== 'ok') {
      slot.generation = generation;
      slot.expectation = expectation;
      slot.history = history;
    } else if (etag !== null && this.#s3 === null) {
      // Over S3, garbage collection deletes the old key.
      await this.#measure('delete', () => this.#v1Requests.remove(oldKey, { kind: 'etag', etag }), toWriteLabel);
    }
  }

  async #save(): Promise<StateSaveResult> {
    const saveResult = await this.#stateStore.save();
    this.#metrics.recordSave(saveResult === 'ok');
    if (saveResult === 'superseded') this.#shutDown('superseded');
    return saveResult;
  }

  async #measure<T>(op: CanaryOperation, send: () => Promise<T>, toResult: (response: T) => CanaryResult): Promise<T> {
    const { clock } = this.#deps;
    const startedAt = clock.monotonicNow();
    const response = await send();
    this.#metrics.recordOperation(op, toResult(response), elapsedMs(startedAt, clock.monotonicNow()));
    return response;
  }

  #reportFinding(finding: keyof Findings, count: number, key: string): void {
    this.#deps.log(`FOUND ${finding}: ${key}`);
    this.#findings = { ...this.#findings, [finding]: this.#findings[finding] + count };
    this.#metrics.recordFinding(finding, count);
    void this.#save();
  }

  #snapshotState(): CanaryState {
    const slots = this.#slots.map(({ generation, expectation, history }) => ({ generation, expectation, history }));
    return {
      seed: this.#seed,
      run: this.#runId,
      findings: this.#findings,
      slots: this.#s3 === null ? slots : (this.#initialState?.slots ?? []),
      s3: this.#s3 === null ? (this.#initialState?.s3 ?? null) : { bucket: this.#options.bucket, slots },
    };
  }

  #getKey({ index, generation }: Slot): string {
    return `${this.#options.prefix}${index}${generation === 0 ? '' : `.${generation}`}`;
  }

  #shutDown(reason: 'stopped' | 'superseded'): void {
    this.#isStopping = true;
    this.#timer?.cancel();
    if (reason === 'superseded' || this.#inFlight === 0) this.#completion.resolve(reason);
  }
}

function toWriteLabel({ kind }: CanaryWriteResult): CanaryResult {
  return kind;
}
