import { jest } from '@jest/globals';

/** Defined per project in jest.config.js, because Jest ignores a project's own `testTimeout`. */
declare const TEST_TIMEOUT_MS: number;

jest.setTimeout(TEST_TIMEOUT_MS);
