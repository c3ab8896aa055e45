/** Tests log formatting, and that a full or stalled output drops lines instead of blocking or throwing. */
import { describe, expect, test } from '@jest/globals';
import type { Log } from '../../../../../src/common/ports/log.ts';
import { createLogger } from '../../../../../src/platform/runtime/logging/logger.ts';
import { createLineWriter, createBufferedLineWriter } from '../../../../../src/platform/runtime/logging/log-output.ts';

const createTestLogger = (lines: string[], format: 'json' | 'text'): Log =>
  createLogger((line) => lines.push(line), { level: 'info', format, fields: { node: 'a:1' } });

test('writes one JSON or text line per entry, escapes control characters and filters by level', () => {
  const lines: string[] = [];
  createTestLogger(lines, 'json').child({ peer: 'b' }).info('Event', { name: 'x\ny' });
  createTestLogger(lines, 'text').error('Event', { name: 'x\ny\x1b', count: 2 });
  createTestLogger(lines, 'json').debug('Filtered');
  expect(JSON.parse(lines[0] ?? '')).toMatchObject({
    level: 'info',
    message: 'Event',
    node: 'a:1',
    peer: 'b',
    name: 'x\ny',
  });
  expect(lines[1]).toMatch(/^\S+ ERROR Event node=a:1 name="x\\ny\\u001b" count=2\n$/);
  expect(lines).toHaveLength(2);
});

describe('a field with a reserved name', () => {
  const fields = { time: 'never', level: 'low', message: 'Other', node: 'b:2', name: 'x' };

  test('is prefixed in JSON format', () => {
    const lines: string[] = [];
    createTestLogger(lines, 'json').error('Event', fields);
    const { time, ...line } = JSON.parse(lines[0] ?? '') as Record<string, unknown>;
    expect(Date.parse(String(time))).toBeGreaterThan(0);
    expect(line).toEqual({
      level: 'error',
      message: 'Event',
      node: 'a:1',
      name: 'x',
      'fields.time': 'never',
      'fields.level': 'low',
      'fields.message': 'Other',
      'fields.node': 'b:2',
    });
  });

  test('is prefixed in text format', () => {
    const lines: string[] = [];
    createTestLogger(lines, 'text').error('Event', { level: 'low' });
    expect(lines[0]).toMatch(/^\S+ ERROR Event node=a:1 fields\.level=low\n$/);
  });

  test("does not override a child logger's fields", () => {
    const lines: string[] = [];
    createTestLogger(lines, 'json').child({ level: 'one', peer: 'c' }).warn('Event', { level: 'two', peer: 'd' });
    expect(JSON.parse(lines[0] ?? '')).toMatchObject({
      level: 'warn',
      peer: 'c',
      'fields.level': 'one',
      'fields.fields.level': 'two',
      'fields.peer': 'd',
    });
  });
});

describe('an output that is out of disk space', () => {
  test('drops lines, keeps later lines intact and reports the count', () => {
    let written = '';
    let freeBytes = 20;
    const droppedCounts: number[] = [];
    const write = createLineWriter({
      write: (bytes) => {
        if (freeBytes === 0) throw Object.assign(new Error('full'), { code: 'ENOSPC' });
        const accepted = bytes.subarray(0, freeBytes);
        written += accepted.toString();
        freeBytes -= accepted.length;
        return accepted.length;
      },
      onLinesDropped: (count) => {
        droppedCounts.push(count);
      },
    });
    write('{"first":1}\n');
    write('{"second":2}\n');
    write('{"third":3}\n');
    expect(droppedCounts).toEqual([]);
    freeBytes = 1000;
    write('{"fourth":4}\n');
    write('{"fifth":5}\n');
    expect(written).toBe('{"first":1}\n{"second\n{"fourth":4}\n{"fifth":5}\n');
    expect(droppedCounts).toEqual([2]);
  });
});

describe('an output with a stalled reader', () => {
  test('buffers up to 1 MiB in order, drops the rest and reports the count', async () => {
    let written = '';
    let isStalled = false;
    const droppedCounts: number[] = [];
    const write = createBufferedLineWriter({
      write: (bytes) => {
        if (isStalled) throw Object.assign(new Error('later'), { code: 'EAGAIN' });
        const accepted = bytes.subarray(0, 300_000);
        written += accepted.toString();
        return accepted.length;
      },
      onLinesDropped: (count) => {
        droppedCounts.push(count);
      },
    });
    write('first\n');
    isStalled = true;
    write('second\n');
    write(`${'x'.repeat(1_000_000)}\n`);
    write(`${'y'.repeat(100_000)}\n`);
    write('third\n');
    expect(written).toBe('first\n');
    isStalled = false;
    while (droppedCounts.length === 0) await new Promise((resolve) => setTimeout(resolve, 10));
    expect(written.replace(/x+/, 'x')).toBe('first\nsecond\nx\nthird\n');
    expect(droppedCounts).toEqual([1]);
    write('fourth\n');
    expect(written.endsWith('third\nfourth\n')).toBe(true);
  });
});
