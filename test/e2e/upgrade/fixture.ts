/**
 * An archive of the data directory of a single node, with the responses of release 0.3.0. Releases 0.2 and 0.3.0 wrote
 * its objects, 0.5.0 served it, and 0.6.0 converted it and was killed. Its layout still admits protocol version 11.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { RealNode, reservePorts, type RealCluster } from '../../support/real-cluster.ts';
import { ROOT_KEY, type OpenUpload } from './dataset.ts';

interface FixtureContents {
  readonly responses: readonly (readonly [name: string, response: unknown])[];
  /** `data` is in base64. */
  readonly uploads: readonly (Omit<OpenUpload, 'data'> & { readonly data: string })[];
}

const ARCHIVE = path.join(import.meta.dirname, 'converted-0.3.0.tar.gz');
const CONTENTS_NAME = 'contents.json';
/** The port is part of the node's stored name. It is below the range that other tests use. */
const PEER_PORT = 10_200;

export function extractFixture({ directory }: RealCluster): FixtureContents {
  execFileSync('tar', ['-xzf', ARCHIVE, '--no-same-owner'], { cwd: directory });
  return JSON.parse(readFileSync(path.join(directory, CONTENTS_NAME), 'utf8')) as FixtureContents;
}

export async function startFixtureNode(cluster: RealCluster): Promise<RealNode> {
  const [httpPort = 0, adminPort = 0] = await reservePorts(2);
  const node = new RealNode(0, [PEER_PORT, httpPort, adminPort], path.join(cluster.directory, 'node.log'), 'localhost');
  cluster.nodes.push(node);
  cluster.start(node, [], null, { DHT_ROOT_ACCESS_KEY: ROOT_KEY.id, DHT_ROOT_SECRET_KEY: ROOT_KEY.secret });
  await cluster.waitUntilReady(node);
  return node;
}
