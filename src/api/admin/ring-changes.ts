/**
 * The routes by which nodes come and go: what that would do, how it is done where this ring runs, and the removal of a
 * member.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { ChangePreview, NodeService, WantedChange } from '../../node/status/node-service.ts';
import { auditOf } from '../http/audit-log.ts';
import { collectSignedBody } from '../http/signed-body.ts';
import { answerJson, answerProblem } from '../http/plain-app.ts';
import { rawQueryValue, requestTarget } from '../http/request-target.ts';
import { parseQueryText } from '../v1/objects/object-name.ts';

/** How nodes are started and ended where this ring runs. */
export interface Hosting {
  /**
   * The next node, and the command that starts it; no secret is in it. `host`: where it shall run; "" leaves that open.
   * `members`: names in the ring.
   */
  next(host: string, members: readonly string[]): NextNode;
  /** Null: the ring removes a member by itself. */
  removal(member: string, members: readonly string[]): Removal | null;
}

export interface NextNode {
  /** `host:port`. */
  readonly name: string;
  readonly command: string;
  /** On another machine, whose name has to be said. */
  readonly isElsewhere: boolean;
}

/** The command that removes a member, or why nothing does. */
export type Removal = { readonly command: string } | { readonly refusal: string };

/** Bytes of what has one name in it. */
const TEXT_BYTES_MAX = 4096;

export async function showPreview(
  hosting: Hosting,
  node: NodeService,
  req: IncomingMessage,
  res: ServerResponse,
  requestId: string,
): Promise<void> {
  const { query } = requestTarget(req.url ?? '');
  const [add, remove] = ['add', 'remove'].map((name) => rawQueryValue(query, name));
  const given = add ?? remove;
  const value = typeof given === 'string' ? parseQueryText(given, TEXT_BYTES_MAX) : null;
  if (value === null || (typeof add === 'string' && typeof remove === 'string'))
    return answerProblem(req, res, 'DHT_ERR_REQUEST_INVALID', 'Say either add=HOST or remove=MEMBER.', requestId);
  const members = node.ring().members.map(({ name }) => name);
  const preview = async (kind: WantedChange['kind'], name: string): Promise<ChangePreview> =>
    await node.preview({ kind, name });
  if (typeof add === 'string') {
    const { name, ...how } = hosting.next(value, members);
    return answerJson(res, 200, { ...(await preview('add', name)), ...how }, requestId);
  }
  const known = { ...(await preview('remove', value)), command: null };
  answerJson(res, 200, { ...known, ...hosting.removal(value, members) }, requestId);
}

export async function removeMember(
  hosting: Hosting,
  node: NodeService,
  req: IncomingMessage,
  res: ServerResponse,
  requestId: string,
): Promise<void> {
  const body = await collectSignedBody(req, res, TEXT_BYTES_MAX);
  if (body.kind === 'broken') return;
  const member = body.kind === 'too-large' ? null : memberIn(body.bytes);
  if (member === null)
    return answerProblem(
      req,
      res,
      'DHT_ERR_REQUEST_INVALID',
      'The body has to be { "member": "host:port" }.',
      requestId,
    );
  auditOf(req)?.set({ member });
  const other = hosting.removal(
    member,
    node.ring().members.map(({ name }) => name),
  );
  if (other !== null) {
    const detail = 'refusal' in other ? other.refusal : `Here this is done by: ${other.command}`;
    return answerProblem(req, res, 'DHT_ERR_CONFLICT', detail, requestId);
  }
  const outcome = await node.remove(member);
  if (outcome.kind === 'failed') return answerProblem(req, res, outcome.code, outcome.detail, requestId);
  answerJson(res, 202, node.ring(), requestId);
}

function memberIn(bytes: Buffer): string | null {
  try {
    const { member } = Object(JSON.parse(bytes.toString('utf8'))) as { readonly member?: unknown };
    return typeof member === 'string' && member !== '' ? member : null;
  } catch {
    return null;
  }
}
