/** The real node as a simulated process: the twin of what `main.ts` wires on Node. */
import type { Rules } from '../../../src/common/domain/rules.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import type { RingOptions } from '../../../src/node/lifecycle/node-options.ts';
import type { NodeTuning } from '../../../src/node/lifecycle/node-tuning.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { VersionSpan } from '../../../src/common/domain/protocol-versions.ts';
import type { StartProgram } from './sim-node.ts';

export interface DhtProgramOptions {
  readonly ring: RingOptions;
  readonly tuning: NodeTuning;
  /** Virtual milliseconds that a member is down until it is taken out. */
  readonly outAfterMs: number;
  /** What a process of the node with this name speaks, each time it starts. `random` is its own. */
  readonly versionsOf: (name: string, random: Random) => VersionSpan;
  /** ALL_RULES, but for runs that must fail. */
  readonly rules: Rules;
}

export function dhtProgram(options: DhtProgramOptions): StartProgram {
  return async (adapters, place) => {
    const { exit, ...ports } = adapters;
    const node = await DhtNode.start(
      { ...ports, loopDelayMs: () => 0, mayFound: null, rules: options.rules },
      {
        address: { host: place.host, port: place.port },
        advertise: null,
        listenHost: place.host,
        dataDirectory: '/data',
        join: place.seeds,
        bootstrapExpect: place.bootstrapExpect,
        isJoinOff: false,
        ring: options.ring,
        zone: '',
        weight: 1,
        outAfterMs: options.outAfterMs,
        metricsPerPeer: true,
        transport: 'plaintext',
        versions: options.versionsOf(`${place.host}:${place.port}`, ports.random),
        tuning: options.tuning,
      },
    );
    void node.ended.then((end) => {
      if (end.kind === 'failed') exit(`${end.kind}: ${end.detail}`);
      else if (end.kind === 'identity-lost')
        void node.stop().then(() => {
          exit(`${end.kind}: ${end.detail}`);
        });
    });
    return {
      service: node,
      store: node.store,
      standing: () => node.standing(),
      // The store holds a newer one before it is durable and current.
      layout: () => {
        const layout = node.store.layout();
        return layout?.epoch === node.standing().epoch ? layout : null;
      },
      logPosition: () => node.store.durablePosition(),
      changes: () => node.store.appendedPosition(),
      stop: () => node.stop(),
    };
  };
}
