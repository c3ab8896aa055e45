/** The hosts and drives in the output of `dht status`. */
import type { DriveJson, HostJson } from '../../../common/domain/http/drive-types.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { formatDuration } from '../../../common/domain/formatting/duration-text.ts';
import { formatTable } from '../output.ts';

/** Any state is accepted, so that the CLI also works with later versions. */
type Drive = Omit<DriveJson, 'state'> & { readonly state: string };
type Host = Omit<HostJson, 'drives'> & { readonly drives: readonly Drive[] };

/** A host with several drives gets a heading. */
export function formatDriveTable(hosts: readonly Host[]): string[] {
  const hasHeadings = hosts.some(({ drives, zone }) => drives.length > 1 || zone !== '');
  const indent = hasHeadings ? '  ' : '';
  const [header = '', ...rows] = formatTable([
    [`${indent}DRIVE`, 'STATE', 'USED', 'SIZE', 'NODE'],
    ...hosts.flatMap(({ drives }) => drives.map((drive) => [indent + drive.name, ...formatCells(drive)])),
  ]);
  return [
    header,
    ...hosts.flatMap((host) => [
      ...(hasHeadings ? [formatHeading(host)] : []),
      ...host.drives.flatMap((drive) => {
        const detail = formatDetail(drive);
        return [rows.shift() ?? '', ...(detail === null || !host.isOnline ? [] : [`${indent}  ${detail}`])];
      }),
    ]),
  ];
}

function formatHeading({ name, zone, isOnline, drives }: Host): string {
  const count = `${drives.filter((drive) => drive.isOnline).length} of ${drives.length}`;
  const summary = `${count} ${drives.length === 1 ? 'drive' : 'drives'} online`;
  return `Host ${name}${zone === '' ? '' : ` (zone ${zone})`}: ${isOnline ? '' : 'not responding, '}${summary}`;
}

function formatCells({ state, usedBytes, totalBytes, member }: Drive): string[] {
  const used =
    usedBytes === null || !totalBytes
      ? '-'
      : `${formatBytes(usedBytes)} (${Math.round((usedBytes / totalBytes) * 100)}%)`;
  return [state, used, totalBytes ? formatBytes(totalBytes) : '-', member ?? '-'];
}

function formatDetail({ reason, rebuild }: Drive): string | null {
  if (rebuild === null) return reason;
  const { progress, bytesLeft, estimatedSeconds } = rebuild;
  return [
    `${Math.floor(progress * 100)}% rebuilt`,
    ...(bytesLeft > 0 ? [`${formatBytes(bytesLeft)} remaining`] : []),
    ...(estimatedSeconds === null ? [] : [`about ${formatDuration(estimatedSeconds)}`]),
  ].join(', ');
}
