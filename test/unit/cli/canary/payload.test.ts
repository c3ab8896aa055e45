import { describe, expect, test } from '@jest/globals';
import { generatePayload, choosePayloadSize, verifyPayload } from '../../../../src/cli/canary/payload.ts';

const PAYLOAD_ID = { seed: 'abc', object: 'canary/1', version: 12 };

describe('a canary payload', () => {
  test('encodes its version', () => {
    expect(verifyPayload(generatePayload(PAYLOAD_ID, 1000), 'abc', 'canary/1')).toBe(12);
    expect(verifyPayload(generatePayload(PAYLOAD_ID, 1), 'abc', 'canary/1')).toBe(12);
  });

  test('differs by seed, key, version and size', () => {
    const bodies = [
      generatePayload(PAYLOAD_ID, 1000),
      generatePayload({ ...PAYLOAD_ID, seed: 'abd' }, 1000),
      generatePayload({ ...PAYLOAD_ID, object: 'canary/2' }, 1000),
      generatePayload({ ...PAYLOAD_ID, version: 13 }, 1000),
      generatePayload(PAYLOAD_ID, 1001),
    ];
    expect(new Set(bodies.map((body) => body.toString('hex'))).size).toBe(bodies.length);
  });

  test('fails verification if bit-flipped, truncated, extended, or checked against another key or seed', () => {
    const body = generatePayload(PAYLOAD_ID, 200);
    for (let bit = 0; bit < body.length * 8; bit++) {
      const flipped = Buffer.from(body);
      flipped.writeUInt8(flipped.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
      expect(verifyPayload(flipped, 'abc', 'canary/1')).toBeNull();
    }
    expect(verifyPayload(body.subarray(0, 199), 'abc', 'canary/1')).toBeNull();
    expect(verifyPayload(Buffer.concat([body, Buffer.from('x')]), 'abc', 'canary/1')).toBeNull();
    expect(verifyPayload(body, 'abc', 'canary/2')).toBeNull();
    expect(verifyPayload(body, 'abd', 'canary/1')).toBeNull();
    expect(verifyPayload(Buffer.alloc(0), 'abc', 'canary/1')).toBeNull();
  });

  test('has a size within the limit, and is usually small', () => {
    const sizes = Array.from({ length: 400 }, (_, version) => choosePayloadSize({ ...PAYLOAD_ID, version }, 262_144));
    expect(Math.min(...sizes)).toBeGreaterThan(0);
    expect(Math.max(...sizes)).toBeLessThanOrEqual(262_144);
    expect(sizes.filter((size) => size > 16 * 1024).length).toBeGreaterThan(10);
    expect(sizes.filter((size) => size > 16 * 1024).length).toBeLessThan(100);
  });
});
