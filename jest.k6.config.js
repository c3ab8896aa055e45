/** Short runs of the load tests with a real k6: `npm run test:k6`. */
import config from './jest.config.js';

export default {
  ...config,
  testMatch: ['<rootDir>/test/loadtest/**/*.k6.ts'],
  testTimeout: 180_000,
};
