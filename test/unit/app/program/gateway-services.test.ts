import { expect, test } from '@jest/globals';
import { parseBearerTokens } from '../../../../src/api/http/bearer-tokens.ts';
import type { NodeSettings } from '../../../../src/app/config/settings.ts';
import {
  createGatewayServices,
  type GatewayServices,
  type GatewayServicesDeps,
} from '../../../../src/app/program/gateway-services.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { PromMeter } from '../../../../src/platform/metrics/prom-meter.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { getBuildInfo } from '../../../../src/platform/runtime/program-version.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { ManualClock } from '../../../support/replica-cluster.ts';

function createNode(isSingleNode = false): DhtNode {
  const objects = new MemoryObjects();
  return { objects, localReplica: new MemoryReplica(objects), isSingleNode } as unknown as DhtNode;
}

function createServices(node: DhtNode, secret: string, deps: Partial<GatewayServicesDeps>): GatewayServices {
  const tokens = parseBearerTokens(`web:6f1c0a9be47d42d3a85b19c7e02f64b8${secret}`);
  const settings = { rootAccessKey: 'root', rootSecretKey: secret, lifecycleDay: 86_400, metricsBuckets: 0 };
  return createGatewayServices(settings as NodeSettings, {
    node: () => node,
    isInMaintenance: () => false,
    clusterSecret: () => null,
    tokens: () => tokens,
    clock: new ManualClock(),
    random: new NodeRandom(),
    log: new RecordingLog(),
    meter: new PromMeter(getBuildInfo()),
    audit: null,
    ...deps,
  });
}

test('a node that is completing a restore rejects the root key and token that it has seen revoked', async () => {
  const node = createNode();
  const restart = (secret: string, isInMaintenance: boolean): GatewayServices =>
    createServices(node, secret, { isInMaintenance: () => isInMaintenance });
  for (const secret of ['a', 'b']) {
    const { authRequirement, tokenRevocations } = restart(secret, false);
    await authRequirement.enable(null);
    await tokenRevocations.synchronize();
  }
  const findUser = async (secret: string, id: string): Promise<string | undefined> =>
    (
      await restart(secret, true)
        .findAccessKey(id, 'last-known')
        .catch(() => null)
    )?.user.name;
  expect([await findUser('a', 'root'), await findUser('a', 'web')]).toEqual([undefined, undefined]);
  expect([await findUser('b', 'root'), await findUser('b', 'web')]).toEqual(['root', 'web']);
});

test.each([
  [true, true, false],
  [true, false, true],
  [false, true, true],
])(
  'with mayReuseRootKey %s and isSingleNode %s, a replaced root key is revoked: %s',
  async (mayReuseRootKey, isSingleNode, isRevoked) => {
    const node = createNode(isSingleNode);
    const start = async (secret: string): Promise<boolean> => {
      const { authRequirement } = createServices(node, secret, { mayReuseRootKey });
      await authRequirement.enable(null);
      return authRequirement.isRootKeyRevoked;
    };
    expect([await start('a'), await start('b'), await start('a')]).toEqual([false, false, isRevoked]);
  },
);
