/** Describes hosts and drives in MinIO's terms. */
import type { DriveJson } from '../../common/domain/http/drive-types.ts';
import { formatAddress, parseAddress } from '../../common/domain/cluster/node-address.ts';

/** Returns a host's S3 address. All hosts use the same port, unless their names contain it; see `getMachine`. */
export function getEndpoint(host: string, gatewayPort: number): string {
  const [, address, port] = /^(localhost|.*\..*)-(\d{4,5})$/.exec(host) ?? [];
  if (address !== undefined) return formatAddress({ host: address, port: Number(port) });
  return parseAddress(host) === null ? formatAddress({ host, port: gatewayPort }) : host;
}

export function isHealing({ state }: DriveJson): boolean {
  return state === 'rebuilding' || state === 'catching-up' || state === 'corrupt';
}
