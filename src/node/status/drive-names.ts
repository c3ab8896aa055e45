/** Names members as their operator knows them: by host and path. */
import { abbreviateList } from '../../common/domain/formatting/list-text.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import type { MemberDrive } from '../../common/domain/drives/member-drive.ts';
import { parseAddress } from '../../common/domain/cluster/node-address.ts';
import type { DriveFault } from '../../rpc/protocol/health-messages.ts';
import type { MemberReport } from '../../rpc/protocol/message.ts';

export interface DriveNamesInput {
  readonly layout: Layout;
  readonly reports: ReadonlyMap<NodeId, MemberReport>;
  readonly drives?: ReadonlyMap<NodeId, MemberDrive> | undefined;
}

export interface LocatedDrive {
  /** HOST:/path, or the member name if the path is unknown or not unique. */
  readonly name: string;
  readonly host: string;
  readonly path: string | null;
  /** Why the drive does not serve, according to its supervisor. */
  readonly fault: DriveFault | null;
}

const MAX_LISTED_NAMES = 5;

/** All methods take member names, which a member shares with its replacement. */
export class DriveNames {
  readonly #byMember = new Map<string, LocatedDrive>();
  readonly #byHost: ReadonlyMap<string, readonly LocatedDrive[]>;

  constructor({ layout, reports, drives }: DriveNamesInput) {
    const getHost = createHostNamer(layout);
    const faults = new Map(listFaults(reports).map((fault) => [fault.member, fault]));
    // The replacement comes last, and so takes precedence.
    const members = layout.members.toSorted((a, b) => Number(a.state === 'joining') - Number(b.state === 'joining'));
    for (const member of members) {
      const fault = faults.get(member.name);
      const path = drives?.get(member.nodeId)?.path ?? fault?.path ?? this.#byMember.get(member.name)?.path ?? null;
      const host = getHost(member);
      const name = path === null ? member.name : `${host === member.name ? getHostName(member) : host}:${path}`;
      this.#byMember.set(member.name, { name, host, path, fault: fault ?? null });
    }
    for (const namesakes of Map.groupBy([...this.#byMember], ([, { name }]) => name).values())
      for (const [name, drive] of namesakes.length > 1 ? namesakes : []) this.#byMember.set(name, { ...drive, name });
    this.#byHost = Map.groupBy(this.#byMember.values(), ({ host }) => host);
  }

  /** Whether some host has several drives, so that an operator counts drives instead of nodes. */
  get hasMultiDriveHost(): boolean {
    return [...this.#byHost.values()].some((drives) => drives.length > 1 && drives.some(({ path }) => path !== null));
  }

  locate(member: string): LocatedDrive {
    return this.#byMember.get(member) ?? { name: member, host: member, path: null, fault: null };
  }

  /** Whether the members include all drives of this host. */
  coversHost(members: readonly string[], host: string): boolean {
    return new Set(members.filter((it) => this.locate(it).host === host)).size === this.#byHost.get(host)?.length;
  }

  /** Lists the drives, such as "a:/mnt/d2, all 4 drives of b". */
  format(members: readonly string[]): string {
    const byHost = Map.groupBy(new Set(members), (member) => this.locate(member).host);
    const names = [...byHost].flatMap(([host, group]) => {
      const drives = group.map((member) => this.locate(member));
      const isWholeHost = group.length > 1 && drives.some(({ path }) => path !== null) && this.coversHost(group, host);
      return isWholeHost ? [`all ${group.length} drives of ${host}`] : drives.map(({ name }) => name);
    });
    return formatNames(names);
  }
}

export function formatNames(names: readonly string[]): string {
  return abbreviateList(names, MAX_LISTED_NAMES);
}

function listFaults(reports: DriveNamesInput['reports']): readonly DriveFault[] {
  return [...reports.values()].flatMap(({ details }) => details?.faults ?? []);
}

export function getHostName({ name }: Pick<LayoutMember, 'name'>): string {
  return parseAddress(name)?.host ?? name;
}

/**
 * A host is what MinIO calls a server, so on Kubernetes it is a pod. Servers that share a host name are told apart by
 * their machine labels. A member without one is a host of its own.
 */
function createHostNamer({ members }: Layout): (member: LayoutMember) => string {
  const getLabel = ({ machine, name }: LayoutMember): string => machine || name;
  const shared = new Set(
    [...Map.groupBy(members, getHostName)].flatMap(([host, group]) =>
      new Set(group.map(getLabel)).size > 1 ? host : [],
    ),
  );
  return (member) => (shared.has(getHostName(member)) ? getLabel(member) : getHostName(member));
}
