/** Messages with which nodes compare their wall clocks. Source: protocol#time. */
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

export const TIME_MESSAGES = defineMessages({
  time: { type: 0xfb, minVersion: 8, channel: 'control', replies: ['time-reply'], fields: {} },
  /** The receiver's own clock in Unix milliseconds. A corrected time would let one clock vote twice. */
  'time-reply': { type: 0xfc, minVersion: 8, fields: { wallMs: field.u64 } },
});
