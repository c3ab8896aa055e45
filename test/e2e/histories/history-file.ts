/**
 * The history file: one JSON line per invocation or response, in the order observed by the single process that runs all
 * clients. The checker uses line order as real-time order; `ms` is informational.
 *
 * Invocations and responses are separate lines, so that a crashed run still records its in-flight operations.
 *
 * The file format fixes these names: `head` (the header line), `f` (operation type, as in Jepsen),
 * `op` (operation ID), `why` (failure reason), `what` (fault description), `isMarker` (delete marker) and `tag` (ETag).
 */
import { createWriteStream, type WriteStream } from 'node:fs';
import { once } from 'node:events';
import type { HistoryEntry } from '../../simulation/harness/checkers/linearizability.ts';
import type { ModelCondition } from '../../simulation/harness/checkers/object-model.ts';
import type { Api } from './target.ts';

export const HISTORY_FORMAT = 'dht-history';
export const HISTORY_VERSION = 1;
/** The client name of the audit reads, which start after all other clients have stopped. */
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
  /** The operation definitely had no effect. */
  | { readonly type: 'fail'; readonly op: number; readonly ms: number; readonly why: string }
  /** The operation may have been applied, may be applied later, or may never be. */
  | { readonly type: 'unknown'; readonly op: number; readonly ms: number; readonly why: string }
  | { readonly type: 'fault'; readonly ms: number; readonly what: string };

export type RecordedOperation = HistoryEntry<HistoryOp, HistoryResult>;

export class HistoryRecorder {
  readonly #file: WriteStream;
  readonly #lines: HistoryLine[] = [];
  readonly #startedAt = performance.now();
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

  /** Milliseconds since the recording started. */
  now(): number {
    return Math.round(performance.now() - this.#startedAt);
  }

  invoke(client: string, key: string, call: HistoryOp, bytes?: number): number {
    const op = this.#operations++;
    this.#write({ type: 'invoke', op, ms: this.now(), client, key, call, ...(bytes !== undefined && { bytes }) });
    return op;
  }

  ok(op: number, result: HistoryResult): void {
    this.#write({ type: 'ok', op, ms: this.now(), result });
  }

  fail(op: number, reason: string): void {
    this.#write({ type: 'fail', op, ms: this.now(), why: reason });
  }

  unknown(op: number, reason: string): void {
    this.#write({ type: 'unknown', op, ms: this.now(), why: reason });
  }

  fault(event: string): void {
    this.#write({ type: 'fault', ms: this.now(), what: event });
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

/**
 * Parses a history file.
 *
 * @throws If a line is malformed or the header has an unsupported format or version.
 */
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
      throw new Error(`line ${i + 1} has an unknown type`);
    lines.push(value as HistoryLine);
  }
  const [header] = lines;
  if (header?.type !== 'head' || header.format !== HISTORY_FORMAT || header.version !== HISTORY_VERSION)
    throw new Error(`the first line is not a ${HISTORY_FORMAT} version ${HISTORY_VERSION} header`);
  return lines;
}

/** Pairs invocations with responses, using line indexes as timestamps. Omits failed operations and incomplete reads. */
export function toHistoryEntries(lines: readonly HistoryLine[]): RecordedOperation[] {
  const operations = new Map<number, { entry: RecordedOperation; isCompleted: boolean }>();
  for (const [index, line] of lines.entries()) {
    switch (line.type) {
      case 'head':
      case 'fault':
        break;
      case 'invoke': {
        if (operations.has(line.op)) throw new Error(`operation ${line.op} is invoked twice`);
        const entry: RecordedOperation = {
          client: line.client,
          key: line.key,
          op: line.call,
          invokeAt: index,
          returnAt: null,
          result: null,
        };
        operations.set(line.op, { entry, isCompleted: false });
        break;
      }
      case 'ok':
      case 'fail':
      case 'unknown': {
        const operation = operations.get(line.op);
        if (operation === undefined || operation.isCompleted)
          throw new Error(`operation ${line.op} has a response without a pending invocation`);
        operation.isCompleted = true;
        if (line.type === 'ok') operation.entry = { ...operation.entry, returnAt: index, result: line.result };
        // A read without a response observed nothing.
        else if (line.type === 'fail' || isRead(operation.entry.op)) operations.delete(line.op);
        break;
      }
    }
  }
  return [...operations.values()]
    .filter(({ entry, isCompleted }) => isCompleted || !isRead(entry.op))
    .map(({ entry }) => entry);
}

/** Counts the completed operations of each kind, to show what a run covered. */
export function describeOperations(lines: readonly HistoryLine[]): string {
  const completed = toHistoryEntries(lines).filter(({ client, result }) => client !== AUDITOR && result !== null);
  const kinds = Map.groupBy(completed, ({ op }) => ('isMultipart' in op ? 'multipart' : op.f));
  const counts = [...kinds].map(([kind, { length }]) => `${kind} ${length}`);
  return `completed operations: ${counts.toSorted().join(', ')}`;
}

function isRead({ f }: HistoryOp): boolean {
  return f === 'get' || f === 'get-version' || f === 'list-versions';
}

/** Formats an operation as one indented line of a violation report. */
export function formatHistoryEntry({ client, op, result, invokeAt, returnAt }: RecordedOperation): string {
  const argument = 'value' in op ? ` ${op.value}` : 'versionId' in op ? ` ${op.versionId}` : '';
  const condition =
    !('condition' in op) || op.condition.kind === 'none'
      ? ''
      : ` if ${op.condition.kind}${op.condition.kind === 'tag' ? ` ${op.condition.tag}` : ''}`;
  const version = result !== null && 'versionId' in result ? ` (${result.versionId})` : '';
  return (
    `  line ${invokeAt + 1} to ${returnAt === null ? '?' : returnAt + 1}: ${client} ` +
    `${op.f}${argument}${condition} -> ${result === null ? 'unknown' : formatResult(result)}${version}`
  );
}

function formatResult(result: HistoryResult): string {
  if (result.kind === 'value') return result.value ?? 'nothing';
  if (result.kind === 'versions') return `[${result.versions.map(({ versionId }) => versionId).join(' ')}]`;
  if (result.kind === 'stored' && result.isCreated !== undefined) return result.isCreated ? 'created' : 'replaced';
  return result.kind;
}
