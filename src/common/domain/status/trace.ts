/** The messages of a request trace. Source: docs/operations/troubleshooting.md#trace-requests. */
import * as z from 'zod';

const headersSchema = z.record(z.string(), z.string());

const origin = {
  node: z.string().describe('The member, as HOST:PORT.'),
  host: z.string().optional(),
  drive: z.string().optional().describe('HOST:/path, as in the status.'),
};

const requestSchema = z.object({
  kind: z.literal('request'),
  time: z.string().describe('When the request arrived, in ISO 8601.'),
  ...origin,
  requestId: z.string(),
  api: z.enum(['s3', 'admin']).describe('"s3" includes STS and /v1/objects.'),
  operation: z.string(),
  method: z.string(),
  path: z.string().describe('Decoded. Includes the bucket of a virtual host.'),
  query: z.string().describe('Only the parameters that are known to hold no secret.'),
  bucket: z.string().optional(),
  remote: z.string(),
  user: z.string().optional(),
  accessKeyId: z.string().optional(),
  status: z.number().describe('499 if the client disconnected before the response.'),
  error: z.string().optional(),
  reason: z.string().optional().describe('Why the request was denied, or why the server failed.'),
  durationMs: z.number(),
  firstByteMs: z.number(),
  receivedBytes: z.number(),
  sentBytes: z.number(),
  requestHeaders: headersSchema,
  responseHeaders: headersSchema,
});

const noticeSchema = z.object({
  kind: z.literal('notice'),
  time: z.string(),
  ...origin,
  code: z.enum(['dropped', 'interrupted', 'unreachable', 'resumed']),
  count: z.number().optional().describe('Of the dropped entries.'),
  message: z.string(),
});

export const traceMessageSchema = z.discriminatedUnion('kind', [requestSchema, noticeSchema]);

export type TracedRequest = z.infer<typeof requestSchema>;
export type TraceNotice = z.infer<typeof noticeSchema>;
export type TraceOrigin = Pick<TracedRequest, keyof typeof origin>;
export type TraceMessage = TracedRequest | TraceNotice;
