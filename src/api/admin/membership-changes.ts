import type { z } from 'zod';
import type { PreviewJson, RingJson } from '../../common/domain/api-types.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { NodeService } from '../../node/status/node-service.ts';
import { validateQuery, type JsonRequest } from '../http/json-requests.ts';
import { getAudit } from '../http/request-context.ts';
import { previewQuery, type removeMemberBody } from '../request-schemas.ts';

/** Describes how nodes are added and removed in the deployment environment, such as Kubernetes. */
export interface DeploymentPlatform {
  /**
   * Returns the next node to add and the command that starts it. The command contains no secrets.
   *
   * @param host - The host of the new node, or "" if unspecified.
   * @param members - The names of the current members.
   */
  describeNextNode(host: string, members: readonly string[]): NextNode;
  /** Returns null if the cluster can remove the member without an external command. */
  describeRemoval(member: string, members: readonly string[]): Removal | null;
}

export interface NextNode {
  /** `host:port`. */
  readonly name: string;
  readonly command: string;
  /**
   * Whether the node runs on another machine, in which case the user must supply its host name. `isElsewhere` is the
   * admin API's field name.
   */
  readonly isElsewhere: boolean;
}

/** The command that removes a member, or the reason why it cannot be removed (`refusal` in the admin API). */
export type Removal = { readonly command: string } | { readonly refusal: string };

export async function previewChange(
  platform: DeploymentPlatform,
  node: NodeService,
  { req }: JsonRequest<undefined>,
): Promise<PreviewJson> {
  const { add, remove = '' } = validateQuery(previewQuery, req);
  const members = node.ring().members.map(({ name }) => name);
  if (add !== undefined) {
    const { name, ...instructions } = platform.describeNextNode(add, members);
    return { ...(await node.previewChange({ kind: 'add', name })), ...instructions };
  }
  const preview = await node.previewChange({ kind: 'remove', name: remove });
  return { ...preview, command: null, ...platform.describeRemoval(remove, members) };
}

export async function removeMember(
  platform: DeploymentPlatform,
  node: NodeService,
  { req, body: { member } }: JsonRequest<z.infer<typeof removeMemberBody>>,
): Promise<RingJson> {
  getAudit(req)?.set({ member });
  const members = node.ring().members.map(({ name }) => name);
  const removal = platform.describeRemoval(member, members);
  if (removal !== null) {
    const detail = 'refusal' in removal ? removal.refusal : `To remove this member, run: ${removal.command}`;
    throw new DhtError('DHT_ERR_CONFLICT', detail);
  }
  const outcome = await node.remove(member);
  if (outcome.kind === 'failed') throw new DhtError(outcome.code, outcome.detail);
  await node.refreshReports();
  return node.ring();
}
