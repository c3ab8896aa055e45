/** The JavaScript heap of this process. */
export interface Heap {
  /** Returns the used fraction of the heap's limit, including garbage. Cheap enough to call for every request. */
  measureUsage(): number;
  /** Runs a major collection, which blocks the event loop. */
  collectGarbage(): void;
}
