/** The API, bucket and credentials that a workload uses, and their setup on a running cluster. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { HttpClientResponse } from '../../../src/common/ports/http-client.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { S3Client, type AccessKey, type SignableRequest } from './s3-client.ts';

export const APIS = ['s3', 'v1'] as const;
export type Api = (typeof APIS)[number];

export interface S3Target {
  readonly api: 's3';
  /** A bucket with versioning enabled. */
  readonly bucket: string;
  readonly accessKey: AccessKey;
}

export interface V1Target {
  readonly api: 'v1';
  /** Empty if authentication is disabled. */
  readonly authHeaders: Readonly<Record<string, string>>;
}

export type Target = S3Target | V1Target;

const USER = 'workload';
const BUCKET = 'workload';
const REQUEST_TIMEOUT_MS = 30_000;
const SETUP_TIMEOUT_MS = 120_000;

const http = new NodeHttpClient({ bytesMax: 2 ** 26 });

/** Sends one request. Rejects if no response arrives. */
export function sendRequest(request: SignableRequest, idleTimeoutMs = REQUEST_TIMEOUT_MS): Promise<HttpClientResponse> {
  return http.send({ ...request, idleTimeoutMs });
}

export function createS3Client(
  { bucket, accessKey }: S3Target,
  endpoint: () => string,
  send: (request: SignableRequest) => Promise<HttpClientResponse> = sendRequest,
): S3Client {
  return new S3Client({ bucket, credential: accessKey, endpoint, send, wallNow: Date.now });
}

/**
 * Prepares the cluster at `url`. For S3 this creates a user, an access key and a versioned bucket. The key must exist
 * in the cluster, because with authentication disabled the gateway does not verify the signatures of unknown keys.
 * Creating it enables authentication on every node that does not have --anonymous.
 *
 * @param token - An admin token, or null if authentication is disabled. A NAME:SECRET token is used as the signing key.
 */
export async function prepareTarget(api: Api, url: string, token: string | null = null): Promise<Target> {
  const authHeaders = token === null ? {} : { authorization: `Bearer ${token}` };
  if (api === 'v1') return { api, authHeaders };
  const [, id, secret] = /^([^:]+):(.+)$/.exec(token ?? '') ?? [];
  const accessKey = id !== undefined && secret !== undefined ? { id, secret } : await createKey(url, authHeaders);
  const target = { api, bucket: BUCKET, accessKey };
  await retry('create the bucket', async () => {
    const result = await createS3Client(target, () => url).ensureVersionedBucket();
    if (result.kind !== 'ok') throw new Error(result.reason);
  });
  return target;
}

async function createKey(url: string, authHeaders: V1Target['authHeaders']): Promise<AccessKey> {
  const call = async (method: 'PUT' | 'POST', path: string, value: object): Promise<void> => {
    const headers = { ...authHeaders, 'content-type': 'application/json' };
    const body = Buffer.from(JSON.stringify(value));
    const response = await sendRequest({ method, url: `${url}/v1/users/${USER}${path}`, headers, body });
    if (response.status >= 300) throw new Error(`${response.status} ${response.body.toString()}`);
  };
  return await retry('create the access key', async () => {
    const key = { id: `${USER}-${randomBytes(8).toString('hex')}`, secret: randomBytes(24).toString('hex') };
    // The key expires because it may be left behind on a long-lived cluster.
    const expires = new Date(Date.now() + 7 * 24 * 3_600_000).toISOString();
    await call('PUT', '', { mayCreateBuckets: true });
    await call('POST', '/keys', { accessKey: key.id, secretKey: key.secret, expires });
    return key;
  });
}

async function retry<T>(action: string, attempt: () => Promise<T>): Promise<T> {
  const deadline = performance.now() + SETUP_TIMEOUT_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > deadline) throw new Error(`Cannot ${action}: ${String(error)}`, { cause: error });
      await sleep(500);
    }
  }
}
