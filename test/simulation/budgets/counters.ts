/** Counts file calls, copies and index rows without any instrumentation in the server's code. */
import { getCallSites } from 'node:util';
import type { Disk } from '../../../src/common/ports/disk.ts';
import { MemtableCursor } from '../../../src/storage/tables/memtable.ts';
import { RunCursor } from '../../../src/storage/tables/run-reader.ts';

export interface DiskCall {
  readonly method: string;
  readonly path: string;
  readonly args: readonly unknown[];
  readonly result: unknown;
}

type Method = (this: unknown, ...args: unknown[]) => unknown;
type MeasureCopy = (result: unknown, args: readonly unknown[]) => number;

const SOURCE_URL = new URL('../../../src/', import.meta.url).href;
const INDEX_CURSORS = { memtables: MemtableCursor, runs: RunCursor };

const getLength = (bytes: unknown): number => (ArrayBuffer.isView(bytes) ? bytes.byteLength : 0);

/** Constructors, conversions to and from strings, and copies in native code are not covered. */
const COPY_METHODS: readonly (readonly [owner: object, name: string, measure: MeasureCopy])[] = [
  [Buffer, 'concat', getLength],
  [Buffer, 'copyBytesFrom', getLength],
  [Buffer, 'from', (_, [source]) => getLength(source)],
  [Buffer.prototype as object, 'copy', Number],
  [Buffer.prototype as object, 'fill', (_, [source]) => getLength(source)],
  [Uint8Array, 'from', getLength],
  [Uint8Array.prototype, 'set', (_, [source]) => getLength(source)],
  [Uint8Array.prototype, 'slice', getLength],
  [ArrayBuffer.prototype, 'slice', (result) => (result as ArrayBuffer).byteLength],
];

/**
 * Reports each copy that a file in `src` makes until `run` settles. The simulator's copies are ignored.
 *
 * @param onCopy - `file` is relative to `src`.
 */
export async function watchCopies<T>(onCopy: (file: string, bytes: number) => void, run: () => Promise<T>): Promise<T> {
  const restores = COPY_METHODS.map(([owner, name, measure]) => {
    const original = Reflect.get(owner, name) as Method;
    const isInherited = !Object.hasOwn(owner, name);
    const wrapper: Method = function (...args) {
      const result = original.apply(this, args);
      const bytes = measure(result, args);
      const caller = bytes === 0 ? undefined : getCallSites(2, { sourceMap: false })[1]?.scriptName;
      if (caller?.startsWith(SOURCE_URL) === true) onCopy(caller.slice(SOURCE_URL.length), bytes);
      return result;
    };
    Reflect.set(owner, name, wrapper);
    return () => (isInherited ? Reflect.deleteProperty(owner, name) : Reflect.set(owner, name, original));
  });
  try {
    return await run();
  } finally {
    for (const restore of restores) restore();
  }
}

/** Reports each row that a scan or merge of the index passes until `run` settles, including removal markers. */
export async function watchIndexRows(onRow: (source: string) => void, run: () => Promise<void>): Promise<void> {
  const restores = Object.entries(INDEX_CURSORS).map(([source, { prototype }]) => {
    const original = Reflect.get(prototype, 'next') as Method;
    const wrapper: Method = function (...args) {
      const step = original.apply(this, args);
      if (step === 'ready') onRow(source);
      return step;
    };
    Reflect.set(prototype, 'next', wrapper);
    return () => Reflect.set(prototype, 'next', original);
  });
  try {
    await run();
  } finally {
    for (const restore of restores) restore();
  }
}

export function isSync(method: string): boolean {
  return /sync|durabl/i.test(method);
}

/** Returns a disk that reports each call of its methods, and of those of the files that it opens. */
export function watchDisk(disk: Disk, onCall: (call: DiskCall) => void): Disk {
  const watch = <T extends object>(port: T, filePath?: string): T =>
    new Proxy(port, {
      get: (target, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== 'function') return member;
        return (...args: unknown[]) => {
          const result = (member as Method).apply(target, args);
          const call = { method: String(name), path: filePath ?? String(args[0]), args, result };
          onCall(call);
          return name === 'open' ? (result as Promise<object>).then((file) => watch(file, call.path)) : result;
        };
      },
    });
  return watch(disk);
}
