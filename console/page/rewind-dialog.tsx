/** Rewinds a folder to an earlier time. A dry run with the same options must come first, and later writes are kept. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { RewindOutcome, RewindPageJson, RewindStartJson } from '../../src/common/domain/http/bucket-types.ts';
import { RewindBucket, StartRewind } from '../../src/common/operations/buckets.ts';
import { api, ApiError } from './api.ts';
import { formatCount } from './formats.ts';
import { ActionForm, Dialog, Field, getFormValue } from './widgets.tsx';

interface Options {
  readonly to: string;
  readonly deleteNewer: boolean;
}

interface Report {
  readonly options: Options;
  readonly dryRun: boolean;
  readonly isComplete: boolean;
  readonly counts: Readonly<Partial<Record<RewindOutcome, number>>>;
  /** The first keys of each outcome. */
  readonly keys: RewindPageJson['keys'];
}

const MAX_LISTED_KEYS = 100;
/** For a dry run, and for a rewind if that differs. */
const LABELS: Readonly<Record<RewindOutcome, readonly [string, string?]>> = {
  restored: ['To restore', 'Restored'],
  deleted: ['To get a delete marker', 'Got a delete marker'],
  unchanged: ['Unchanged'],
  newer: ['Kept, because they were created later'],
  conflict: ['Kept, because they were written after the preview began'],
  missing: ['Kept, because their history is incomplete'],
  denied: ['Access denied'],
  failed: ['Failed'],
};

export function RewindDialog({
  bucket,
  prefix,
  onChange,
  onClose,
}: {
  readonly bucket: string;
  readonly prefix: string;
  readonly onChange: () => void;
  readonly onClose: () => void;
}): JSX.Element {
  const [report, setReport] = useState<Report | null>(null);
  /** From a start just before the preview. Null if the user may not write. */
  const previewId = useRef<string | null>(null);
  const [start, setStart] = useState<RewindStartJson | null>(null);
  const [isRewinding, setRewinding] = useState(false);
  /** Incrementing it stops the run in progress after its current page. */
  const runCount = useRef(0);
  useEffect(() => () => void runCount.current++, []);

  /** Returns whether it reached the last page. */
  const runPages = async (options: Options, id: string | null, run: number): Promise<boolean> => {
    const dryRun = id === null;
    const counts: Partial<Record<RewindOutcome, number>> = {};
    const keys: RewindPageJson['keys'][number][] = [];
    for (let cursor: string | null = null; run === runCount.current;) {
      const body = { ...options, prefix, id, dryRun, cursor };
      const page: RewindPageJson = await api.call(RewindBucket, { bucket, body });
      counts.unchanged = (counts.unchanged ?? 0) + page.unchanged;
      for (const entry of page.keys) {
        const count = (counts[entry.outcome] = (counts[entry.outcome] ?? 0) + 1);
        if (count <= MAX_LISTED_KEYS) keys.push(entry);
      }
      ({ cursor } = page);
      if (run === runCount.current) setReport({ options, dryRun, isComplete: cursor === null, counts, keys });
      if (cursor === null) return true;
    }
    return false;
  };
  const reset = (): void => {
    runCount.current++;
    setReport(null);
    setStart(null);
  };
  const preview = async (fields: FormData): Promise<void> => {
    reset();
    const to = new Date(getFormValue(fields, 'to')).toISOString();
    const run = runCount.current;
    const started = await api.call(StartRewind, { bucket, body: { prefix, to } }).catch((error: unknown) => {
      if (error instanceof ApiError && error.status === 403) return null;
      throw error;
    });
    if (run !== runCount.current) return;
    previewId.current = started?.id ?? null;
    await runPages({ to, deleteNewer: fields.has('deleteNewer') }, null, run);
  };
  const rewind = async ({ options }: Report): Promise<void> => {
    const run = runCount.current;
    setRewinding(true);
    try {
      // This start dates the undo, which should not revert what was written since the preview. A retry keeps it.
      const started = start ?? (await api.call(StartRewind, { bucket, body: { prefix, to: options.to } }));
      setStart(started);
      if (await runPages(options, previewId.current ?? started.id, run)) return;
      const undoHint = `To undo what it changed, rewind to ${formatUndoTime(started)}.`;
      throw new Error(`The rewind of ${bucket}/${prefix} stopped early, because its dialog was closed. ${undoHint}`);
    } finally {
      setRewinding(false);
      onChange();
    }
  };

  const { restored = 0, deleted = 0, failed = 0 } = report?.counts ?? {};
  const hasWork = report?.dryRun ? report.isComplete && restored + deleted > 0 : !report?.isComplete || failed > 0;
  return (
    <Dialog title={`Rewind ${bucket}/${prefix}`} onClose={onClose} isSidePanel>
      <p>Returns every object to its state at an earlier time. This only adds versions and delete markers.</p>
      <fieldset disabled={isRewinding} class="read-only" onInput={reset}>
        <ActionForm action={preview} label="Preview changes">
          <Field label="Time" name="to" type="datetime-local" step={1} required hint="In your time zone." />
          <label class="check">
            <input type="checkbox" name="deleteNewer" />
            Add a delete marker to objects that have no version from that time
          </label>
        </ActionForm>
      </fieldset>
      {report !== null && <ReportView {...report} />}
      {report !== null && hasWork && (
        <ActionForm
          action={() => rewind(report)}
          label={start === null || isRewinding ? 'Rewind' : 'Resume'}
          busyText="Rewinding… Closing this dialog stops it."
          isDanger
        />
      )}
      {start !== null && <p class="muted">To undo this, rewind to {formatUndoTime(start)}.</p>}
    </Dialog>
  );
}

function ReportView({ dryRun, isComplete, counts, keys }: Report): JSX.Element {
  const total = Object.values(counts).reduce((sum, count) => sum + count, 0);
  const status = dryRun ? 'Preview complete. Nothing was changed.' : 'Rewind finished.';
  return (
    <>
      <p role="status">
        {isComplete
          ? `${status} Checked ${formatCount(total, 'key')}.`
          : `Checked ${formatCount(total, 'key')} so far.`}
      </p>
      {Object.entries(LABELS).map(([outcome, [planned, done = planned]]) => {
        const count = counts[outcome as RewindOutcome] ?? 0;
        const listed = keys.filter((entry) => entry.outcome === outcome);
        const title = `${dryRun ? planned : done}: ${count.toLocaleString()}`;
        if (listed.length === 0) return count > 0 && <p key={outcome}>{title}</p>;
        return (
          <details key={outcome}>
            <summary>{title}</summary>
            <ul>
              {listed.map(({ key, error }) => (
                <li key={key}>{error === undefined ? key : `${key}: ${error.detail}`}</li>
              ))}
              {count > listed.length && <li>and {(count - listed.length).toLocaleString()} more</li>}
            </ul>
          </details>
        );
      })}
    </>
  );
}

/** Rounds down to the precision of the time field, because a later time could include the rewind's own writes. */
function formatUndoTime({ started }: RewindStartJson): string {
  return new Date(started).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
}
