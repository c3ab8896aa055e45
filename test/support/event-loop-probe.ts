/**
 * Preloaded into a node with --import. Each request to its port returns the most CPU time, in milliseconds, that the
 * main thread has used between two turns of the event loop since the previous request. Unlike a delay, that does not
 * depend on the load of the machine.
 */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { isMainThread } from 'node:worker_threads';

let previousMs = 0;
let longestMs = 0;

function sample(): void {
  const { user, system } = process.threadCpuUsage();
  const nowMs = (user + system) / 1000;
  longestMs = Math.max(longestMs, nowMs - previousMs);
  previousMs = nowMs;
}

if (isMainThread) {
  setInterval(sample, 2).unref();
  const server = createServer((_req, res) => {
    sample();
    res.end(String(Math.round(longestMs)));
    longestMs = 0;
  });
  server.unref().listen(0, '127.0.0.1', () => {
    const { port } = server.address() as AddressInfo;
    process.stderr.write(`${JSON.stringify({ message: 'Probe listening', port })}\n`);
  });
}
