/** One node of an idle cluster loses a dependency. */
import { expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/config/settings.ts';
import { createGatewayServices, type GatewayServicesDeps } from '../../../../src/app/program/gateway-services.ts';
import { startBackgroundWork } from '../../../../src/app/program/serve.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import { isReadable, isWritable } from '../../../../src/compat/minio/health-routes.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import type { HealthCause } from '../../../../src/node/status/node-service.ts';
import { parseClusterSecret } from '../../../../src/platform/runtime/secrets/cluster-secret.ts';
import { FakeKeyService } from '../../../support/fake-key-service.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { silentLog as log } from '../../../support/silent-log.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const SECRET = parseClusterSecret('5f0c7a1e9b3d48c6a2e4f8071d6b93ca');
const DETECTION_MS = 12_000;

function startServices(scenario: Scenario, simNode: SimNode, deps: Partial<GatewayServicesDeps> = {}) {
  const { clock, random } = scenario.sim;
  const node = scenario.getInstance(simNode).service as DhtNode;
  const [scope, meter] = [new TaskScope(clock, log), new RecordingMeter()];
  const services = createGatewayServices(DEFAULT_SETTINGS, {
    ...{ scope, clock, log, meter, audit: null, random: random.fork(node.nodeId), ...deps },
    ...{ node: () => node, isInMaintenance: () => false, clusterSecret: () => SECRET },
  });
  const provisioning = { hasSecret: true, whenRestored: Promise.resolve(), dropSecondSecret() {}, refuse() {} };
  startBackgroundWork(DEFAULT_SETTINGS, node, { ...provisioning, services }, { scope, log });
  return { ...services, meter };
}

/** Returns the causes on which all nodes agree, and asserts that they affect no probe and no disruption. */
async function fetchCauses(scenario: Scenario, nodes: readonly SimNode[]): Promise<readonly HealthCause[]> {
  await scenario.sleep(DETECTION_MS);
  let causes: readonly HealthCause[] | undefined;
  for (const simNode of nodes) {
    const node = scenario.getInstance(simNode).service as DhtNode;
    const stopSafety = await node.fetchStopSafety();
    const ring = node.ring();
    causes ??= ring.causes;
    const health = causes.length === 0 ? 'healthy' : 'degraded';
    expect(ring).toMatchObject({ health, causes, isSafe: true, isRemovable: true });
    expect([node.readiness().isOk, node.clusterHealth().isOk, isReadable(ring), isWritable(ring)]).not.toContain(false);
    expect(stopSafety?.members.map(({ condition }) => condition)).toEqual(nodes.map(() => 'complete'));
    expect(ring.warnings.join()).not.toContain('unavailable');
  }
  return causes ?? [];
}

test('a sealed Vault shows before the first key and while the key is cached, and clears without traffic', () =>
  runOnThreeNodes(async (scenario, nodes) => {
    const vault = Object.assign(new FakeKeyService(scenario.sim.clock), { isDown: true });
    const { meter } = startServices(scenario, nodes[2], { keyService: { service: vault, cacheMs: 300_000 } });
    const cause = { dependency: 'vault', nodes: ['node:3'], nextStep: expect.stringContaining('sealed') };
    for (const isDown of [true, false, true, false]) {
      vault.isDown = isDown;
      expect(await fetchCauses(scenario, nodes)).toMatchObject(isDown ? [cause] : []);
      expect(meter.value('dht_dependency_unavailable', { dependency: 'vault' })).toBe(Number(isDown));
    }
    startServices(scenario, nodes[0]);
    expect(await fetchCauses(scenario, nodes)).toMatchObject([
      { nextStep: expect.stringContaining('no Vault settings') },
    ]);
  }));

test('a missing static key shows until it is disabled', () =>
  runOnThreeNodes(async (scenario, nodes) => {
    const kmsKey = { name: 'blue', key: Buffer.alloc(32, 1).toString('base64') };
    const { externalKey, kmsKeys } = startServices(scenario, nodes[0], { kmsKey });
    await externalKey.register();
    startServices(scenario, nodes[1]);
    expect(await fetchCauses(scenario, nodes)).toMatchObject([{ dependency: 'kms-key', nodes: ['node:2'] }]);
    await kmsKeys.setEnabled('blue', false);
    expect(await fetchCauses(scenario, nodes)).toEqual([]);
  }));

test('the detail is bounded, omits the secrets of a URL, and stays out of the public summary', () =>
  runOnThreeNodes(async (scenario, nodes) => {
    const checkCertificates = (): string => `https://ann:secret@internal/a?key=secret\n${'x'.repeat(5000)}`;
    startServices(scenario, nodes[0], { checkCertificates });
    const [cause] = await fetchCauses(scenario, nodes);
    expect(cause?.nextStep).toMatch(/: https:\/\/internal\/a x{1,400}$/);
    expect(cause?.summary).not.toContain('internal');
  }));
