/** A three-node cluster with a deterministic set of small objects, in a directory that later runs can reuse. */
import { hash, randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { z } from 'zod';
import { assertDefined } from '../../src/common/domain/assert.ts';
import { findClusterProblem, pollUntilHealthy } from '../support/cluster-health.ts';
import { RealCluster, type RealNode } from '../support/real-cluster.ts';
import { buildSignedHeaders } from '../support/sign-request.ts';
import { runLoad } from './http-load.ts';

export const ACCESS_KEY = { id: 'bench', secret: 'secret-of-the-bench' };
const OBJECT_BYTES = 1024;
export const TENANTS = 1000;
export const OBJECTS_PER_DAY = 20;
/** The versioned bucket has ten versions of one key per tenant. */
export const VERSION_COUNT = 10 * TENANTS;
const LOAD_CONCURRENCY = 256;
const NODE_COUNT = 3;
export const BATCH_SIZE = 10_000;
const BATCH_ATTEMPTS = 3;
const TIMEOUT_MS = 600_000;
const DAY_MS = 86_400_000;
const BODY = randomBytes(OBJECT_BYTES);

const stateSchema = z.object({
  peerPorts: z.array(z.number()),
  /** Completed PUTs per bucket. */
  loaded: z.object({ objects: z.number(), versions: z.number() }),
});
type State = z.infer<typeof stateSchema>;
export type Bucket = keyof State['loaded'];

/** Returns a 61-byte key such as `tenants/0042/2026-01-03/<32 hex digits>.json`. Tenants write in turn. */
export function formatKey(i: number): string {
  const day = new Date(Date.UTC(2026, 0, 1) + Math.floor(i / TENANTS / OBJECTS_PER_DAY) * DAY_MS);
  return `${formatTenantPrefix(i)}${day.toISOString().slice(0, 10)}/${hash('md5', String(i))}.json`;
}

export function formatTenantPrefix(i: number): string {
  return `tenants/${String(i % TENANTS).padStart(4, '0')}/`;
}

export class Dataset {
  readonly cluster: RealCluster;
  readonly loaded: State['loaded'];

  private constructor(cluster: RealCluster, loaded: State['loaded']) {
    this.cluster = cluster;
    this.loaded = loaded;
  }

  /** Allocates the nodes without starting them. Without a directory, uses a temporary one. */
  static async open(directory: string | undefined): Promise<Dataset> {
    const cluster = await RealCluster.create({
      usesCompiledBuild: true,
      ...(directory !== undefined && { directory }),
    });
    const file = getStateFile(cluster);
    const state = existsSync(file) ? stateSchema.parse(JSON.parse(await readFile(file, 'utf8'))) : null;
    for (let i = 0; i < NODE_COUNT; i++) await cluster.add('localhost', state?.peerPorts[i]);
    const dataset = new Dataset(cluster, state?.loaded ?? { objects: 0, versions: 0 });
    await dataset.#save();
    return dataset;
  }

  getNode(i: number): RealNode {
    return assertDefined(this.cluster.nodes[i % NODE_COUNT], 'a node');
  }

  startNode(node: RealNode): void {
    this.cluster.start(node, node.index === 0 ? [] : ['--join', this.getNode(0).name], null, {
      DHT_ROOT_ACCESS_KEY: ACCESS_KEY.id,
      DHT_ROOT_SECRET_KEY: ACCESS_KEY.secret,
      DHT_BUCKETS: 'objects,versions',
    });
    node.authorization = `Bearer ${ACCESS_KEY.id}:${ACCESS_KEY.secret}`;
  }

  waitUntilReady(node: RealNode): Promise<void> {
    return this.cluster.waitUntilReady(node, TIMEOUT_MS);
  }

  async waitUntilHealthy(): Promise<void> {
    await pollUntilHealthy(() => findClusterProblem(this.cluster.nodes, NODE_COUNT), TIMEOUT_MS);
  }

  /**
   * Sends a signed S3 request and returns the response body.
   *
   * @throws On an error response.
   */
  async send(
    node: RealNode,
    method: string,
    bucket: Bucket,
    parameters: Record<string, string>,
    body?: string,
  ): Promise<string> {
    const query = Object.entries(parameters)
      .map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
      .toSorted()
      .join('&');
    const content = body === undefined ? {} : { body };
    const request = { method, host: new URL(node.url).host, path: `/${bucket}`, query, ...content };
    const headers = buildSignedHeaders(ACCESS_KEY, request);
    const response = await fetch(`${node.url}/${bucket}?${query}`, { method, headers, ...content });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} /${bucket}?${query}: ${text}`);
    return text;
  }

  /** Continues loading until the bucket has received `count` PUTs. Prints progress to stderr. */
  async load(bucket: Bucket, count: number): Promise<void> {
    while (this.loaded[bucket] < count) {
      const size = Math.min(BATCH_SIZE, count - this.loaded[bucket]);
      const perSecond = await this.putBatch(bucket, this.loaded[bucket], size);
      this.loaded[bucket] += size;
      await this.#save();
      console.error(`Loaded ${this.loaded[bucket]} of ${count} ${bucket}, ${Math.round(perSecond)} PUT/s`);
    }
  }

  /** Repeats the whole batch if a PUT fails, so that no key is missing. Returns PUTs per second. */
  async putBatch(bucket: Bucket, first: number, size: number): Promise<number> {
    const targets = this.cluster.nodes.map((node) => ({ port: node.httpPort }));
    // Consecutive PUTs go to different keys, so that versions do not contend.
    const keyIndex = (i: number): number => (bucket === 'objects' ? i : i % TENANTS);
    for (let attempt = 0; attempt < BATCH_ATTEMPTS; attempt++) {
      const { failures, perSecond } = await runLoad(targets, {
        concurrency: LOAD_CONCURRENCY,
        seconds: Infinity,
        maxRequests: size,
        buildRequest: (i) => buildPutRequest(`/${bucket}/${formatKey(keyIndex(first + i))}`),
        expectStatus: [200],
      });
      if (failures === 0) return perSecond;
      console.error(`${failures} of ${size} PUTs failed`);
    }
    throw new Error(`PUTs failed in ${BATCH_ATTEMPTS} attempts; see the logs in ${this.cluster.directory}`);
  }

  #save(): Promise<void> {
    const state: State = { peerPorts: this.cluster.nodes.map((node) => node.port), loaded: this.loaded };
    return writeFile(getStateFile(this.cluster), JSON.stringify(state));
  }
}

function getStateFile(cluster: RealCluster): string {
  return path.join(cluster.directory, 'dataset.json');
}

function buildPutRequest(target: string): Buffer {
  const headers = buildSignedHeaders(ACCESS_KEY, {
    method: 'PUT',
    host: 'localhost',
    path: target,
    body: BODY,
    headers: { 'content-length': String(OBJECT_BYTES), 'content-type': 'application/json' },
  });
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  return Buffer.concat([Buffer.from(`PUT ${target} HTTP/1.1\r\n${lines.join('')}\r\n`), BODY]);
}
