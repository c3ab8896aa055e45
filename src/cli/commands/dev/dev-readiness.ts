import * as z from 'zod';
import { ringSchema } from '../../../common/domain/http/cluster-types.ts';
import { signInLinkSchema } from '../../../common/domain/http/identity-types.ts';
import { CreateSignInLink, GetCluster } from '../../../common/operations/cluster.ts';
import { CheckReadiness } from '../../../common/operations/process.ts';
import type { OperationRoute } from '../../../common/operations/operation.ts';
import { sleep } from '../../../common/ports/clock.ts';
import { DEFAULT_REGION, signWithAccessKey } from '../../../common/s3-client/signing.ts';
import { parseToken, resolveDevKey } from '../connection/connection-settings.ts';
import { getSecretPath, type DevContext, type DevNode } from './dev-plan.ts';

export const READY_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 100;
const POLL_TIMEOUT_MS = 1000;
const MAX_SECRET_FILE_BYTES = 4096;

const memberListSchema = z.object({ members: z.array(ringSchema.shape.members.element.pick({ name: true })) });

/**
 * Polls until every node is ready and is a member of the cluster.
 *
 * @param onMembers - Called once, as soon as a node reports the member list. It may append to `nodes`.
 * @returns False on timeout or interruption.
 */
export async function waitUntilReady(
  context: DevContext,
  nodes: readonly DevNode[],
  onMembers: (names: readonly string[]) => Promise<void>,
  isInterrupted: () => boolean,
): Promise<boolean> {
  const readyNodes = new Set<DevNode>();
  let hasMembers = false;
  for (let waitedMs = 0; waitedMs < READY_TIMEOUT_MS && !isInterrupted(); waitedMs += POLL_INTERVAL_MS) {
    for (const node of nodes)
      if (!readyNodes.has(node) && (await queryAdmin(context, node, z.unknown(), CheckReadiness)) !== null)
        readyNodes.add(node);
    if (!hasMembers || readyNodes.size === nodes.length) {
      const members = await fetchMemberNames(context, nodes);
      if (!hasMembers && members.length > 0) await onMembers(members);
      hasMembers = members.length > 0;
      if (readyNodes.size === nodes.length && nodes.every(({ name }) => members.includes(name)))
        return !isInterrupted();
    }
    await sleep(context.deps.clock, POLL_INTERVAL_MS);
  }
  return false;
}

/** Returns the first non-empty member list that any node reports. */
async function fetchMemberNames(context: DevContext, nodes: readonly DevNode[]): Promise<readonly string[]> {
  for (const node of nodes) {
    const clusterStatus = await queryAdmin(context, node, memberListSchema, GetCluster);
    if (clusterStatus !== null && clusterStatus.members.length > 0)
      return clusterStatus.members.map(({ name }) => name);
  }
  return [];
}

/** Returns a single-use sign-in link, the plain console URL if authentication is disabled, or null on failure. */
export async function fetchSignInLink(context: DevContext, node: DevNode): Promise<string | null> {
  // The link signs in with the key that creates it. The operator token is rejected, even by an open cluster.
  const key = await resolveDevKey(context).catch(() => null);
  const link = await queryAdmin(context, node, signInLinkSchema, CreateSignInLink, key);
  return link === null ? null : node.console + (link.path === '/' ? '' : link.path);
}

/**
 * Returns null if the node is not listening yet or does not return a valid 200 response.
 *
 * @param key - ACCESS_KEY:SECRET_KEY, or null for no credentials. Defaults to the operator token.
 */
async function queryAdmin<T>(
  context: DevContext,
  node: DevNode,
  schema: z.ZodType<T>,
  { method, path }: OperationRoute,
  key?: string | null,
): Promise<T | null> {
  const { files, http, clock, adminToken } = context.deps;
  // With authentication enabled, these routes require a token.
  const secret = await files.read(getSecretPath(context), MAX_SECRET_FILE_BYTES).then(String, () => null);
  const token = key === undefined && secret !== null ? adminToken(secret) : (key ?? null);
  const request = { method, url: node.admin + path, headers: {}, body: null };
  const signed =
    token === null ? request : signWithAccessKey(request, parseToken(token), DEFAULT_REGION, clock.wallNow());
  try {
    const { status, body } = await http.send({ ...signed, idleTimeoutMs: POLL_TIMEOUT_MS });
    return status === 200 ? schema.parse(JSON.parse(body.toString('utf8'))) : null;
  } catch {
    return null;
  }
}
