/**
 * Renames members whose host has a new name in the arguments of `dht server`. A name identifies the member that an
 * empty node replaces, so names stay unique: a member that holds a wanted name gets the previous name of the member
 * that wants it, until it asks for its own. Source: protocol#renaming.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { LayoutMember } from '../../common/domain/cluster/layout.ts';

export interface MemberRename {
  readonly nodeId: NodeId;
  readonly name: string;
  readonly machine: string;
}

/** Returns the same array if the request has no effect. */
export function renameMember(members: readonly LayoutMember[], rename: MemberRename): readonly LayoutMember[] {
  const member = members.find(({ nodeId }) => nodeId === rename.nodeId);
  if (member === undefined || member.name === rename.name) return members;
  // Two nodes that are configured with the same name would otherwise take it from each other forever.
  const isTaken = members.some(({ name, advertise }) => name === rename.name && advertise === name);
  if (isTaken && member.machine === rename.machine) return members;
  const name = isTaken ? member.name : rename.name;
  // Relabeling the drives of a host one by one would split its failure domain, and so move data.
  const relabelsHost = member.machine !== '' && rename.machine !== '';
  return members.map((other) => ({
    ...other,
    name: exchange(other.name, member.name, name),
    machine: relabelsHost || other === member ? exchange(other.machine, member.machine, rename.machine) : other.machine,
  }));
}

function exchange(value: string, a: string, b: string): string {
  return value === a ? b : value === b ? a : value;
}
