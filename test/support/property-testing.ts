/**
 * fast-check with a fixed seed, so that results are reproducible. Set `PROPERTY_SEED=random` to explore new values. A
 * failure prints its seed; set `PROPERTY_SEED` to that number to replay it.
 */
import fc from 'fast-check';

const seed = process.env['PROPERTY_SEED'] ?? '1';
if (seed !== 'random') fc.configureGlobal({ seed: Number(seed) });

export { fc };
