import { expect, test } from '@jest/globals';
import { MAX_DRIVE_PATH_BYTES, truncateDrivePath } from '../../../../../src/common/domain/drives/member-drive.ts';

test.each(['a', '語', '😀'])('a long path of %s keeps its end and fits a drive record', (character) => {
  const path = truncateDrivePath(`/${character.repeat(1_000)}/disk2`);
  expect(path).toMatch(/^….*\/disk2$/);
  expect(Buffer.byteLength(path)).toBeLessThanOrEqual(MAX_DRIVE_PATH_BYTES);
});
