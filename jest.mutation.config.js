/** Used by `npm run test:mutation`: the usual configuration, with a transformer that applies one mutant. */
import base from './jest.config.js';

const [[pattern, [, swcOptions]]] = Object.entries(base.transform);

const config = { ...base, transform: { [pattern]: ['<rootDir>/test/mutation/transform.js', swcOptions] } };

export default config;
