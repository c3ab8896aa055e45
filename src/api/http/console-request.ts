/** Marks the requests that arrive on the console's port. The console forwards them to the other ports' apps. */
import type { IncomingMessage } from 'node:http';

const consoleRequests = new WeakSet<IncomingMessage>();

export function markConsoleRequest(req: IncomingMessage): void {
  consoleRequests.add(req);
}

export function isConsoleRequest(req: IncomingMessage): boolean {
  return consoleRequests.has(req);
}
