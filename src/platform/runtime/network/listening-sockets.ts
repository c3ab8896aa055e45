/** Reads Linux's tables of TCP sockets, which cover this process's network namespace. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { SocketAddress } from 'node:net';
import { attempt } from '../attempt.ts';

const TCP_LISTEN_STATE = '0A';

export interface ListeningSocket {
  readonly address: string;
  readonly port: number;
  readonly uid: number;
  /** "socket:[INODE]", as in the links of /proc/PID/fd. */
  readonly id: string;
}

/** Returns null on a system without /proc/net. */
export function listListeningSockets(): readonly ListeningSocket[] | null {
  const ipv4 = attempt(() => readFileSync('/proc/net/tcp', 'utf8'));
  if (ipv4 === null) return null;
  const lines = (ipv4 + (attempt(() => readFileSync('/proc/net/tcp6', 'utf8')) ?? '')).split('\n');
  return lines.flatMap((line) => {
    const [, local = '', , state, , , , uid, , inode] = line.trim().split(/\s+/);
    if (state !== TCP_LISTEN_STATE) return [];
    const [address = '', port = ''] = local.split(':');
    return { address: parseHexAddress(address), port: parseInt(port, 16), uid: Number(uid), id: `socket:[${inode}]` };
  });
}

/** Returns the targets of a process's descriptors. Empty for another user's process, or one that has exited. */
export function listOpenFiles(pid: string): readonly string[] {
  const descriptors = attempt(() => readdirSync(`/proc/${pid}/fd`)) ?? [];
  return descriptors.flatMap((fd) => attempt(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) ?? []);
}

/** The kernel prints little-endian words of 32 bits. */
function parseHexAddress(hex: string): string {
  const bytes = Buffer.from(hex, 'hex').swap32();
  if (bytes.length === 4) return bytes.join('.');
  return new SocketAddress({ family: 'ipv6', address: bytes.toString('hex').replace(/.{4}\B/g, '$&:') }).address;
}
