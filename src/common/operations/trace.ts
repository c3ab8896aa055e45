/** The live trace of the cluster's requests. */
import * as z from 'zod';
import { traceMessageSchema } from '../domain/status/trace.ts';
import { flag } from './inputs.ts';
import { ADMIN_READ, defineOperation } from './operation.ts';

const list = (description: string, pattern = /^[^,]+(?:,[^,]+)*$/) =>
  z.string().max(1024).regex(pattern).optional().describe(`Separated by commas: ${description}.`);

export const TraceRequests = defineOperation({
  name: 'TraceRequests',
  route: 'GET /v1/trace',
  summary: 'Stream the requests of all nodes as server-sent events',
  ...ADMIN_READ,
  // A trace reveals keys, versions and ETags.
  effects: ['s3:ListBucket', 's3:ListBucketVersions'],
  query: z.object({
    all: flag.describe('Also show successful administrative requests.'),
    errors: flag.describe('Show only failed and denied requests.'),
    minDurationMs: z.coerce.number().min(0).max(86_400_000).default(0),
    status: list('statuses such as 404 or 5xx', /^[1-5][\dx]{2}(?:,[1-5][\dx]{2})*$/),
    method: list('HTTP methods'),
    operation: list('operations such as PutObject'),
    user: list('user names or access key IDs'),
    node: list('hosts, drives as HOST:/path, or nodes as HOST:PORT'),
    bucket: z.string().min(1).max(63).optional(),
    path: z.string().max(1024).optional().describe('The beginning of BUCKET/KEY, in which * matches anything.'),
  }),
  output: traceMessageSchema,
  outputType: 'text/event-stream',
  errors: { DHT_ERR_OVERLOADED: 'Too many traces are open.' },
});
