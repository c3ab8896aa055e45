/** This module runs either from its source file, or as part of a bundle in dist/app. */
const ROOT_URL = new URL(import.meta.url.endsWith('.ts') ? '../../../../' : '../../', import.meta.url);

/** @param path - Relative to the root of the checkout or installation. */
export function locateProgramFile(path: string): URL {
  return new URL(path, ROOT_URL);
}
