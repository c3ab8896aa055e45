/**
 * Entry point of a node in local chaos tests. Patches the process before loading the server, so that production code
 * needs no test settings.
 *
 * CHAOS_API is the URL of the mock Kubernetes API. CHAOS_CONTROL names a file with the clock offset and the event-loop
 * load. CHAOS_SOURCE is the source address for peer connections. HISTORIES_BUG names a bug to inject, to verify that
 * the consistency checker detects it. CHAOS_RETENTION_MS sets how long replaced shards are kept. Both patch the
 * sources, so they override CHAOS_ENTRY_POINT, the path of the server's main module.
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
  CHAOS_API: apiUrl = '',
  CHAOS_CONTROL: controlFile = '',
  CHAOS_ENTRY_POINT: entryPoint = '',
  CHAOS_RETENTION_MS: retentionMs = '',
  CHAOS_SOURCE: sourceAddress = '',
  HISTORIES_BUG: bug = '',
} = process.env;

KubeConfig.prototype.loadFromCluster = function loadFromChaos(this: KubeConfig): void {
  this.loadFromClusterAndUser({ name: 'chaos', server: apiUrl, skipTLSVerify: true }, { name: 'node' });
};

if (sourceAddress !== '') {
  const connect = Socket.prototype.connect as (this: Socket, ...args: unknown[]) => Socket;
  Socket.prototype.connect = function connectFromSource(this: Socket, ...args: unknown[]): Socket {
    const options: unknown = Array.isArray(args[0]) ? (args[0] as unknown[])[0] : args[0];
    if (typeof options === 'object' && options !== null && 'host' in options && options.host === '127.0.0.1')
      (options as TcpSocketConnectOpts).localAddress = sourceAddress;
    return connect.apply(this, args);
  };
}

if (retentionMs !== '') {
  const { NODE_TUNING } = await import('../../../src/node/lifecycle/node-tuning.ts');
  Object.assign(NODE_TUNING.shardSweeper, { retentionMs: Number(retentionMs) });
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
const runnerPid = process.ppid;
const realDateNow = Date.now;
Date.now = () => realDateNow() + control.clockShiftMs;
setInterval(() => {
  // Exit if the test runner died, to avoid leaving an orphan process.
  if (process.ppid !== runnerPid) process.kill(process.pid, 'SIGKILL');
  reloadControl();
  const deadline = performance.now() + control.busyFraction * POLL_INTERVAL_MS;
  while (performance.now() < deadline);
}, POLL_INTERVAL_MS).unref();

if (bug !== '') await import('../histories/injected-bug-node.ts');
else await import(entryPoint === '' || retentionMs !== '' ? '../../../src/app/main.ts' : entryPoint);
