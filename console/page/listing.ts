/** Hook that loads a listing page by page and applies local uploads and deletes to it immediately. */
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { formatError } from './api.ts';
import type { Entry } from './objects.ts';

export type SortKey = 'name' | 'size' | 'modified';

const COMPARATORS: Readonly<Record<SortKey, (a: Entry, b: Entry) => number>> = {
  name: (a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0),
  size: (a, b) => a.size - b.size,
  modified: (a, b) => (a.modified < b.modified ? -1 : a.modified > b.modified ? 1 : 0),
};

export interface Listing<E extends Entry> {
  /** Sorted, with folders first. */
  readonly entries: readonly E[];
  readonly isComplete: boolean;
  readonly error: string;
  readonly add: (entry: E) => void;
  readonly remove: (keys: readonly string[]) => void;
  readonly reload: () => void;
}

/** Lists the entries under `folder + filter`, and restarts when the bucket, folder or filter changes. */
export function useListing<E extends Entry>(
  list: (bucket: string, prefix: string, signal: AbortSignal) => AsyncIterable<readonly E[]>,
  bucket: string,
  folder: string,
  filter: string,
  order: SortKey,
  isDescending: boolean,
): Listing<E> {
  const [{ entriesByKey, isComplete, error }, setState] = useState({
    entriesByKey: new Map<string, E>(),
    isComplete: false,
    error: '',
  });
  const [reloadCount, setReloadCount] = useState(0);
  /** Shared by the page loader and local edits, so that a late page of results does not discard an edit. */
  const entriesRef = useRef(new Map<string, E>());
  useEffect(() => {
    const controller = new AbortController();
    const loadedEntries = new Map<string, E>();
    entriesRef.current = loadedEntries;
    const load = async (): Promise<void> => {
      for await (const page of list(bucket, folder + filter, controller.signal)) {
        // Skip the folder marker, an object whose key is the prefix itself.
        for (const entry of page) if (entry.key !== folder) loadedEntries.set(entry.key, entry);
        setState({ entriesByKey: new Map(loadedEntries), isComplete: false, error: '' });
      }
      setState({ entriesByKey: new Map(loadedEntries), isComplete: true, error: '' });
    };
    load().catch((failure: unknown) => {
      if (!controller.signal.aborted)
        setState({ entriesByKey: new Map(loadedEntries), isComplete: true, error: formatError(failure) });
    });
    return () => controller.abort();
  }, [bucket, folder, filter, reloadCount]);
  const entries = useMemo(() => {
    const sign = isDescending ? -1 : 1;
    return [...entriesByKey.values()].sort(
      (a, b) => Number(b.isFolder) - Number(a.isFolder) || sign * (COMPARATORS[order](a, b) || COMPARATORS.name(a, b)),
    );
  }, [entriesByKey, order, isDescending]);
  const applyEdit = (edit: (loadedEntries: Map<string, E>) => void): void => {
    edit(entriesRef.current);
    setState((previous) => ({ ...previous, entriesByKey: new Map(entriesRef.current) }));
  };
  return {
    entries,
    isComplete,
    error,
    add: (entry) => applyEdit((loadedEntries) => loadedEntries.set(entry.key, entry)),
    remove: (keys) => applyEdit((loadedEntries) => keys.forEach((key) => loadedEntries.delete(key))),
    reload: () => setReloadCount((previous) => previous + 1),
  };
}
