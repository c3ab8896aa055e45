/** Lists the cluster's hosts and their drives. The CLI, the console, the metrics and `mc admin info` all show this. */
import type { Overload } from '../../cluster/ring/cluster-view.ts';
import type { DriveJson, HostJson } from '../../common/domain/api-types.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/layout.ts';
import { parseAddress } from '../../common/domain/node-address.ts';
import type { MemberReport } from '../../rpc/protocol/message.ts';
import type { Liveness } from './node-service.ts';
import { isFull } from './tolerance.ts';

export interface InventoryInput {
  readonly layout: Layout;
  /** Omits the members that did not report. */
  readonly reports: ReadonlyMap<NodeId, MemberReport>;
  readonly liveness: (nodeId: NodeId) => Liveness;
  readonly overload: Overload;
}

export function buildInventory(input: InventoryInput): readonly HostJson[] {
  const hosts = Map.groupBy(input.layout.members, ({ machine, name }) => machine || (parseAddress(name)?.host ?? name));
  return Array.from(hosts, ([name, members]) => ({
    name,
    zone: members[0]?.zone ?? '',
    isOnline: members.some(({ nodeId }) => input.reports.has(nodeId)),
    drives: members.map((member) => describeDrive(input, member)),
  }));
}

function describeDrive(input: InventoryInput, member: LayoutMember): DriveJson {
  const report = input.reports.get(member.nodeId);
  return {
    name: member.name,
    path: null,
    member: member.name,
    state: assessDrive(input, member),
    isOnline: report?.isServing === true,
    reason: null,
    totalBytes: report?.totalBytes ?? null,
    usedBytes: report === undefined ? null : report.totalBytes - report.freeBytes,
    rebuild: null,
  };
}

function assessDrive({ reports, liveness, overload }: InventoryInput, member: LayoutMember): DriveJson['state'] {
  const { nodeId, state } = member;
  const report = reports.get(nodeId);
  if (report === undefined) return liveness(nodeId) === 'alive' ? 'unresponsive' : 'down';
  if (!report.isServing) return 'starting';
  if (isFull(report)) return 'full';
  if (report.corruptCount > 0) return 'corrupt';
  if (state === 'leaving' || state === 'lost') return 'leaving';
  if (state === 'joining' || report.bodies.rebuildShare > 0) return 'rebuilding';
  if (overload.full.has(nodeId)) return 'nearly-full';
  return overload.slow.has(nodeId) ? 'slow' : 'ok';
}
