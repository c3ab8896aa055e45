/**
 * Reloads files that change at run time, such as a renewed certificate or a mounted Secret. It polls and compares
 * contents, because not every file system emits an event when a symlink in a mounted volume is swapped.
 *
 * Related files (a certificate and its key) are applied together, so the old pair stays in use until both have been
 * updated. Each distinct error is logged once.
 */
import { isDeepStrictEqual } from 'node:util';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import type { TaskScope } from '../../../common/pacing/task-scope.ts';
import type { LocalFiles } from '../../../common/ports/local-files.ts';
import type { Log } from '../../../common/ports/log.ts';

export interface FileReloaderDeps {
  readonly scope: TaskScope;
  readonly files: Pick<LocalFiles, 'read'>;
  readonly log: Log;
}

export interface WatchedFiles {
  /** Describes the files in log lines. */
  readonly description: string;
  readonly paths: readonly string[];
  readonly bytesMax: number;
  /** Applies the contents. If it throws, the previous contents stay in use. */
  readonly apply: (contents: readonly Buffer[]) => void;
}

/** Polling is cheap, because the files are only a few kilobytes. */
export const RELOAD_INTERVAL_MS = 5_000;

/**
 * Loads and applies the files, then reloads them whenever they change.
 *
 * @throws If the initial contents cannot be read or applied.
 */
export async function watchFiles(deps: FileReloaderDeps, watched: WatchedFiles): Promise<void> {
  const initialContents = await readContents(deps, watched);
  watched.apply(initialContents);
  let appliedContents = initialContents;
  let lastLoggedError: string | null = null;
  const reload = async (): Promise<void> => {
    const { description } = watched;
    try {
      const contents = await readContents(deps, watched);
      if (isDeepStrictEqual(contents, appliedContents)) return;
      watched.apply(contents);
      appliedContents = contents;
      lastLoggedError = null;
      deps.log.info('Reloaded files', { what: description });
    } catch (error) {
      const detail = getErrorMessage(error);
      if (detail !== lastLoggedError)
        deps.log.warn('Cannot reload files; keeping the previous contents', { what: description, detail });
      lastLoggedError = detail;
    }
  };
  deps.scope.every(RELOAD_INTERVAL_MS, 'file-reload', reload);
}

const readContents = ({ files }: FileReloaderDeps, { paths, bytesMax }: WatchedFiles): Promise<readonly Buffer[]> =>
  Promise.all(paths.map((path) => files.read(path, bytesMax)));
