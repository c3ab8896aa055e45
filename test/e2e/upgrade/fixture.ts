/** The data directory of a single node of release 0.2, with what that release returned for it (write-fixture.ts). */
import path from 'node:path';
import { RealNode, reservePorts, type RealCluster } from '../../support/real-cluster.ts';
import { ROOT_KEY, type OpenUpload } from './dataset.ts';

export interface FixtureContents {
  readonly responses: readonly (readonly [name: string, response: unknown])[];
  /** `data` is in base64. */
  readonly uploads: readonly (Omit<OpenUpload, 'data'> & { readonly data: string })[];
}

export const FIXTURE_FILE = path.join(import.meta.dirname, 'release-0.2.tar.gz');
export const CONTENTS_NAME = 'contents.json';
/** The port is part of the node's stored name. It is below the range that other tests use. */
const PEER_PORT = 10_200;

/** @param entryPoint - Null for the current sources. */
export async function startFixtureNode(cluster: RealCluster, entryPoint: string | null): Promise<RealNode> {
  const [httpPort = 0, adminPort = 0] = await reservePorts(2);
  const node = new RealNode(0, [PEER_PORT, httpPort, adminPort], path.join(cluster.directory, 'node.log'), 'localhost');
  cluster.nodes.push(node);
  cluster.start(node, [], entryPoint, { DHT_ROOT_ACCESS_KEY: ROOT_KEY.id, DHT_ROOT_SECRET_KEY: ROOT_KEY.secret });
  await cluster.waitUntilReady(node);
  return node;
}
