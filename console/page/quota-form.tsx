/** How much a bucket may hold, and how much of that is used. */
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import type { QuotaJson as Quota } from '../../src/common/domain/api-types.ts';
import { ask, askJson, sendJson } from './api.ts';
import { bytesText, countText, dateText } from './formats.ts';
import { ActionForm, Field, Trouble, textOf, useAnswer } from './widgets.tsx';

const UNITS = { MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 } as const;
type Unit = keyof typeof UNITS;
const UNIT_NAMES = Object.keys(UNITS) as readonly Unit[];
/** Milliseconds between two looks at whether the bucket is counted. */
const LOOK_MS = 1_000;

export function QuotaForm({ bucket }: { readonly bucket: string }): JSX.Element {
  const path = `/gateway/v1/buckets/${encodeURIComponent(bucket)}/quota`;
  const { value, error, reload } = useAnswer(() => askJson<Quota>(path), [path]);
  const isCounting = value !== null && value.used === null && (value.bytes ?? value.objects) !== null;
  useEffect(() => {
    const timer = isCounting ? setTimeout(reload, LOOK_MS) : undefined;
    return () => clearTimeout(timer);
  }, [value]);
  const present = value?.bytes ?? null;
  const unit = unitOf(present);
  const size = present === null ? '' : sizeIn(present, unit);
  const save = async (fields: FormData): Promise<void> => {
    const [typed, files] = [textOf(fields, 'size'), textOf(fields, 'files')];
    const typedUnit = textOf(fields, 'unit') as Unit;
    // What is shown may be rounded.
    const isSame = typed === size && typedUnit === unit;
    const bytes = typed === '' ? null : isSame ? present : bytesOf(typed, typedUnit);
    const objects = files === '' ? null : Number(files);
    if (bytes === null && objects === null) await ask(path, { method: 'DELETE' });
    else await sendJson('PUT', path, { bytes, objects });
    reload();
  };
  return (
    <details>
      <summary>Quota</summary>
      <Trouble text={error} />
      {value !== null && <Used {...value} />}
      {isCounting && <p class="dim">The files are being counted …</p>}
      {value !== null && (
        <ActionForm action={save} label="Save" done="Saved.">
          <div class="pair" key={`${size} ${unit}`}>
            <Field label="Size" name="size" type="number" min={0} step="any" placeholder="any" defaultValue={size} />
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
            label="Number of files"
            name="files"
            type="number"
            min={0}
            placeholder="any"
            defaultValue={value.objects === null ? '' : String(value.objects)}
            hint="Old versions count too."
          />
        </ActionForm>
      )}
    </details>
  );
}

const sizeIn = (bytes: number, unit: Unit): string => String(Number((bytes / UNITS[unit]).toFixed(3)));
const bytesOf = (size: string, unit: Unit): number => Math.round(Number(size) * UNITS[unit]);

/** The largest unit that shows this size as it is. */
function unitOf(bytes: number | null): Unit {
  if (bytes === null) return 'GiB';
  const fits = (unit: Unit): boolean => bytes >= UNITS[unit] && bytesOf(sizeIn(bytes, unit), unit) === bytes;
  return UNIT_NAMES.findLast(fits) ?? (bytes < UNITS.GiB ? 'MiB' : 'GiB');
}

function Used({ bytes, objects, used }: Quota): JSX.Element | null {
  if (used === null) return null;
  const bar = (part: number, whole: number, text: string): JSX.Element => (
    <label class="field">
      <span>{text}</span>
      <meter max={Math.max(whole, 1)} high={0.85 * Math.max(whole, 1)} value={part} />
    </label>
  );
  return (
    <>
      {bytes !== null && bar(used.bytes, bytes, `${bytesText(used.bytes)} of ${bytesText(bytes)}`)}
      {objects !== null &&
        bar(used.objects, objects, `${used.objects.toLocaleString()} of ${countText(objects, 'file')}`)}
      <p class="dim">Counted {dateText(used.counted)}; the next count is some minutes later.</p>
    </>
  );
}
