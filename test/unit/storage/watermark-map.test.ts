import { expect, test } from '@jest/globals';
import { fc } from '../../support/property-testing.ts';
import { compareBallots, ZERO_BALLOT, type Ballot } from '../../../src/common/domain/ballot.ts';
import { BUCKET_COUNT } from '../../../src/storage/index/bucket-table.ts';
import { WatermarkMap } from '../../../src/storage/index/watermark-map.ts';
import { ballot } from './store-fixture.ts';

/** Buckets near both ends and a few between, so that runs touch and overlap. */
const someBucket = fc.oneof(fc.nat(6), fc.integer({ min: BUCKET_COUNT - 4, max: BUCKET_COUNT - 1 }));
const someSpan = fc.tuple(someBucket, someBucket).map(([a, b]) => ({ first: Math.min(a, b), last: Math.max(a, b) }));
const someChange = fc.record({ span: someSpan, watermark: fc.option(fc.integer({ min: 1, max: 4 })) });

test('watermarks agree with a list of one watermark a bucket', () => {
  fc.assert(
    fc.property(fc.array(someChange, { maxLength: 15 }), someSpan, (changes, asked) => {
      const watermarks = new WatermarkMap();
      const model = new Map<number, Ballot>();
      const checked = [...Array(10).keys(), ...Array.from({ length: 6 }, (_, i) => BUCKET_COUNT - 6 + i)];
      for (const { span, watermark } of changes) {
        if (watermark === null) watermarks.clear(span);
        else watermarks.raise(span, ballot(watermark));
        for (const bucket of checked.filter((one) => one >= span.first && one <= span.last)) {
          const before = model.get(bucket) ?? ZERO_BALLOT;
          model.set(
            bucket,
            watermark === null
              ? ZERO_BALLOT
              : compareBallots(before, ballot(watermark)) > 0
                ? before
                : ballot(watermark),
          );
        }
      }
      for (const bucket of checked) expect(watermarks.get(bucket)).toEqual(model.get(bucket) ?? ZERO_BALLOT);
      const inside = checked
        .filter((bucket) => bucket >= asked.first && bucket <= asked.last)
        .map((bucket) => model.get(bucket) ?? ZERO_BALLOT);
      expect(watermarks.highestOf(asked)).toEqual(inside.sort(compareBallots).at(-1) ?? ZERO_BALLOT);
    }),
  );
});
