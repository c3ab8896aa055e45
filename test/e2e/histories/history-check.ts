/**
 * Checks each key's history for linearizability. S3 histories use the model and the extra checks in version-check.ts.
 * Histories of the native /v1 API use a read/write register model. As in Jepsen, `f` names an operation's type.
 *
 * For /v1, the reads made after the workload has stopped (the audit) get an extra check. They must all return the same
 * value, and that value must not have been overwritten by a later acknowledged write.
 *
 * Source: [Herlihy & Wing 1990]; [Jepsen].
 */
import {
  checkLinearizability,
  type LinearizabilityResult,
  type SequentialModel,
} from '../../simulation/harness/checkers/linearizability.ts';
import { OBJECT_MODEL, type ModelOp, type ObjectModelState } from '../../simulation/harness/checkers/object-model.ts';
import {
  AUDITOR,
  toHistoryEntries,
  formatHistoryEntry,
  type RecordedOperation,
  type HistoryLine,
  type HistoryOp,
  type HistoryResult,
} from './history-file.ts';
import { analyzeVersions } from './version-check.ts';

/** Search budget per key. A key has a few hundred operations, a handful of them with unknown outcomes. */
const MAX_SEARCH_STEPS = 2_000_000;

const REGISTER_MODEL: SequentialModel<ObjectModelState, HistoryOp, HistoryResult> = {
  initial: OBJECT_MODEL.initial,
  serialize: OBJECT_MODEL.serialize,
  step(state, op, result) {
    const modelOp = toModelOp(op);
    if (result === null) return OBJECT_MODEL.step(state, modelOp, null);
    switch (result.kind) {
      case 'value':
        return OBJECT_MODEL.step(state, modelOp, { kind: 'value', writeId: result.value });
      case 'stored':
        return OBJECT_MODEL.step(state, modelOp, { kind: 'stored', isCreated: result.isCreated === true });
      case 'versions':
        return null;
      case 'deleted':
        return OBJECT_MODEL.step(state, modelOp, { kind: 'deleted', wasPresent: state.writeId !== null });
      case 'precondition-failed':
        return OBJECT_MODEL.step(state, modelOp, result);
    }
  },
};

function toModelOp(op: HistoryOp): ModelOp {
  switch (op.f) {
    case 'get':
      return { kind: 'get' };
    case 'put':
      return { kind: 'put', writeId: op.value, condition: op.condition };
    case 'delete':
      return { kind: 'delete', condition: op.condition };
    case 'get-version':
    case 'delete-version':
    case 'list-versions':
      throw new Error(`${op.f} is not a /v1 operation`);
  }
}

export interface HistoryCheckResult {
  readonly keys: number;
  readonly operations: number;
  /** One multiline message per violation. Empty if the history is valid. */
  readonly violations: readonly string[];
}

export function checkHistory(lines: readonly HistoryLine[]): HistoryCheckResult {
  const entries = toHistoryEntries(lines);
  const byKey = Map.groupBy(entries, ({ key }) => key);
  const isS3 = lines[0]?.type === 'head' && lines[0].api === 's3';
  const violations = [...byKey].flatMap(([key, keyEntries]) =>
    isS3 ? checkVersionedKey(key, keyEntries) : checkRegister(key, keyEntries),
  );
  return { keys: byKey.size, operations: entries.length, violations: [...checkLengths(lines, entries), ...violations] };
}

function checkRegister(key: string, entries: readonly RecordedOperation[]): readonly string[] {
  return [
    ...describeViolations(checkLinearizability(entries, REGISTER_MODEL, MAX_SEARCH_STEPS)),
    ...checkFinalState(key, entries),
  ];
}

function checkVersionedKey(key: string, keyEntries: readonly RecordedOperation[]): readonly string[] {
  const { violations, entries, model } = analyzeVersions(key, keyEntries);
  return [...violations, ...describeViolations(checkLinearizability(entries, model, MAX_SEARCH_STEPS))];
}

function describeViolations(result: LinearizabilityResult<HistoryOp, HistoryResult>): readonly string[] {
  switch (result.kind) {
    case 'undecided':
      return [`"${result.key}" is undecided after ${MAX_SEARCH_STEPS} search steps, which counts as a failure`];
    case 'violation':
      return [
        `"${result.key}" is not linearizable. The longest valid prefix ends ` +
          `with\n${result.prefix.slice(-8).map(formatHistoryEntry).join('\n')}\nand none of these can ` +
          `follow:\n${result.stuck.map(formatHistoryEntry).join('\n')}`,
      ];
    case 'linearizable':
      return [];
  }
}

/** Detects truncated reads. A body is its value repeated many times, so truncation changes only its length. */
function checkLengths(lines: readonly HistoryLine[], entries: readonly RecordedOperation[]): readonly string[] {
  const writtenLengths = collectWrittenLengths(lines);
  return entries.flatMap((entry) => {
    const { key, result } = entry;
    if (result?.kind !== 'value' || result.value === null || result.bytes === undefined) return [];
    const bytes = writtenLengths.get(result.value) ?? result.bytes;
    return bytes === result.bytes
      ? []
      : [`"${key}": read ${result.bytes} of ${bytes} bytes\n${formatHistoryEntry(entry)}`];
  });
}

/** Returns the body length in bytes of each value that was put. */
export function collectWrittenLengths(lines: readonly HistoryLine[]): ReadonlyMap<string, number | undefined> {
  return new Map(
    lines.flatMap((line) => (line.type === 'invoke' && line.call.f === 'put' ? [[line.call.value, line.bytes]] : [])),
  );
}

/** Checks the audit reads against the last acknowledged writes. */
function checkFinalState(key: string, entries: readonly RecordedOperation[]): readonly string[] {
  const reads = entries.flatMap(({ client, result }) =>
    client === AUDITOR && result?.kind === 'value' ? [result.value] : [],
  );
  if (reads.length === 0) return [];
  const values = new Set(reads);
  if (values.size > 1)
    return [
      `"${key}" is inconsistent in the final audit: ${[...values].map((value) => value ?? 'absent').join(' and ')}`,
    ];
  const writes = entries.filter(({ op, result }) => op.f !== 'get' && result?.kind !== 'precondition-failed');
  const acknowledgedWrites = writes.filter(({ returnAt }) => returnAt !== null);
  const lastWrites = writes.filter(
    ({ returnAt }) => !acknowledgedWrites.some(({ invokeAt }) => invokeAt > (returnAt ?? Infinity)),
  );
  const value = reads[0] ?? null;
  const isPossible =
    value === null
      ? acknowledgedWrites.length === 0 || lastWrites.some(({ op }) => op.f === 'delete')
      : lastWrites.some(({ op }) => op.f === 'put' && op.value === value);
  return isPossible
    ? []
    : [
        `"${key}" is ${value ?? 'absent'} in the final audit, but the last writes ` +
          `are\n${lastWrites.map(formatHistoryEntry).join('\n')}`,
      ];
}
