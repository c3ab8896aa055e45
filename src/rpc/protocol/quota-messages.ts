/** The messages of `QuotaPeers`. */
import { QUOTA_EXCHANGE_VERSION } from '../../common/domain/cluster/protocol-versions.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

const minVersion = QUOTA_EXCHANGE_VERSION;
const number = field.checked(field.f64, 'quota figure', Number.isFinite);
const amount = field.struct({ bytes: number, objects: number, metadataBytes: number });

export const QUOTA_MESSAGES = defineMessages({
  'quota-report': {
    type: 0xd2,
    minVersion,
    channel: 'data',
    replies: ['quota-report-reply'],
    fields: { bucket: field.name, countedMs: number, publishedMs: number, isExchange: field.bool },
  },
  'quota-report-reply': {
    type: 0xd3,
    minVersion,
    fields: {
      startedMs: number,
      openedMs: number,
      net: amount,
      minCounted: amount,
      maxCounted: amount,
      base: field.optional(amount),
    },
  },
  'quota-abort': {
    type: 0xd4,
    minVersion,
    channel: 'data',
    replies: ['quota-abort-reply'],
    fields: { bucket: field.name, uploadId: field.name },
  },
  'quota-abort-reply': { type: 0xd5, minVersion, fields: { freed: amount } },
});
