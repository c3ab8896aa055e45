import type { IncomingMessage, ServerResponse } from 'node:http';
import { expect, test } from '@jest/globals';
import { MemoryBudget } from '../../../../../src/api/http/admission/memory-budget.ts';
import { getContext, withRequestContext } from '../../../../../src/api/http/request/request-context.ts';
import { RequestIds } from '../../../../../src/api/http/request/request-ids.ts';
import type { WallMs } from '../../../../../src/common/domain/instant.ts';
import { EventQueue } from '../../../../simulation/harness/event-queue.ts';
import { SimClock } from '../../../../simulation/harness/sim-clock.ts';
import { SimRandom } from '../../../../simulation/harness/sim-random.ts';
import { silentLog } from '../../../../support/silent-log.ts';

test.each([0, 60_000, -60_000])("the Date header is set only to correct the host's clock (off by %i ms)", (skewMs) => {
  const clock = new SimClock(new EventQueue());
  const localClock = { wallNow: () => (clock.wallNow() + skewMs) as WallMs };
  const requestIds = new RequestIds(new SimRandom('ids'));
  const deps = { clock, localClock, requestIds, log: silentLog, memoryBudget: new MemoryBudget(clock) };
  let sent: string[] = [];
  const res = { writeHead: (_: number, headers: string[]) => void (sent = headers) };
  const listener = withRequestContext(deps, (req) => getContext(req).writeHead(200, []));
  listener({} as IncomingMessage, res as unknown as ServerResponse);
  const dates = sent.filter((_, i) => sent[i - 1] === 'date');
  expect(dates).toEqual(skewMs === 0 ? [] : [new Date(clock.wallNow()).toUTCString()]);
});
