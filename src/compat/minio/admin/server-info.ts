/** `mc admin info`. Each node is a server with one drive, and has the version and uptime of the responding node. */
import { z } from 'zod';
import { getCodeWidth, type ErasureCode } from '../../../common/domain/erasure-code.ts';
import { ALL_BUCKETS, findDeniedEffect } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { RingView } from '../../../node/status/node-service.ts';
import { ADMIN_KEY, defineCall, type CallRequest } from './admin-call.ts';
import { BUCKET_LISTING_BYTES } from '../../../api/http/request-memory.ts';

/** The parameters only select optional sections, which dht never returns. */
const anyQuery = z.object({});

export const INFO_CALLS = {
  'GET info': defineCall({
    operation: 'GetServerInfo',
    // A Deny only removes the usage from the response.
    access: { ...ADMIN_KEY, effects: [] },
    query: anyQuery,
    memoryBytes: BUCKET_LISTING_BYTES,
    run: describeServer,
  }),
  'GET datausageinfo': defineCall({
    operation: 'GetDataUsage',
    access: { ...ADMIN_KEY, effects: ['s3:ListAllMyBuckets'] },
    query: anyQuery,
    memoryBytes: BUCKET_LISTING_BYTES,
    run: describeUsage,
  }),
};

/** `mc stat` prints this for a bucket. dht does not count objects and versions separately. */
async function describeUsage({ services: { store }, caller, conditionValues, isClientWaiting }: CallRequest) {
  const findUsage = await store.jobs.getAllUsage();
  const summarize = (bucket: Bucket) => {
    const isVisible = store.authorizer.mayReadUsage({ principal: caller, conditionValues }, bucket);
    const { bytes = 0, objects = 0 } = (isVisible ? findUsage(bucket) : null) ?? {};
    return [bucket.name, { size: bytes, objectsCount: objects, versionsCount: objects }] as const;
  };
  const buckets = await store.buckets.listFor(caller, summarize, isClientWaiting);
  return {
    bucketsCount: buckets.length,
    objectsCount: buckets.reduce((total, [, { objectsCount }]) => total + objectsCount, 0),
    objectsTotalSize: buckets.reduce((total, [, { size }]) => total + size, 0),
    bucketsUsageInfo: Object.fromEntries(buckets),
  };
}

async function describeServer(request: CallRequest): Promise<object> {
  const { fetchCluster, region, version, getUptimeSeconds } = request.services;
  const caller = { principal: request.caller, conditionValues: request.conditionValues };
  const mayCountBuckets = findDeniedEffect(caller, ['s3:ListAllMyBuckets'], ALL_BUCKETS) === null;
  const [{ clusterId, members, coding, tolerance }, usage] = await Promise.all([
    fetchCluster(),
    mayCountBuckets ? describeUsage(request).catch(() => null) : null,
  ]);
  const network = Object.fromEntries(members.map((member) => [member.advertise, toState(member)]));
  const onlineDisks = members.filter((member) => toState(member) === 'online').length;
  const code = coding !== undefined && coding.dataShards > 1 ? coding : null;
  const error = usage === null ? 'Usage is unavailable.' : undefined;
  return {
    mode: tolerance.isAvailable ? 'online' : 'offline',
    region,
    deploymentID: clusterId,
    buckets: { count: usage?.bucketsCount, error },
    objects: { count: usage?.objectsCount, error },
    usage: { size: usage?.objectsTotalSize, error },
    backend: { ...describeBackend(code, members.length), onlineDisks, offlineDisks: members.length - onlineDisks },
    servers: members.map((member, i) => ({
      state: toState(member),
      endpoint: member.advertise,
      version: `dht ${version}`,
      uptime: getUptimeSeconds(),
      network,
      drives: [{ ...describeDrive(member), ...(code !== null && locateDrive(code, i)) }],
    })),
  };
}

/** `mc` derives parity and capacity from the type "Erasure", which would be wrong for replication. */
function describeBackend(code: ErasureCode | null, driveCount: number): object {
  if (code === null) return { backendType: 'FS' };
  return {
    backendType: 'Erasure',
    standardSCParity: code.parityShards,
    rrSCParity: code.parityShards,
    totalSets: [Math.ceil(driveCount / getCodeWidth(code))],
    totalDrivesPerSet: [getCodeWidth(code)],
  };
}

/** dht has no fixed erasure sets, but `mc` adds up the first k drives of each set to get the capacity. */
function locateDrive(code: ErasureCode, index: number): object {
  const width = getCodeWidth(code);
  return { pool_index: 0, set_index: Math.floor(index / width), disk_index: index % width };
}

type Member = RingView['members'][number];

function toState({ liveness }: Member): string {
  return liveness === 'alive' ? 'online' : 'offline';
}

function describeDrive({ name, storage, isComplete }: Member): object {
  if (storage === null) return { endpoint: name, state: 'offline' };
  const { totalBytes, freeBytes } = storage;
  return {
    endpoint: name,
    state: 'ok',
    ...(!isComplete && { healing: true }),
    totalspace: totalBytes,
    usedspace: totalBytes - freeBytes,
    availspace: freeBytes,
  };
}
