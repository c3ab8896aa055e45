import { expect, jest, test } from '@jest/globals';
import { createS3ConditionValues } from '../../../../src/api/s3/s3-request.ts';

test('parses x-amz-tagging only once, even if a policy has several tag conditions', () => {
  const header = jest.fn(() => 'a=1&b=2');
  const conditionValues = createS3ConditionValues({ header, query: new Map() }, () => 0);
  const keys = ['s3:RequestObjectTag/a', 's3:RequestObjectTag/c', 's3:RequestObjectTagKeys'];
  expect(keys.map(conditionValues)).toEqual([['1'], [], ['a', 'b']]);
  expect(header).toHaveBeenCalledTimes(1);
});
