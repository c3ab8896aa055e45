/**
 * The `node:http` module. An `import` would evaluate every export and load Node's WebSocket client, which uses 7 MiB.
 */
export const nodeHttp = process.getBuiltinModule('node:http');
