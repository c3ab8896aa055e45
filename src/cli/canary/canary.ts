/**
 * The durability canary: continuously writes, reads, deletes and verifies a bounded set of objects, and counts
 * violations. It takes a fixed number of turns per second, with at most one in flight per object and INFLIGHT_MAX in
 * total. A turn is a read, a write (preceded by a save of the state) or, over S3, an audit of an object's versions.
 *
 * Reads go to an object in doubt first, then to the least recently read one. See expectation.ts for how responses are
 * judged, version-auditor.ts for noncurrent versions, and canary-state.ts for what survives a restart.
 */
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { HttpClient } from '../../common/ports/http-client.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Random } from '../../common/ports/random.ts';
import { CanaryMetrics, type Operation, type Result } from './canary-metrics.ts';
import { CanaryRequests, type Condition, type WriteAnswer } from './canary-requests.ts';
import {
  NEW_SLOT,
  NO_FINDINGS,
  NO_VERSIONS,
  slotIndexOf,
  stateName,
  type CanaryState,
  type Findings,
  type VersionHistory,
} from './canary-state.ts';
import {
  ABSENT,
  NOTHING_KNOWN,
  acknowledged,
  begun,
  isWritable,
  observed,
  PENDING_MAX,
  refused,
  type DoubtRules,
  type Expectation,
} from './expectation.ts';
import { digestHeader, payload, sizeOf, versionIn } from './payload.ts';
import { PART_BYTES_MIN } from './s3-client.ts';
import { S3Requests, type S3RequestOptions } from './s3-requests.ts';
import { StateKeeper, type Saved } from './state-keeper.ts';
import { addVersion, VersionAuditor } from './version-auditor.ts';

/** auto: S3, or /v1 if the gateway refuses to set up the bucket. */
export const CANARY_APIS = ['auto', 's3', 'v1'] as const;

export interface CanaryOptions extends S3RequestOptions {
  readonly api: (typeof CANARY_APIS)[number];
  /** All names begin with it. */
  readonly prefix: string;
  /** Lower-case hex: what the bytes follow from. */
  readonly seed: string;
  readonly objects: number;
  /** Turns a second. */
  readonly rate: number;
  /** Bytes of the largest object, not counting the first part of a two-part upload. */
  readonly sizeMax: number;
}

export interface CanaryDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly http: HttpClient;
  readonly meter: Meter;
  /** A line for people. */
  readonly note: (line: string) => void;
}

/** Requests under way at most. */
const INFLIGHT_MAX = 16;
const LOAD_RETRY_MS = 1000;
/** Milliseconds between two reads of an object in doubt: other gateways, and time for what is under way. */
const DOUBT_DELAY_MS = 500;
const DOUBT: DoubtRules = { readsMin: 5, forMs: 10_000 };
const RUN_BYTES = 8;
/** Of 100 turns: the other ones read. */
const WRITES_IN_100 = 40;
/** Of 100 writes of an object that is there. */
const DELETES_IN_100 = 20;
/** An S3 object is not written again until it has been audited, which bounds its versions. */
const WRITES_PER_AUDIT = 3;
/** Every Nth version of an S3 object is a multipart upload. */
const MULTIPART_INTERVAL = 4;
/** Every Nth version of the first object has two parts. Only that object is affected, because a part takes 5 MiB. */
const TWO_PART_INTERVAL = 2 * MULTIPART_INTERVAL;
const GC_INTERVAL_MS = 300_000;

interface Slot {
  readonly index: number;
  generation: number;
  expectation: Expectation;
  history: VersionHistory;
  writesSinceAudit: number;
  /** Of what is settled; null: of absence. */
  etag: string | null;
  /** Whether what is settled was so at the last look: else it is read before it is written. */
  isFresh: boolean;
  isBusy: boolean;
  isCorrupt: boolean;
  /** Seconds since 1970; 0: not yet. */
  verifiedAt: number;
  readAtMs: number;
  /** Not read before, on the monotonic clock. */
  notBeforeMs: number;
}

export class Canary {
  readonly #deps: CanaryDeps;
  readonly #options: CanaryOptions;
  readonly #requests: CanaryRequests;
  readonly #metrics: CanaryMetrics;
  readonly #keeper: StateKeeper;
  readonly #run: string;
  readonly #startedAt: number;
  readonly #ended = Promise.withResolvers<'stopped' | 'superseded'>();
  /** Null over /v1. */
  #s3: { readonly requests: S3Requests; readonly auditor: VersionAuditor } | null = null;
  /** As loaded. The slots of the API that is not in use are saved unchanged. */
  #loaded: CanaryState | null = null;
  #nextGcAtMs = 0;
  #seed: string;
  #findings: Findings = NO_FINDINGS;
  #slots: readonly Slot[] = [];
  #inflight = 0;
  #timer: Timer | null = null;
  #isStopping = false;

  constructor(deps: CanaryDeps, options: CanaryOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#seed = options.seed;
    this.#run = deps.random.hex(RUN_BYTES);
    this.#startedAt = deps.clock.wallNow() / 1000;
    this.#requests = new CanaryRequests({ ...deps, random: deps.random.fork('gateway') }, options);
    this.#keeper = new StateKeeper(this.#requests, stateName(options.prefix), this.#run, () => this.#state());
    this.#metrics = new CanaryMetrics(deps.meter, () => ({
      objects: this.#slots.filter(({ expectation: { settled } }) => settled !== null && settled !== ABSENT).length,
      usesS3: Number(this.#s3 !== null),
      doubtful: this.#slots.filter(({ expectation }) => expectation.doubt !== null).length,
      unknownWrites: this.#slots.reduce((sum, { expectation }) => sum + expectation.pending.length, 0),
      oldestVerified: this.#slots.reduce(
        (oldest, { verifiedAt }) => Math.min(oldest, verifiedAt === 0 ? this.#startedAt : verifiedAt),
        this.#slots.length === 0 ? this.#startedAt : Infinity,
      ),
    }));
  }

  /** Resolves once it was stopped and nothing is under way, or another canary took the set over. */
  get ended(): Promise<'stopped' | 'superseded'> {
    return this.#ended.promise;
  }

  get findings(): Findings {
    return this.#findings;
  }

  start(): void {
    void this.#load();
  }

  stop(): void {
    this.#end('stopped');
  }

  async #load(): Promise<void> {
    const loaded = await this.#keeper.load();
    if (loaded.kind === 'unavailable') return this.#loadLater(loaded.reason);
    const failure = await this.#selectApi();
    if (failure !== null) return this.#loadLater(failure);
    const { prefix, objects, seed, bucket } = this.#options;
    const kept = loaded.kind === 'found' ? loaded.state : null;
    this.#seed = kept?.seed ?? seed;
    this.#findings = kept?.findings ?? NO_FINDINGS;
    this.#loaded = kept;
    const s3Slots = kept?.s3?.bucket === bucket ? kept.s3.slots : [];
    const slots = this.#s3 === null ? (kept?.slots ?? []) : s3Slots;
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
    // From here on an earlier canary that still runs can save nothing, so it can write nothing.
    if ((await this.#keeper.save()) !== 'ok') return this.#loadLater('what the canary remembers can not be saved');
    for (const [finding, found] of Object.entries(this.#findings) as [keyof Findings, number][])
      this.#metrics.found(finding, found);
    if (loaded.kind === 'unreadable') this.#found('corrupt', 1, stateName(prefix));
    const signing = this.#s3?.requests.isSigned === false ? ', unsigned because the token has no name' : '';
    const where = this.#s3 === null ? 'over /v1' : `in S3 bucket ${bucket}${signing}`;
    this.#deps.note(`${slots.length === 0 ? 'starts' : 'resumes'} with ${count} objects under ${prefix} ${where}`);
    this.#turn();
  }

  /** Sets up the bucket if S3 is wanted. Returns null when done, or the reason to retry. */
  async #selectApi(): Promise<string | null> {
    const { api, bucket } = this.#options;
    this.#s3 = null;
    if (api === 'v1') return null;
    const requests = new S3Requests({ ...this.#deps, random: this.#deps.random.fork('s3') }, this.#options);
    const result = await requests.client.ensureVersionedBucket();
    if (result.kind !== 'ok') {
      const reason = `cannot set up versioned bucket ${bucket} (${result.reason})`;
      if (api === 's3' || result.kind !== 'rejected' || result.code === 'RequestTimeTooSkewed') return reason;
      this.#deps.note(`WARNING: ${reason}; falling back to /v1, so S3 is not checked`);
      return null;
    }
    const auditor = new VersionAuditor({
      requests,
      decode: (key, body) => versionIn(body, this.#seed, key),
      report: (finding, what) => this.#found(finding, 1, what),
      save: async () => (await this.#save()) === 'ok' && !this.#isStopping,
      timed: (op, send, toResult) => this.#timed(op, send, toResult),
    });
    this.#s3 = { requests, auditor };
    return null;
  }

  #loadLater(reason: string): void {
    if (this.#isStopping) return;
    const hint = reason === 'DHT_ERR_UNAUTHORIZED' ? '; check DHT_TOKEN, DHT_TOKEN_FILE or --token-file' : '';
    this.#deps.note(`waits for the ring: ${reason}${hint}`);
    this.#timer = this.#deps.clock.after(LOAD_RETRY_MS, () => void this.#load());
  }

  #turn(): void {
    if (this.#isStopping) return;
    this.#timer = this.#deps.clock.after(1000 / this.#options.rate, () => this.#turn());
    if (this.#inflight >= INFLIGHT_MAX) {
      this.#metrics.skipped();
      return;
    }
    if (this.#s3 !== null && this.#deps.clock.monotonicNow() >= this.#nextGcAtMs)
      this.#track(this.#collectGarbage(this.#s3.auditor));
    const step = this.#nextStep();
    if (step === null) return;
    const { kind, slot } = step;
    slot.isBusy = true;
    this.#track(
      (kind === 'read' ? this.#read(slot) : this.#writeOrAudit(slot)).then(() => {
        slot.isBusy = false;
      }),
    );
  }

  #track(work: Promise<void>): void {
    this.#inflight += 1;
    void work.then(() => {
      this.#inflight -= 1;
      if (this.#isStopping && this.#inflight === 0) this.#ended.resolve('stopped');
    });
  }

  async #collectGarbage(auditor: VersionAuditor): Promise<void> {
    const { prefix } = this.#options;
    this.#nextGcAtMs = Infinity;
    await auditor.collectGarbage(prefix, (key) => {
      const slot = this.#slots[slotIndexOf(key, prefix) ?? -1];
      if (slot === undefined || slot.isBusy) return 'ignore';
      return key === this.#name(slot) ? 'current' : 'retired';
    });
    this.#nextGcAtMs = this.#deps.clock.monotonicNow() + GC_INTERVAL_MS;
  }

  async #writeOrAudit(slot: Slot): Promise<void> {
    if (this.#s3 === null || slot.writesSinceAudit < WRITES_PER_AUDIT) await this.#write(slot);
    else if (await this.#s3.auditor.audit(this.#name(slot), slot)) slot.writesSinceAudit = 0;
  }

  #nextStep(): { readonly kind: 'read' | 'write'; readonly slot: Slot } | null {
    const now = this.#deps.clock.monotonicNow();
    const idle = this.#slots.filter(({ isBusy, notBeforeMs }) => !isBusy && now >= notBeforeMs);
    const inDoubt = idle.find(({ expectation }) => expectation.doubt !== null);
    if (inDoubt !== undefined) return { kind: 'read', slot: inDoubt };
    if (this.#deps.random.below(100) < WRITES_IN_100) {
      const writable = idle.filter(({ expectation, isFresh }) => isFresh && isWritable(expectation));
      const slot = writable.length === 0 ? undefined : writable[this.#deps.random.below(writable.length)];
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
    const name = this.#name(slot);
    const answer = await this.#timed(
      'get',
      () => (this.#s3?.requests ?? this.#requests).read(name),
      ({ kind }) => (kind === 'body' || kind === 'absent' ? 'ok' : kind),
    );
    const now = clock.monotonicNow();
    slot.readAtMs = now;
    if (answer.kind === 'unavailable' || answer.kind === 'error') return;
    const seen = answer.kind === 'absent' ? ABSENT : versionIn(answer.body, this.#seed, name);
    if (seen === null) {
      if (!slot.isCorrupt) this.#found('corrupt', 1, name);
      slot.isCorrupt = true;
      return;
    }
    slot.isCorrupt = false;
    const { expectation, verdict } = observed(slot.expectation, seen, now, DOUBT);
    slot.expectation = expectation;
    slot.etag = answer.kind === 'absent' ? null : answer.etag;
    slot.isFresh = true;
    switch (verdict.kind) {
      case 'doubtful':
        slot.notBeforeMs = now + DOUBT_DELAY_MS;
        return;
      case 'expected':
        break;
      case 'stale':
        this.#found('stale', verdict.reads, name);
        break;
      case 'lost':
      case 'resurrected':
      case 'unexpected':
        this.#found(verdict.kind, 1, name);
        // The audit must not count the same loss again.
        slot.history = NO_VERSIONS;
        break;
    }
    slot.history = addVersion(slot.history, answer.versionId, seen);
    slot.verifiedAt = clock.wallNow() / 1000;
    if (expectation.pending.length >= PENDING_MAX) await this.#takeAnotherName(slot, name);
  }

  async #write(slot: Slot): Promise<void> {
    const name = this.#name(slot);
    const isDelete = slot.expectation.settled !== ABSENT && this.#deps.random.below(100) < DELETES_IN_100;
    const { expectation, write } = begun(slot.expectation, isDelete ? 'delete' : 'store');
    const condition: Condition = slot.etag === null ? { kind: 'absent' } : { kind: 'etag', etag: slot.etag };
    slot.expectation = expectation;
    const saved = await this.#save();
    if (saved !== 'ok' || this.#isStopping) {
      // It never left.
      slot.expectation = refused(slot.expectation, write);
      return;
    }
    slot.writesSinceAudit += 1;
    const answer = isDelete
      ? await this.#timed('delete', () => (this.#s3?.requests ?? this.#requests).remove(name, condition), resultOf)
      : await this.#timed('put', () => this.#put(slot, write.result, condition), resultOf);
    switch (answer.kind) {
      case 'ok':
        slot.expectation = acknowledged(slot.expectation, write);
        slot.etag = isDelete ? null : answer.etag;
        slot.history = addVersion(slot.history, answer.versionId, write.result);
        return;
      case 'unknown':
        slot.isFresh = false;
        return;
      case 'conflict':
      case 'error':
        slot.isFresh = false;
        slot.expectation = refused(slot.expectation, write);
        return;
      case 'unavailable':
        slot.expectation = refused(slot.expectation, write);
        return;
    }
  }

  #put(slot: Slot, version: number, condition: Condition): Promise<WriteAnswer> {
    const name = { seed: this.#seed, object: this.#name(slot), version };
    const hasTwoParts = this.#s3 !== null && slot.index === 0 && version % TWO_PART_INTERVAL === 0;
    const body = payload(name, sizeOf(name, this.#options.sizeMax) + (hasTwoParts ? PART_BYTES_MIN : 0));
    return this.#s3 === null
      ? this.#requests.store(name.object, body, digestHeader(body), condition)
      : this.#s3.requests.put(name.object, body, condition, version % MULTIPART_INTERVAL === 0);
  }

  /**
   * Creates without an outcome stay possible for ever; with too many of them an object says too little. The old one
   * goes only once the new name is kept: a canary that goes on from here would miss it.
   */
  async #takeAnotherName(slot: Slot, old: string): Promise<void> {
    const { generation, expectation, history, etag } = slot;
    slot.generation += 1;
    slot.expectation = NOTHING_KNOWN;
    slot.history = NO_VERSIONS;
    slot.isFresh = false;
    if ((await this.#save()) !== 'ok') {
      slot.generation = generation;
      slot.expectation = expectation;
      slot.history = history;
    } else if (etag !== null && this.#s3 === null) {
      // Over S3, garbage collection deletes the old key.
      await this.#timed('delete', () => this.#requests.remove(old, { kind: 'etag', etag }), resultOf);
    }
  }

  async #save(): Promise<Saved> {
    const saved = await this.#keeper.save();
    this.#metrics.saved(saved === 'ok');
    if (saved === 'superseded') this.#end('superseded');
    return saved;
  }

  async #timed<T>(op: Operation, send: () => Promise<T>, resultIn: (answer: T) => Result): Promise<T> {
    const { clock } = this.#deps;
    const from = clock.monotonicNow();
    const answer = await send();
    this.#metrics.operation(op, resultIn(answer), elapsedMs(from, clock.monotonicNow()));
    return answer;
  }

  #found(finding: keyof Findings, count: number, name: string): void {
    this.#deps.note(`FOUND ${finding}: ${name}`);
    this.#findings = { ...this.#findings, [finding]: this.#findings[finding] + count };
    this.#metrics.found(finding, count);
    void this.#save();
  }

  #state(): CanaryState {
    const slots = this.#slots.map(({ generation, expectation, history }) => ({ generation, expectation, history }));
    return {
      seed: this.#seed,
      run: this.#run,
      findings: this.#findings,
      slots: this.#s3 === null ? slots : (this.#loaded?.slots ?? []),
      s3: this.#s3 === null ? (this.#loaded?.s3 ?? null) : { bucket: this.#options.bucket, slots },
    };
  }

  #name({ index, generation }: Slot): string {
    return `${this.#options.prefix}${index}${generation === 0 ? '' : `.${generation}`}`;
  }

  #end(how: 'stopped' | 'superseded'): void {
    this.#isStopping = true;
    this.#timer?.cancel();
    if (how === 'superseded' || this.#inflight === 0) this.#ended.resolve(how);
  }
}

function resultOf({ kind }: WriteAnswer): Result {
  return kind;
}
