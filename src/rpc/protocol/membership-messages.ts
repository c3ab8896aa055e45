/** Membership messages: pings, gossip, joins and leaves. They use the control connection. */
import { MAX_FRAME_HEAD_BYTES, MAX_MEMBERS } from '../../common/domain/limits.ts';
import { SPACE_LEVELS } from '../../common/domain/space-level.ts';
import { DecodeError, type BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import {
  NO_BODY,
  readAddressText,
  readBoot,
  readClusterId,
  readNodeId,
  readNodeRef,
  readPosition,
  readEnum,
  writeBoot,
  writeClusterId,
  writeNodeId,
  writeNodeRef,
  writePosition,
  writeEnum,
} from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { NodeRef, BootPosition } from './message-fields.ts';
import type { ClusterId } from '../../common/domain/ids.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Position } from '../../common/domain/ring-position.ts';
import type { SpaceLevel } from '../../common/domain/space-level.ts';

/**
 * A node's gossiped state. The higher incarnation wins. At equal incarnations, the precedence is left > down > suspect
 * > restarting > alive.
 */
export type GossipState = 'alive' | 'restarting' | 'suspect' | 'down' | 'left';

export interface GossipEntry {
  readonly nodeId: NodeId;
  readonly name: string;
  readonly advertise: string;
  readonly incarnation: number;
  readonly state: GossipState;
  /**
   * The nodes that reported this node as suspect or down. Two reports are needed to mark it down, except in very small
   * clusters.
   */
  readonly accusers: readonly NodeId[];
  /**
   * How long the sender has considered the node down at this incarnation; 0 in other states. Sent as a duration because
   * clocks differ between nodes.
   */
  readonly downForMs: number;
}

export interface NodeHealth {
  /** The local health score from the Lifeguard extension of SWIM, from 0 (healthy) to 8. */
  readonly awareness: number;
  /**
   * Increase in client latency over its baseline: 0 means none, and `SLOWDOWN_UNIT` means that latency has doubled.
   * Older builds send their event-loop delay in milliseconds, which has a comparable scale.
   */
  readonly slowdown: number;
  /** Used fraction of the disk, from 0 to 1. */
  readonly diskUsed: number;
  /** Determines which writes the node still accepts. */
  readonly space: SpaceLevel;
  /** Whether reads should prefer other replicas because this node's disk is slow. */
  readonly isDiskSlow: boolean;
}

export const SLOWDOWN_UNIT = 25;

/** The disk-related subset of `NodeHealth`. */
export type DiskHealth = Pick<NodeHealth, 'diskUsed' | 'space' | 'isDiskSlow'>;

export interface PingRequest {
  readonly kind: 'ping';
  readonly from: NodeRef;
  readonly boot: BootPosition;
  readonly health: NodeHealth;
  readonly gossip: readonly GossipEntry[];
}

export interface PingReply {
  readonly kind: 'ping-reply';
  readonly from: NodeRef;
  readonly boot: BootPosition;
  readonly health: NodeHealth;
  /** The responder's predecessor, as in Chord's stabilization. Null if it has no layout. */
  readonly predecessor: NodeRef | null;
  readonly successors: readonly NodeRef[];
  readonly gossip: readonly GossipEntry[];
}

/** Indirect probe: the receiver pings the target on behalf of the sender (SWIM's ping-req). */
export interface ProbeRequest {
  readonly kind: 'probe';
  readonly target: NodeRef;
}

export interface ProbeReply {
  readonly kind: 'probe-reply';
  readonly isReachable: boolean;
}

/** Discovery request that a node without a layout sends to every seed and to the bootstrap node. */
export interface WhoAreYouRequest {
  readonly kind: 'who-are-you';
  readonly from: NodeRef;
}

export interface WhoAreYouReply {
  readonly kind: 'who-are-you-reply';
  readonly from: NodeRef;
  readonly state: 'empty' | 'member';
  /** Null if the node has not joined a cluster. */
  readonly clusterId: ClusterId | null;
  /** The bootstrap node whose new cluster this node has durably promised to join. */
  readonly promisedBootstrapNode: NodeId | null;
  /** This node's settings for the initial layout. `keyBits` must match on all initial nodes. */
  readonly zone: string;
  readonly weight: number;
  readonly keyBits: number;
}

export interface FindSuccessorRequest {
  readonly kind: 'find-successor';
  readonly position: Position;
  readonly hops: number;
}

export interface FindSuccessorReply {
  readonly kind: 'find-successor-reply';
  readonly node: NodeRef;
  readonly hops: number;
}

export interface JoinRequest {
  readonly kind: 'join';
  readonly node: NodeRef;
  readonly zone: string;
  readonly weight: number;
  /** The number of bits in a ring position on the joining node, which must match the cluster's. */
  readonly keyBits: number;
}

export interface JoinReply {
  readonly kind: 'join-reply';
  /** `accepted` means that the join is queued. For a rejection, `detail` gives the reason. */
  readonly state: 'accepted' | 'member' | 'rejected';
  readonly detail: string;
}

export interface LeaveRequest {
  readonly kind: 'leave';
  readonly nodeId: NodeId;
}

export interface LeaveReply {
  readonly kind: 'leave-reply';
  readonly state: 'accepted' | 'gone' | 'rejected';
}

/** Sent by a leaving node to its predecessor. Only a hint that speeds up convergence; the layout is authoritative. */
export interface NotifyRequest {
  readonly kind: 'notify';
  readonly leavingNode: NodeRef;
  readonly successor: NodeRef;
}

export interface NotifyReply {
  readonly kind: 'notify-reply';
}

/**
 * Reports the end tokens of the ranges that the sender has finished streaming in this epoch (L5). The message kind
 * `caught` (caught up) is a public metric label value.
 */
export interface CaughtUpRequest {
  readonly kind: 'caught';
  readonly nodeId: NodeId;
  readonly epoch: Epoch;
  readonly rangeEnds: readonly Position[];
}

export interface CaughtUpReply {
  readonly kind: 'caught-reply';
}

/**
 * Detects a rolled-back disk: the receiver checks that the sender's log position after a restart is not behind the last
 * position that the sender reported (R16).
 */
export interface PositionCheckRequest {
  readonly kind: 'position-check';
  readonly nodeId: NodeId;
  readonly boot: BootPosition;
}

export interface PositionCheckReply {
  readonly kind: 'position-check-reply';
  readonly isConfirmed: boolean;
  readonly remembered: BootPosition;
}

const HEAD_ONLY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: 0 } as const;
const MAX_DETAIL_BYTES = 4096;
const MAX_RANGE_ENDS = MAX_FRAME_HEAD_BYTES / 8;

const GOSSIP_STATES: readonly GossipState[] = ['alive', 'restarting', 'suspect', 'down', 'left'];
const DISCOVERY_STATES: readonly WhoAreYouReply['state'][] = ['empty', 'member'];
const JOIN_STATES: readonly JoinReply['state'][] = ['accepted', 'member', 'rejected'];
const LEAVE_STATES: readonly LeaveReply['state'][] = ['accepted', 'gone', 'rejected'];

function writeGossip(writer: BinaryWriter, entry: GossipEntry): void {
  writeNodeRef(writer, entry);
  writer.u64(entry.incarnation);
  writeEnum(writer, GOSSIP_STATES, entry.state);
  writer.list(entry.accusers, writeNodeId);
  writer.u64(entry.downForMs);
}

function readGossip(reader: BinaryReader): GossipEntry {
  const { nodeId, name, advertise } = readNodeRef(reader);
  const incarnation = reader.u64();
  const state = readEnum(reader, GOSSIP_STATES);
  return {
    nodeId,
    name,
    advertise,
    incarnation,
    state,
    accusers: reader.list(MAX_MEMBERS, 16, readNodeId),
    downForMs: reader.u64(),
  };
}

function writeHealth(writer: BinaryWriter, health: NodeHealth): void {
  writer.u8(health.awareness);
  writer.f64(health.slowdown);
  writer.f64(health.diskUsed);
  writeEnum(writer, SPACE_LEVELS, health.space);
  writer.bool(health.isDiskSlow);
}

function readHealth(reader: BinaryReader): NodeHealth {
  const awareness = reader.u8();
  const slowdown = reader.f64();
  const diskUsed = reader.f64();
  if (awareness > 8 || !(slowdown >= 0) || !(diskUsed >= 0)) throw new DecodeError('health value out of range');
  return { awareness, slowdown, diskUsed, space: readEnum(reader, SPACE_LEVELS), isDiskSlow: reader.bool() };
}

function readWeight(reader: BinaryReader): number {
  const weight = reader.f64();
  if (!(weight > 0 && weight < Infinity)) throw new DecodeError(`invalid weight ${weight}`);
  return weight;
}

export const MEMBERSHIP_MESSAGES = {
  ping: request<PingRequest, PingReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'ping-reply': true },
    ...HEAD_ONLY,
    type: 0x10,
    write: (w, m) => {
      writeNodeRef(w, m.from);
      writeBoot(w, m.boot);
      writeHealth(w, m.health);
      w.list(m.gossip, writeGossip);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'ping',
      from: readNodeRef(r),
      boot: readBoot(r),
      health: readHealth(r),
      gossip: r.list(MAX_MEMBERS, 41, readGossip),
    }),
  }),
  'ping-reply': reply<PingReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x11,
    write: (w, m) => {
      writeNodeRef(w, m.from);
      writeBoot(w, m.boot);
      writeHealth(w, m.health);
      w.optional(m.predecessor, writeNodeRef);
      w.list(m.successors, writeNodeRef);
      w.list(m.gossip, writeGossip);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'ping-reply',
      from: readNodeRef(r),
      boot: readBoot(r),
      health: readHealth(r),
      predecessor: r.optional(readNodeRef),
      successors: r.list(MAX_MEMBERS, 20, readNodeRef),
      gossip: r.list(MAX_MEMBERS, 41, readGossip),
    }),
  }),
  probe: request<ProbeRequest, ProbeReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'probe-reply': true },
    ...HEAD_ONLY,
    type: 0x12,
    write: (w, m) => {
      writeNodeRef(w, m.target);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'probe', target: readNodeRef(r) }),
  }),
  'probe-reply': reply<ProbeReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x13,
    write: (w, m) => {
      w.bool(m.isReachable);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'probe-reply', isReachable: r.bool() }),
  }),
  'who-are-you': request<WhoAreYouRequest, WhoAreYouReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'who-are-you-reply': true },
    ...HEAD_ONLY,
    type: 0x14,
    write: (w, m) => {
      writeNodeRef(w, m.from);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'who-are-you', from: readNodeRef(r) }),
  }),
  'who-are-you-reply': reply<WhoAreYouReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x15,
    write: (w, m) => {
      writeNodeRef(w, m.from);
      writeEnum(w, DISCOVERY_STATES, m.state);
      w.optional(m.clusterId, writeClusterId);
      w.optional(m.promisedBootstrapNode, writeNodeId);
      w.text(m.zone);
      w.f64(m.weight);
      w.u8(m.keyBits);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'who-are-you-reply',
      from: readNodeRef(r),
      state: readEnum(r, DISCOVERY_STATES),
      clusterId: r.optional(readClusterId),
      promisedBootstrapNode: r.optional(readNodeId),
      zone: readAddressText(r),
      weight: readWeight(r),
      keyBits: r.u8(),
    }),
  }),
  'find-successor': request<FindSuccessorRequest, FindSuccessorReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'find-successor-reply': true },
    ...HEAD_ONLY,
    type: 0x16,
    write: (w, m) => {
      writePosition(w, m.position);
      w.u16(m.hops);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'find-successor', position: readPosition(r), hops: r.u16() }),
  }),
  'find-successor-reply': reply<FindSuccessorReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x17,
    write: (w, m) => {
      writeNodeRef(w, m.node);
      w.u16(m.hops);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'find-successor-reply', node: readNodeRef(r), hops: r.u16() }),
  }),
  join: request<JoinRequest, JoinReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'join-reply': true },
    ...HEAD_ONLY,
    type: 0x18,
    write: (w, m) => {
      writeNodeRef(w, m.node);
      w.text(m.zone);
      w.f64(m.weight);
      w.u8(m.keyBits);
      return NO_BODY;
    },
    read: (r) => {
      const node = readNodeRef(r);
      const zone = readAddressText(r);
      return { kind: 'join', node, zone, weight: readWeight(r), keyBits: r.u8() };
    },
  }),
  'join-reply': reply<JoinReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x19,
    write: (w, m) => {
      writeEnum(w, JOIN_STATES, m.state);
      w.text(m.detail);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'join-reply', state: readEnum(r, JOIN_STATES), detail: r.text(MAX_DETAIL_BYTES) }),
  }),
  leave: request<LeaveRequest, LeaveReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'leave-reply': true },
    ...HEAD_ONLY,
    type: 0x1a,
    write: (w, m) => {
      writeNodeId(w, m.nodeId);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'leave', nodeId: readNodeId(r) }),
  }),
  'leave-reply': reply<LeaveReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x1b,
    write: (w, m) => {
      writeEnum(w, LEAVE_STATES, m.state);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'leave-reply', state: readEnum(r, LEAVE_STATES) }),
  }),
  notify: request<NotifyRequest, NotifyReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'notify-reply': true },
    ...HEAD_ONLY,
    type: 0x1c,
    write: (w, m) => {
      writeNodeRef(w, m.leavingNode);
      writeNodeRef(w, m.successor);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'notify', leavingNode: readNodeRef(r), successor: readNodeRef(r) }),
  }),
  'notify-reply': reply<NotifyReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x1d,
    write: () => NO_BODY,
    read: () => ({ kind: 'notify-reply' }),
  }),
  caught: request<CaughtUpRequest, CaughtUpReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'caught-reply': true },
    ...HEAD_ONLY,
    type: 0x1e,
    write: (w, m) => {
      writeNodeId(w, m.nodeId);
      w.u64(m.epoch);
      w.list(m.rangeEnds, writePosition);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'caught',
      nodeId: readNodeId(r),
      epoch: r.u64(),
      rangeEnds: r.list(MAX_RANGE_ENDS, 8, readPosition),
    }),
  }),
  'caught-reply': reply<CaughtUpReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x1f,
    write: () => NO_BODY,
    read: () => ({ kind: 'caught-reply' }),
  }),
  'position-check': request<PositionCheckRequest, PositionCheckReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'position-check-reply': true },
    ...HEAD_ONLY,
    type: 0x20,
    write: (w, m) => {
      writeNodeId(w, m.nodeId);
      writeBoot(w, m.boot);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'position-check', nodeId: readNodeId(r), boot: readBoot(r) }),
  }),
  'position-check-reply': reply<PositionCheckReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x21,
    write: (w, m) => {
      w.bool(m.isConfirmed);
      writeBoot(w, m.remembered);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'position-check-reply', isConfirmed: r.bool(), remembered: readBoot(r) }),
  }),
};
