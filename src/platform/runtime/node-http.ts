/** node:http without `import`, which reads every export and so loads Node's WebSocket client: 7 MiB of memory. */
export const nodeHttp = process.getBuiltinModule('node:http');
