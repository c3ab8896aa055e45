/** Messages for Paxos consensus on the cluster layout (members and token ranges), and for forced recovery. */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutDelta } from '../../common/domain/cluster/layout.ts';
import { MAX_FRAME_BODY_BYTES, MAX_LAYOUT_MEMBERS, MAX_MEMBERS } from '../../common/domain/limits.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import {
  MAX_LAYOUT_LIST_LENGTH,
  MEMBER_STATES,
  readLayout,
  readSlots,
  writeSlots,
} from '../../common/encoding/layout-encoding.ts';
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

const positions = field.list(field.position, MAX_LAYOUT_LIST_LENGTH, 8);
const member = field.struct({
  nodeId: field.nodeId,
  name: field.address,
  advertise: field.address,
  tokens: positions,
  zone: field.text(),
  machine: field.text(),
  weight: field.f64,
  state: field.oneOf(MEMBER_STATES),
});
const startEpochList = field.list(field.struct({ nodeId: field.nodeId, epoch: field.u64 }), MAX_MEMBERS, 24);
const replicaStartEpochs: field.Codec<ReadonlyMap<NodeId, number>> = {
  write: (writer, epochs) =>
    startEpochList.write(
      writer,
      Array.from(epochs, ([nodeId, epoch]) => ({ nodeId, epoch })),
    ),
  read: (reader) => new Map(startEpochList.read(reader).map(({ nodeId, epoch }) => [nodeId, epoch])),
};
const range = field.struct({ end: field.position, old: field.nodeIds, new: field.nodeIds, replicaStartEpochs });
const deltaFields = field.struct({
  sha256: field.sha256,
  phase: field.oneOf(['stable', 'moving']),
  voters: field.nodeIds,
  members: field.struct({ changed: field.list(member, MAX_LAYOUT_MEMBERS, 36), removed: field.nodeIds }),
  ranges: field.struct({ changed: field.list(range, MAX_LAYOUT_LIST_LENGTH, 20), removed: positions }),
});
/** The delta of a coded layout ends with the slots of the changed ranges. */
const layoutDelta: field.BodyCodec<LayoutDelta> = {
  isBody: true,
  write: (_, delta) => {
    const writer = new BinaryWriter(4096);
    deltaFields.write(writer, delta);
    for (const changed of delta.ranges.changed) if (changed.slots !== undefined) writeSlots(writer, changed);
    return writer.finish();
  },
  read: (_, body) => {
    const reader = new BinaryReader(body);
    const delta = deltaFields.read(reader);
    if (reader.remaining === 0) return delta;
    return { ...delta, ranges: { ...delta.ranges, changed: delta.ranges.changed.map((r) => readSlots(reader, r)) } };
  },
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
  /** Like `layout-announce`. A receiver that does not have the previous layout replies with a fault. */
  'layout-delta': {
    type: 0x39,
    ...DEFAULTS,
    channel: 'control',
    replies: ['layout-reply'],
    fields: { delta: layoutDelta },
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
      const layouts = field.openLayouts(body);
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
