/**
 * The durability canary: continuously writes, reads, deletes and verifies a bounded set of objects, and counts
 * violations. It starts operations at a fixed rate, with at most one in flight per object and MAX_IN_FLIGHT in total.
 * An operation is a read, a write (preceded by a state save) or an audit of an object's versions.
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
import {
  NEW_SLOT,
  NO_FINDINGS,
  NO_VERSIONS,
  parseSlotIndex,
  getStateBucket,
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
import { generatePayload, choosePayloadSize, verifyPayload } from './payload.ts';
import { S3Requests, type CanaryRequestOptions, type CanaryWriteResult } from './s3-requests.ts';
import { CanaryStateStore, type StateSaveResult } from './state-store.ts';
import { addVersion, VersionAuditor } from './version-auditor.ts';

export interface CanaryOptions extends CanaryRequestOptions {
  /** The versioned bucket of the objects. */
  readonly bucket: string;
  /** Key prefix of all canary objects. */
  readonly prefix: string;
  /** Lowercase hex seed for the object contents. */
  readonly seed: string;
  readonly objects: number;
  /** Operations per second. */
  readonly rate: number;
  /** Maximum object size in bytes, excluding the first part of a two-part upload. */
  readonly sizeMax: number;
  /** Size of every part of a multipart upload except the last. */
  readonly partBytes: number;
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
/** After this many writes, an object's versions must be audited before the next write. This bounds their number. */
const WRITES_PER_AUDIT = 3;
/** Every Nth version of an object is a multipart upload. */
const MULTIPART_INTERVAL = 4;
/**
 * Every Nth version of the first object has two parts. Other objects never do, to avoid the 5 MiB minimum part size.
 */
const TWO_PART_INTERVAL = 2 * MULTIPART_INTERVAL;
const GC_INTERVAL_MS = 300_000;
const CREDENTIAL_ERRORS = ['AccessDenied', 'InvalidAccessKeyId', 'SignatureDoesNotMatch'];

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
  readonly #requests: S3Requests;
  readonly #stateRequests: S3Requests;
  readonly #auditor: VersionAuditor;
  readonly #metrics: CanaryMetrics;
  readonly #stateStore: CanaryStateStore;
  readonly #runId: string;
  readonly #startedAt: number;
  readonly #completion = Promise.withResolvers<'stopped' | 'superseded'>();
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
    const requestDeps = { ...deps, random: deps.random.fork('gateway') };
    this.#requests = new S3Requests(requestDeps, options, options.bucket);
    this.#stateRequests = new S3Requests(requestDeps, options, getStateBucket(options.bucket));
    this.#stateStore = new CanaryStateStore(this.#stateRequests, getStateKey(options.prefix), this.#runId, () =>
      this.#snapshotState(),
    );
    this.#auditor = new VersionAuditor({
      requests: this.#requests,
      decode: (key, body) => verifyPayload(body, this.#seed, key),
      report: (finding, subject) => this.#reportFinding(finding, 1, subject),
      save: async () => (await this.#save()) === 'ok' && !this.#isStopping,
      measure: (op, send) => this.#measure(op, send),
    });
    this.#metrics = new CanaryMetrics(deps.meter, () => ({
      objects: this.#slots.filter(({ expectation: { confirmed } }) => confirmed !== null && confirmed !== ABSENT)
        .length,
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
    const failure = await this.#ensureBuckets();
    if (failure !== null) return this.#scheduleReload(failure);
    const loadResult = await this.#stateStore.load();
    if (loadResult.kind === 'unavailable') return this.#scheduleReload(loadResult.reason);
    const { prefix, objects, seed, bucket } = this.#options;
    const savedState = loadResult.kind === 'found' ? loadResult.state : null;
    this.#seed = savedState?.seed ?? seed;
    this.#findings = savedState?.findings ?? NO_FINDINGS;
    const slots = savedState?.slots ?? [];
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
    const verb = slots.length === 0 ? 'starting' : 'resuming';
    this.#deps.log(`${verb} with ${count} objects under ${prefix} in bucket ${bucket}`);
    this.#tick();
  }

  /** Returns null on success, or the reason to retry. */
  async #ensureBuckets(): Promise<string | null> {
    const { bucket } = this.#options;
    const versioned = await this.#requests.ensureBucket({ isVersioned: true });
    const result = versioned.kind === 'ok' ? await this.#stateRequests.ensureBucket({ isVersioned: false }) : versioned;
    if (result.kind === 'ok') return null;
    const hint = CREDENTIAL_ERRORS.includes(result.code) ? '; check DHT_TOKEN, DHT_TOKEN_FILE or --token-file' : '';
    return `cannot set up the buckets ${bucket} and ${getStateBucket(bucket)} (${result.reason})${hint}`;
  }

  #scheduleReload(reason: string): void {
    if (this.#isStopping) return;
    this.#deps.log(`waiting for the cluster: ${reason}`);
    this.#timer = this.#deps.clock.after(LOAD_RETRY_MS, () => void this.#load());
  }

  #tick(): void {
    if (this.#isStopping) return;
    this.#timer = this.#deps.clock.after(1000 / this.#options.rate, () => this.#tick());
    if (this.#inFlight >= MAX_IN_FLIGHT) {
      this.#metrics.recordSkip();
      return;
    }
    if (this.#deps.clock.monotonicNow() >= this.#nextGcAtMs) this.#trackInFlight(this.#collectGarbage());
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

  async #collectGarbage(): Promise<void> {
    const { prefix } = this.#options;
    this.#nextGcAtMs = Infinity;
    await this.#auditor.collectGarbage(prefix, (key) => {
      const slot = this.#slots[parseSlotIndex(key, prefix) ?? -1];
      if (slot === undefined || slot.isBusy) return 'ignore';
      return key === this.#getKey(slot) ? 'current' : 'retired';
    });
    this.#nextGcAtMs = this.#deps.clock.monotonicNow() + GC_INTERVAL_MS;
  }

  async #writeOrAudit(slot: Slot): Promise<void> {
    if (slot.writesSinceAudit < WRITES_PER_AUDIT) await this.#write(slot);
    else if (await this.#auditor.audit(this.#getKey(slot), slot)) slot.writesSinceAudit = 0;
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
    const response = await this.#measure('get', () => this.#requests.read(key));
    const now = clock.monotonicNow();
    slot.readAtMs = now;
    if (response.kind !== 'ok') return;
    const { object } = response;
    const observedVersion = object === null ? ABSENT : verifyPayload(object.body, this.#seed, key);
    if (observedVersion === null) {
      if (!slot.isCorrupt) this.#reportFinding('corrupt', 1, key);
      slot.isCorrupt = true;
      return;
    }
    slot.isCorrupt = false;
    const { expectation, check } = checkRead(slot.expectation, observedVersion, now, ANOMALY_THRESHOLDS);
    slot.expectation = expectation;
    slot.etag = object?.etag ?? null;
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
    if (expectation.pending.length >= MAX_PENDING_WRITES) await this.#rotateKey(slot);
  }

  async #write(slot: Slot): Promise<void> {
    const key = this.#getKey(slot);
    const isDelete = slot.expectation.confirmed !== ABSENT && this.#deps.random.intBelow(100) < DELETE_PERCENT;
    const { expectation, write } = beginWrite(slot.expectation, isDelete ? 'delete' : 'put');
    const replaces = slot.etag;
    slot.expectation = expectation;
    const saveResult = await this.#save();
    if (saveResult !== 'ok' || this.#isStopping) {
      // The write was never sent.
      slot.expectation = discardWrite(slot.expectation, write);
      return;
    }
    slot.writesSinceAudit += 1;
    const response = isDelete
      ? await this.#measure('delete', () => this.#requests.remove(key, replaces))
      : await this.#measure('put', () => this.#put(slot, write.result, replaces));
    switch (response.kind) {
      case 'ok':
        slot.expectation = acknowledgeWrite(slot.expectation, write);
        slot.etag = response.etag;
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

  #put(slot: Slot, version: number, replaces: string | null): Promise<CanaryWriteResult> {
    const payloadId = { seed: this.#seed, object: this.#getKey(slot), version };
    const hasTwoParts = slot.index === 0 && version % TWO_PART_INTERVAL === 0;
    const body = generatePayload(
      payloadId,
      choosePayloadSize(payloadId, this.#options.sizeMax) + (hasTwoParts ? this.#options.partBytes : 0),
    );
    return version % MULTIPART_INTERVAL === 0
      ? this.#requests.putMultipart(payloadId.object, body, replaces, this.#options.partBytes)
      : this.#requests.put(payloadId.object, body, replaces);
  }

  /**
   * Switches the slot to a new object key, because too many writes to the current key have unknown outcomes. Garbage
   * collection deletes the old object after the new key is saved; earlier, a restarted canary would report it as lost.
   */
  async #rotateKey(slot: Slot): Promise<void> {
    const { generation, expectation, history } = slot;
    slot.generation += 1;
    slot.expectation = INITIAL_EXPECTATION;
    slot.history = NO_VERSIONS;
    slot.isFresh = false;
    if ((await this.#save()) !== 'ok') {
      slot.generation = generation;
      slot.expectation = expectation;
      slot.history = history;
    }
  }

  async #save(): Promise<StateSaveResult> {
    const saveResult = await this.#stateStore.save();
    this.#metrics.recordSave(saveResult === 'ok');
    if (saveResult === 'superseded') this.#shutDown('superseded');
    return saveResult;
  }

  async #measure<T extends { readonly kind: CanaryResult }>(op: CanaryOperation, send: () => Promise<T>): Promise<T> {
    const { clock } = this.#deps;
    const startedAt = clock.monotonicNow();
    const response = await send();
    this.#metrics.recordOperation(op, response.kind, elapsedMs(startedAt, clock.monotonicNow()));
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
    return { seed: this.#seed, run: this.#runId, findings: this.#findings, slots };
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
