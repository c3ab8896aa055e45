/** Paths with one character for each byte, so that a file name need not be valid UTF-8. */
import { realpath } from 'node:fs/promises';

export function toBytes(path: string): Buffer {
  return Buffer.from(path, 'latin1');
}

/** Resolves the symbolic links in each root once, so that a later change of them has no effect. */
export class RealRoots {
  readonly #realRoots = new Map<string, string>();

  /** Returns the byte path of `path` below the real root. Links in `path` are not resolved. */
  async join(root: string, path: string): Promise<string> {
    const realRoot = this.#realRoots.get(root) ?? (await realpath(root, 'latin1'));
    this.#realRoots.set(root, realRoot);
    return path === '' ? realRoot : `${realRoot === '/' ? '' : realRoot}/${path}`;
  }
}
