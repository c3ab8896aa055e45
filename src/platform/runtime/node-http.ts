/** Avoids `import`, which evaluates every export and thereby loads Node's WebSocket client (7 MiB of memory). */
export const nodeHttp = process.getBuiltinModule('node:http');
