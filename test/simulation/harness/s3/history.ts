/**
 * Records a run of the S3 workload: its requests, the deliveries to its consumers, and every value that was proposed
 * for a head or a bucket record. The chosen values of a head are the order in which its key's changes took effect, so
 * the checker need not search for a linearization. A *tick* is a logical time that orders all recorded steps.
 */
// oxlint-disable-next-line no-restricted-imports -- It does no I/O and is deterministic.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { Registers, StagedBody, UpdateRequest } from '../../../../src/common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import { getModifiedMs } from '../../../../src/model/transaction/write-time.ts';
import type { BucketRecord } from '../../../../src/model/buckets/bucket.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import type { Version } from '../../../../src/model/records/object-version.ts';
import { decodeHead } from '../../../../src/model/records/record-codec.ts';
import { EMPTY_HEAD, type Head, type OutboxEvent } from '../../../../src/model/records/records.ts';
import { toSeq } from '../../../../src/model/records/seq.ts';
import { NO_ATTRIBUTES, type KeyRequest, type VersionSummary } from './reference.ts';

export const BUCKET = 'bucket';
/** The length of a lifecycle rule's day in milliseconds. */
export const DAY_MS = 1_000;

/** A client's request, including its retries under one idempotency key. */
export interface Operation {
  readonly request: KeyRequest | { readonly kind: 'list' | 'set-versioning' };
  readonly key: string;
  /** The bucket for which the request was authorized. */
  readonly bucketId: string;
  readonly startTick: number;
  readonly startMs: number;
  /** Settings that were acknowledged before this tick must apply. For an upload, it is when the body ended. */
  settingsTick: number;
  endTick: number;
  attempts: number;
  /** The client retries as an AWS SDK does, so a retry may be too old to be recognized. */
  isSdkCall?: boolean;
  /** As in the reference model, or "failed" (not applied) or "unknown". */
  result: string;
  listed?: readonly VersionSummary[];
}

/** A value that was proposed for a register. If it was chosen, that happened between its two ticks. */
export interface Write<Value> {
  readonly value: Value;
  readonly seq: string;
  readonly parent: Write<Value> | undefined;
  /** Absent for a background job. */
  readonly operation: Operation | undefined;
  /** The writer declared that the write is not the commit of a change. */
  readonly isBookkeeping: boolean;
  readonly modifiedMs: number;
  readonly proposedMs: number;
  readonly proposedTick: number;
  /** Infinity unless the value is known to be chosen. */
  chosenTick: number;
}

export interface Delivery {
  readonly key: string;
  readonly bucketId: string;
  readonly startTick: number;
  /** Empty for the `latest-state` consumer. */
  readonly events: readonly OutboxEvent[];
}

export interface KnownUpload {
  readonly key: string;
  readonly bucketId: string;
  readonly initiatedMs: number;
  /** The number of UploadPart requests so far. */
  partCount: number;
}

export class History {
  readonly operations: Operation[] = [];
  readonly deliveries: Delivery[] = [];
  readonly uploads = new Map<string, KnownUpload>();
  /** The request on whose behalf the model is running. */
  readonly context = new AsyncLocalStorage<Operation | undefined>();
  readonly #clock: Clock;
  readonly #writes = new Map<string, Map<string, Write<unknown>>>();
  readonly #documents = new WeakMap<StagedBody, Buffer>();
  #tick = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  tick(): number {
    return ++this.#tick;
  }

  /** Returns the chosen heads of a key, oldest first. A tombstone is an empty head. */
  listHeads(key: string): readonly Write<Head>[] {
    return this.#listChosen(`${BUCKET}/${key}`) as Write<Head>[];
  }

  listBucketRecords(): readonly Write<BucketRecord>[] {
    return this.#listChosen(BUCKET_PREFIX + BUCKET) as Write<BucketRecord>[];
  }

  /** A value is chosen no later than any value that was derived from it. */
  markChosen(name: string, version: Ballot): void {
    let write = this.#writes.get(name)?.get(formatWriteId(version));
    for (; write?.chosenTick === Infinity; write = write.parent) write.chosenTick = this.#tick;
  }

  /** Returns registers that record what passes through them. */
  observe(registers: Registers): Registers {
    return {
      ...bindRegisters(registers),
      get: async (request) => {
        const outcome = await registers.get(request);
        if (outcome.kind === 'found') this.markChosen(request.name, outcome.record.version);
        return outcome;
      },
      stage: async (name, data, algorithm) => {
        const outcome = await registers.stage(name, data, algorithm);
        if (outcome.kind === 'staged' && Buffer.isBuffer(data)) this.#documents.set(outcome.body, data);
        return outcome;
      },
      update: (request) => this.#update(registers, request),
      serialize: (name, work) => {
        // Queued work would otherwise inherit the context of the request before it.
        const operation = this.context.getStore();
        return registers.serialize(name, (onConflict) => this.context.run(operation, work, onConflict));
      },
    };
  }

  async #update(registers: Registers, request: UpdateRequest): ReturnType<Registers['update']> {
    const { name } = request;
    if (!name.startsWith(`${BUCKET}/`) && !name.startsWith(BUCKET_PREFIX)) return await registers.update(request);
    const operation = this.context.getStore();
    const writes = this.#writes.get(name) ?? new Map<string, Write<unknown>>();
    this.#writes.set(name, writes);
    let seen = undefined as Ballot | undefined;
    const change: UpdateRequest['change'] = (state, ballot) => {
      const result = request.change(state, ballot);
      seen = state.record?.version;
      if (result.kind === 'keep') return result;
      writes.set(formatWriteId(ballot), {
        value: result.kind === 'delete' ? EMPTY_HEAD : this.#decode(request, result as unknown as LiveRecord),
        seq: toSeq(ballot),
        parent: seen && writes.get(formatWriteId(seen)),
        operation,
        isBookkeeping: request.isIdempotent === true,
        modifiedMs: getModifiedMs(ballot, this.#clock.wallNow()),
        proposedMs: this.#clock.wallNow(),
        proposedTick: this.tick(),
        chosenTick: Infinity,
      });
      return result;
    };
    const outcome = await registers.update({ ...request, change });
    if (outcome.kind === 'written') this.markChosen(name, outcome.version);
    if (outcome.kind === 'kept' && seen !== undefined) this.markChosen(name, seen);
    return outcome;
  }

  #decode({ name, body }: UpdateRequest, record: LiveRecord): unknown {
    return name.startsWith(BUCKET_PREFIX) && body ? JSON.parse(String(this.#documents.get(body))) : decodeHead(record);
  }

  #listChosen(name: string): Write<unknown>[] {
    const chosen = [...(this.#writes.get(name)?.values() ?? [])].filter(({ chosenTick }) => chosenTick < Infinity);
    return chosen.sort((a, b) => (a.seq < b.seq ? -1 : 1));
  }
}

/** Returns a plain object, so that callers can spread it and override some methods. */
export function bindRegisters(registers: Registers): Registers {
  return {
    get: (request) => registers.get(request),
    list: (request) => registers.list(request),
    update: (request) => registers.update(request),
    stage: (name, data, algorithm) => registers.stage(name, data, algorithm),
    copyBody: (request) => registers.copyBody(request),
    discardBody: (body) => registers.discardBody(body),
    serialize: (name, work) => registers.serialize(name, work),
  };
}

/** The workload stores a request's label as the content type. */
export function summarize(version: Version): VersionSummary {
  const { id, seq } = version;
  if (version.kind !== 'object') return { ...NO_ATTRIBUTES, id, seq, label: null };
  const { tags, legalHold, retention } = version.protection;
  const label = version.metadata.contentType;
  return { id, seq, label, tag: tags[0]?.[1] ?? null, hasLegalHold: legalHold === 'ON', retention };
}

function formatWriteId({ epoch, hlc, nodeId }: Ballot): string {
  return `${epoch} ${hlc} ${nodeId}`;
}
