import { expect, test } from '@jest/globals';
import { BinaryReader } from '../../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../../src/common/encoding/binary-writer.ts';
import { getU64, setHex, setU64 } from '../../../../src/common/encoding/bytes.ts';
import { nodeIdAt } from '../../../../src/common/encoding/node-id-cache.ts';
import { fc } from '../../../support/property-testing.ts';

test('every safe integer has the bytes that Buffer gives it', () => {
  fc.assert(
    fc.property(fc.maxSafeNat(), (value) => {
      const bytes = Buffer.alloc(9);
      setU64(bytes, 1, value);
      expect([bytes.readBigUInt64BE(1), getU64(bytes, 1)]).toEqual([BigInt(value), value]);
    }),
  );
});

test('hex digits of either case become their bytes', () => {
  const bytes = Buffer.alloc(12);
  setHex(bytes, 1, '0123456789abcdefABCDEF', 11);
  expect(bytes.toString('hex')).toBe('000123456789abcdefabcdef');
});

test.each(['', 'abc', 'abcde', 'abcg', 'g000', '00 0', '00\u01300'])('"%s" is refused as two bytes of hex', (text) => {
  expect(() => setHex(Buffer.alloc(2), 0, text, 2)).toThrow('expected 2 bytes of hex');
});

test('text is UTF-8, whether it is ASCII or not', () => {
  fc.assert(
    fc.property(fc.oneof(fc.string(), fc.string({ unit: 'binary' }), fc.constant('caf\u00e9')), (text) => {
      const writer = new BinaryWriter(1);
      writer.text(text);
      expect([writer.view(2).toString(), new BinaryReader(writer.finish()).text()]).toEqual([text, text]);
    }),
  );
});

test('node ids that differ in any one byte are told apart', () => {
  for (let at = 0; at < 16; at++)
    for (const byte of [0, 1, 1, 0]) {
      const bytes = Buffer.alloc(17).fill(byte, at + 1, at + 2);
      expect(nodeIdAt(bytes, 1)).toBe(bytes.toString('hex', 1));
    }
});
