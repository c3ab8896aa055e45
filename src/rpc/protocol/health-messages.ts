/**
 * Messages that gather each member's status report for the health verdict. They use the control connection, so that
 * bulk transfers do not make a member look unresponsive. Source: protocol#health.
 */
import { MAX_MEMBERS } from '../../common/domain/limits.ts';
import { SPACE_LEVELS } from '../../common/domain/space-level.ts';
import { MAX_REPLICATION_FACTOR } from '../../common/domain/topology.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

/** Bounds each list in a report, so that the reports of the largest cluster fit in one frame. */
export const MAX_REPORT_LIST_LENGTH = 8;
export const MAX_LOST_SAMPLE_SIZE = 48;
/** This many names of the maximum length fit in one frame. */
export const MAX_LOST_PAGE_SIZE = 500;
const nodeIds = field.list(field.nodeId, MAX_REPORT_LIST_LENGTH, 16);

/** Times are sent as ages, because clocks differ between nodes. */
const report = field.struct({
  nodeId: field.nodeId,
  /** False after a restart, until a majority has confirmed the node's log (R16). */
  isServing: field.bool,
  totalBytes: field.u64,
  freeBytes: field.u64,
  /** Total size of the object replicas on this node. */
  storedBytes: field.u64,
  space: field.oneOf(SPACE_LEVELS),
  isIndexFull: field.bool,
  /** Corrupt records and bodies that are not repaired yet. */
  corruptCount: field.u32,
  /** Keys that this node knows it lacks. 0 if the queue is no longer or older than under normal load. */
  overdueKeys: field.u32,
  /** Whether the node is running anti-entropy after an outage, or has yet to restore or read the system records. */
  isCatchingUp: field.bool,
  /** The members for which this node holds overdue hints. */
  overdueHintTargets: nodeIds,
  /** The members that this node cannot reach. */
  unreachable: nodeIds,
  /** Time since the start of the last completed anti-entropy pass. Null if there was none. */
  syncAgeMs: field.optional(field.u64),
  /** Time since the last event after which a missed write may have no hint: a restart, a dropped hint, a new layout. */
  hintLossAgeMs: field.u64,
  /** Time since this node adopted its layout or last received rebalance data. */
  rebalanceIdleMs: field.u64,
  /** This node's copy of the stored results of `dht fsck`. `finishedAtMs` is 0 if it has none. */
  fsck: field.struct({ damagedVersions: field.u64, finishedAtMs: field.u64 }),
  hasKeyringFailure: field.bool,
  hasSplitBrain: field.bool,
  /** Warnings about bootstrap-only settings that differ from the cluster's values. */
  settingWarnings: field.list(field.text(field.MAX_DETAIL_BYTES), MAX_REPORT_LIST_LENGTH, 2),
});

/**
 * The fields that were added after release 0.3.0. They follow the reports in a reply, where 0.3.0 ignores them. Append
 * new fields, and keep the total within MAX_EXTENSION_BYTES.
 */
const extensionFields = field.struct({
  /** By how much this node's clock differs from its peers'. */
  clockSkewMs: field.u64,
  isClockAhead: field.bool,
  /** Lost items that this node knows of. */
  lostCount: field.u32,
  /** Identifies some of them, so that an item is not counted once per replica. */
  lostSample: field.list(field.u32, MAX_LOST_SAMPLE_SIZE, 4),
  /** Keys in this node's own ranges that a replication target or webhook rejects, or that are damaged. */
  stuckDeliveries: field.u32,
});

/** The accepted file bodies that have one k. `bytes` is their logical size. */
const bodyCount = field.struct({ dataShards: field.u8, count: field.u64, bytes: field.u64 });
export type BodyCount = field.ValueOf<typeof bodyCount>;

/** The fields that protocol version 9 appends. Source: docs/internals/erasure-coding.md#status. */
const bodyState = field.struct({
  /** Omits each k that has no bodies. */
  byCode: field.list(bodyCount, MAX_REPLICATION_FACTOR, 17),
  /** Stored bytes of the shards that await the sweeper. */
  pinnedBytes: field.u64,
  /** Shards that this node knows it lacks, apart from those in `rebuildShare`. */
  missingShards: field.u64,
  /** The fraction of the ring whose shards this node has yet to rebuild, because no other node has them. */
  rebuildShare: field.f64,
  rebuildSeconds: field.optional(field.u64),
  /** Whether this node has restarted or dropped a repair during the current rebalance. */
  hasLostRepairs: field.bool,
  /** The fraction of the index's memory budget that is in use. */
  indexRatio: field.f64,
});
export type BodyState = field.ValueOf<typeof bodyState>;

/** `bodies` is absent if the member, or the collector that relayed the report, lacks protocol version 9. */
export type ReportExtension = field.ValueOf<typeof extensionFields> & { readonly bodies?: BodyState };

const extension: field.Codec<ReportExtension> = {
  write: (writer, value) => {
    extensionFields.write(writer, value);
    if (value.bodies !== undefined) bodyState.write(writer, value.bodies);
  },
  read: (reader) => {
    const fields = extensionFields.read(reader);
    return reader.remaining === 0 ? fields : { ...fields, bodies: bodyState.read(reader) };
  },
};

/** `extension` is absent if the member, or the collector that relayed the report, runs release 0.3.0. */
export type MemberReport = field.ValueOf<typeof report> & { readonly extension?: ReportExtension };

const MIN_REPORT_BYTES = 64;
/** With this much per member, the reports of the largest cluster still fit in one frame. */
const MAX_EXTENSION_BYTES = 600;

/** Writes nothing if no report is extended. Each extension has a length prefix, so that a reader skips newer fields. */
function writeExtensions(writer: BinaryWriter, reports: readonly MemberReport[]): void {
  if (reports.every((item) => item.extension === undefined)) return;
  for (const item of reports) {
    const fields = new BinaryWriter(64);
    if (item.extension !== undefined) extension.write(fields, item.extension);
    writer.bytes(fields.finish());
  }
}

function readExtension(reader: BinaryReader, base: MemberReport): MemberReport {
  const bytes = reader.remaining === 0 ? null : reader.bytes(MAX_EXTENSION_BYTES);
  return bytes === null || bytes.length === 0 ? base : { ...base, extension: extension.read(new BinaryReader(bytes)) };
}

const extendedReport: field.Codec<MemberReport> = {
  write: (writer, value) => {
    report.write(writer, value);
    writeExtensions(writer, [value]);
  },
  read: (reader) => readExtension(reader, report.read(reader)),
};

const extendedReports: field.BodyCodec<readonly MemberReport[]> = {
  isBody: true,
  write: (_, reports) => {
    const writer = new BinaryWriter(field.COUNT_BYTES + reports.length * MIN_REPORT_BYTES);
    writer.list(reports, report.write);
    writeExtensions(writer, reports);
    return writer.finish();
  },
  read: (_, body) => {
    const reader = new BinaryReader(body);
    return reader.list(MAX_MEMBERS, MIN_REPORT_BYTES, report.read).map((base) => readExtension(reader, base));
  },
};

const lostItem = field.struct({
  key: field.key,
  name: field.name,
  part: field.oneOf(['record', 'body']),
  sinceMs: field.u64,
});

export const HEALTH_MESSAGES = defineMessages({
  /** Asks for the receiver's lost items whose keys follow `after`. */
  'lost-items': {
    type: 0xf6,
    channel: 'data',
    replies: ['lost-items-reply'],
    fields: { after: field.text(2 * field.KEY_BYTES), limit: field.u16 },
  },
  'lost-items-reply': { type: 0xf7, fields: { body: field.bodyList(lostItem, MAX_LOST_PAGE_SIZE, 31) } },
  report: {
    type: 0xb8,
    channel: 'control',
    replies: ['report-reply'],
    /** If `startsSync` is set, the receiver starts an anti-entropy pass and waits briefly for it. */
    fields: { startsSync: field.bool },
  },
  'report-reply': { type: 0xb9, fields: { report: extendedReport } },
  /** Asks a collector for the reports of all members that it can reach. A scrape accepts older ones. */
  reports: { type: 0xba, channel: 'control', replies: ['reports-reply'], fields: { isScrape: field.bool } },
  'reports-reply': { type: 0xbb, fields: { body: extendedReports } },
});
