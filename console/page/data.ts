/**
 * The console's only way to read and to change data. A read belongs to its key, so a view never shows the data of
 * another bucket, folder or object. A change runs once at a time, and its failure is always shown.
 */
import { QueryClient, useMutation, useQuery } from '@tanstack/preact-query';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { ApiError, formatError, isOutage, isOutcomeUnknown, READ_DEADLINE_MS, TIMEOUT_MESSAGE } from './api.ts';
import { hideToasts, showErrorToast } from './toast.tsx';

export interface ReadOptions {
  /** Repeats the read at this interval, also after a failure. The last value then outlives any failure. */
  readonly refreshMs?: number;
  readonly deadlineMs?: number;
}

export interface Read<T> {
  /** Null until the first result for this key. It outlives an outage, which must not unmount a form and its draft. */
  readonly value: T | null;
  readonly error: string;
  /** When the request for `value` was sent, by `performance.now()`. See `useAge`. */
  readonly readAt: number | null;
  readonly reload: () => void;
}

export interface Change<Input> {
  /** Does nothing while an earlier call is running. */
  readonly run: (input: Input) => void;
  readonly isRunning: boolean;
  readonly isDone: boolean;
  readonly error: string;
  /** Forgets the last result. */
  readonly reset: () => void;
}

interface Outcome<T> extends Pick<Read<T>, 'value' | 'readAt'> {
  readonly error: unknown;
}

const RETRY_INTERVAL_MS = 5_000;

/** Nothing outlives its view, so no view starts with an old value or with that of another user. */
export const queryClient = new QueryClient({
  defaultOptions: {
    queries: { retry: false, gcTime: 0, networkMode: 'always', structuralSharing: false, refetchOnWindowFocus: false },
    mutations: { networkMode: 'always', gcTime: 0 },
  },
});

/** @param key - Starts with the name of the read, and has every value that `load` depends on. */
export function useRead<T>(
  key: readonly [string, ...unknown[]],
  load: (signal: AbortSignal) => Promise<T>,
  { refreshMs, deadlineMs = READ_DEADLINE_MS }: ReadOptions = {},
): Read<T> {
  const { data } = useQuery(
    {
      queryKey: key,
      // A failure is returned as data, because the library would clear an error for the duration of each retry.
      queryFn: async ({ signal }): Promise<Outcome<T>> => {
        const readAt = performance.now();
        try {
          return { value: await withDeadline(load, signal, deadlineMs), readAt, error: null };
        } catch (error) {
          const last =
            refreshMs !== undefined || isOutage(error) ? queryClient.getQueryData<Outcome<T>>(key) : undefined;
          return { value: null, readAt: null, ...last, error };
        }
      },
      refetchInterval: ({ state }) => refreshMs ?? (isOutage(state.data?.error) && RETRY_INTERVAL_MS),
      refetchOnWindowFocus: refreshMs !== undefined,
    },
    queryClient,
  );
  const { value = null, readAt = null, error = null } = data ?? {};
  return {
    value,
    readAt,
    error: error === null ? '' : formatError(error),
    reload: () => reloadReads(key),
  };
}

/** Repeats the reads on screen whose key starts with `queryKey`. */
export function reloadReads(queryKey: readonly unknown[]): void {
  void refetch(queryKey);
}

async function refetch(queryKey: readonly unknown[]): Promise<void> {
  // By itself, a refetch would join a first request that is still in flight, whose result may predate a change.
  await queryClient.cancelQueries({ queryKey });
  await queryClient.invalidateQueries({ queryKey });
}

/** Returns the age of a read in milliseconds, or Infinity if it has no value. Renders again every second. */
export function useAge({ readAt }: Pick<Read<unknown>, 'readAt'>): number {
  const [, setTick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTick((tick) => tick + 1), 1_000);
    return () => clearInterval(timer);
  }, []);
  return readAt === null ? Infinity : performance.now() - readAt;
}

/**
 * @param action - Gets its targets from `input`, which is what the user saw and confirmed.
 * @param showsError - The caller displays `error`. Otherwise, or if its view has closed, a toast does.
 */
export function useChange<Input = void>(action: (input: Input) => Promise<unknown>, showsError = false): Change<Input> {
  // State would be too late for the second click of a double click.
  const status = useRef({ isRunning: false, isMounted: true }).current;
  useLayoutEffect(() => () => void (status.isMounted = false), []);
  const { mutate, isPending, isSuccess, error, reset } = useMutation(
    {
      mutationFn: ({ perform }: { readonly perform: () => Promise<unknown> }) => perform(),
      onError: (failure) => void (showsError && status.isMounted ? undefined : showErrorToast(failure)),
      onSettled: () => void (status.isRunning = false),
    },
    queryClient,
  );
  return {
    run: (input) => {
      if (status.isRunning) return;
      status.isRunning = true;
      if (error !== null) hideToasts(formatError(error));
      mutate({ perform: () => performChange(() => action(input)) });
    },
    isRunning: isPending,
    isDone: isSuccess,
    error: error === null ? '' : formatError(error),
    reset: () => void (status.isRunning || reset()),
  };
}

/** An action updates its own view. That is not enough if its outcome is in doubt, or the user has left that view. */
async function performChange(action: () => Promise<unknown>): Promise<void> {
  let hasNavigated = false;
  let failure: unknown = null;
  const onNavigate = (): void => void (hasNavigated = true);
  addEventListener('hashchange', onNavigate);
  try {
    await action();
  } catch (error) {
    failure = error;
    throw error;
  } finally {
    removeEventListener('hashchange', onNavigate);
    // A node that resumes may serve the first reload before it applies the write.
    if (isOutcomeUnknown(failure)) void refetch([]).then(() => setTimeout(() => reloadReads([]), RETRY_INTERVAL_MS));
    // An S3 error, which has no `code`, tells only in its text whether the write may have been applied.
    else if (hasNavigated || (isOutage(failure) && failure.code === undefined)) reloadReads([]);
  }
}

/** A fast change ends before the second click of a double click, which would repeat it or hit the next button. */
export function ignoreRepeatedClick(event: MouseEvent): void {
  if (event.detail < 2 || (event.target as Element).closest('button') === null) return;
  event.preventDefault();
  event.stopPropagation();
}

async function withDeadline<T>(load: (signal: AbortSignal) => Promise<T>, parent: AbortSignal, ms: number): Promise<T> {
  const deadline = AbortSignal.timeout(ms);
  const { promise, reject } = Promise.withResolvers<never>();
  deadline.addEventListener('abort', () => reject(new ApiError(0, TIMEOUT_MESSAGE)));
  return await Promise.race([promise, load(AbortSignal.any([parent, deadline]))]);
}
