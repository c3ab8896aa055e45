import { expect, test } from '@jest/globals';
import { isGuessable } from '../../../../../src/platform/runtime/secrets/guessable-secret.ts';
import { pick, SimRandom } from '../../../../simulation/harness/sim-random.ts';

test.each([
  'aaaaaaaaaaaaaaaa',
  'abababababababab',
  '1234123412341234',
  'secretsecretsecret',
  'passwordpassword',
  'change-me-please-soon',
  'your-token-goes-here',
  'a'.repeat(500),
])('%s is guessable', (secret) => {
  expect(isGuessable(secret, 12)).toBe(true);
});

test('accepts random secrets of 16 or more characters from any alphabet', () => {
  const random = new SimRandom('secrets');
  for (const alphabet of [
    '0123456789',
    '0123456789abcdef',
    'abcdefghijklmnopqrstuvwxyz',
    'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/',
  ]) {
    for (const length of [16, 17, 24, 32, 64]) {
      for (let run = 0; run < 500; run++) {
        const secret = Array.from({ length }, () => pick(random, [...alphabet])).join('');
        if (isGuessable(secret, 12)) throw new Error(`${secret} was misclassified as guessable.`);
      }
    }
  }
});
