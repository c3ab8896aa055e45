/** When the ring that `dht dev` started is ready: what its nodes say about themselves and about their ring. */
import { sleep, type CommandContext } from './command-context.ts';
import { directoryOf, secretFile, type DevNode } from './dev-plan.ts';
import type { RingJson } from './ring-view.ts';

/** Milliseconds until all nodes have to be ready. */
export const READY_TIMEOUT_MS = 60_000;
const POLL_MS = 100;
const POLL_TIMEOUT_MS = 1000;
const SECRET_FILE_BYTES_MAX = 4096;

/**
 * Polls until every node is ready and a member of the one ring, or `isOver`, or the time is up. `onMembers` hears who
 * the ring's members are as soon as a node knows it, and may add to the nodes.
 */
export async function whenReady(
  context: CommandContext,
  nodes: readonly DevNode[],
  onMembers: (names: readonly string[]) => Promise<void>,
  isOver: () => boolean,
): Promise<'ready' | 'not-ready'> {
  const { clock } = context.deps;
  const ready = new Set<DevNode>();
  let isRingKnown = false;
  for (let waitedMs = 0; waitedMs < READY_TIMEOUT_MS && !isOver(); waitedMs += POLL_MS) {
    for (const node of nodes)
      if (!ready.has(node) && (await answerOf(context, node, '/readyz')) !== null) ready.add(node);
    if (!isRingKnown || ready.size === nodes.length) {
      const members = await membersOf(context, nodes);
      if (!isRingKnown && members.length > 0) await onMembers(members);
      isRingKnown = members.length > 0;
      const areIn = nodes.every(({ name }) => members.includes(name));
      if (areIn && ready.size === nodes.length) return isOver() ? 'not-ready' : 'ready';
    }
    await sleep(clock, POLL_MS);
  }
  return 'not-ready';
}

/** The names of the ring's members, from the first node that is in one; none: no node is yet. */
async function membersOf(context: CommandContext, nodes: readonly DevNode[]): Promise<readonly string[]> {
  for (const node of nodes) {
    const { members } = ((await answerOf(context, node, '/v1/ring')) ?? {}) as Partial<RingJson>;
    if (members !== undefined && members.length > 0) return members.map(({ name }) => name);
  }
  return [];
}

/**
 * The address of the node's console; where the ring has keys, one that signs in whoever opens it first. Null: sign in
 * with a key.
 */
export async function signInLink(context: CommandContext, node: DevNode): Promise<string | null> {
  const { path } = ((await answerOf(context, node, '/v1/sign-in-link', 'POST')) ?? {}) as { readonly path?: string };
  return typeof path === 'string' ? node.console + (path === '/' ? '' : path) : null;
}

/** Null: the node doesn't listen yet, or says no. */
async function answerOf(
  context: CommandContext,
  node: DevNode,
  path: string,
  method: 'GET' | 'POST' = 'GET',
): Promise<unknown> {
  const { files, http, adminToken } = context.deps;
  // Nodes with tokens tell about the ring only to who shows one.
  const secret = await files.read(secretFile(directoryOf(context)), SECRET_FILE_BYTES_MAX).then(String, () => null);
  try {
    const { status, body } = await http.send({
      method,
      url: node.admin + path,
      headers: secret === null ? {} : { authorization: `Bearer ${adminToken(secret)}` },
      body: null,
      idleTimeoutMs: POLL_TIMEOUT_MS,
    });
    return status === 200 ? (JSON.parse(body.toString('utf8')) as unknown) : null;
  } catch {
    return null;
  }
}
