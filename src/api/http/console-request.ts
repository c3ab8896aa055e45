/** Marks requests that arrive on the web console's port, which forwards them in-process to the gateway or admin API. */
import type { IncomingMessage } from 'node:http';

const consoleRequests = new WeakSet<IncomingMessage>();

export function markConsoleRequest(req: IncomingMessage): void {
  consoleRequests.add(req);
}

export function isConsoleRequest(req: IncomingMessage): boolean {
  return consoleRequests.has(req);
}
