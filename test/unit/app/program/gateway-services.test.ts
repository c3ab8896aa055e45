import { expect, test } from '@jest/globals';
import type { NodeSettings } from '../../../../src/config/settings.ts';
import {
  createGatewayServices,
  type GatewayServices,
  type GatewayServicesDeps,
} from '../../../../src/app/program/gateway-services.ts';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { PromMeter } from '../../../../src/platform/metrics/prom-meter.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { getBuildInfo } from '../../../../src/platform/runtime/program/program-version.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { ManualClock } from '../../../support/replica-cluster.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { trustLocalClock } from '../../../simulation/harness/trust-local-clock.ts';

function createNode(isSingleNode = false): DhtNode {
  const objects = new MemoryObjects();
  const clusterTime = trustLocalClock(new ManualClock());
  const getMemberNames = () => (isSingleNode ? null : { self: 'a', all: ['a', 'b'] });
  const localReplica = new MemoryReplica(objects);
  const cachePeers = { broadcast: () => Promise.resolve(true), isOutsideLayout: () => false };
  return { objects, localReplica, cachePeers, isSingleNode, getMemberNames, clusterTime } as unknown as DhtNode;
}

function createServices(node: DhtNode, secret: string, deps: Partial<GatewayServicesDeps>): GatewayServices {
  const settings = { rootAccessKey: 'root', rootSecretKey: secret, lifecycleDay: 86_400, metricsBuckets: 0 };
  const clock = deps.clock ?? new ManualClock();
  return createGatewayServices(settings as NodeSettings, {
    node: () => node,
    isInMaintenance: () => false,
    clusterSecret: () => null,
    scope: createTestScope(clock),
    clock,
    random: new NodeRandom(),
    log: new RecordingLog(),
    meter: new PromMeter(getBuildInfo()),
    audit: null,
    ...deps,
  });
}

test('a node that is completing a restore rejects the root key that it has seen revoked', async () => {
  const node = createNode();
  const restart = (secret: string, isInMaintenance: boolean): GatewayServices =>
    createServices(node, secret, { isInMaintenance: () => isInMaintenance });
  for (const secret of ['a', 'b']) await restart(secret, false).authRequirement.enable(null);
  const findUser = async (secret: string): Promise<string | undefined> =>
    (
      await restart(secret, true)
        .findAccessKey('root', 'last-known')
        .catch(() => null)
    )?.user.name;
  expect([await findUser('a'), await findUser('b')]).toEqual([undefined, 'root']);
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

test("a peer's fast clock expires no credential while the clocks are split", async () => {
  const node = createNode(true);
  const { identities, findAccessKey } = createServices(node, 'secret', {});
  const expiresMs = node.clusterTime.getTimestamp() + 60_000;
  await identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
  const { id } = await identities.createKey('anna', { credential: null, expiresMs });
  node.clusterTime.getTimestamp = () => (expiresMs + 1) as WallMs;
  expect(await findAccessKey(id)).toMatchObject({ id });
});
