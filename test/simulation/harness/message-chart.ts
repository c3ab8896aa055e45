/**
 * Renders a run as a text message sequence chart: one column per node and one arrow per delivered message,
 * interleaved with transcript lines. Gossip and local calls are omitted. Only the last rows before the first violation
 * are kept.
 *
 *    12.345  |--------->|          |   prepare 7 "file 1" e4 ballot=4+120.3@a1b2
 */
import type { Ballot } from '../../../src/common/domain/registers/ballot.ts';
import { HLC_STEPS_PER_MS } from '../../../src/common/domain/registers/ballot.ts';
import { decodeHello, isHandshakeType } from '../../../src/rpc/protocol/hello.ts';
import { decodeMessage, FRAME_LIMITS } from '../../../src/rpc/protocol/codec.ts';
import { FrameDecoder } from '../../../src/rpc/protocol/frame.ts';
import { WALL_START_MS } from './sim-clock.ts';

const COLUMN_WIDTH = 11;
const HIDDEN_KINDS: ReadonlySet<string> = new Set([
  'ping',
  'ping-reply',
  'probe',
  'probe-reply',
  'notify',
  'notify-reply',
  'layout-fetch',
  'layout-announce',
  'layout-delta',
  'layout-reply',
  // Reports that a node has finished streaming its new token ranges.
  'caught',
  'caught-reply',
]);
/** Fields omitted as uninformative or too large. */
const HIDDEN_FIELDS: ReadonlySet<string> = new Set([
  'kind',
  'name',
  'epoch',
  'body',
  'layout',
  'meta',
  'contentType',
  'chunkCrcs',
  'historyWatermark',
  'ops',
  'createdMs',
  'digest',
]);
const ID_CHARS = 4;

interface Row {
  readonly atMs: number;
  readonly from: string | null;
  readonly to: string | null;
  readonly text: string;
}

export class MessageChart {
  readonly #rowsMax: number;
  readonly #rows: Row[] = [];
  #omittedRowCount = 0;
  #hasEnded = false;

  constructor(rowsMax: number) {
    this.#rowsMax = rowsMax;
  }

  addFrame(atMs: number, from: string, to: string, bytes: Buffer): void {
    const text = this.#hasEnded ? null : formatFrame(bytes);
    if (text !== null) this.#add({ atMs, from, to, text });
  }

  /** Adds a transcript line. The first violation ends the chart. */
  addLine(atMs: number, source: string, text: string): void {
    if (this.#hasEnded) return;
    this.#add({ atMs, from: null, to: null, text: `${source}: ${text}` });
    if (source === 'VIOLATION') this.#hasEnded = true;
  }

  toText(): string {
    const nodes = [...new Set(this.#rows.flatMap(({ from, to }) => [from, to].filter((name) => name !== null)))].sort();
    const pad = ' '.repeat(11);
    const header = `${pad}${nodes.map((name) => name.padEnd(COLUMN_WIDTH)).join('')}`;
    const omitted = this.#omittedRowCount === 0 ? [] : [`${pad}(${this.#omittedRowCount} earlier rows omitted)`];
    return [...omitted, header, ...this.#rows.map((row) => formatRow(row, nodes))].join('\n');
  }

  #add(row: Row): void {
    this.#rows.push(row);
    if (this.#rows.length <= this.#rowsMax) return;
    this.#rows.shift();
    this.#omittedRowCount++;
  }
}

function formatRow({ atMs, from, to, text }: Row, nodes: readonly string[]): string {
  const time = `${(atMs / 1000).toFixed(3).padStart(9)}  `;
  if (from === null || to === null) return `${time}${nodes.map(() => '|'.padEnd(COLUMN_WIDTH)).join('')}${text}`;
  const a = nodes.indexOf(from);
  const b = nodes.indexOf(to);
  const low = Math.min(a, b);
  const high = Math.max(a, b);
  const cells = nodes.map((_, i) => {
    if (i < low || i >= high) return '|'.padEnd(COLUMN_WIDTH);
    const mark = i === low ? (a < b ? '|' : '|<') : '+';
    const hasArrowhead = i === high - 1 && a < b;
    return mark.padEnd(COLUMN_WIDTH - (hasArrowhead ? 1 : 0), '-') + (hasArrowhead ? '>' : '');
  });
  return `${time}${cells.join('')}${text}`;
}

/** Returns null for frames that are hidden from the chart. */
export function formatFrame(bytes: Buffer): string | null {
  const decoder = new FrameDecoder(FRAME_LIMITS);
  // The decoder clears the checksum in place, and the `repeat` fault may still replay these bytes.
  decoder.push(Buffer.from(bytes));
  const frame = decoder.next();
  if (frame.kind !== 'frame') return 'invalid frame';
  if (isHandshakeType(frame.type)) {
    const hello = decodeHello(frame);
    return hello.kind === 'rejection' ? `rejection: ${hello.rejection.detail}` : null;
  }
  const decoded = decodeMessage(frame);
  if (decoded.kind === 'malformed') return `malformed: ${decoded.detail}`;
  const message = decoded.message as { readonly kind: string; readonly name?: unknown };
  if (HIDDEN_KINDS.has(message.kind)) return null;
  const name = typeof message.name === 'string' ? ` "${message.name}"` : '';
  return `${message.kind} ${frame.reqId}${name} e${frame.epoch}${formatFields(message)}`;
}

function formatFields(value: object): string {
  return Object.entries(value)
    .filter(([field]) => !HIDDEN_FIELDS.has(field))
    .map(([field, fieldValue]) => {
      const text = formatValue(fieldValue);
      return text === '' ? '' : ` ${field}=${text}`;
    })
    .join('');
}

function formatValue(value: unknown): string {
  if (value === null || value === undefined || Buffer.isBuffer(value)) return '';
  if (typeof value === 'string') return /^[0-9a-f]{32,}$/.test(value) ? value.slice(0, ID_CHARS) : value;
  if (typeof value === 'number' || typeof value === 'boolean') return String(value);
  if (typeof value !== 'object') return typeof value;
  if (Array.isArray(value))
    return value.length === 0
      ? ''
      : `[${value.slice(0, 4).map(formatValue).join(' ')}${value.length > 4 ? ' ...' : ''}]`;
  if (isBallot(value)) return formatShortBallot(value);
  if ('clusterId' in value) return `{layout${'epoch' in value ? ` e${String(value.epoch)}` : ''}}`;
  return `{${'kind' in value ? String(value.kind) : ''}${formatFields(value)}}`;
}

const isBallot = (value: object): value is Ballot => 'hlc' in value && 'epoch' in value && 'nodeId' in value;

/** Formats a ballot as epoch, milliseconds since the start of the run, logical counter and node. */
function formatShortBallot({ epoch, hlc, nodeId }: Ballot): string {
  if (hlc === 0) return '0';
  // Ballots for cluster configuration changes store a round number, not a timestamp, in `hlc`.
  if (hlc < WALL_START_MS) return `${epoch}#${hlc}@${nodeId.slice(0, ID_CHARS)}`;
  const ms = Math.floor(hlc / HLC_STEPS_PER_MS) - WALL_START_MS;
  return `${epoch}+${ms}.${hlc % HLC_STEPS_PER_MS}@${nodeId.slice(0, ID_CHARS)}`;
}
