/**
 * The history of client operations, which is the input to the consistency checkers. An entry is one logical operation,
 * including all of its retries. Each put has a unique write ID, even if its body is empty.
 */
import type { HistoryEntry } from './checkers/linearizability.ts';
import type { ModelOp, ModelResult } from './checkers/object-model.ts';

export type ObjectEntry = HistoryEntry<ModelOp, ModelResult>;

export class History {
  readonly #entries: (ObjectEntry | null)[] = [];
  /** Logical clock. Orders invocations and responses even within one instant of virtual time. */
  #logicalTime = 0;
  readonly #digestByWriteId = new Map<string, string>();

  /** Returns the operations that may have had an effect or observed a value, in invocation order. */
  entries(): readonly ObjectEntry[] {
    return this.#entries.filter((entry) => entry !== null);
  }

  /** Returns a unique logical timestamp. */
  nextTimestamp(): number {
    return this.#logicalTime++;
  }

  /** Records an invocation and returns its entry ID. The outcome is unknown until `recordResult` or `drop`. */
  invoke(client: string, name: string, op: ModelOp): number {
    return (
      this.#entries.push({ client, key: name, op, invokeAt: this.#logicalTime++, returnAt: null, result: null }) - 1
    );
  }

  recordResult(entryId: number, result: ModelResult): void {
    const entry = this.#entries[entryId];
    if (entry) this.#entries[entryId] = { ...entry, returnAt: this.#logicalTime++, result };
  }

  /** Removes an operation that definitely had no effect and observed nothing. */
  drop(entryId: number): void {
    this.#entries[entryId] = null;
  }

  /** Records the body digest of the put with this write ID. */
  recordDigest(writeId: string, digest: string): void {
    this.#digestByWriteId.set(writeId, digest);
  }

  /** Returns the SHA-256 of the put's body, or undefined if no put has this write ID. */
  getDigest(writeId: string): string | undefined {
    return this.#digestByWriteId.get(writeId);
  }
}
