/**
 * Injects the network faults of a simulation's fault plan. `reset` resets a node's connections, and `repeat` replays
 * earlier requests after a delay.
 */
import { assertNever } from '../../../src/common/domain/errors/assert.ts';
import type { FaultByKind } from './fault.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimNetwork } from './sim-network.ts';
import type { Simulation } from './simulation.ts';

export type NetworkFault = FaultByKind<
  'partition' | 'partial-partition' | 'one-way-partition' | 'delay-spike' | 'reset' | 'repeat'
>;

export interface NetworkFaultsDeps {
  readonly sim: Simulation;
  readonly cluster: SimCluster;
  readonly network: SimNetwork;
  readonly sleep: (delayMs: number) => Promise<unknown>;
}

/** Returns false if the fault had no eligible target. */
export async function injectNetworkFault(
  { sim, cluster, network, sleep }: NetworkFaultsDeps,
  fault: NetworkFault,
): Promise<boolean> {
  const names = cluster.nodes().map(({ name }) => name);
  switch (fault.kind) {
    case 'reset': {
      const name = names[fault.victim % names.length];
      if (name !== undefined) network.resetConnections(name);
      return name !== undefined;
    }
    case 'repeat': {
      const name = names[fault.victim % names.length];
      const replayedCount = name === undefined ? 0 : network.replayRequests(name, fault.delayMs);
      await sleep(fault.delayMs);
      return replayedCount > 0;
    }
    case 'delay-spike':
      network.setFaults({ extraDelayMs: fault.delayMs });
      await sleep(fault.durationMs);
      network.setFaults({ extraDelayMs: 0 });
      return true;
    case 'partition':
    case 'partial-partition':
    case 'one-way-partition': {
      const links = selectBlockedLinks(fault, names);
      for (const [from, to] of links) network.block(from, to);
      sim.note('fault', `blocked links: ${links.map(([from, to]) => `${from}>${to}`).join(' ') || 'none'}`);
      await sleep(fault.durationMs);
      for (const [from, to] of links) network.heal(from, to);
      return links.length > 0;
    }
    default:
      return assertNever(fault);
  }
}

/** Returns the directed links that the fault blocks. */
function selectBlockedLinks(
  fault: FaultByKind<'partition' | 'partial-partition' | 'one-way-partition'>,
  names: readonly string[],
): readonly (readonly [string, string])[] {
  switch (fault.kind) {
    case 'one-way-partition': {
      const from = names[fault.from % names.length];
      const to = names[fault.to % names.length];
      return from === undefined || to === undefined || from === to ? [] : [[from, to]];
    }
    case 'partition': {
      const getSide = (index: number): number => (fault.sides >> (index % 16)) & 1;
      return names.flatMap((from, i) =>
        names.flatMap((to, j) => (getSide(i) === getSide(j) ? [] : [[from, to] as const])),
      );
    }
    case 'partial-partition': {
      // `fault.links` is a bit mask of blocked node pairs. Order the pair so that both directions use the same bit.
      const getBit = (i: number, j: number): number =>
        (fault.links >> ((Math.min(i, j) * 7 + Math.max(i, j)) % 30)) & 1;
      return names.flatMap((from, i) =>
        names.flatMap((to, j) => (i === j || getBit(i, j) === 0 ? [] : [[from, to] as const])),
      );
    }
    default:
      return assertNever(fault);
  }
}
