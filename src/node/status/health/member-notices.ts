/**
 * Reports the members that are open, or that clients should still wait for. Neither affects the health verdict. A
 * member sends each notice as a warning of a fixed form, which nodes that do not know it display unchanged.
 */
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';
import type { DriveNames } from '../drive-names.ts';

/** The texts are part of the peer protocol. */
export const MEMBER_NOTICES = {
  open: 'Authentication is disabled: with --anonymous, clients without credentials can read and change all data.',
  provisioning: 'A node has yet to store the root key and the configured buckets.',
  declaring: 'A node has yet to apply its declaration.',
  stopping: 'A node is stopping.',
} as const;

export type MemberNotice = keyof typeof MEMBER_NOTICES;

interface Evidence {
  readonly layout: Layout;
  readonly reports: ReadonlyMap<NodeId, MemberReport>;
  readonly names: DriveNames;
}

export function formatNotices(active: Partial<Record<MemberNotice, boolean>>): string[] {
  return Object.entries(MEMBER_NOTICES).flatMap(([notice, text]) => (active[notice as MemberNotice] ? text : []));
}

export function isMemberNotice(warning: string): boolean {
  return Object.values<string>(MEMBER_NOTICES).includes(warning);
}

/** Returns one message, or none if no member reports the notice. */
export function describeNotice({ layout, reports, names }: Evidence, notice: MemberNotice): string[] {
  const text = MEMBER_NOTICES[notice];
  const members = layout.members.filter(({ nodeId }) => reports.get(nodeId)?.settingWarnings.includes(text));
  return members.length === 0 ? [] : [`${text} Reported by ${names.format(members.map(({ name }) => name))}.`];
}

/** Lists what `dht status --wait` waits for, even in a healthy cluster. */
export function listPendingSteps(evidence: Evidence): string[] {
  const { layout, reports, names } = evidence;
  // A new drive is in no layout at first, so only its supervisor knows of it.
  const starting = layout.members.flatMap(({ nodeId, name }) =>
    (reports.get(nodeId)?.details?.faults ?? [])
      .filter(({ state }) => state === 'starting')
      .map(({ path }) => `The drive ${names.locate(name).host}:${path} is not serving yet.`),
  );
  const joining = layout.members.filter(({ state }) => state === 'joining').map(({ name }) => name);
  return [
    ...(['provisioning', 'declaring', 'stopping'] as const).flatMap((notice) => describeNotice(evidence, notice)),
    ...(joining.length === 0 ? [] : [`Still joining: ${names.format(joining)}.`]),
    ...new Set(starting),
  ];
}
