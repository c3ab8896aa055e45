/**
 * The core of a node: all that keeps the protocol, between a store and a way to call peers. Where these two come from
 * is not its business: a node has a log on its disk and connections, a simulation may have both in memory.
 */
import { Transfers } from '../../kv/bodies/transfers.ts';
import type { PeerIdentity } from '../../common/domain/peer-identity.ts';
import {
  RingMember,
  type RingMemberDeps,
  type RingMemberOptions,
} from '../../cluster/membership/driver/ring-member.ts';
import { Repair, type RepairDeps, type RepairStore } from '../../kv/repair/repair.ts';
import { Replication } from '../../kv/replication/replication.ts';
import type { CapacityReply } from '../../rpc/protocol/message.ts';
import type { StoreOperations } from '../../storage/store-operations.ts';
import type { NodeTuning } from './node-tuning.ts';
import { RequestRouter } from './request-router.ts';

export interface NodeCoreDeps extends RingMemberDeps {
  readonly store: RepairStore;
  readonly operations: StoreOperations;
  readonly onReleased: () => void;
  /** How full this node is, for whoever asks. */
  readonly capacity: () => Promise<CapacityReply>;
}

export interface NodeCoreOptions extends RingMemberOptions {
  readonly tuning: NodeTuning;
}

export interface NodeCore {
  readonly member: RingMember;
  readonly transfers: Transfers;
  readonly replication: Replication;
  readonly repair: Repair;
  /** Answers what peers ask. */
  readonly router: RequestRouter;
  /** Ends everything that acts by itself; what is in work may still answer. */
  readonly halt: () => void;
}

/** Replication and repair need each other: the one tells what it notices, the other chooses values through it. */
export function buildCore(
  deps: NodeCoreDeps,
  options: NodeCoreOptions,
  names: Pick<PeerIdentity, 'name' | 'advertise'>,
): NodeCore {
  const { clock, meter, rules, log, random, caller, store, operations, onReleased, capacity } = deps;
  const { tuning } = options;
  const member = new RingMember(deps, options, names);
  const shared = { clock, meter, rules, caller, store, views: member.driver };
  const transfers = new Transfers(shared, tuning);
  const replication = new Replication(
    { ...shared, random: random.fork('coordinator'), operations, transfers, repair: () => repair },
    tuning,
  );
  const { coordinator } = replication;
  const onCaught: RepairDeps['onCaught'] = (epoch, arcEnds) => {
    member.driver.dispatch({ kind: 'caught', epoch, arcEnds });
  };
  const repair: Repair = new Repair({ ...shared, log, random, transfers, coordinator, onReleased, onCaught }, tuning);
  const router = new RequestRouter({ member, replication, repair, capacity });
  const halt = (): void => {
    transfers.pauses.stop();
    for (const part of [repair, member, replication]) part.stop();
  };
  return { member, transfers, replication, repair, router, halt };
}
