/**
 * The final audit of a quiescent cluster: reads every key through every node, checks the listings, and inspects every
 * replica. The reads are recorded in the history, so the checker verifies them too.
 */
import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import type { FsckPageJson } from '../../../src/common/domain/http/fsck-types.ts';
import { BODY_LIMITS } from '../../../src/common/domain/bodies/body-limits.ts';
import type { ExplainView } from '../../../src/node/status/node-service.ts';
import { pick, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { computeReferenceShard } from '../../support/reference-shards.ts';
import { collectWrittenLengths } from './history-check.ts';
import { AUDITOR, toHistoryEntries } from './history-file.ts';
import { encodeWorkloadBody, KnownVersions, type ClientDeps, type GatewayEndpoint } from './register-client.ts';
import { createS3Client, sendRequest, type Target } from './target.ts';
import { extractVersionIds } from './version-check.ts';
import { VersionedClient } from './versioned-client.ts';
import { createClient } from './workload.ts';

/** A local process or a pod. */
export interface AuditedNode extends GatewayEndpoint {
  readonly explain: (key: string) => Promise<ExplainView>;
  /** Sends a GET request to the admin port. Rejects unless it succeeds. */
  readonly getAdminJson: <T>(route: string) => Promise<T>;
}

type ReplicaState = NonNullable<ExplainView['preferenceList'][number]['holds']>;

/** Time allowed for an audit read to succeed, and for all replicas to converge. */
const AUDIT_TIMEOUT_MS = 60_000;
const AUDIT_CONCURRENCY = 8;

/**
 * Reads every key through every node. With the S3 API, also lists the versions of each key and reads every version in
 * the history, including deleted versions. Throws if a read does not succeed in time.
 */
export async function auditReads(
  nodes: readonly AuditedNode[],
  deps: ClientDeps,
  keys: readonly string[],
  random: SimRandom,
): Promise<void> {
  const { target, history } = deps;
  const auditDeps = { ...deps, onOutcome: () => undefined };
  await forEachConcurrently(
    keys.flatMap((key) => nodes.map((node) => ({ key, node }))),
    async ({ key, node }) => {
      const reader = createClient(
        AUDITOR,
        auditDeps,
        random.fork(`${AUDITOR} ${key} ${node.name}`),
        new KnownVersions(),
      );
      await retryRead(`"${key}" through ${node.name}`, () => reader.get(key, node));
    },
  );
  if (target.api !== 's3') return;
  const reader = new VersionedClient(AUDITOR, auditDeps, target, random.fork(AUDITOR), new KnownVersions());
  await forEachConcurrently(keys, (key) => retryRead(`the versions of "${key}"`, () => reader.listVersions(key)));
  const versions = [...Map.groupBy(toHistoryEntries(history.lines), ({ key }) => key)].flatMap(([key, entries]) =>
    [...new Set(entries.flatMap(extractVersionIds))].map((id) => ({ key, id })),
  );
  await forEachConcurrently(versions, ({ key, id }) =>
    retryRead(`version ${id} of "${key}"`, () => reader.get(key, undefined, id)),
  );
}

async function retryRead(description: string, read: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + AUDIT_TIMEOUT_MS;
  while (!(await read())) {
    if (performance.now() > deadline) throw new Error(`Cannot read ${description}`);
    await sleep(200);
  }
}

async function listKeys(node: AuditedNode, target: Target, prefix: string): Promise<ReadonlySet<string>> {
  if (target.api === 's3') {
    const result = await createS3Client(target, () => node.url).listKeys(prefix);
    if (result.kind !== 'ok') throw new Error(`Listing through ${node.name} failed: ${result.reason}`);
    return new Set(result.keys);
  }
  const names = new Set<string>();
  let cursor: string | undefined;
  do {
    const url = `${node.url}/v1/objects?${new URLSearchParams({ prefix, ...(cursor !== undefined && { cursor }) })}`;
    const { status, body } = await sendRequest({ method: 'GET', url, headers: target.authHeaders, body: null });
    if (status !== 200) throw new Error(`Listing through ${node.name} failed: ${body.toString()}`);
    const page = JSON.parse(body.toString()) as { objects: { name: string }[]; cursor?: string };
    for (const { name } of page.objects) names.add(name);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return names;
}

/**
 * Checks that every node lists each acknowledged key under `set-`, and no key whose write definitely failed. The
 * workload writes each of these keys exactly once. `op.f` is Jepsen's field name for the operation type.
 */
export async function auditListings(
  nodes: readonly AuditedNode[],
  { target, history: { lines } }: ClientDeps,
  prefix = '',
): Promise<string[]> {
  const violations: string[] = [];
  const setPrefix = `${prefix}set-`;
  const writes = toHistoryEntries(lines).filter(({ key, op }) => key.startsWith(setPrefix) && op.f === 'put');
  const acknowledgedKeys = writes.filter(({ result }) => result?.kind === 'stored').map(({ key }) => key);
  const possiblyWrittenKeys = new Set(
    writes.filter(({ result }) => result?.kind !== 'precondition-failed').map(({ key }) => key),
  );
  for (const node of nodes) {
    const names = await listKeys(node, target, setPrefix);
    for (const key of acknowledgedKeys)
      if (!names.has(key)) violations.push(`${node.name} does not list "${key}", which was acknowledged`);
    for (const name of names)
      if (!possiblyWrittenKeys.has(name)) violations.push(`${node.name} lists "${name}", which was never written`);
  }
  return violations;
}

/**
 * Runs `dht fsck --deep`, which verifies every shard of every version and part. It is repeated while replicas are
 * incomplete, because it also starts the repair of any corruption that it finds.
 */
export async function auditShards(
  node: AuditedNode,
  timeoutMs: number,
): Promise<{ readonly versions: number; readonly violations: readonly string[] }> {
  for (const deadline = performance.now() + timeoutMs; ; await sleep(2_000)) {
    const pages: FsckPageJson[] = [];
    for (let cursor: string | null = ''; cursor !== null; cursor = pages.at(-1)?.cursor ?? null) {
      const query = new URLSearchParams({ deep: 'true', ...(cursor !== '' && { cursor }) });
      pages.push(await node.getAdminJson<FsckPageJson>(`/v1/fsck?${query}`));
    }
    const findings = pages.flatMap((page) => page.findings);
    // No injected fault produces a wrong shard with valid checksums.
    const isPermanent = findings.some(({ status, cause }) => status === 'damaged' || cause === 'shard-mismatch');
    if (findings.length > 0 && !isPermanent && performance.now() < deadline) continue;
    return {
      versions: pages.reduce((sum, { versions }) => sum + versions, 0),
      violations: findings.map(
        ({ key, versionId, status, cause, detail }) =>
          `fsck: version ${String(versionId)} of "${key}" is ${status} (${cause}): ${detail}`,
      ),
    };
  }
}

/**
 * Waits for every replica to durably store the value that the audit read, or a distinct shard of it.
 *
 * @returns The number of keys still under-replicated, the number stored as shards, and a message for each key that no
 *   quorum stores.
 */
export async function auditReplicas(
  nodes: readonly AuditedNode[],
  deps: ClientDeps,
  keys: readonly string[],
  random: SimRandom,
  timeoutMs = AUDIT_TIMEOUT_MS,
): Promise<{ underReplicated: number; coded: number; lost: string[]; waitedMs: number }> {
  const { target, history } = deps;
  const lengths = collectWrittenLengths(history.lines);
  const startedAt = performance.now();
  const lost: string[] = [];
  const codedKeys = new Set<string>();
  let pendingKeys: readonly string[] = keys;
  for (;;) {
    const isTimedOut = performance.now() - startedAt > timeoutMs;
    const finalValues = new Map(
      toHistoryEntries(history.lines).flatMap(({ client, key, op, result }) =>
        client === AUDITOR && op.f === 'get' && result?.kind === 'value' ? [[key, result.value] as const] : [],
      ),
    );
    const stillPending: string[] = [];
    const changedKeys: string[] = [];
    await forEachConcurrently(pendingKeys, async (key) => {
      const value = finalValues.get(key) ?? null;
      const body = value === null ? null : encodeWorkloadBody(value, lengths.get(value) ?? 0);
      const { preferenceList } = await pick(random, nodes).explain(
        target.api === 's3' ? `${target.bucket}/${key}` : key,
      );
      const upToDateReplicas = findUpToDateReplicas(preferenceList, body, target);
      if (preferenceList.some(({ holds: record }) => record?.shard !== undefined)) codedKeys.add(key);
      if (upToDateReplicas.length === preferenceList.length) return;
      stillPending.push(key);
      if (upToDateReplicas.length === 0) changedKeys.push(key);
      if (isTimedOut && 2 * upToDateReplicas.length <= preferenceList.length) {
        lost.push(
          `"${key}" should be ${value ?? 'absent'}, but its replicas store: ` +
            `${preferenceList.map(({ node, holds: record }) => `${node} ${JSON.stringify(record)}`).join('; ')}`,
        );
      }
    });
    pendingKeys = stillPending;
    if (pendingKeys.length === 0 || isTimedOut)
      return {
        underReplicated: pendingKeys.length,
        coded: codedKeys.size,
        lost,
        waitedMs: performance.now() - startedAt,
      };
    // An S3 write takes several rounds and can apply after its client timed out and the key was audited. Audit the key
    // again; the history check decides whether the change was legal.
    if (target.api === 's3' && changedKeys.length > 0) await auditReads(nodes, deps, changedKeys, random);
    await sleep(500);
  }
}

/** Returns the replicas that durably store `body`. If `body` is null, returns the replicas that store no object. */
function findUpToDateReplicas(
  replicas: ExplainView['preferenceList'],
  body: Buffer | null,
  { api }: Target,
): readonly unknown[] {
  const digestMatches = replicas.filter(
    ({ holds: record }) => record !== null && (body === null ? record.kind !== 'object' : storesBody(record, body)),
  );
  // Two replicas with the same shard count as one.
  if (api === 'v1' || digestMatches.length > 0)
    return [...new Set(digestMatches.map(({ node, holds: record }) => record?.shard?.index ?? node))];
  // Digests cannot identify a delete marker or a multipart object, whose records have empty bodies, so compare the
  // record versions instead.
  const emptyBodyReplicas = replicas.filter(
    ({ holds: record }) => record?.kind === 'object' && record.size === 0 && record.durable,
  );
  const groups = [...Map.groupBy(emptyBodyReplicas, ({ holds: record }) => record?.version).values()];
  return groups.toSorted((a, b) => b.length - a.length)[0] ?? [];
}

function storesBody({ sha256, durable, shard }: ReplicaState, body: Buffer): boolean {
  if (!durable || shard?.index === null) return false;
  const { chunkBytes } = BODY_LIMITS;
  const bytes = shard === undefined ? body : computeReferenceShard(body, shard.dataShards, shard.index, chunkBytes);
  return sha256 === hash('sha256', bytes, 'hex');
}

async function forEachConcurrently<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  await pMap(items, work, { concurrency: AUDIT_CONCURRENCY });
}
