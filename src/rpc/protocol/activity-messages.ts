/** Messages that report a node's recent requests and delivery backlogs, for display to operators. */
import {
  ACTIVITY_INTERVAL_COUNT,
  LATENCY_BOUNDS_SECONDS,
  MAX_BACKLOG_BUCKETS,
  MAX_BACKLOG_WEBHOOKS,
} from '../../common/domain/status/activity.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

/** More than the gateway has. A full history of this many operations fits in a frame body. */
const MAX_OPERATIONS = 100;
const name = field.text(64);

const backlog = field.struct({ bucket: name, items: field.u64, ageMs: field.u64 });
const webhookBacklog = field.struct({ webhook: name, items: field.u64, ageMs: field.u64 });
const sample = field.struct({
  operation: name,
  interval: field.u64,
  clientErrors: field.u32,
  serverErrors: field.u32,
  latencies: field.list(field.u32, LATENCY_BOUNDS_SECONDS.length + 1, 4),
});

export const ACTIVITY_MESSAGES = defineMessages({
  activity: { type: 0xb4, channel: 'data', replies: ['activity-reply'], fields: {} },
  'activity-reply': {
    type: 0xb5,
    fields: {
      backlogs: field.list(backlog, MAX_BACKLOG_BUCKETS, 18),
      webhookBacklogs: field.list(webhookBacklog, MAX_BACKLOG_WEBHOOKS, 18),
      /** The request samples. */
      body: field.bodyList(sample, MAX_OPERATIONS * ACTIVITY_INTERVAL_COUNT, 22, 96),
    },
  },
});
