import path from 'node:path';
import { isBuildCurrent } from '../../scripts/build-state.ts';

/**
 * The module that tests start `dht` from. The bundle starts with a third of the CPU time of the sources, which are used
 * only while it is out of date.
 */
export const MAIN = path.resolve(
  import.meta.dirname,
  '../..',
  isBuildCurrent() ? 'dist/app/main.js' : 'src/app/main.ts',
);
