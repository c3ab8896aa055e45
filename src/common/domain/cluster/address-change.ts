/** Source: protocol#address-changes. */
import type { NodeId } from '../ids.ts';
import type { Layout } from './layout.ts';

/**
 * Whether the layout lists a node under another address than the one it advertises now.
 *
 * @returns Null if there is no layout or it does not list the node, which then cannot tell.
 */
export function hasNodeMoved(layout: Layout | null, nodeId: NodeId, advertise: string): boolean | null {
  const listed = layout?.members.find((member) => member.nodeId === nodeId);
  return listed === undefined ? null : listed.advertise !== advertise;
}
