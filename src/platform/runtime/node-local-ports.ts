/**
 * The LocalPorts port on Node: it listens on each port for a moment. Linux tells whose sockets the others are:
 *
 *   /proc/net/tcp    port -> number of the socket
 *   /proc/PID/fd/*   a link to "socket:[number]"
 */
import * as fs from 'node:fs/promises';
import { createServer } from 'node:net';
import type { BusyPort, LocalPorts } from '../../common/ports/local-ports.ts';
import { bindServer } from './bind-server.ts';
import { codeOf } from './error-code.ts';

const LISTENING = '0A';

export class NodeLocalPorts implements LocalPorts {
  async busy(ports: readonly number[]): Promise<readonly BusyPort[]> {
    const codes = await Promise.all(ports.map(async (port) => ({ port, code: await refusal(port) })));
    const refused = codes.flatMap(({ port, code }) => (code === null ? [] : [{ port, code }]));
    const holders =
      refused.length === 0
        ? new Map<number, BusyPort['holder']>()
        : await holdersOf(new Set(refused.map(({ port }) => port)));
    return refused.map(({ port, code }) => ({ port, code, holder: holders.get(port) ?? null }));
  }
}

async function refusal(port: number): Promise<string | null> {
  const server = createServer();
  try {
    await bindServer(server, 'localhost', port);
    await new Promise((resolve) => {
      server.close(resolve);
    });
    return null;
  } catch (error) {
    return String(codeOf(error));
  }
}

async function holdersOf(ports: ReadonlySet<number>): Promise<Map<number, BusyPort['holder']>> {
  const portOf = new Map<string, number>();
  for (const table of ['/proc/net/tcp', '/proc/net/tcp6']) {
    for (const line of (await fs.readFile(table, 'utf8').catch(() => '')).split('\n').slice(1)) {
      const [, local = '', , state, , , , , , socket = ''] = line.trim().split(/\s+/);
      const port = Number.parseInt(local.slice(local.indexOf(':') + 1), 16);
      if (state === LISTENING && ports.has(port)) portOf.set(`socket:[${socket}]`, port);
    }
  }
  const holders = new Map<number, BusyPort['holder']>();
  if (portOf.size === 0) return holders;
  for (const pid of (await fs.readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    // Processes of other users don't show theirs, and some end meanwhile.
    for (const fd of await fs.readdir(`/proc/${pid}/fd`).catch(() => [])) {
      const port = portOf.get(await fs.readlink(`/proc/${pid}/fd/${fd}`).catch(() => ''));
      if (port === undefined || holders.has(port)) continue;
      const program = (await fs.readFile(`/proc/${pid}/comm`, 'utf8').catch(() => 'a program')).trim();
      holders.set(port, { pid: Number(pid), program });
    }
  }
  return holders;
}
