/** Clients that write through one node and read through the next, and fail over like a load balancer. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { ROOT_KEY } from './dataset.ts';

export const LOAD_BUCKET = 'load';
/** One client for each: S3, /v1 in a bucket, and /v1 in the built-in bucket. */
const PATH_PREFIXES = [`/${LOAD_BUCKET}/s3-`, `/v1/objects/${LOAD_BUCKET}/v1-`, '/v1/objects/load-'];
/** Coprime to the usual cluster sizes, so that both releases overwrite each key. */
const KEYS_PER_CLIENT = 7;
const MAX_UNAVAILABLE_MS = 30_000;
const WRITES_PER_STAGE = 60;

export class Load {
  writes = 0;
  readonly #nodes: readonly RealNode[];
  /** The last acknowledged body, by path. */
  readonly #acknowledged = new Map<string, Buffer>();
  readonly #clients: Promise<unknown>;
  #isRunning = true;

  constructor(nodes: readonly RealNode[]) {
    this.#nodes = nodes;
    this.#clients = Promise.all(PATH_PREFIXES.map((prefix) => this.#run(prefix)));
    this.#clients.catch(() => (this.#isRunning = false));
  }

  async waitForProgress(): Promise<void> {
    const goal = this.writes + WRITES_PER_STAGE;
    await waitUntil(() => Promise.resolve(this.writes >= goal || !this.#isRunning), 120_000, 'the clients progress');
  }

  /** @throws The first failure of a client. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#clients;
  }

  /** Checks that every node returns the last acknowledged write of every key. */
  async verify(): Promise<void> {
    for (const path of this.#acknowledged.keys()) for (const i of this.#nodes.keys()) await this.#check(i, path);
  }

  async #run(prefix: string): Promise<void> {
    for (let i = 0; this.#isRunning; i++) {
      const path = prefix + String(i % KEYS_PER_CLIENT);
      const body = randomBytes(i % 11 === 0 ? MAX_INLINE_BODY_BYTES + 1 : 1000);
      await this.#send(i, path, { method: 'PUT', body });
      this.#acknowledged.set(path, body);
      this.writes++;
      await this.#check(i + 1, path);
      await sleep(20);
    }
  }

  async #check(firstNode: number, path: string): Promise<void> {
    const body = await this.#send(firstNode, path, {});
    assert.ok(this.#acknowledged.get(path)?.equals(body), `${path} differs from its last acknowledged write`);
  }

  /** Tries the next node after a connection error or a 5xx response. */
  async #send(firstNode: number, path: string, init: RequestInit): Promise<Buffer> {
    const headers = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };
    const deadline = performance.now() + MAX_UNAVAILABLE_MS;
    for (let i = firstNode; performance.now() < deadline; i++) {
      const response = await fetch((this.#nodes[i % this.#nodes.length]?.url ?? '') + path, { ...init, headers })
        .then(async (reply) => ({ status: reply.status, body: Buffer.from(await reply.bytes()) }))
        .catch(() => null);
      if (response !== null && response.status < 500) {
        assert.ok(response.status < 300, `${path}: ${response.status} ${response.body.toString()}`);
        return response.body;
      }
      await sleep(50);
    }
    throw new Error(`${path} was unavailable for ${MAX_UNAVAILABLE_MS} ms`);
  }
}
