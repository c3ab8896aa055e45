/**
 * The file of a history: what clients called and were answered, one JSON object a line, in the order in which the one
 * process that runs all clients saw it happen. The order of the lines is the real-time order that the checker respects;
 * `ms` is for people. docs/internals/history-checking.md describes the format for other checkers.
 *
 * Rejected: one line for an operation with two times. It can't be written as it happens, and a run that dies would keep
 * nothing of what was under way.
 */
import { createWriteStream, type WriteStream } from 'node:fs';
import { once } from 'node:events';
import type { HistoryEntry } from '../../simulation/harness/checkers/linearizability.ts';
import type { ModelCondition } from '../../simulation/harness/checkers/object-model.ts';
import type { Api } from './target.ts';

export const HISTORY_FORMAT = 'dht-history';
export const HISTORY_VERSION = 1;
/** The client name of the reads at rest, which start after all other clients have stopped. */
export const AUDITOR = 'audit';

export type HistoryOp =
  | { readonly f: 'get' }
  /** `value` is unique in the file. */
  | { readonly f: 'put'; readonly value: string; readonly condition: ModelCondition; readonly isMultipart?: true }
  | { readonly f: 'delete'; readonly condition: ModelCondition }
  | { readonly f: 'get-version'; readonly versionId: string }
  | { readonly f: 'delete-version'; readonly versionId: string }
  | { readonly f: 'list-versions' };

/** `versionId` is present in S3 histories when the operation read or created a version or delete marker. */
export type HistoryResult =
  /** `value` is null if there was no object. `bytes` is the length of the body that was read. */
  | { readonly kind: 'value'; readonly value: string | null; readonly bytes?: number; readonly versionId?: string }
  /** Only /v1 reports `isCreated`. */
  | { readonly kind: 'stored'; readonly isCreated?: boolean; readonly versionId?: string }
  | { readonly kind: 'deleted'; readonly versionId?: string }
  | { readonly kind: 'precondition-failed' }
  /** In response order. */
  | { readonly kind: 'versions'; readonly versions: readonly ListedVersion[] };

export interface ListedVersion {
  readonly versionId: string;
  readonly isMarker: boolean;
  readonly isLatest: boolean;
}

export type HistoryLine =
  | {
      readonly type: 'head';
      readonly format: string;
      readonly version: number;
      /** Defaults to v1. */
      readonly api?: Api;
      readonly seed: number;
      readonly startedAt: string;
    }
  | {
      readonly type: 'invoke';
      readonly op: number;
      readonly ms: number;
      readonly client: string;
      readonly key: string;
      readonly call: HistoryOp;
      readonly bytes?: number;
    }
  | { readonly type: 'ok'; readonly op: number; readonly ms: number; readonly result: HistoryResult }
  /** It certainly had no effect. */
  | { readonly type: 'fail'; readonly op: number; readonly ms: number; readonly why: string }
  /** It may have happened, or may happen later, or never. */
  | { readonly type: 'unknown'; readonly op: number; readonly ms: number; readonly why: string }
  | { readonly type: 'fault'; readonly ms: number; readonly what: string };

export type FileEntry = HistoryEntry<HistoryOp, HistoryResult>;

export class HistoryRecorder {
  readonly #file: WriteStream;
  readonly #lines: HistoryLine[] = [];
  readonly #beganAt = performance.now();
  #operations = 0;

  constructor(path: string, seed: number, api: Api = 'v1') {
    this.#file = createWriteStream(path);
    this.#write({
      type: 'head',
      format: HISTORY_FORMAT,
      version: HISTORY_VERSION,
      api,
      seed,
      startedAt: new Date().toISOString(),
    });
  }

  get lines(): readonly HistoryLine[] {
    return this.#lines;
  }

  /** Milliseconds since the beginning. */
  now(): number {
    return Math.round(performance.now() - this.#beganAt);
  }

  invoke(client: string, key: string, call: HistoryOp, bytes?: number): number {
    const op = this.#operations++;
    this.#write({ type: 'invoke', op, ms: this.now(), client, key, call, ...(bytes !== undefined && { bytes }) });
    return op;
  }

  ok(op: number, result: HistoryResult): void {
    this.#write({ type: 'ok', op, ms: this.now(), result });
  }

  fail(op: number, why: string): void {
    this.#write({ type: 'fail', op, ms: this.now(), why });
  }

  unknown(op: number, why: string): void {
    this.#write({ type: 'unknown', op, ms: this.now(), why });
  }

  fault(what: string): void {
    this.#write({ type: 'fault', ms: this.now(), what });
  }

  async close(): Promise<void> {
    this.#file.end();
    await once(this.#file, 'close');
  }

  #write(line: HistoryLine): void {
    this.#lines.push(line);
    this.#file.write(`${JSON.stringify(line)}\n`);
  }
}

/** Reads a file's text; throws with the number of the line that is none of ours. */
export function parseHistory(text: string): HistoryLine[] {
  const lines: HistoryLine[] = [];
  for (const [i, line] of text.split('\n').entries()) {
    if (line === '') continue;
    let value: unknown;
    try {
      value = JSON.parse(line);
    } catch {
      throw new Error(`line ${i + 1} is not JSON`);
    }
    const type: unknown = typeof value === 'object' && value !== null && 'type' in value ? value.type : undefined;
    if (typeof type !== 'string' || !['head', 'invoke', 'ok', 'fail', 'unknown', 'fault'].includes(type))
      throw new Error(`line ${i + 1} has no type of a history`);
    lines.push(value as HistoryLine);
  }
  const [head] = lines;
  if (head?.type !== 'head' || head.format !== HISTORY_FORMAT || head.version !== HISTORY_VERSION)
    throw new Error(`the first line is not that of a ${HISTORY_FORMAT} of version ${HISTORY_VERSION}`);
  return lines;
}

/** Operations that may have had an effect or saw something, by their moments in the file. */
export function entriesOf(lines: readonly HistoryLine[]): FileEntry[] {
  const open = new Map<number, { entry: FileEntry; isAnswered: boolean }>();
  for (const [moment, line] of lines.entries()) {
    switch (line.type) {
      case 'head':
      case 'fault':
        break;
      case 'invoke': {
        if (open.has(line.op)) throw new Error(`operation ${line.op} is called twice`);
        const entry: FileEntry = {
          client: line.client,
          key: line.key,
          op: line.call,
          invokeAt: moment,
          returnAt: null,
          result: null,
        };
        open.set(line.op, { entry, isAnswered: false });
        break;
      }
      case 'ok':
      case 'fail':
      case 'unknown': {
        const known = open.get(line.op);
        if (known === undefined || known.isAnswered) throw new Error(`operation ${line.op} is answered without a call`);
        known.isAnswered = true;
        if (line.type === 'ok') known.entry = { ...known.entry, returnAt: moment, result: line.result };
        // A read without an answer saw nothing.
        else if (line.type === 'fail' || isRead(known.entry.op)) open.delete(line.op);
        break;
      }
    }
  }
  return [...open.values()]
    .filter(({ entry, isAnswered }) => isAnswered || !isRead(entry.op))
    .map(({ entry }) => entry);
}

/** Summarizes how many operations of each kind got a definite response, to show what a run really covered. */
export function describeOperations(lines: readonly HistoryLine[]): string {
  const completed = entriesOf(lines).filter(({ client, result }) => client !== AUDITOR && result !== null);
  const kinds = Map.groupBy(completed, ({ op }) => ('isMultipart' in op ? 'multipart' : op.f));
  const counts = [...kinds].map(([kind, { length }]) => `${kind} ${length}`);
  return `completed operations: ${counts.toSorted().join(', ')}`;
}

function isRead({ f }: HistoryOp): boolean {
  return f === 'get' || f === 'get-version' || f === 'list-versions';
}

/** Formats an operation as one indented line of a violation report. */
export function entryText({ client, op, result, invokeAt, returnAt }: FileEntry): string {
  const argument = 'value' in op ? ` ${op.value}` : 'versionId' in op ? ` ${op.versionId}` : '';
  const condition =
    !('condition' in op) || op.condition.kind === 'none'
      ? ''
      : ` if ${op.condition.kind}${op.condition.kind === 'tag' ? ` ${op.condition.tag}` : ''}`;
  const version = result !== null && 'versionId' in result ? ` (${result.versionId})` : '';
  return (
    `  line ${invokeAt + 1} to ${returnAt === null ? '?' : returnAt + 1}: ${client} ` +
    `${op.f}${argument}${condition} -> ${result === null ? 'unknown' : resultText(result)}${version}`
  );
}

function resultText(result: HistoryResult): string {
  if (result.kind === 'value') return result.value ?? 'nothing';
  if (result.kind === 'versions') return `[${result.versions.map(({ versionId }) => versionId).join(' ')}]`;
  if (result.kind === 'stored' && result.isCreated !== undefined) return result.isCreated ? 'created' : 'replaced';
  return result.kind;
}
