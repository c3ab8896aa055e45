import type { TraceEntry } from '../../src/api/http/telemetry/trace-entry.ts';
import { Tracer } from '../../src/api/trace/tracer.ts';
import type { Clock } from '../../src/common/ports/clock.ts';

/** Returns the tracer of a single node. */
export function createTestTracer(clock: Clock): Tracer {
  const tracer: Tracer = new Tracer({
    clock,
    listMembers: () => [{ nodeId: 'self', name: 'self:7400', host: 'self', drive: 'self:/d1' }],
    fetchChanges: (feed, cursors) => {
      const page = tracer.feed.read(feed, cursors.get('self') ?? 0);
      return Promise.resolve(new Map(page === null ? [] : [['self', page]]));
    },
  });
  return tracer;
}

export function createTraceEntry(overrides: Partial<TraceEntry> = {}): TraceEntry {
  return {
    ...{ time: '2026-01-01T00:00:00.000Z', requestId: '1', api: 's3', operation: 'GetObject', method: 'GET' },
    ...{ path: '/a/b', query: '', remote: '127.0.0.1', status: 200, durationMs: 1, firstByteMs: 1 },
    ...{ receivedBytes: 0, sentBytes: 0, requestHeaders: {}, responseHeaders: {} },
    ...overrides,
  };
}
