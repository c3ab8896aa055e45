/** Real coordinators and replicas whose listing RPCs take 1 ms each, so elapsed virtual time counts round trips. */
import type { Ballot } from '../../src/common/domain/registers/ballot.ts';
import { getNamePosition, objectKey } from '../../src/common/domain/cluster/hasher.ts';
import type { NodeId } from '../../src/common/domain/ids.ts';
import type { Position } from '../../src/common/domain/cluster/ring-position.ts';
import type { LiveRecord, ObjectRecord } from '../../src/common/domain/registers/stored-object.ts';
import { findReplicaSets } from '../../src/cluster/ring/placement.ts';
import { measureDescribedRecord, measureListedEntry } from '../../src/rpc/protocol/list-messages.ts';
import { ballot, createLiveRecord } from './register-replica.ts';
import { createSingleRangeLayout, ReplicaCluster, type ReplicaNode } from './replica-cluster.ts';

export interface ListingCost {
  readonly rounds: number;
  /** The encoded entries and records in all replies. */
  readonly bytes: number;
}

/** Returns an object with an empty body. */
export function buildRecord(fields: Partial<LiveRecord> = {}, version: Ballot = ballot(1)): LiveRecord {
  const record = createLiveRecord(version) as LiveRecord;
  return { ...record, body: { ...record.body, size: 0 }, ...fields };
}

/** Each node owns one token range, which the next two nodes also replicate. */
export class MeasuredCluster extends ReplicaCluster {
  #replyBytes = 0;

  constructor(nodeCount: number) {
    super(nodeCount, (ids) => {
      const layout = createSingleRangeLayout(1, ids, ids);
      const ranges = ids.map((_, i) => {
        const replicas = [...ids, ...ids].slice(i, i + Math.min(3, nodeCount));
        const end = Math.floor((i * 2 ** layout.keyBits) / nodeCount) as Position;
        return { end, old: replicas, new: replicas, replicaStartEpochs: new Map<NodeId, number>() };
      });
      return { ...layout, ranges };
    });
    for (const node of this.nodes) this.#instrument(node);
  }

  findReplicas(name: string): readonly ReplicaNode[] {
    const { layout } = this.node(0).views.view;
    const { all } = findReplicaSets(layout, getNamePosition(name, layout.keyBits));
    return this.nodes.filter(({ id }) => all.includes(id));
  }

  /** Stores a record directly, without a Paxos round. */
  seed(name: string, record: ObjectRecord, replicas = this.findReplicas(name)): void {
    for (const { store, views } of replicas)
      void store.accept(objectKey(name, views.view.layout.keyBits), name, record.version, record);
  }

  /** Runs an operation on an idle cluster. Afterward, `calls` holds its requests. */
  async measure<T>(run: () => Promise<T>): Promise<ListingCost & { readonly result: T }> {
    await this.clock.runUntilSettled(Promise.all(this.nodes.map(({ store }) => store.waitForFlush())));
    this.calls.length = 0;
    this.#replyBytes = 0;
    const startMs = this.clock.nowMs;
    const result = await this.clock.runUntilSettled(run());
    const rounds = this.clock.nowMs - startMs;
    // Replies from outside the quorum may still be in flight.
    await this.clock.runUntilSettled(this.#delay());
    return { result, rounds, bytes: this.#replyBytes };
  }

  #instrument({ listSource }: ReplicaNode): void {
    const [list, describe] = [listSource.list.bind(listSource), listSource.describe.bind(listSource)];
    listSource.list = async (request) => {
      await this.#delay();
      const reply = await list(request);
      if (reply.kind === 'list-reply') for (const entry of reply.entries) this.#replyBytes += measureListedEntry(entry);
      return reply;
    };
    listSource.describe = async (request) => {
      await this.#delay();
      const reply = await describe(request);
      for (const record of reply.records) this.#replyBytes += measureDescribedRecord(record);
      return reply;
    };
  }

  #delay(): Promise<void> {
    return new Promise((resolve) => {
      this.clock.after(1, resolve);
    });
  }
}
