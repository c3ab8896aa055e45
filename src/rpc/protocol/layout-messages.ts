/** Messages for Paxos consensus on the cluster layout (members and token ranges), and for forced recovery. */
import type { Ballot } from '../../common/domain/ballot.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { MAX_FRAME_BODY_BYTES } from '../../common/domain/limits.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { readLayout } from '../../common/encoding/layout-encoding.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

interface LayoutAccept {
  readonly kind: 'layout-accept';
  readonly layout: Layout;
  readonly ballot: Ballot;
  readonly value: Layout;
}

const DEFAULTS = { metadataBytesMax: 1024 } as const;
const prepareState = field.oneOf(['promised', 'rejected']);

/** The ballot is stored in the frame metadata and the layout in the frame body. */
const acceptedLayout: field.BodyCodec<{ readonly ballot: Ballot; readonly value: Layout } | null> = {
  isBody: true,
  write: (metadata, accepted) => {
    metadata.optional(accepted?.ballot ?? null, field.ballot.write);
    return field.optionalLayout.write(metadata, accepted?.value ?? null);
  },
  read: (metadata, body) =>
    metadata.bool() ? { ballot: metadata.ballot(), value: field.layout.read(metadata, body) } : null,
};

export const LAYOUT_MESSAGES = defineMessages({
  'layout-fetch': { type: 0x30, ...DEFAULTS, channel: 'control', replies: ['layout-reply'], fields: {} },
  /** A node's current layout. Sent in reply to a fetch, an announcement, or a Paxos request from another epoch. */
  'layout-reply': { type: 0x31, ...DEFAULTS, fields: { layout: field.optionalLayout } },
  'layout-announce': {
    type: 0x32,
    ...DEFAULTS,
    channel: 'control',
    replies: ['layout-reply'],
    fields: { layout: field.layout },
  },
  /** Paxos phase 1 for epoch `layout.epoch + 1`. The acceptor first adopts the enclosed layout (protocol rule L1). */
  'layout-prepare': {
    type: 0x33,
    ...DEFAULTS,
    channel: 'control',
    replies: ['layout-prepare-reply', 'layout-reply'],
    fields: { layout: field.layout, ballot: field.ballot },
  },
  'layout-prepare-reply': {
    type: 0x34,
    ...DEFAULTS,
    fields: { state: prepareState, promised: field.ballot, accepted: acceptedLayout },
  },
  'layout-accept': {
    type: 0x35,
    ...DEFAULTS,
    channel: 'control',
    replies: ['layout-accept-reply', 'layout-reply'],
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    write: (writer, message: LayoutAccept) => {
      writer.ballot(message.ballot);
      return field.encodeLayouts(message.layout, message.value);
    },
    read: (reader, body): LayoutAccept => {
      const layouts = new BinaryReader(body);
      return {
        kind: 'layout-accept',
        layout: readLayout(layouts),
        ballot: reader.ballot(),
        value: readLayout(layouts),
      };
    },
  },
  /**
   * Phase 1 of a forced recovery, which an operator starts after a quorum is lost. The surviving nodes agree on a
   * proposer, a base layout and the list of lost nodes. After replying with a promise, a node temporarily stops voting
   * on new layouts.
   */
  'recover-prepare': {
    type: 0x90,
    channel: 'control',
    replies: ['recover-prepare-reply', 'layout-reply'],
    fields: { layout: field.layout, ballot: field.ballot, lost: field.nodeIds },
  },
  'recover-prepare-reply': {
    type: 0x91,
    ...DEFAULTS,
    fields: {
      state: prepareState,
      /** Whether the receiver has voted in a layout consensus round that has not completed. */
      hasPendingVote: field.bool,
      /** Human-readable reason for a rejection. */
      detail: field.text(),
    },
  },
  /** Phase 2 of a recovery. Carries the layout that all survivors promised to adopt. */
  'recover-adopt': {
    type: 0x92,
    ...DEFAULTS,
    channel: 'control',
    replies: ['recover-adopt-reply'],
    fields: { layout: field.layout, ballot: field.ballot },
  },
  'recover-adopt-reply': {
    type: 0x93,
    ...DEFAULTS,
    fields: { state: field.oneOf(['adopted', 'rejected']), detail: field.text() },
  },
  'layout-accept-reply': {
    type: 0x36,
    ...DEFAULTS,
    fields: { state: field.oneOf(['accepted', 'rejected']), promised: field.ballot },
  },
});
