/** Helpers for tests that iterate over the table of JSON operations. */
import type { Operation, Port } from '../../src/common/operations/operation.ts';
import { OPERATIONS } from '../../src/common/operations/table.ts';

const PATH_PARAMETER = /[:*]\w+/g;

export function listOperations(port: Port): readonly Operation[] {
  return OPERATIONS.filter((operation) => operation.port === port);
}

/** Returns the operation's path with `name` as the value of its parameter. */
export function toPath({ path }: Operation, name = 'here'): string {
  return path.replace(PATH_PARAMETER, name);
}

/** Returns the declared operation that serves a request, if any. */
export function findOperation(port: Port, method: string, path: string): Operation | undefined {
  const candidates = listOperations(port).filter((operation) =>
    new RegExp(`^${operation.path.replace(/\*\w+/, '.*').replace(/:\w+/, '[^/]+')}$`, 's').test(path),
  );
  const findByMethod = (name: string) => candidates.find((operation) => operation.method === name);
  return findByMethod(method) ?? (method === 'HEAD' ? findByMethod('GET') : undefined);
}
