/** Chaos scenarios for certificate renewal and cluster secret rotation under load. */
import { connect } from 'node:tls';
import type { ChaosCluster } from './chaos-cluster.ts';
import { LOOSE_LIMITS, STRICT_LIMITS, type Scenario, type ScenarioContext } from './scenario.ts';

const READY_TIMEOUT_MS = 300_000;
const HEALTHY_TIMEOUT_MS = 300_000;
/** Delay between replacing the certificate and replacing its key. */
const CERTIFICATE_STEP_MS = 6_000;
const RELOAD_TIMEOUT_MS = 60_000;
/** The certificate is replaced first, so it temporarily does not match the key. */
const CERTIFICATE_STEPS = ['certificate-only', 'renewed'] as const;
const SECRET_STEPS = ['old-and-new', 'new-and-old', 'new'] as const;

export const ROTATION_SCENARIOS: readonly Scenario[] = [
  {
    number: 29,
    name: 'renewed-certificate',
    description: 'replaces the gateway certificate and then its key; no handshake fails and no process restarts',
    replicas: 3,
    requiredCapabilities: ['certificate'],
    steps: async (cluster, context) => {
      const oldFingerprints = await fetchFingerprints(cluster);
      await context.measureAvailability(
        'certificate renewal',
        async () => {
          for (const step of CERTIFICATE_STEPS) {
            context.logAction(`certificate step on all nodes: ${step}`);
            for (const { ordinal } of cluster.nodes) await cluster.replaceCertificate(ordinal, step);
            await context.sleep(CERTIFICATE_STEP_MS);
          }
          const deadline = performance.now() + RELOAD_TIMEOUT_MS;
          let current = await fetchFingerprints(cluster);
          while (current.some((fingerprint, i) => fingerprint === oldFingerprints[i]) && performance.now() < deadline) {
            await context.sleep(250);
            current = await fetchFingerprints(cluster);
          }
          if (current.some((fingerprint, i) => fingerprint === oldFingerprints[i]))
            context.fail(`a node still serves the old certificate ${RELOAD_TIMEOUT_MS} ms after the renewal`);
        },
        { ...STRICT_LIMITS, maxErrorRate: 0 },
      );
    },
  },
  {
    number: 29,
    name: 'rotated-secret',
    description: 'rotates the cluster secret in three rolling restarts; no handshake is rejected',
    replicas: 3,
    requiredCapabilities: ['secret'],
    steps: async (cluster, context) => {
      for (const step of SECRET_STEPS) {
        await context.measureAvailability(
          `secret: ${step}`,
          async () => {
            context.logAction(`the secret is ${step}`);
            await cluster.rotateSecret(step);
            for (const { ordinal } of cluster.nodes) {
              await checkNoRejectedHandshakes(cluster, context, step);
              await cluster.restart(ordinal);
              await cluster.waitUntilReady([ordinal], READY_TIMEOUT_MS);
            }
            await cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
            await checkNoRejectedHandshakes(cluster, context, step);
          },
          LOOSE_LIMITS,
        );
      }
    },
  },
];

/** Returns the fingerprint of the certificate that each gateway serves. */
function fetchFingerprints(cluster: ChaosCluster): Promise<readonly string[]> {
  return Promise.all(
    cluster.nodes.map(
      ({ url }) =>
        new Promise<string>((resolve, reject) => {
          const { hostname, port } = new URL(url);
          const socket = connect({ host: hostname, port: Number(port) }, () => {
            resolve(socket.getPeerCertificate().fingerprint256);
            socket.destroy();
          });
          socket.once('error', reject);
        }),
    ),
  );
}

async function checkNoRejectedHandshakes(cluster: ChaosCluster, context: ScenarioContext, step: string): Promise<void> {
  for (const node of cluster.nodes) {
    const rejections = await node.metric('dht_peer_handshake_failures_total', 'reason="auth"');
    if (rejections !== 0) context.fail(`${step}: ${node.name} rejected ${rejections ?? 'unknown'} handshakes`);
  }
}
