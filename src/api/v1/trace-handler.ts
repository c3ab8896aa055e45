import type { TracedRequest } from '../../common/domain/status/trace.ts';
import type { ValidInput } from '../../common/operations/operation.ts';
import { TraceRequests } from '../../common/operations/trace.ts';
import { matchesWildcard, parsePattern } from '../../iam/access/wildcard.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { isFailure } from '../trace/trace-feed.ts';
import type { Tracer } from '../trace/tracer.ts';

export interface TraceServices {
  readonly tracer: Tracer;
}

export function implementTrace({ tracer }: TraceServices): Implementation {
  return implement(TraceRequests, (input, context) =>
    tracer.serve(context, {
      isErrorsOnly: input.errors,
      minDurationMs: input.minDurationMs,
      matches: createFilter(input),
      encode: (message) => `data: ${JSON.stringify(message)}\n\n`,
      heartbeat: ':\n\n',
    }),
  );
}

/** A request must match every filter that is set, and one value of each list. */
function createFilter(input: ValidInput<typeof TraceRequests>): (request: TracedRequest) => boolean {
  const pathText = input.path === undefined ? '*' : `/${input.path.replace(/^\//, '')}*`;
  const path = parsePattern(pathText, { hasWildcards: true, hasVariables: false });
  const matchesAny = (list: string | undefined, test: (value: string) => boolean): boolean =>
    list?.split(',').some(test) ?? true;
  return (request) =>
    (input.all || request.api === 's3' || isFailure(request)) &&
    // The caller's Deny statements have been checked only for this bucket.
    (input.bucket === undefined || request.bucket === input.bucket) &&
    matchesAny(input.status, (status) => [...status].every((c, i) => c === 'x' || c === String(request.status)[i])) &&
    matchesAny(input.method, (method) => method.toUpperCase() === request.method) &&
    matchesAny(input.operation, (name) => name.toLowerCase() === request.operation.toLowerCase()) &&
    matchesAny(input.user, (user) => user === request.user || user === request.accessKeyId) &&
    matchesAny(input.node, (node) =>
      [request.node, request.drive].some((it) => `${it ?? ''}:`.startsWith(`${node}:`)),
    ) &&
    path !== null &&
    matchesWildcard(path, request.path);
}
