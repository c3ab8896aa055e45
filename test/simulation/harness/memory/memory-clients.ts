/**
 * Clients of an in-memory cluster. Each client issues sequential puts, gets and deletes, some conditional, through
 * random running nodes. An operation that times out or whose coordinator crashes has an unknown outcome.
 */
import type { Ballot } from '../../../../src/common/domain/ballot.ts';
import type { GetOutcome } from '../../../../src/common/domain/object-operation.ts';
import type { Coordinator } from '../../../../src/kv/replication/coordinator.ts';
import { checkLinearizability } from '../checkers/linearizability.ts';
import { OBJECT_MODEL, type ModelCondition, type ModelOp, type ModelResult } from '../checkers/object-model.ts';
import { History } from '../history.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import type { Simulation } from '../simulation.ts';
import type { MemoryNode } from './memory-node.ts';
import { type WriteCondition, put, remove, type ConditionalWriteFailure } from '../../../support/conditional-writes.ts';

const CLIENT_TIMEOUT_MS = 1_500;
/** Step limit of the linearizability search per key. About one history in 80,000 needs more than 200,000 steps. */
const MAX_SEARCH_STEPS = 2_000_000;

type WriteResult = { readonly kind: 'done'; readonly result: ModelResult } | ConditionalWriteFailure;

export class MemoryClients {
  readonly #sim: Simulation;
  readonly #random: SimRandom;
  readonly #nodes: readonly MemoryNode[];
  readonly #keys: readonly string[];
  /** Fraction of operations that are deletes. */
  readonly #deleteShare: number;
  readonly #history = new History();
  /** The last value read for each key, used for conditional writes. */
  readonly #lastRead = new Map<string, { readonly writeId: string; readonly version: Ballot }>();
  #writeCount = 0;
  #isRunning = true;
  readonly counts = { operations: 0, unknown: 0 };

  constructor(sim: Simulation, nodes: readonly MemoryNode[], names: readonly string[]) {
    this.#sim = sim;
    this.#random = sim.random.fork('clients');
    this.#nodes = nodes;
    this.#keys = names;
    this.#deleteShare = pick(this.#random, [0.15, 0.4]);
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
      const roll = this.#random.float();
      const operation =
        roll < 0.35
          ? this.#get(client, name, coordinator)
          : roll < 1 - this.#deleteShare
            ? this.#put(client, name, coordinator)
            : this.#delete(client, name, coordinator);
      await Promise.race([operation, clock.sleep(CLIENT_TIMEOUT_MS)]);
    }
  }

  /** Returns whether the read succeeded. */
  async read(name: string, coordinator: Coordinator): Promise<boolean> {
    return (await this.#get('last', name, coordinator)).kind !== 'unavailable';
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

  async #get(client: string, name: string, coordinator: Coordinator): Promise<GetOutcome> {
    const entryId = this.#history.invoke(client, name, { kind: 'get' });
    const outcome = await coordinator.get({ name, consistency: 'linearizable', wantBody: true });
    if (outcome.kind === 'unavailable') this.#history.drop(entryId);
    else {
      const writeId = outcome.kind === 'found' ? String(outcome.body) : null;
      this.#history.recordResult(entryId, { kind: 'value', writeId });
      if (outcome.kind === 'found' && writeId !== null)
        this.#lastRead.set(name, { writeId, version: outcome.record.version });
    }
    return outcome;
  }

  #pickCondition(name: string): { readonly wire: WriteCondition; readonly model: ModelCondition } {
    const lastRead = this.#lastRead.get(name);
    if (lastRead !== undefined && chance(this.#random, 0.3))
      return { wire: { kind: 'version', versions: [lastRead.version] }, model: { kind: 'tag', tag: lastRead.writeId } };
    const kind = chance(this.#random, 0.15) ? 'absent' : 'none';
    return { wire: { kind }, model: { kind } };
  }

  #put(client: string, name: string, coordinator: Coordinator): Promise<void> {
    const writeId = `v${this.#writeCount++}`;
    const { wire: condition, model } = this.#pickCondition(name);
    return this.#write(client, name, { kind: 'put', writeId, condition: model }, async () => {
      const body = Buffer.from(writeId);
      const outcome = await put(coordinator, { name, body, condition, opId: null, contentType: '', meta: [] });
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
