/** The five nodes of the drill. Each binds only its own address, so an old address is really gone after a move. */
import assert from 'node:assert/strict';
import { mkdir, readFile, rm } from 'node:fs/promises';
import path from 'node:path';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';
import type { Operator, Step, Variables } from './operator.ts';

const NODE_COUNT = 5;
const START_TIMEOUT_MS = 4 * 60_000;

/** Selects the addresses 127.0.0.N1 to 127.0.0.N5. */
export type Network = 1 | 2 | 3 | 4;

const getIp = (network: Network, index: number): string => `127.0.0.${network}${index + 1}`;
const getAddress = (network: Network, node: RealNode): string => `${getIp(network, node.index)}:${node.port}`;

export class Nodes {
  readonly cluster: RealCluster;
  readonly rootKey: string;
  readonly #operator: Operator;
  readonly #caFile: string;

  private constructor(cluster: RealCluster, operator: Operator, caFile: string) {
    this.cluster = cluster;
    this.rootKey = `root:root-secret-of-the-${path.basename(cluster.directory)}`;
    this.#operator = operator;
    this.#caFile = caFile;
  }

  /**
   * Allocates a cluster with a new secret and root key, and points the operator's files and variables at it.
   *
   * @param network - Names the nodes after these addresses. By default, their names do not resolve.
   */
  static async create(directory: string, operator: Operator, caFile: string, network?: Network): Promise<Nodes> {
    const cluster = await RealCluster.create({ directory, usesCompiledBuild: true });
    const nodes = new Nodes(cluster, operator, caFile);
    for (let i = 0; i < NODE_COUNT; i++) {
      const node = await cluster.add(network === undefined ? `node${i + 1}.invalid` : getIp(network, i));
      node.authorization = `Bearer ${nodes.rootKey}`;
    }
    await operator.writeFile('secret', await nodes.readSecret());
    await operator.writeFile('root.key', nodes.rootKey);
    const { url, adminUrl } = cluster.nodes[0] as RealNode;
    const [AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY] = nodes.rootKey.split(':');
    Object.assign(operator.environment, { DHT_URL: url, DHT_ADMIN_URL: adminUrl, DHT_TOKEN: nodes.rootKey });
    Object.assign(operator.environment, { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY });
    return nodes;
  }

  readSecret(): Promise<string> {
    return readFile(path.join(this.cluster.directory, 'cluster-secret'), 'utf8');
  }

  async bootstrap(network: Network): Promise<void> {
    const seeds = this.cluster.nodes.map((node) => getAddress(network, node)).join(',');
    for (const node of this.cluster.nodes) {
      const flags = ['--advertise', getAddress(network, node), '--join', seeds, '--bootstrap-expect', `${NODE_COUNT}`];
      this.cluster.start(node, flags, null, { ...this.#getSettings(network, node), ...this.#getRootKeySetting() });
    }
    await this.#waitUntilStable(network);
  }

  /** Starts every node with a block from a guide. The environment has only the settings that the block leaves out. */
  async start(step: Step, network: Network): Promise<void> {
    const SEEDS = this.cluster.nodes.slice(0, 3).map((node) => getAddress(network, node));
    for (const node of this.cluster.nodes) {
      const variables = {
        ...this.#getSettings(network, node),
        ...(step[0] !== 'offsite-restore' && this.#getRootKeySetting()),
        ...(step[0] !== 'snapshot-restore' && { DHT_DATA_DIR: this.#dataDirectory }),
        NAME: node.host,
        ADDRESS: getAddress(network, node),
        SEEDS: SEEDS.join(','),
        DATA_DIR: this.#dataDirectory,
      };
      node.attach(this.#operator.startNode(step, variables));
    }
    await this.#waitUntilStable(network);
  }

  /** Kills the nodes, and leaves an empty data directory. */
  async destroy(): Promise<void> {
    await this.kill();
    await rm(this.#dataDirectory, { recursive: true });
    await mkdir(this.#dataDirectory);
  }

  async kill(): Promise<void> {
    for (const node of this.cluster.nodes) node.kill('SIGKILL');
    await Promise.all(this.cluster.nodes.map(({ exited }) => exited));
  }

  get #dataDirectory(): string {
    return path.join(this.cluster.directory, 'data');
  }

  #getRootKeySetting(): Variables {
    return { DHT_ROOT_KEY_FILE: path.join(this.#operator.directory, 'root.key') };
  }

  #getSettings(network: Network, node: RealNode): Variables {
    return {
      DHT_PORT: String(node.port),
      DHT_HTTP_PORT: String(node.httpPort),
      DHT_ADMIN_PORT: String(node.adminPort),
      DHT_LISTEN: getIp(network, node.index),
      DHT_HTTP_LISTEN: '127.0.0.1',
      NODE_EXTRA_CA_CERTS: this.#caFile,
    };
  }

  async #waitUntilStable(network: Network): Promise<void> {
    const { nodes } = this.cluster;
    await Promise.all(nodes.map((node) => this.cluster.waitUntilReady(node, START_TIMEOUT_MS)));
    const expected = nodes.map((node) => getAddress(network, node)).join();
    const hasMoved = async (): Promise<boolean> => {
      const ring = await nodes[0]?.ring().catch(() => undefined);
      const addresses = ring?.members.map(({ advertise }) => advertise) ?? [];
      return ring?.phase === 'stable' && addresses.sort().join() === expected;
    };
    await waitUntil(hasMoved, START_TIMEOUT_MS, `the members have the addresses ${expected}`);
    assert.ok(nodes.every(({ isRunning }) => isRunning));
  }
}
