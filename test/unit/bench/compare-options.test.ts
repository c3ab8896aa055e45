import { parseArgs } from 'node:util';
import { expect, test } from '@jest/globals';
import { createBuild } from '../../bench/compare/builds.ts';
import { COMPARE_FLAGS, parseCompareOptions, type CompareOptions } from '../../bench/compare/options.ts';

function parse(line: string): CompareOptions {
  return parseCompareOptions(parseArgs({ args: line.split(' '), options: COMPARE_FLAGS }).values);
}

test('rows are selected by ID or pattern, and keep their order', () => {
  const { workloads } = parse('--rows delete,*-200kb,start,put-200kb');
  expect(workloads.map(({ id }) => id).join(' ')).toBe('start put-200kb get-200kb range-200kb copy-200kb delete');
});

test('every row has its own ID', () => {
  const ids = parse('--rows all').workloads.map(({ id }) => id);
  expect(ids).toEqual([...new Set(ids)]);
});

test('the seed determines the seeded sizes', () => {
  const draw = (seed: string): string[] =>
    parse(`--rows put-seeded-* --seed ${seed}`).workloads.map(({ label }) => label);
  expect(draw('1')).toEqual(draw('1'));
  expect(new Set([...draw('1'), ...draw('2')]).size).toBe(6);
});

test('topologies and systems select their intersection', () => {
  const { systems } = parse('--topologies drives,copies --systems dht,minio');
  expect(systems.map(({ name }) => name)).toEqual(['dht, 4 drives', 'MinIO, 4 drives', 'dht, 3 copies', 'MinIO, 2+2']);
});

test('server arguments are split into flags and variables', () => {
  expect(createBuild('.', ' --hash-threads 2  NODE_OPTIONS=--a=b --code=2+1')).toMatchObject({
    flags: ['--hash-threads', '2', '--code=2+1'],
    environment: { NODE_OPTIONS: '--a=b' },
  });
});

test.each([
  ['--rows put-200kb,put-5kb', 'No row matches "put-5kb"'],
  ['--topologies four', 'Invalid --topologies'],
  ['--topologies single --systems garage', 'None of these systems'],
  ['--systems dht,baseline', 'needs --baseline'],
  ['--baseline test', 'not a built checkout'],
  ['--write --rows all', '--write needs'],
  ['--write --cold 500000', '--write needs'],
  ['--write --dht-args=A=1', '--write needs'],
])('rejects %s', (line, message) => {
  expect(() => parse(line)).toThrow(message);
});
