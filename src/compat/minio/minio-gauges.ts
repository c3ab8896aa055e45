/**
 * MinIO's gauges for drives, nodes, health and capacity. Its "node" is a host, and its "drive" is one of dht's nodes.
 * The cluster appears as one erasure set, with the margin of its worst token range.
 */
import { isSameFileSystem } from '../../common/domain/drives/space-level.ts';
import type { DriveJson, HostJson } from '../../common/domain/http/drive-types.ts';
import type { Labels } from '../../common/ports/meter.ts';
import type { RingView } from '../../node/status/node-service.ts';
import { isReadable, isWritable } from './health-routes.ts';
import { getEndpoint, isHealing } from './minio-drives.ts';

export interface GaugeSource {
  readonly ring: Pick<RingView, 'hosts' | 'health' | 'causes' | 'tolerance' | 'usableCapacity'>;
  /** The member name of the responding node. */
  readonly self: string;
  readonly gatewayPort: number;
}

/** A name, and a value for each label set. */
type Family = readonly [string, number | readonly (readonly [Labels, number])[]];
type Figures = ReturnType<typeof computeFigures>;

const V2 = '/minio/v2/metrics';
const V3 = '/minio/metrics/v3';

/** By the path that serves them. A path of version 3 also serves those below it. */
const GROUPS: Readonly<Record<string, (figures: Figures) => readonly Family[]>> = {
  [`${V2}/cluster`]: (it) =>
    addLabels({ server: it.server }, [
      ...listNodeCounts(it),
      ...addPrefix('minio_cluster_', [
        ...listCapacity(it),
        ...listDriveCounts(it.drives, 'drive_total', 'drive_online_total', 'drive_offline_total'),
        ['health_status', it.writable],
        ['write_quorum', it.quorum],
      ]),
      ...addLabels(
        { pool: '0', set: '0' },
        addPrefix('minio_cluster_health_erasure_set_', [
          ['online_drives', countOnline(it.drives)],
          ['healing_drives', it.drives.filter(isHealing).length],
          ['read_quorum', it.quorum],
          ['write_quorum', it.quorum],
          ['status', it.writable],
        ]),
      ),
    ]),
  [`${V2}/node`]: (it) =>
    addLabels({ server: it.server }, [
      ...listNodeCounts(it),
      ...addPrefix('minio_node_drive_', [
        ...listDriveCounts(it.localDrives, 'total', 'online_total', 'offline_total'),
        ...listDriveSpace(it.localDrives, getDriveLabel),
      ]),
    ]),
  [`${V3}/cluster/health`]: (it) =>
    addPrefix('minio_cluster_health_', [
      ...listCapacity(it),
      ...listDriveCounts(it.drives, 'drives_count', 'drives_online_count', 'drives_offline_count'),
      ['nodes_online_count', it.onlineHosts],
      ['nodes_offline_count', it.offlineHosts],
    ]),
  [`${V3}/cluster/erasure-set`]: (it) =>
    addPrefix('minio_cluster_erasure_set_', [
      ['overall_health', it.writable],
      ['overall_write_quorum', it.quorum],
      ...addLabels({ pool_id: '0', set_id: '0' }, [
        ['health', it.writable],
        ['read_health', it.readable],
        ['write_health', it.writable],
        ['online_drives_count', countOnline(it.drives)],
        ['healing_drives_count', it.drives.filter(isHealing).length],
        ['read_quorum', it.quorum],
        ['write_quorum', it.quorum],
        ['read_tolerance', it.spareDrives],
        ['write_tolerance', it.writable * it.spareDrives],
      ]),
    ]),
  [`${V3}/system/drive`]: ({ server, drives, localDrives }) => {
    const getLabels = (drive: DriveJson): Labels => ({
      ...getDriveLabel(drive),
      ...{ drive_index: String(drives.indexOf(drive)), pool_index: '0', set_index: '0' },
    });
    return addLabels(
      { server },
      addPrefix('minio_system_drive_', [
        ...listDriveCounts(localDrives, 'count', 'online_count', 'offline_count'),
        ...listDriveSpace(localDrives, getLabels),
        ['health', localDrives.map((drive) => [getLabels(drive), isHealing(drive) ? 2 : Number(drive.isOnline)])],
      ]),
    );
  },
  '/minio/prometheus/metrics': (it) => [
    ['minio_capacity_raw_total', it.rawBytes],
    ['minio_capacity_raw_free_total', it.rawFreeBytes],
    ['minio_capacity_usable_total', it.usableBytes],
    ['minio_capacity_usable_free_total', it.usableFreeBytes],
    ['minio_drives_total', it.drives.length],
    ['minio_disks_offline', it.drives.length - countOnline(it.drives)],
    ['minio_nodes_online', it.onlineHosts],
    ['minio_nodes_offline', it.offlineHosts],
  ],
};

/** Returns the groups that MinIO serves at this path, which may be none. */
export function findGaugeGroups(path: string): readonly string[] {
  return Object.keys(GROUPS).filter((group) => `${group}/`.startsWith(path.replace(/\/?$/, '/')));
}

/** Returns Prometheus's text format. */
export function formatGauges(groups: readonly string[], source: GaugeSource): string {
  const figures = computeFigures(source);
  const lines = groups
    .flatMap((group) => GROUPS[group]?.(figures) ?? [])
    .flatMap(([name, values]) => [
      `# HELP ${name} As in MinIO. See docs/reference/minio-differences.md#metrics.`,
      `# TYPE ${name} gauge`,
      ...toSamples(values).map(([labels, value]) => `${name}${formatLabels(labels)} ${value}`),
    ]);
  return lines.map((line) => `${line}\n`).join('');
}

function computeFigures({ ring, self, gatewayPort }: GaugeSource) {
  const { hosts, tolerance, usableCapacity } = ring;
  const drives = hosts.flatMap((host) => host.drives);
  const local = hosts.find((host) => host.drives.some(({ member }) => member === self));
  const fileSystems = drives.filter((drive) => drives.find((it) => isSameFileSystem(drive, it)) === drive);
  const sum = (part: 'total' | 'free'): number => fileSystems.reduce((total, it) => total + getSpace(it)[part], 0);
  const spareDrives = tolerance.isAvailable ? tolerance.drives.outages : -1;
  return {
    server: getEndpoint(local?.name ?? self, gatewayPort),
    drives,
    localDrives: local?.drives ?? [],
    onlineHosts: countOnline(hosts),
    offlineHosts: hosts.length - countOnline(hosts),
    readable: Number(isReadable(ring)),
    writable: Number(isWritable(ring)),
    spareDrives: Math.max(0, spareDrives),
    // Dashboards subtract it from the online drives to get the margin.
    quorum: countOnline(drives) - spareDrives,
    rawBytes: sum('total'),
    rawFreeBytes: sum('free'),
    usableBytes: usableCapacity?.totalBytes ?? 0,
    usableFreeBytes: usableCapacity?.freeBytes ?? 0,
  };
}

function listNodeCounts({ onlineHosts, offlineHosts }: Figures): Family[] {
  return [
    ['minio_cluster_nodes_online_total', onlineHosts],
    ['minio_cluster_nodes_offline_total', offlineHosts],
  ];
}

function listCapacity({ rawBytes, rawFreeBytes, usableBytes, usableFreeBytes }: Figures): Family[] {
  return [
    ['capacity_raw_total_bytes', rawBytes],
    ['capacity_raw_free_bytes', rawFreeBytes],
    ['capacity_usable_total_bytes', usableBytes],
    ['capacity_usable_free_bytes', usableFreeBytes],
  ];
}

function listDriveCounts(drives: readonly DriveJson[], total: string, online: string, offline: string): Family[] {
  return [
    [total, drives.length],
    [online, countOnline(drives)],
    [offline, drives.length - countOnline(drives)],
  ];
}

function listDriveSpace(drives: readonly DriveJson[], getLabels: (drive: DriveJson) => Labels): Family[] {
  return (['total', 'used', 'free'] as const).map((part) => [
    `${part}_bytes`,
    drives.map((drive) => [getLabels(drive), getSpace(drive)[part]]),
  ]);
}

/** As in MinIO, an offline drive has no capacity. */
function getSpace({ isOnline, totalBytes, usedBytes }: DriveJson): Record<'total' | 'used' | 'free', number> {
  const [total, used] = isOnline ? [totalBytes ?? 0, usedBytes ?? 0] : [0, 0];
  return { total, used, free: total - used };
}

/** Members that share a directory must not have the same labels. */
function getDriveLabel({ name, path }: DriveJson): Labels {
  return { drive: path !== null && name.endsWith(path) ? path : name };
}

function countOnline(items: readonly (DriveJson | HostJson)[]): number {
  return items.filter(({ isOnline }) => isOnline).length;
}

function addPrefix(prefix: string, families: readonly Family[]): Family[] {
  return families.map(([name, values]) => [prefix + name, values]);
}

function addLabels(labels: Labels, families: readonly Family[]): Family[] {
  return families.map(([name, values]) => [name, toSamples(values).map(([own, it]) => [{ ...own, ...labels }, it])]);
}

function toSamples(values: Family[1]): readonly (readonly [Labels, number])[] {
  return typeof values === 'number' ? [[{}, values]] : values;
}

function formatLabels(labels: Labels): string {
  const escape = (value: string): string => value.replaceAll(/[\\"]/g, '\\$&').replaceAll('\n', '\\n');
  const pairs = Object.entries(labels).map(([name, value]) => `${name}="${escape(value)}"`);
  return pairs.length === 0 ? '' : `{${pairs.sort().join(',')}}`;
}
