/** Measures the peer traffic of S3 requests by calling the object model as the S3 API does. */
import { decide, type Authorization } from '../../../src/iam/access/decision.ts';
import { createAdminUser } from '../../../src/iam/access/principal.ts';
import type { ObjectModel } from '../../../src/model/object-model.ts';
import { NO_ATTRIBUTES } from '../harness/s3/reference.ts';
import { readBody, toNewObject } from '../harness/s3/s3-client.ts';
import type { ScaleCluster } from './scale-cluster.ts';
import { addTraffic, divideTraffic, NO_TRAFFIC, type Traffic } from './traffic.ts';

type Send = (model: ObjectModel, authz: Authorization) => Promise<unknown>;

interface S3Request {
  readonly label: string;
  readonly bucket: string;
  /** Each sample uses another key and another node. Later requests find the objects of earlier ones. */
  readonly samples: number;
  readonly send: Send;
}

const MIB = 2 ** 20;
const NEW_OBJECT = toNewObject({ ...NO_ATTRIBUTES, label: 'application/octet-stream' });
/** Lets the replicas outside the quorum finish. */
const SETTLE_MS = 20;
/** Periodic traffic, and the handshakes of connections that a busy cluster keeps open. `other` is a dial-back. */
const UNRELATED_KINDS = /^(ping|system-|time|hello|dial-back|other)/;
const LIST_PAGE_SIZE = 100;

const put =
  (size: number): Send =>
  ({ objects }, authz) =>
    objects.put(authz, { ...NEW_OBJECT, body: createBody(size), precondition: null, identity: null });

const get =
  (wantBody: boolean): Send =>
  async ({ reader }, authz) => {
    const found = await reader.get(authz, { versionId: null, customerKey: null, wantBody });
    if (found.kind === 'absent') throw new Error(`${authz.name} is missing`);
    if (wantBody) await readBody(found);
  };

const uploadParts: Send = async ({ uploads }, authz) => {
  const { id } = await uploads.create(authz, { ...NEW_OBJECT, owner: 'root', checksum: null });
  const parts = [];
  for (const [i, size] of [5 * MIB, MIB].entries()) {
    const request = { body: createBody(size), customerKey: null };
    const { etag } = await uploads.putPart(await uploads.get(authz, id), i + 1, request);
    parts.push({ number: i + 1, etag, checksum: null });
  }
  await uploads.complete(authz, id, { parts });
};

const list: Send = ({ listings }, authz) =>
  listings.listKeys(authz, { prefix: '', delimiter: null, limit: LIST_PAGE_SIZE, after: null });

const remove: Send = ({ objects }, authz) => objects.delete(authz, { precondition: null, identity: null });

const REQUESTS: readonly S3Request[] = [
  { label: 'PUT 4 KiB', bucket: 'small', samples: 600, send: put(4096) },
  { label: 'GET 4 KiB', bucket: 'small', samples: 100, send: get(true) },
  { label: 'HEAD', bucket: 'small', samples: 100, send: get(false) },
  { label: `ListObjectsV2, ${LIST_PAGE_SIZE} of 600 keys`, bucket: 'small', samples: 6, send: list },
  { label: 'DELETE', bucket: 'small', samples: 100, send: remove },
  { label: 'Versioned PUT 4 KiB, new key', bucket: 'versioned', samples: 50, send: put(4096) },
  { label: 'Versioned PUT 4 KiB, overwrite', bucket: 'versioned', samples: 50, send: put(4096) },
  { label: 'PUT 1 MiB', bucket: 'large', samples: 24, send: put(MIB) },
  { label: 'GET 1 MiB', bucket: 'large', samples: 24, send: get(true) },
  { label: 'Multipart upload, 5 + 1 MiB', bucket: 'multipart', samples: 4, send: uploadParts },
];

/** Returns the mean traffic of each kind of request, by label. Leaves the objects in the cluster. */
export async function measureRequests(cluster: ScaleCluster): Promise<Map<string, Traffic>> {
  for (const name of new Set(REQUESTS.map(({ bucket }) => bucket))) {
    const settings = { owner: 'root', ...(name === 'versioned' && ({ versioning: 'enabled' } as const)) };
    await cluster.getNode(0).services.store.buckets.create(name, settings, true);
  }
  const costs = new Map<string, Traffic>();
  for (const request of REQUESTS) costs.set(request.label, await measureRequest(cluster, request));
  return costs;
}

async function measureRequest(cluster: ScaleCluster, { bucket, samples, send }: S3Request): Promise<Traffic> {
  let total = NO_TRAFFIC;
  for (let i = 0; i < samples; i++) {
    const model = cluster.getNode(i).services.store;
    // This also fills the bucket cache, as earlier requests would have on a busy node.
    const authz = await authorize(model, bucket, `key-${i}`);
    await cluster.sim.clock.sleep(1);
    const counter = await cluster.count(
      () => send(model, authz).then(() => cluster.sim.clock.sleep(SETTLE_MS)),
      (kind) => !UNRELATED_KINDS.test(kind),
    );
    total = addTraffic(total, counter.sum());
  }
  return divideTraffic(total, samples);
}

async function authorize(model: ObjectModel, bucket: string, key: string): Promise<Authorization> {
  const { access } = await model.buckets.get(bucket);
  const request = { principal: createAdminUser('root'), action: 's3:PutObject', bucket, key } as const;
  const decision = decide({ ...request, settings: access, conditionValues: () => [] });
  if (decision.kind !== 'granted') throw new Error('Expected the administrator to be authorized.');
  return decision.authorization;
}

function createBody(size: number): { readonly data: Buffer; readonly checksumAlgorithm: null } {
  return { data: Buffer.alloc(size, 'x'), checksumAlgorithm: null };
}
