/** The name and the IP addresses of this machine or container. */
import { hostname, networkInterfaces } from 'node:os';
import { isLoopback } from '../../../common/domain/cluster/node-address.ts';

export function getLocalHostName(): string {
  return hostname();
}

export function isLocalAddress(address: string): boolean {
  const interfaces = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  return isLoopback(address) || interfaces.some((each) => each.address === address);
}
