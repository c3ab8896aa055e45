/** Code that handles old data or peers names their format or protocol version, which is what it really depends on. */
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';

const SRC = path.resolve(import.meta.dirname, '../../src');
/** Matches "0.4.0" and "releases up to 0.2", but neither a fraction nor an IP address. */
const RELEASE = /(?<![\d.])0\.[1-9]\d*\.(?:\d+|x)(?!\.?\d)|\breleases?[\s*/]+(?:up to )?0\.\d/i;
const UPGRADE_CODE = /^upgrade\/|\/legacy\//;

/** These name a release to the user. */
const MESSAGES = [
  'app/program/upgrade.ts',
  'cli/commands/connection/node-response.ts',
  'common/domain/http/old-release.ts',
];

test('outside the upgrade code, only the listed files name a release', () => {
  const naming = globSync('**/*.ts', { cwd: SRC }).filter(
    (file) => !UPGRADE_CODE.test(file) && RELEASE.test(readFileSync(path.join(SRC, file), 'utf8')),
  );
  expect(naming.toSorted()).toEqual(MESSAGES);
});
