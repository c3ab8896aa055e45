import type { IncomingMessage, ServerResponse } from 'node:http';
import { withRequestContext } from '../../src/api/http/request/request-context.ts';
import { RequestIds } from '../../src/api/http/request/request-ids.ts';
import { MemoryBudget } from '../../src/api/http/admission/memory-budget.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../src/platform/runtime/secrets/node-random.ts';
import { silentLog } from './silent-log.ts';

const clock = new NodeClock();
const deps = {
  clock,
  memoryBudget: new MemoryBudget(clock),
  log: silentLog,
  requestIds: new RequestIds(new NodeRandom()),
};
const attachContext = withRequestContext(deps, () => undefined);

/** Returns a request that has only the given fields and a context. */
export function createFakeRequest(fields: object): IncomingMessage {
  const req = fields as IncomingMessage;
  attachContext(req, {} as ServerResponse);
  return req;
}
