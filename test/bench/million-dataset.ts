/** A cluster whose nodes all store a deterministic set of objects, in a directory that later runs can reuse. */
import { hash } from 'node:crypto';
import { existsSync, writeFileSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { crc32 } from 'node:zlib';
import * as z from 'zod';
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import type { ScanCursor, ScanPosition } from '../../src/model/jobs/scan-state.ts';
import { findClusterProblem, pollUntilHealthy } from '../support/cluster-health.ts';
import { readCpuSeconds } from '../support/process-time.ts';
import { RealCluster, type RealNode } from '../support/real-cluster.ts';
import { buildSignedHeaders } from '../support/sign-request.ts';
import { runLoad, type LoadResult, type LoadTarget } from './http-load.ts';
import { cloneObject } from './million-clone.ts';

export const ACCESS_KEY = { id: 'bench', secret: 'secret-of-the-bench' };
export const TENANTS = 1000;
export const OBJECTS_PER_DAY = 20;
/** The versioned bucket has ten versions of one key per tenant. */
export const VERSION_COUNT = 10 * TENANTS;
const LOAD_CONCURRENCY = 256;
/** Below one client's share of a node's large uploads, beyond which it gets SlowDown. */
const LARGE_LOAD_CONCURRENCY = 64;
export const BATCH_SIZE = 10_000;
const BATCH_ATTEMPTS = 3;
export const TIMEOUT_MS = 600_000;
const UNLIMITED_PUTS = { seconds: Infinity, expectStatus: [200] };
const DAY_MS = 86_400_000;
const BODY_PATTERN = 'The content of every object. ';

/** Applies only to a new directory. */
export interface DatasetShape {
  /** At most the replication factor. */
  readonly nodeCount: number;
  readonly objectBytes: number;
  /** Replaces `formatKey`. Must be the same in every run. */
  readonly formatKey?: (i: number) => string;
}

const stateSchema = z.object({
  peerPorts: z.array(z.number()),
  objectBytes: z.number().default(1024),
  /** Completed PUTs per bucket. */
  loaded: z.object({ objects: z.number(), versions: z.number() }),
});
type State = z.infer<typeof stateSchema>;
/** A scan resumes at once from a position. */
export type ScanStart = 'now' | 'never' | ScanPosition;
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
  readonly #body: Buffer;
  readonly #formatKey: (i: number) => string;

  private constructor(cluster: RealCluster, loaded: State['loaded'], shape: DatasetShape) {
    this.cluster = cluster;
    this.loaded = loaded;
    this.#body = Buffer.alloc(shape.objectBytes, BODY_PATTERN);
    this.#formatKey = shape.formatKey ?? formatKey;
  }

  /** Allocates the nodes without starting them. Without a directory, uses a temporary one. */
  static async open(directory: string | undefined, shape: DatasetShape): Promise<Dataset> {
    const cluster = await RealCluster.create({
      usesCompiledBuild: true,
      ...(directory !== undefined && { directory }),
    });
    const file = getStateFile(cluster);
    const state = existsSync(file) ? stateSchema.parse(JSON.parse(await readFile(file, 'utf8'))) : null;
    for (let i = 0; i < (state?.peerPorts.length ?? shape.nodeCount); i++)
      await cluster.add('localhost', state?.peerPorts[i]);
    const { objectBytes } = state ?? shape;
    const dataset = new Dataset(cluster, state?.loaded ?? { objects: 0, versions: 0 }, { ...shape, objectBytes });
    await dataset.#save();
    return dataset;
  }

  getNode(i: number): RealNode {
    return assertDefined(this.cluster.nodes[i % this.cluster.nodes.length], 'a node');
  }

  /** @param scan - When the scan for usage and lifecycle rules starts, so that a measurement includes it or not. */
  startNode(node: RealNode, scan: ScanStart = 'never', environment: Record<string, string> = {}): void {
    const directory = this.cluster.getDataDirectory(node);
    const position = typeof scan === 'string' ? null : scan;
    const cursor: ScanCursor = { startMs: scan === 'never' ? Date.now() + DAY_MS : 0, finishedMs: 0, position };
    const text = JSON.stringify(cursor);
    if (existsSync(directory)) writeFileSync(path.join(directory, 'scan-cursor'), `${text}\n${crc32(text)}\n`);
    this.cluster.start(node, node.index === 0 ? [] : ['--join', this.getNode(0).name], null, {
      ...environment,
      DHT_ROOT_ACCESS_KEY: ACCESS_KEY.id,
      DHT_ROOT_SECRET_KEY: ACCESS_KEY.secret,
    });
    node.authorization = `Bearer ${ACCESS_KEY.id}:${ACCESS_KEY.secret}`;
  }

  /** Of all nodes. */
  async readCpuSeconds(): Promise<number> {
    const seconds = await Promise.all(this.cluster.nodes.map((node) => readCpuSeconds(node.process?.pid ?? 0)));
    return seconds.reduce((sum, value) => sum + value, 0);
  }

  waitUntilReady(node: RealNode): Promise<void> {
    return this.cluster.waitUntilReady(node, TIMEOUT_MS);
  }

  async waitUntilHealthy(): Promise<void> {
    await pollUntilHealthy(() => findClusterProblem(this.cluster.nodes, this.cluster.nodes.length), TIMEOUT_MS);
  }

  /**
   * Sends a signed S3 request and returns the response body.
   *
   * @throws On an error response.
   */
  async send(
    node: RealNode,
    method: string,
    bucket: Bucket | 'scratch',
    parameters: Record<string, string>,
    body?: string,
  ): Promise<string> {
    const query = Object.entries(parameters)
      .map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
      .toSorted()
      .join('&');
    const content = body === undefined ? {} : { body, headers: { 'content-md5': hash('md5', body, 'base64') } };
    const request = { method, host: new URL(node.url).host, path: `/${bucket}`, query, ...content };
    const headers = buildSignedHeaders(ACCESS_KEY, request);
    const response = await fetch(`${node.url}/${bucket}?${query}`, { method, ...content, headers });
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

  /**
   * Like `load` for the unversioned bucket, but copies its last object in the directories of the stopped nodes.
   *
   * @returns The bytes written to index files.
   */
  async clone(count: number): Promise<number> {
    let writtenBytes = 0;
    for (const node of this.cluster.nodes) {
      writtenBytes += await cloneObject({
        name: node.name,
        directory: this.cluster.getDataDirectory(node),
        formatName: (i) => `objects/${this.#formatKey(i)}`,
        source: this.loaded.objects - 1,
        end: count,
        body: this.#body,
      });
    }
    this.loaded.objects = count;
    await this.#save();
    return writtenBytes;
  }

  /** Continues loading the unversioned bucket until the signal aborts. */
  async putNewObjects(concurrency: number, signal: AbortSignal): Promise<LoadResult> {
    const first = this.loaded.objects;
    const buildRequest = (i: number): Buffer => buildPutRequest(`/objects/${this.#formatKey(first + i)}`, this.#body);
    const result = await runLoad(this.#targets, { ...UNLIMITED_PUTS, concurrency, signal, buildRequest });
    if (result.failures > 0) throw new Error(`${result.failures} PUTs failed; see ${this.cluster.directory}`);
    this.loaded.objects += result.requests;
    await this.#save();
    return result;
  }

  /** Repeats the whole batch if a PUT fails, so that no key is missing. Returns PUTs per second. */
  async putBatch(bucket: Bucket | 'scratch', first: number, size: number): Promise<number> {
    // Consecutive PUTs go to different keys, so that versions do not contend.
    const keyIndex = (i: number): number => (bucket === 'versions' ? i % TENANTS : i);
    for (let attempt = 0; attempt < BATCH_ATTEMPTS; attempt++) {
      const { failures, perSecond } = await runLoad(this.#targets, {
        ...UNLIMITED_PUTS,
        concurrency: this.#body.length > BODY_LIMITS.inlineBytesMax ? LARGE_LOAD_CONCURRENCY : LOAD_CONCURRENCY,
        maxRequests: size,
        buildRequest: (i) => buildPutRequest(`/${bucket}/${this.#formatKey(keyIndex(first + i))}`, this.#body),
      });
      if (failures === 0) return perSecond;
      console.error(`${failures} of ${size} PUTs failed`);
    }
    throw new Error(`PUTs failed in ${BATCH_ATTEMPTS} attempts; see the logs in ${this.cluster.directory}`);
  }

  get #targets(): readonly LoadTarget[] {
    return this.cluster.nodes.map((node) => ({ port: node.httpPort }));
  }

  #save(): Promise<void> {
    const peerPorts = this.cluster.nodes.map((node) => node.port);
    const state: State = { peerPorts, objectBytes: this.#body.length, loaded: this.loaded };
    return writeFile(getStateFile(this.cluster), JSON.stringify(state));
  }
}

function getStateFile(cluster: RealCluster): string {
  return path.join(cluster.directory, 'dataset.json');
}

function buildPutRequest(target: string, body: Buffer): Buffer {
  return buildSignedRequest('PUT', target, body);
}

/** Returns the raw bytes for `runLoad`. */
export function buildSignedRequest(method: string, target: string, body: Buffer = Buffer.alloc(0)): Buffer {
  const headers = buildSignedHeaders(ACCESS_KEY, {
    method,
    host: 'localhost',
    path: target,
    body,
    headers: { 'content-length': String(body.length), 'content-type': 'application/json' },
  });
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  return Buffer.concat([Buffer.from(`${method} ${target} HTTP/1.1\r\n${lines.join('')}\r\n`), body]);
}
