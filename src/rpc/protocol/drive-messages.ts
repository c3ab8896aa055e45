/** Messages of `dht drive`, and the one that ends a standby. Source: protocol#drive-service, protocol#standby. */
import { DRIVE_ACTIONS, SERVICE_STATES } from '../../common/domain/drives/drive-control.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

export const MAX_DRIVE_CLAIMS = 64;

const path = field.text(field.MAX_DETAIL_BYTES);
const drive = field.struct({ path, member: field.optional(field.address), state: field.oneOf(SERVICE_STATES) });

export const DRIVE_MESSAGES = defineMessages({
  'drive-control': {
    type: 0xc4,
    channel: 'data',
    replies: ['drive-control-reply'],
    fields: { action: field.oneOf(['find', ...DRIVE_ACTIONS]), drive: path },
  },
  'drive-control-reply': {
    type: 0xc5,
    fields: { isSupervised: field.bool, drive: field.optional(drive) },
  },
  'drive-claim': {
    type: 0xc6,
    channel: 'data',
    replies: ['drive-claim-reply'],
    /** `clear` releases the claims of all commands on the member. */
    fields: { action: field.oneOf(['claim', 'release', 'clear']), member: field.address, commandId: field.hex(8) },
  },
  'drive-claim-reply': {
    type: 0xc7,
    fields: { members: field.list(field.address, MAX_DRIVE_CLAIMS, 2) },
  },
  wake: {
    type: 0xca,
    channel: 'control',
    replies: ['wake-reply'],
    fields: { isMaintenance: field.bool },
  },
  'wake-reply': { type: 0xcb, fields: {} },
});
