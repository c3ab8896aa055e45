/** The messages through which nodes coordinate a restore from volume snapshots. Source: protocol#snapshot-restore. */
import { MAX_MEMBERS } from '../../common/domain/limits.ts';
import { MAX_RESTORE_ID_LENGTH, RESTORE_STAGES } from '../../common/domain/cluster/restore.ts';
import { bodyDigest } from '../../common/encoding/body-digest.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';
import { fetchedFields } from './transfer-messages.ts';

const addresses = field.list(field.address, MAX_MEMBERS, 2);

export const RESTORE_MESSAGES = defineMessages({
  'restore-status': { type: 0xc8, channel: 'data', replies: ['restore-status-reply'], fields: {} },
  'restore-status-reply': {
    type: 0xc9,
    fields: {
      /** Empty if the stage is `running`. */
      id: field.text(MAX_RESTORE_ID_LENGTH),
      stage: field.oneOf(RESTORE_STAGES),
      lastWriteMs: field.u64,
      advertise: field.address,
      /** The member names in --restore-without. */
      without: addresses,
      /** The addresses at which the receiver has reached other nodes of this restore. */
      peers: addresses,
      layout: field.optionalLayout,
    },
  },
  /**
   * Requests the newest accepted or pinned record of a key whose ballot is below `below` (C9). If the receiver has
   * already rolled the register back, it returns the outcome instead.
   */
  'restore-record': {
    type: 0x98,
    channel: 'data',
    replies: ['records-reply', 'stale-epoch'],
    fields: { epoch: field.u64, key: field.key, below: field.ballot },
  },
  /** Asks which shard of a body the receiver's snapshot has, under the body's ID or that of another hard link. */
  'restore-shard': {
    type: 0x97,
    channel: 'body',
    replies: ['restore-shard-reply'],
    fields: { key: field.key, bodyId: field.bodyId, size: field.u64, digest: bodyDigest, dataShards: field.u8 },
  },
  'restore-shard-reply': { type: 0x75, fields: fetchedFields },
});
