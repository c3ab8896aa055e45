/** Messages with which nodes compare their wall clocks. Source: protocol#time. */
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

export const TIME_MESSAGES = defineMessages({
  time: { type: 0xfb, channel: 'control', replies: ['time-reply'], fields: {} },
  /**
   * Unix milliseconds. Only `wallMs`, the receiver's own clock, is a vote. `agreedMs` is the time according to the last
   * agreement that it knows, or 0. A jump of a single host's clock is no agreement while it is held back.
   */
  'time-reply': { type: 0xfc, fields: { wallMs: field.u64, agreedMs: field.u64 } },
});
