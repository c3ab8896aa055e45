/**
 * fast-check with a fixed seed, so that the same commit always gives the same result. `PROPERTY_SEED=random npm run
 * jest -- test/unit/property` tries values that nobody tried before; a failure prints its seed, and
 * `PROPERTY_SEED=THAT_NUMBER` plays it again.
 */
import fc from 'fast-check';

const wanted = process.env['PROPERTY_SEED'] ?? '1';
if (wanted !== 'random') fc.configureGlobal({ seed: Number(wanted) });

export { fc };
