/**
 * Checks whether TCP ports are in use by briefly binding each one. On Linux, also finds the process that is listening
 * on a port: /proc/net/tcp maps the port to a socket inode, and the links in /proc/PID/fd map the inode to a process.
 */
import * as fs from 'node:fs/promises';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import type { BusyPort, LocalPorts } from '../../../common/ports/local-ports.ts';
import { checkPortIsFree } from './bind-server.ts';
import { listListeningSockets, listOpenFiles } from './listening-sockets.ts';

export class NodeLocalPorts implements LocalPorts {
  async findBusyPorts(ports: readonly number[]): Promise<readonly BusyPort[]> {
    const codes = await Promise.all(ports.map(async (port) => ({ port, code: await tryBind(port) })));
    const failures = codes.flatMap(({ port, code }) => (code === null ? [] : [{ port, code }]));
    const processesByPort =
      failures.length === 0
        ? new Map<number, BusyPort['listeningProcess']>()
        : await findListeningProcesses(new Set(failures.map(({ port }) => port)));
    return failures.map(({ port, code }) => ({ port, code, listeningProcess: processesByPort.get(port) ?? null }));
  }
}

async function tryBind(port: number): Promise<string | null> {
  try {
    await checkPortIsFree('localhost', port);
    return null;
  } catch (error) {
    return String(getErrnoCode(error));
  }
}

async function findListeningProcesses(ports: ReadonlySet<number>): Promise<Map<number, BusyPort['listeningProcess']>> {
  const sockets = listListeningSockets()?.filter(({ port }) => ports.has(port));
  const portsBySocket = new Map(sockets?.map(({ id, port }) => [id, port]));
  const processesByPort = new Map<number, BusyPort['listeningProcess']>();
  if (portsBySocket.size === 0) return processesByPort;
  for (const pid of (await fs.readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    for (const file of listOpenFiles(pid)) {
      const port = portsBySocket.get(file);
      if (port === undefined || processesByPort.has(port)) continue;
      const program = (await fs.readFile(`/proc/${pid}/comm`, 'utf8').catch(() => 'unknown process')).trim();
      processesByPort.set(port, { pid: Number(pid), program });
    }
  }
  return processesByPort;
}
