/** Chaos scenarios for rolling upgrades, certificate renewal and cluster secret rotation under load. */
import { connect } from 'node:tls';
import { PROTOCOL_VERSIONS } from '../../../src/common/domain/cluster/protocol-versions.ts';
import type { ChaosCluster } from './chaos-cluster.ts';
import { LOOSE_LIMITS, STRICT_LIMITS, type Scenario, type ScenarioContext } from './scenario.ts';

const READY_TIMEOUT_MS = 300_000;
const HEALTHY_TIMEOUT_MS = 300_000;
const REQUEST_TIMEOUT_MS = 60_000;
/** Delay between replacing the certificate and replacing its key. */
const CERTIFICATE_STEP_MS = 6_000;
const RELOAD_TIMEOUT_MS = 60_000;
/** The certificate is replaced first, so it temporarily does not match the key. */
const CERTIFICATE_STEPS = ['certificate-only', 'renewed'] as const;
const SECRET_STEPS = ['old-and-new', 'new-and-old', 'new'] as const;

export const UPGRADE_SCENARIOS: readonly Scenario[] = [
  {
    number: 25,
    name: 'mixed-versions',
    description:
      'a rolling upgrade that is rolled back halfway and then repeated; every node serves all operations while ' +
      'versions are mixed',
    replicas: 3,
    requiredCapabilities: ['versions'],
    steps: async (cluster, context) => {
      const { min: oldVersion, max: newVersion } = PROTOCOL_VERSIONS;
      for (const [phase, steps] of [
        [
          'downgrade',
          [
            [2, oldVersion],
            [1, oldVersion],
            [0, oldVersion],
          ],
        ],
        [
          'partial upgrade and rollback',
          [
            [2, newVersion],
            [1, newVersion],
            [1, oldVersion],
            [2, oldVersion],
          ],
        ],
        [
          'upgrade',
          [
            [2, newVersion],
            [1, newVersion],
            [0, newVersion],
          ],
        ],
      ] as const) {
        await context.measureAvailability(
          phase,
          async () => {
            for (const [ordinal, version] of steps) {
              context.logAction(`node ${ordinal} restarts with version ${version}`);
              await cluster.setProtocolVersion(ordinal, version);
              await cluster.restart(ordinal);
              await cluster.waitUntilReady([ordinal], READY_TIMEOUT_MS);
              const reportedVersion = (await cluster.nodes[ordinal]?.view())?.protocolMax;
              if (reportedVersion !== version)
                context.fail(`node ${ordinal} reports version ${reportedVersion ?? 'none'}, expected ${version}`);
              await checkOperations(cluster, context, `with node ${ordinal} at version ${version}`);
            }
          },
          LOOSE_LIMITS,
        );
      }
      const recoveryMs = await cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
      context.report(`healthy ${(recoveryMs / 1000).toFixed(1)} s after the last upgrade`);
    },
  },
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

/** Writes a key through each node, reads it through all nodes, and deletes it through another node. */
async function checkOperations(cluster: ChaosCluster, context: ScenarioContext, label: string): Promise<void> {
  const { nodes } = cluster;
  const key = (i: number): string => `mixed-${i}`;
  const sendRequest = async (
    i: number,
    j: number,
    method: string,
    expected: readonly number[],
    body: string | null = null,
  ): Promise<string> => {
    const node = nodes[i];
    const response = await fetch(node?.objectUrl(key(j)) ?? '', {
      method,
      body,
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    });
    const text = await response.text();
    if (!expected.includes(response.status))
      context.fail(`${label}: ${method} through ${node?.name ?? ''} returned ${response.status} ${text.slice(0, 200)}`);
    return text;
  };
  const indexes = nodes.map((_, i) => i);
  for (const i of indexes) await sendRequest(i, i, 'PUT', [200, 201], `${label}, ${i}`);
  for (const i of indexes) {
    for (const j of indexes) {
      const text = await sendRequest(i, j, 'GET', [200]);
      if (text !== `${label}, ${j}`) context.fail(`${label}: ${key(j)} through node ${i} is "${text.slice(0, 200)}"`);
    }
  }
  for (const i of indexes) await sendRequest(i, (i + 1) % nodes.length, 'DELETE', [200, 204]);
  for (const i of indexes) for (const j of indexes) await sendRequest(i, j, 'GET', [404]);
}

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
