/** Runs the production node as a simulated process. Mirrors the wiring in `src/app/program`. */
import { registerDisk } from '../../support/peek.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import type { NodeOptions, RingOptions } from '../../../src/node/lifecycle/node-options.ts';
import type { NodeTuning } from '../../../src/node/lifecycle/node-tuning.ts';
import type { VersionSpan } from '../../../src/common/domain/cluster/protocol-versions.ts';
import type { InvalidationHandler } from '../../../src/common/ports/cache-invalidation.ts';
import type { SiblingDrives } from '../../../src/common/ports/sibling-drives.ts';
import type { StartInstance } from './sim-node.ts';
import { createObjectService } from '../../support/conditional-writes.ts';

export type DriveOptions = Partial<Pick<NodeOptions, 'drive' | 'weight' | 'listPlannedNodes' | 'impliedProfile'>>;

export interface DhtInstanceOptions {
  readonly ring: RingOptions;
  readonly tuning: NodeTuning;
  /** Virtual milliseconds before a down member is automatically removed. */
  readonly outAfterMs: number;
  /** Returns the peer protocol versions that the named node supports. Called on each process start. */
  readonly getVersions: (name: string) => VersionSpan;
  /** Returns the failure domains of the named node. Called on each process start. The default is no labels. */
  readonly getLocation?: (name: string) => Pick<NodeOptions, 'zone' | 'machine'> | undefined;
  /** Returns the named node's drive and weight. Called on each process start. */
  readonly getDriveOptions?: (name: string) => DriveOptions | undefined;
  /** Returns the drives whose files a starting process may read. The default is none. */
  readonly getSiblingDrives?: () => SiblingDrives | undefined;
  /** Returns the handler for the caches above the named node. By default, a node confirms no invalidation. */
  readonly getInvalidationHandler?: (name: string) => InvalidationHandler | undefined;
  /** Only a label, because the simulated network has no TLS. The default is `plaintext`. */
  readonly transport?: NodeOptions['transport'];
  /** Protocol rule flags. All are enabled, except in tests that inject a bug by disabling one. */
  readonly rules: Rules;
}

export function createDhtInstance(options: DhtInstanceOptions): StartInstance {
  return async (adapters, nodeConfig) => {
    const { exit, ...ports } = adapters;
    const node = await DhtNode.start(
      {
        ...ports,
        authorizeBootstrap: null,
        rules: options.rules,
        siblingDrives: options.getSiblingDrives?.(),
        invalidateCaches: async (invalidation) =>
          (await options.getInvalidationHandler?.(`${nodeConfig.host}:${nodeConfig.port}`)?.(invalidation)) ?? false,
      },
      {
        address: { host: nodeConfig.originalHost ?? nodeConfig.host, port: nodeConfig.port },
        advertise: nodeConfig.originalHost === undefined ? null : `${nodeConfig.host}:${nodeConfig.port}`,
        listenHost: nodeConfig.host,
        dataDirectory: '/data',
        join: nodeConfig.seeds,
        bootstrapExpect: nodeConfig.bootstrapExpect,
        isAutoJoinDisabled: false,
        ...(nodeConfig.restore && { restore: nodeConfig.restore }),
        ring: options.ring,
        zone: '',
        machine: '',
        ...options.getLocation?.(`${nodeConfig.host}:${nodeConfig.port}`),
        weight: 1,
        ...options.getDriveOptions?.(`${nodeConfig.host}:${nodeConfig.port}`),
        outAfterMs: options.outAfterMs,
        metricsPerPeer: true,
        transport: options.transport ?? 'plaintext',
        versions: options.getVersions(`${nodeConfig.host}:${nodeConfig.port}`),
        tuning: options.tuning,
      },
    );
    void node.whenTerminated.then((termination) => {
      if (termination.kind === 'failed') exit(`${termination.kind}: ${termination.detail}`);
      else if (termination.kind === 'identity-lost')
        void node.stop().then(() => {
          exit(`${termination.kind}: ${termination.detail}`);
        });
    });
    registerDisk(node.store, adapters.disk);
    return {
      service: node,
      objects: createObjectService(node.objects),
      store: node.store,
      lostItems: node.lostItems,
      status: () => node.summary(),
      // Return the store's layout only after it is durable and the node has activated it.
      layout: () => {
        const layout = node.store.node.layout();
        return layout?.epoch === node.summary().epoch ? layout : null;
      },
      logPosition: () => node.store.node.durablePosition(),
      getChangeCount: () => node.store.node.appendedPosition(),
      stop: () => node.stop(),
    };
  };
}
