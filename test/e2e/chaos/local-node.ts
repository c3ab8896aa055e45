/**
 * Entry point of a local chaos node. Patches the process before loading the server, so that production code needs no
 * test settings.
 *
 * CHAOS_API is the URL of the mock Kubernetes API. CHAOS_CONTROL names a file with the clock offset and the event-loop
 * load. CHAOS_SOURCE is the source address for peer connections. HISTORIES_BUG injects a bug.
 */
import { readFileSync } from 'node:fs';
import { Socket, type TcpSocketConnectOpts } from 'node:net';
import { KubeConfig } from '@kubernetes/client-node';

export interface Control {
  readonly clockShiftMs: number;
  /** Fraction of the time for which the event loop is blocked. */
  readonly busyFraction: number;
}

const POLL_INTERVAL_MS = 100;
const {
  CHAOS_API: api = '',
  CHAOS_CONTROL: controlFile = '',
  CHAOS_ENTRY_POINT: entryPoint = '',
  CHAOS_SOURCE: source = '',
  HISTORIES_BUG: bug = '',
} = process.env;

KubeConfig.prototype.loadFromCluster = function loadFromChaos(this: KubeConfig): void {
  this.loadFromClusterAndUser({ name: 'chaos', server: api, skipTLSVerify: true }, { name: 'node' });
};

if (source !== '') {
  const connect = Socket.prototype.connect as (this: Socket, ...args: unknown[]) => Socket;
  Socket.prototype.connect = function connectFromSource(this: Socket, ...args: unknown[]): Socket {
    const first: unknown = Array.isArray(args[0]) ? (args[0] as unknown[])[0] : args[0];
    if (typeof first === 'object' && first !== null && 'host' in first && first.host === '127.0.0.1')
      (first as TcpSocketConnectOpts).localAddress = source;
    return connect.apply(this, args);
  };
}

let control: Control = { clockShiftMs: 0, busyFraction: 0 };
const reloadControl = (): void => {
  try {
    control = JSON.parse(readFileSync(controlFile, 'utf8')) as Control;
  } catch {
    // The file is missing or partially written. Keep the previous values.
  }
};
reloadControl();
const driverPid = process.ppid;
const wallNow = Date.now;
Date.now = () => wallNow() + control.clockShiftMs;
setInterval(() => {
  // Exit if the driver died, to avoid leaving an orphan process.
  if (process.ppid !== driverPid) process.kill(process.pid, 'SIGKILL');
  reloadControl();
  const deadline = performance.now() + control.busyFraction * POLL_INTERVAL_MS;
  while (performance.now() < deadline);
}, POLL_INTERVAL_MS).unref();

await import(
  entryPoint !== '' ? entryPoint : bug === '' ? '../../../src/app/main.ts' : '../histories/injected-bug-node.ts'
);
