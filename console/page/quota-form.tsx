/** Bucket quota form, with current usage. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { QuotaJson as Quota, QuotaLimitsJson } from '../../src/common/domain/http/bucket-types.ts';
import { DeleteBucketQuota, GetBucketQuota, PutBucketQuota } from '../../src/common/operations/buckets.ts';
import { api } from './api.ts';
import { formatLimits, formatUsage, HIGH_QUOTA_SHARE, useCurrentUsage } from './bucket-usage.ts';
import { Bars, type Bar } from './charts.tsx';
import { CountAge, ReadStatus } from './controls.tsx';
import { useRead, type Read } from './data.ts';
import { formatBytes, formatCount } from './formats.ts';
import { ActionForm, Field, getFormValue } from './widgets.tsx';

const UNITS = { MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 } as const;
type Unit = keyof typeof UNITS;
const UNIT_NAMES = Object.keys(UNITS) as readonly Unit[];
const POLL_INTERVAL_MS = 3_000;

function useQuota(bucket: string): Read<Quota> {
  return useRead(['bucket-quota', bucket], (signal) => api.until(signal).call(GetBucketQuota, { bucket }), {
    refreshMs: POLL_INTERVAL_MS,
  });
}

/** For a user who may read the quota, but not change it. */
export function QuotaView({ bucket }: { readonly bucket: string }): JSX.Element {
  const { value, error } = useQuota(bucket);
  return (
    <details open>
      <summary>Quota</summary>
      <ReadStatus value={value} error={error} />
      {value !== null && <Usage {...value} />}
    </details>
  );
}

export function QuotaForm({ bucket }: { readonly bucket: string }): JSX.Element {
  const { value, error, reload } = useQuota(bucket);
  // Without a quota, the response has only the last scan, which may be too old for the warning.
  const isUnlimited = value !== null && (value.bytes ?? value.objects) === null;
  const [unlimited] = useCurrentUsage(isUnlimited ? [{ name: bucket, used: value.used }] : null);
  const used = (unlimited ?? value)?.used ?? null;
  /** The limits that the user began to edit. From then on, polls leave the fields alone. */
  const [edited, setEdited] = useState<QuotaLimitsJson | null>(null);
  /** Another client's limits, which the user has been told about. */
  const reported = useRef<QuotaLimitsJson | null>(null);
  const shown = edited ?? value;
  const currentBytes = shown?.bytes ?? null;
  const currentObjects = shown?.objects ?? null;
  const unit = chooseUnit(currentBytes);
  const size = currentBytes === null ? '' : formatInUnit(currentBytes, unit);
  const readLimits = (fields: FormData): QuotaLimitsJson => {
    const [sizeInput, objectsInput] = [getFormValue(fields, 'size'), getFormValue(fields, 'objects')];
    const unitInput = getFormValue(fields, 'unit') as Unit;
    // The displayed size may be rounded, so keep the exact value unless the user edited it.
    const isUnchanged = sizeInput === size && unitInput === unit;
    const bytes = sizeInput === '' ? null : isUnchanged ? currentBytes : toBytes(sizeInput, unitInput);
    return { bytes, objects: objectsInput === '' ? null : Number(objectsInput) };
  };
  const getWarning = (fields: FormData): string | null => {
    const { bytes, objects } = readLimits(fields);
    if (used === null || (used.bytes <= (bytes ?? Infinity) && used.objects <= (objects ?? Infinity))) return null;
    return 'The bucket already exceeds this quota. Its objects are kept, but uploads will fail.';
  };
  const save = async (fields: FormData): Promise<void> => {
    const { bytes, objects } = readLimits(fields);
    const [expected, latest] = [reported.current ?? shown, await api.call(GetBucketQuota, { bucket })];
    if (latest.bytes !== expected?.bytes || latest.objects !== expected.objects) {
      reported.current = latest;
      reload();
      throw new Error('Nothing was saved: the quota has changed since it was loaded. Save again to replace it.');
    }
    if (bytes === null && objects === null) await api.call(DeleteBucketQuota, { bucket });
    else await api.call(PutBucketQuota, { bucket, body: { bytes, objects } });
    reported.current = null;
    setEdited({ bytes, objects });
    reload();
  };
  return (
    <details>
      <summary>Quota</summary>
      <ReadStatus value={value} error={error} />
      {value !== null && <Usage {...value} />}
      {unlimited?.used && (
        <p>
          {formatUsage(unlimited.used)} <CountAge counted={unlimited.used.counted} />
        </p>
      )}
      {value !== null && (
        <ActionForm action={save} label="Save" doneText="Saved." getWarning={getWarning}>
          <div key={`${currentBytes} ${currentObjects}`} onInput={() => setEdited(shown)}>
            <div class="pair">
              <Field
                label="Size"
                name="size"
                type="number"
                min={0}
                step="any"
                placeholder="unlimited"
                defaultValue={size}
              />
              <label class="field">
                <span>Unit</span>
                <select name="unit">
                  {UNIT_NAMES.map((name) => (
                    <option key={name} selected={name === unit}>
                      {name}
                    </option>
                  ))}
                </select>
              </label>
            </div>
            <Field
              label="Number of objects"
              name="objects"
              type="number"
              min={0}
              placeholder="unlimited"
              defaultValue={String(currentObjects ?? '')}
              hint="Includes noncurrent versions."
            />
          </div>
        </ActionForm>
      )}
    </details>
  );
}

const formatInUnit = (bytes: number, unit: Unit): string => String(Number((bytes / UNITS[unit]).toFixed(3)));
const toBytes = (size: string, unit: Unit): number => Math.round(Number(size) * UNITS[unit]);

/** Returns the largest unit that represents the size without rounding. */
function chooseUnit(bytes: number | null): Unit {
  if (bytes === null) return 'GiB';
  const isExact = (unit: Unit): boolean => bytes >= UNITS[unit] && toBytes(formatInUnit(bytes, unit), unit) === bytes;
  return UNIT_NAMES.findLast(isExact) ?? (bytes < UNITS.GiB ? 'MiB' : 'GiB');
}

function Usage({ bytes, objects, used, isUsageDenied }: Quota): JSX.Element | null {
  if ((bytes ?? objects) === null) return null;
  if (used === null)
    return (
      <p>
        Limit: {formatLimits({ bytes, objects })}.{' '}
        {isUsageDenied ? 'The usage requires permission to list the whole bucket.' : 'Counting…'}
      </p>
    );
  const toBar = (label: string, usage: number, limit: number, text: string): Bar => {
    const share = usage / Math.max(limit, 1);
    return { label, text, fraction: Math.min(1, share), tone: share >= HIGH_QUOTA_SHARE ? 'bad' : 'accent' };
  };
  const bars: Bar[] = [];
  if (bytes !== null)
    bars.push(toBar('Size', used.bytes, bytes, `${formatBytes(used.bytes)} of ${formatBytes(bytes)}`));
  if (objects !== null) {
    const text = `${used.objects.toLocaleString()} of ${formatCount(objects, 'object')}`;
    bars.push(toBar('Objects', used.objects, objects, text));
  }
  return (
    <>
      <Bars label="Quota usage" bars={bars} />
      <CountAge counted={used.counted} />
    </>
  );
}
