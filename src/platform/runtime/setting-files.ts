/** The files that a node's settings name. What is wrong with one is told with its setting. */
import { stat } from 'node:fs/promises';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { LocalFiles } from '../../common/ports/local-files.ts';
import type { Log } from '../../common/ports/log.ts';

export interface SettingFile {
  readonly flag: string;
  /** Null: it isn't set. */
  readonly file: string | null;
  readonly isSecret: boolean;
}

export class SettingFiles {
  readonly #files: Pick<LocalFiles, 'read'>;
  readonly #named: readonly SettingFile[];
  /** A pipe gives its contents once, and files are read again to see whether they were replaced. */
  readonly #fromPipes = new Map<string, Buffer>();

  constructor(files: Pick<LocalFiles, 'read'>, named: readonly SettingFile[]) {
    this.#files = files;
    this.#named = named;
  }

  /** Rejects with DHT_ERR_SETTING_INVALID when it can't be read. */
  async read(file: string, bytesMax: number): Promise<Buffer> {
    const known = this.#fromPipes.get(file);
    if (known !== undefined) return known;
    try {
      const bytes = await this.#files.read(file, bytesMax);
      if ((await stat(file)).isFIFO()) this.#fromPipes.set(file, bytes);
      return bytes;
    } catch (cause) {
      const flag = this.#named.find((named) => named.file === file)?.flag ?? '';
      const why = cause instanceof Error ? cause.message : String(cause);
      throw new DhtError('DHT_ERR_SETTING_INVALID', `${flag} names a file that can't be read: ${why}`, { cause });
    }
  }

  /**
   * Warns of secrets that other users can read. As ssh does it, only of those that this user owns: a mounted Secret of
   * Kubernetes belongs to root, and its permissions are not the node's to change.
   */
  async checkPermissions(log: Log): Promise<void> {
    for (const { flag, file, isSecret } of this.#named) {
      if (file === null || !isSecret) continue;
      const found = await stat(file).catch(() => null);
      if (found?.isFile() !== true || found.uid !== process.getuid?.() || (found.mode & 0o077) === 0) continue;
      log.warn('Other users of this machine may read a secret', { file, setting: flag, fix: `chmod 600 ${file}` });
    }
  }
}
