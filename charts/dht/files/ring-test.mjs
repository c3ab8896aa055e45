// helm test: verifies that all pods belong to one cluster and that every token range has a quorum. Arguments: headless
// Service domain, admin port, replica count (0 if unknown). Health and metrics endpoints need no credentials.
import { promises as dns } from 'node:dns';

const [domain, port, replicas] = process.argv.slice(2);
const addresses = (await dns.lookup(domain, { all: true })).map(({ address, family }) =>
  family === 6 ? `[${address}]` : address,
);
if (Number(replicas) > 0 && addresses.length !== Number(replicas))
  throw new Error(`${domain} resolves to ${addresses.length} pods, expected ${replicas}`);

async function get(address, path) {
  const response = await fetch(`http://${address}:${port}${path}`, { signal: AbortSignal.timeout(20_000) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${path} at ${address}: ${response.status} ${text}`);
  return text;
}

const clusters = new Set();
for (const address of addresses) {
  await get(address, '/healthz/cluster');
  const metrics = await get(address, '/metrics');
  const clusterId = /^dht_node_info\{.*\bcluster_id="([^"]+)".*\} 1$/m.exec(metrics)?.[1];
  const members = [...metrics.matchAll(/^dht_ring_members\{.*\} (\d+)$/gm)].reduce(
    (sum, [, count]) => sum + Number(count),
    0,
  );
  console.log(`${address}: cluster ${clusterId}, ${members} members`);
  if (members !== addresses.length)
    throw new Error(`${address} reports ${members} members, expected ${addresses.length}`);
  clusters.add(clusterId);
}
if (clusters.size !== 1) throw new Error(`Pods belong to ${clusters.size} clusters: ${[...clusters].join(', ')}`);
console.log(`All ${addresses.length} pods belong to one cluster`);
