/** `mc admin trace`. The server filters by call type, failure and duration; `mc` applies its other filters itself. */
import * as z from 'zod';
import type { TracedRequest, TraceMessage } from '../../../common/domain/status/trace.ts';
import { flag } from '../../../common/operations/inputs.ts';
import { TraceRequests } from '../../../common/operations/trace.ts';
import { getEndpoint } from '../minio-drives.ts';
import { ADMIN_KEY, defineCall } from './admin-call.ts';
import { createNotImplementedError } from './admin-error.ts';

/** MinIO's trace types. `mc` prints the message of an entry only if its type is "bootstrap". */
const TYPES = { s3: 1 << 2, admin: 1 << 3, notice: 1 << 12 } as const;
const UNIT_MS: Readonly<Record<string, number>> = { h: 3.6e6, m: 6e4, s: 1e3, ms: 1, us: 1e-3, µs: 1e-3, ns: 1e-6 };
const DURATION_PART = /(\d{1,9}(?:\.\d{1,9})?)(h|ms|m|s|us|µs|ns)/g;

/** Parses a duration as Go formats it, such as "1m30s", into milliseconds. */
const duration = z
  .string()
  .max(64)
  .refine((text) => text.replace(DURATION_PART, '') === '', 'Expected a duration such as 5ms')
  .transform((text) =>
    [...text.matchAll(DURATION_PART)].reduce((sum, [, n, unit = '']) => sum + Number(n) * (UNIT_MS[unit] ?? 0), 0),
  );

export const TRACE_CALLS = {
  'GET trace': defineCall({
    operation: TraceRequests.name,
    access: { ...ADMIN_KEY, effects: TraceRequests.effects },
    // The other parameters select the calls of MinIO's internals.
    query: z.object({ s3: flag, internal: flag, all: flag, err: flag, threshold: duration.default(0) }),
    isStreamed: true,
    run: ({ services, context, query: { s3, internal, all, err, threshold } }) => {
      if (!s3 && !internal && !all) throw createNotImplementedError('trace');
      return services.tracer.serve(context, {
        isErrorsOnly: err,
        minDurationMs: threshold,
        matches: ({ api, durationMs }) => (all || (api === 's3' ? s3 : internal)) && durationMs >= threshold,
        encode: (message) => `${JSON.stringify(toTraceInfo(message, services.getGatewayOrigin().port))}\n`,
        heartbeat: ' ',
      });
    },
  }),
};

export function toTraceInfo(message: TraceMessage, gatewayPort: number): object {
  const { node, host = node, drive, time } = message;
  // The server's name in `mc admin info`.
  const common = { nodename: getEndpoint(host, gatewayPort), time };
  if (message.kind === 'notice') {
    const msg = `${drive ?? node}: ${message.message}`;
    return { ...common, type: TYPES.notice, funcname: `trace.${message.code}`, path: '', dur: 0, msg };
  }
  const { api, operation, path, user, accessKeyId, error, reason } = message;
  const explanation = [error, reason].filter((text) => text !== undefined).join(': ');
  return {
    ...common,
    type: TYPES[api],
    funcname: `${api}.${operation}`,
    path,
    dur: toNanoseconds(message.durationMs),
    bytes: message.receivedBytes + message.sentBytes,
    error: explanation,
    custom: { user, accessKeyId, drive },
    http: toHttpStats(message, explanation),
  };
}

/** @param explanation - Takes the place of the response body, where `mc admin trace -v` shows MinIO's error. */
function toHttpStats(request: TracedRequest, explanation: string): object {
  const { time, method, path, query, remote, durationMs, reason } = request;
  // Without -v, `mc` prints no error of a request. It prints the query, and no client sends a fragment.
  const rawquery = reason === undefined ? query : `${query}# ${reason}`;
  return {
    request: {
      ...{ time, proto: 'HTTP/1.1', method, path, rawquery, client: remote },
      headers: toGoHeaders(request.requestHeaders),
    },
    response: {
      time: new Date(Date.parse(time) + durationMs).toISOString(),
      headers: toGoHeaders(request.responseHeaders),
      body: Buffer.from(explanation).toString('base64'),
      statuscode: request.status,
    },
    stats: {
      inputbytes: request.receivedBytes,
      outputbytes: request.sentBytes,
      latency: toNanoseconds(durationMs),
      timetofirstbyte: toNanoseconds(request.firstByteMs),
    },
  };
}

function toGoHeaders(headers: Readonly<Record<string, string>>): Record<string, string[]> {
  const capitalize = (name: string): string => name.replace(/\b[a-z]/g, (letter) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [capitalize(name), [value]]));
}

function toNanoseconds(ms: number): number {
  return Math.round(ms * 1e6);
}
