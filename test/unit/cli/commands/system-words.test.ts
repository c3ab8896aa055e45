import { expect, test } from '@jest/globals';
import { inWords } from '../../../../src/cli/commands/system-words.ts';

test.each([
  ["ENOENT: no such file or directory, stat 'a/b'", 'a/b: there is no such file or directory'],
  ["ENOTDIR: not a directory, scandir 'a'", 'a: a part of the path is a file, not a directory'],
  ["EACCES: permission denied, open 'a, b'", 'a, b: you are not allowed to use it'],
  ['ENOSPC: no space left on device, write', 'the disk is full'],
  [
    'no answer from https://h:1 (write EPROTO 80:error:0A00010B:SSL routines:x:wrong version number:x.c:1:)',
    "no answer from https://h:1 (it doesn't speak https: try http://)",
  ],
  ['something else', 'something else'],
])('%j is told as %j', (message, words) => {
  expect(inWords(message)).toBe(words);
});
