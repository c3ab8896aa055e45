/** Jest transformer: applies the mutant in DHT_MUTANT in memory, then compiles the file as usual. */
import { resolve } from 'node:path';
import { createTransformer as createSwcTransformer } from '@swc/jest';
import { applyMutant } from './mutant.ts';

const mutant = JSON.parse(process.env.DHT_MUTANT ?? 'null');

function mutate(source, path) {
  return mutant !== null && path === resolve(mutant.file) ? applyMutant(source, mutant) : source;
}

const factory = {
  createTransformer(options) {
    const swc = createSwcTransformer(options);
    return {
      getCacheKey: (source, path, ...rest) => swc.getCacheKey(mutate(source, path), path, ...rest),
      process: (source, path, ...rest) => swc.process(mutate(source, path), path, ...rest),
    };
  },
};

export default factory;
