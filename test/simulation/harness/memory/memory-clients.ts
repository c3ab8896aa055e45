/**
 * Clients of an in-memory cluster. Each client issues sequential puts, gets and deletes, some conditional, through
 * random running nodes. An operation that times out or whose coordinator crashes has an unknown outcome.
 *
 * In a coded cluster, most bodies are large, and the clients also replace bodies with links to themselves.
 */
import { createHash } from 'node:crypto';
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { DhtError, type ErrorCode } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { GetOutcome } from '../../../../src/common/domain/registers/object-operation.ts';
import { KEEP } from '../../../../src/common/domain/registers/register-update.ts';
import type { Coordinator } from '../../../../src/kv/replication/coordinator.ts';
import { checkLinearizability } from '../checkers/linearizability.ts';
import { OBJECT_MODEL, type ModelCondition, type ModelOp, type ModelResult } from '../checkers/object-model.ts';
import { History } from '../history.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import type { ComponentSimulation } from '../component-simulation.ts';
import type { MemoryNode } from './memory-node.ts';
import {
  type WriteCondition,
  decidePut,
  put,
  remove,
  type ConditionalWriteFailure,
} from '../../../support/conditional-writes.ts';

const CLIENT_TIMEOUT_MS = 1_500;
/** Step limit of the linearizability search per key. About one history in 80,000 needs more than 200,000 steps. */
const MAX_SEARCH_STEPS = 2_000_000;
/** One inline size, and one to five stripes of `drawCodedTuning`. */
const CODED_SIZES = [4, 9, 31, 64, 64, 65, 300];
const WRITE_ID_FIELD = 'op';

type WriteResult = { readonly kind: 'done'; readonly result: ModelResult } | ConditionalWriteFailure;

export class MemoryClients {
  readonly #sim: ComponentSimulation;
  readonly #random: SimRandom;
  readonly #nodes: readonly MemoryNode[];
  readonly #keys: readonly string[];
  /** Fraction of operations that are deletes. */
  readonly #deleteShare: number;
  readonly #isCoded: boolean;
  readonly #history = new History();
  /** The last value read for each key, used for conditional writes. */
  readonly #lastRead = new Map<string, { readonly writeId: string; readonly version: Ballot }>();
  #writeCount = 0;
  #isRunning = true;
  readonly counts = { operations: 0, unknown: 0 };

  constructor(sim: ComponentSimulation, nodes: readonly MemoryNode[], names: readonly string[], isCoded: boolean) {
    this.#isCoded = isCoded;
    this.#sim = sim;
    this.#random = sim.random.fork('clients');
    this.#nodes = nodes;
    this.#keys = names;
    this.#deleteShare = sim.choose('delete share', pick(this.#random, [0.15, 0.4]));
  }

  start(count: number, thinkMsMax: number): void {
    for (let i = 0; i < count; i++) void this.#runClient(`c${i}`, thinkMsMax);
  }

  stop(): void {
    this.#isRunning = false;
  }

  async #runClient(client: string, thinkMsMax: number): Promise<void> {
    const { clock } = this.#sim;
    for (;;) {
      await clock.sleep(1 + this.#random.intBelow(thinkMsMax));
      if (!this.#isRunning) return;
      const coordinator = pick(this.#random, this.#nodes).process?.core.replication.coordinator;
      const name = pick(this.#random, this.#keys);
      if (coordinator === undefined) continue;
      this.counts.operations++;
      await Promise.race([this.#runOperation(client, name, coordinator), clock.sleep(CLIENT_TIMEOUT_MS)]);
    }
  }

  /** Runs one random write as a client of its own. */
  async write(name: string, coordinator: Coordinator): Promise<void> {
    const client = `once${this.counts.operations++}`;
    const roll = this.#random.float();
    if (roll < 0.1) await relink(name, coordinator);
    else await (roll < 0.7 ? this.#put(client, name, coordinator) : this.#delete(client, name, coordinator));
  }

  #runOperation(client: string, name: string, coordinator: Coordinator): Promise<unknown> {
    const roll = this.#random.float();
    if (this.#isCoded && roll < 0.1) return relink(name, coordinator);
    if (roll < 0.35) return this.#get(client, name, coordinator);
    return roll < 1 - this.#deleteShare
      ? this.#put(client, name, coordinator)
      : this.#delete(client, name, coordinator);
  }

  /** Returns whether the read succeeded. */
  async read(name: string, coordinator: Coordinator): Promise<boolean> {
    return await this.#get('last', name, coordinator);
  }

  /** Returns the linearizability violation in the history, or null. */
  findViolation(): string | null {
    const check = checkLinearizability(this.#history.entries(), OBJECT_MODEL, MAX_SEARCH_STEPS);
    if (check.kind === 'linearizable') return null;
    if (check.kind === 'undecided') return `the linearizability check of ${check.key} exceeded its step limit`;
    const formatEntries = (entries: typeof check.prefix): string =>
      entries.map((entry) => JSON.stringify(entry)).join('\n');
    return `not linearizable: ${check.key}\n${formatEntries(check.prefix)}\nstuck:\n${formatEntries(check.stuck)}`;
  }

  async #get(client: string, name: string, coordinator: Coordinator): Promise<boolean> {
    const entryId = this.#history.invoke(client, name, { kind: 'get' });
    const outcome = await coordinator.get({ name, wantBody: true });
    if (outcome.kind === 'unavailable') this.#history.drop(entryId);
    else {
      const writeId = outcome.kind === 'found' ? (outcome.record.meta[0]?.[1] ?? String(outcome.body)) : null;
      this.#history.recordResult(entryId, { kind: 'value', writeId });
      if (outcome.kind === 'found' && writeId !== null)
        this.#lastRead.set(name, { writeId, version: outcome.record.version });
    }
    if (outcome.kind === 'unavailable') return this.#rejectLoss(name, outcome.code);
    return outcome.kind === 'found' && this.#isCoded ? await this.#readBody(name, outcome) : true;
  }

  /** Returns false if the stream failed, as it may when the object is replaced. */
  async #readBody(name: string, { record, open }: GetOutcome & { readonly kind: 'found' }): Promise<boolean> {
    const { size } = record.body;
    const reader = open({ offset: 0, length: size });
    const chunks: Buffer[] = [];
    try {
      for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next())
        chunks.push(Buffer.from(chunk));
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      return this.#rejectLoss(name, error.code);
    }
    const writeId = record.meta[0]?.[1] ?? '';
    if (!Buffer.concat(chunks).equals(generateBody(writeId, size)))
      this.#sim.fail(`${name} returned different bytes than ${writeId} wrote`);
    return true;
  }

  /** The faults never destroy more shards than a body can spare. */
  #rejectLoss(name: string, code: ErrorCode): false {
    if (this.#isCoded && code === 'DHT_ERR_DATA_LOST') this.#sim.fail(`${name} is reported as lost`);
    return false;
  }

  #pickCondition(name: string): { readonly wire: WriteCondition; readonly model: ModelCondition } {
    const lastRead = this.#lastRead.get(name);
    if (lastRead !== undefined && chance(this.#random, 0.3)) {
      // Links and recodes advance the version.
      const wire: WriteCondition = this.#isCoded
        ? { kind: 'meta', field: WRITE_ID_FIELD, value: lastRead.writeId }
        : { kind: 'version', versions: [lastRead.version] };
      return { wire, model: { kind: 'tag', tag: lastRead.writeId } };
    }
    const kind = chance(this.#random, 0.15) ? 'absent' : 'none';
    return { wire: { kind }, model: { kind } };
  }

  #put(client: string, name: string, coordinator: Coordinator): Promise<void> {
    const writeId = `v${this.#writeCount++}`;
    const { wire: condition, model } = this.#pickCondition(name);
    return this.#write(client, name, { kind: 'put', writeId, condition: model }, async () => {
      const body = this.#isCoded ? generateBody(writeId, pick(this.#random, CODED_SIZES)) : Buffer.from(writeId);
      const meta = this.#isCoded ? [[WRITE_ID_FIELD, writeId] as const] : [];
      const outcome = await put(coordinator, { name, body, condition, opId: null, contentType: '', meta });
      return outcome.kind === 'stored'
        ? { kind: 'done', result: { kind: 'stored', isCreated: outcome.isCreated } }
        : outcome;
    });
  }

  #delete(client: string, name: string, coordinator: Coordinator): Promise<void> {
    const { wire: condition, model } = this.#pickCondition(name);
    return this.#write(client, name, { kind: 'delete', condition: model }, async () => {
      const outcome = await remove(coordinator, { name, condition, opId: null });
      return outcome.kind === 'deleted'
        ? { kind: 'done', result: { kind: 'deleted', wasPresent: outcome.wasPresent } }
        : outcome;
    });
  }

  async #write(client: string, name: string, op: ModelOp, run: () => Promise<WriteResult>): Promise<void> {
    const entryId = this.#history.invoke(client, name, op);
    const outcome = await run();
    switch (outcome.kind) {
      case 'done':
        this.#history.recordResult(entryId, outcome.result);
        return;
      case 'precondition-failed':
        this.#history.recordResult(entryId, { kind: 'precondition-failed' });
        return;
      case 'not-applied':
        this.#history.drop(entryId);
        return;
      case 'unknown':
        this.counts.unknown++;
    }
  }
}

function generateBody(writeId: string, size: number): Buffer {
  return createHash('shake128', { outputLength: size }).update(writeId).digest();
}

/** Replaces a large body with a link to it, as a copy onto itself does. The value stays the same. */
async function relink(name: string, coordinator: Coordinator): Promise<void> {
  const found = await coordinator.get({ name, wantBody: false });
  if (found.kind !== 'found' || found.record.body.where !== 'file') return;
  const source = found.record;
  const link = await coordinator.copyBody({ sourceName: name, name, source, bytes: null, freesSpace: false });
  if (link.kind !== 'staged') return;
  const outcome = await coordinator.update({
    name,
    body: link.body,
    opId: null,
    change: ({ record }) =>
      record?.kind === 'object' && record.body.bodyId === source.body.bodyId
        ? decidePut({ ...source, condition: { kind: 'none' } }, record)
        : KEEP,
  });
  if (outcome.kind === 'kept' || outcome.kind === 'not-applied') coordinator.discardBody(link.body);
}
