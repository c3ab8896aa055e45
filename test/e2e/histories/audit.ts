/**
 * What is left once a ring of real nodes is at rest: every key is read through every node, every listing is looked at,
 * and every replica is asked what it holds. The reads go into the history, where the checker sees them.
 */
import { hash } from 'node:crypto';
import type { ExplainView } from '../../../src/node/status/node-service.ts';
import { pick, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { writtenLengths } from './history-check.ts';
import { AUDITOR, entriesOf } from './history-file.ts';
import { bodyOf, KnownVersions, type ClientDeps, type Entry } from './register-client.ts';
import { createS3Client, sendRequest, type Target } from './target.ts';
import { versionIdsIn } from './version-check.ts';
import { VersionedClient } from './versioned-client.ts';
import { createClient } from './workload.ts';

/** A node that can be asked: a process on loopback, or a pod. */
export interface AuditedNode extends Entry {
  readonly explain: (key: string) => Promise<ExplainView>;
}

/** Milliseconds until a read at rest has to be answered, and until every replica has to hold what is chosen. */
const AUDIT_MS_MAX = 60_000;
const AUDITS_AT_ONCE = 8;

/**
 * Reads every key through every node. On S3 it also lists the versions of each key and reads every version that was
 * ever seen, deleted ones included. Throws if a read does not succeed in time.
 */
export async function auditReads(
  nodes: readonly AuditedNode[],
  deps: ClientDeps,
  keys: readonly string[],
  random: SimRandom,
): Promise<void> {
  const { target, history } = deps;
  const quiet = { ...deps, answered: () => undefined };
  await each(
    keys.flatMap((key) => nodes.map((node) => ({ key, node }))),
    async ({ key, node }) => {
      const reader = createClient(AUDITOR, quiet, random.fork(`${AUDITOR} ${key} ${node.name}`), new KnownVersions());
      await retryRead(`"${key}" through ${node.name}`, () => reader.get(key, node));
    },
  );
  if (target.api !== 's3') return;
  const reader = new VersionedClient(AUDITOR, quiet, target, random.fork(AUDITOR), new KnownVersions());
  await each(keys, (key) => retryRead(`the versions of "${key}"`, () => reader.listVersions(key)));
  const versions = [...Map.groupBy(entriesOf(history.lines), ({ key }) => key)].flatMap(([key, entries]) =>
    [...new Set(entries.flatMap(versionIdsIn))].map((id) => ({ key, id })),
  );
  await each(versions, ({ key, id }) => retryRead(`version ${id} of "${key}"`, () => reader.get(key, undefined, id)));
}

async function retryRead(what: string, read: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + AUDIT_MS_MAX;
  while (!(await read())) {
    if (performance.now() > deadline) throw new Error(`Cannot read ${what}`);
    await pause(200);
  }
}

async function listKeys(node: AuditedNode, target: Target, prefix: string): Promise<ReadonlySet<string>> {
  if (target.api === 's3') {
    const result = await createS3Client(target, () => node.url).listKeys(prefix);
    if (result.kind !== 'ok') throw new Error(`no listing through ${node.name}: ${result.reason}`);
    return new Set(result.keys);
  }
  const names = new Set<string>();
  let cursor: string | undefined;
  do {
    const url = `${node.url}/v1/objects?${new URLSearchParams({ prefix, ...(cursor !== undefined && { cursor }) })}`;
    const { status, body } = await sendRequest({ method: 'GET', url, headers: target.authHeaders, body: null });
    if (status !== 200) throw new Error(`no listing through ${node.name}: ${body.toString()}`);
    const page = JSON.parse(body.toString()) as { objects: { name: string }[]; cursor?: string };
    for (const { name } of page.objects) names.add(name);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return names;
}

/** The listing of every node has each name of the set that was acknowledged, and none that certainly wasn't stored. */
export async function auditListings(
  nodes: readonly AuditedNode[],
  { target, history: { lines } }: ClientDeps,
  prefix = '',
): Promise<string[]> {
  const wrong: string[] = [];
  const set = `${prefix}set/`;
  const writes = entriesOf(lines).filter(({ key, op }) => key.startsWith(set) && op.f === 'put');
  const acknowledged = writes.filter(({ result }) => result?.kind === 'stored').map(({ key }) => key);
  const possible = new Set(writes.filter(({ result }) => result?.kind !== 'precondition-failed').map(({ key }) => key));
  for (const node of nodes) {
    const names = await listKeys(node, target, set);
    for (const key of acknowledged)
      if (!names.has(key)) wrong.push(`${node.name} does not list "${key}", which was acknowledged`);
    for (const name of names) if (!possible.has(name)) wrong.push(`${node.name} lists "${name}", which nobody stored`);
  }
  return wrong;
}

/** What each replica has on its disk, by its own word: a majority has to hold the value read at rest, durably. */
export async function auditReplicas(
  nodes: readonly AuditedNode[],
  deps: ClientDeps,
  keys: readonly string[],
  random: SimRandom,
  waitMsMax = AUDIT_MS_MAX,
): Promise<{ lacking: number; lost: string[]; waitedMs: number }> {
  const { target, history } = deps;
  const sizeOf = writtenLengths(history.lines);
  const beganAt = performance.now();
  const lost: string[] = [];
  let lacking: readonly string[] = keys;
  for (;;) {
    const isLast = performance.now() - beganAt > waitMsMax;
    const valueAtRest = new Map(
      entriesOf(history.lines).flatMap(({ client, key, op, result }) =>
        client === AUDITOR && op.f === 'get' && result?.kind === 'value' ? [[key, result.value] as const] : [],
      ),
    );
    const still: string[] = [];
    const changed: string[] = [];
    await each(lacking, async (key) => {
      const value = valueAtRest.get(key) ?? null;
      const body = value === null ? null : bodyOf(value, sizeOf.get(value) ?? 0);
      const { preferenceList } = await pick(random, nodes).explain(
        target.api === 's3' ? `${target.bucket}/${key}` : key,
      );
      const holders = findHolders(preferenceList, body, target);
      if (holders.length === preferenceList.length) return;
      still.push(key);
      if (holders.length === 0) changed.push(key);
      if (isLast && 2 * holders.length <= preferenceList.length) {
        lost.push(
          `"${key}" should be ${value ?? 'nothing'}, its replicas hold: ` +
            `${preferenceList.map(({ node, holds }) => `${node} ${JSON.stringify(holds)}`).join('; ')}`,
        );
      }
    });
    lacking = still;
    if (lacking.length === 0 || isLast) return { lacking: lacking.length, lost, waitedMs: performance.now() - beganAt };
    // An S3 write takes several rounds and can apply after its client gave up and the key was audited. Audit the key
    // again; the history check decides whether the change was legal.
    if (target.api === 's3' && changed.length > 0) await auditReads(nodes, deps, changed, random);
    await pause(500);
  }
}

/** Returns the replicas that durably hold `body`, or no object if it is null. */
function findHolders(
  replicas: ExplainView['preferenceList'],
  body: Buffer | null,
  { api }: Target,
): readonly unknown[] {
  const digest = body === null ? null : hash('sha256', body, 'hex');
  const exact = replicas.filter(({ holds }) =>
    digest === null ? holds !== null && holds.kind !== 'object' : holds?.sha256 === digest && holds.durable,
  );
  if (api === 'v1' || exact.length > 0) return exact;
  // The record of a delete marker, or of an object stored in parts, has an empty body. Compare record versions.
  const empty = replicas.filter(({ holds }) => holds?.kind === 'object' && holds.size === 0 && holds.durable);
  const groups = [...Map.groupBy(empty, ({ holds }) => holds?.version).values()];
  return groups.toSorted((a, b) => b.length - a.length)[0] ?? [];
}

/** Runs the work on each item, some side by side. */
async function each<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  let next = 0;
  await Promise.all(
    Array.from({ length: AUDITS_AT_ONCE }, async () => {
      for (let i = next++; i < items.length; i = next++) await work(items[i] as T);
    }),
  );
}

const pause = (ms: number): Promise<void> =>
  new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
