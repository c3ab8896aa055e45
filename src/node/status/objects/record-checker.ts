/**
 * Asks replicas whether they store records. The questions to one node within a turn of the event loop share an RPC,
 * because each RPC seeks in every run of the name table, and `dht fsck` asks about adjacent names.
 */
import type { NodeId } from '../../../common/domain/ids.ts';
import type { LiveRecord } from '../../../common/domain/registers/stored-object.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import { getReply, type PeerCaller, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import { MAX_DESCRIBE_ENTRIES } from '../../../rpc/protocol/list-messages.ts';
import type { DescribeRequest } from '../../../rpc/protocol/message.ts';

type Entry = DescribeRequest['entries'][number];

interface Batch {
  readonly entries: Entry[];
  /** Null if the node did not reply. */
  readonly results: Promise<readonly boolean[] | null>;
}

export const CALL_TIMEOUT_MS = 10_000;

export class RecordChecker {
  readonly #clock: Clock;
  readonly #getCaller: () => PeerCaller;
  /** The batches that have not been sent. */
  readonly #batches = new Map<NodeId | null, Batch>();

  constructor(clock: Clock, getCaller: () => PeerCaller) {
    this.#clock = clock;
    this.#getCaller = getCaller;
  }

  /** Returns whether the replica stores this version of the record, or null if it does not reply. */
  async check(target: PeerTarget, name: string, { version }: Pick<LiveRecord, 'version'>): Promise<boolean | null> {
    const entry = { name, version };
    const batch = this.#getBatch(target);
    const index = batch.entries.push(entry) - 1;
    const results = await batch.results;
    if (results === null) return null;
    if (results[index] === true || batch.entries.length === 1) return results[index] === true;
    // A reply omits what exceeds its frame, and one damaged index block fails the search for all of its names.
    const alone = await this.#describe(target, [entry]);
    return alone && alone[0] === true;
  }

  #getBatch(target: PeerTarget): Batch {
    const open = this.#batches.get(target.nodeId);
    if (open !== undefined && open.entries.length < MAX_DESCRIBE_ENTRIES) return open;
    const entries: Entry[] = [];
    const results = new Promise<Awaited<Batch['results']>>((resolve) => {
      this.#clock.after(0, () => {
        if (this.#batches.get(target.nodeId)?.entries === entries) this.#batches.delete(target.nodeId);
        resolve(this.#describe(target, entries));
      });
    });
    const batch = { entries, results };
    this.#batches.set(target.nodeId, batch);
    return batch;
  }

  async #describe(target: PeerTarget, entries: readonly Entry[]): Batch['results'] {
    const outcome = await this.#getCaller().call<'describe'>(target, { kind: 'describe', entries }, CALL_TIMEOUT_MS);
    return getReply(outcome, 'describe-reply')?.records.map((record) => record?.kind === 'object') ?? null;
  }
}
