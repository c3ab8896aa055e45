/**
 * The lines of the log: none of its own fields can be hidden, and a full volume under it costs lines and nothing else.
 */
import { describe, expect, test } from '@jest/globals';
import { JsonLog } from '../../../../src/platform/runtime/json-log.ts';
import { lineWriter, waitingWriter } from '../../../../src/platform/runtime/log-output.ts';

const logTo = (lines: string[], format: 'json' | 'text'): JsonLog =>
  new JsonLog(
    {
      write: (line) => {
        lines.push(line);
      },
    },
    { level: 'info', format, fields: { node: 'a:1' } },
  );

describe('a field with a name that the log uses itself', () => {
  const fields = { time: 'never', level: 'low', message: 'Other', node: 'b:2', name: 'x' };

  test("stands beside the log's own, as JSON", () => {
    const lines: string[] = [];
    logTo(lines, 'json').error('Said', fields);
    const { time, ...line } = JSON.parse(lines[0] ?? '') as Record<string, unknown>;
    expect(Date.parse(String(time))).toBeGreaterThan(0);
    expect(line).toEqual({
      level: 'error',
      message: 'Said',
      node: 'a:1',
      name: 'x',
      'fields.time': 'never',
      'fields.level': 'low',
      'fields.message': 'Other',
      'fields.node': 'b:2',
    });
  });

  test("stands beside the log's own, as text", () => {
    const lines: string[] = [];
    logTo(lines, 'text').error('Said', { level: 'low' });
    expect(lines[0]).toMatch(/^\S+ ERROR Said node=a:1 fields\.level=low\n$/);
  });

  test("hides none of a child log's either", () => {
    const lines: string[] = [];
    logTo(lines, 'json').child({ level: 'one', peer: 'c' }).warn('Said', { level: 'two', peer: 'd' });
    expect(JSON.parse(lines[0] ?? '')).toMatchObject({
      level: 'warn',
      peer: 'c',
      'fields.level': 'one',
      'fields.fields.level': 'two',
      'fields.peer': 'd',
    });
  });
});

describe('an output without room', () => {
  test('loses lines, never the form of later ones, and their number is told', () => {
    let written = '';
    let room = 20;
    const lost: number[] = [];
    const write = lineWriter({
      write: (bytes) => {
        if (room === 0) throw Object.assign(new Error('full'), { code: 'ENOSPC' });
        const taken = bytes.subarray(0, room);
        written += taken.toString();
        room -= taken.length;
        return taken.length;
      },
      onLost: (count) => {
        lost.push(count);
      },
    });
    write('{"first":1}\n');
    write('{"second":2}\n');
    write('{"third":3}\n');
    expect(lost).toEqual([]);
    room = 1000;
    write('{"fourth":4}\n');
    write('{"fifth":5}\n');
    expect(written).toBe('{"first":1}\n{"second\n{"fourth":4}\n{"fifth":5}\n');
    expect(lost).toEqual([2]);
  });
});

describe('an output whose reader stands still', () => {
  test('gets its lines later, in order; those beyond a mebibyte are lost, and their number is told', async () => {
    let written = '';
    let isStill = false;
    const lost: number[] = [];
    const write = waitingWriter({
      write: (bytes) => {
        if (isStill) throw Object.assign(new Error('later'), { code: 'EAGAIN' });
        const taken = bytes.subarray(0, 300_000);
        written += taken.toString();
        return taken.length;
      },
      onLost: (count) => {
        lost.push(count);
      },
    });
    write('first\n');
    isStill = true;
    write('second\n');
    write(`${'x'.repeat(1_000_000)}\n`);
    write(`${'y'.repeat(100_000)}\n`);
    write('third\n');
    expect(written).toBe('first\n');
    isStill = false;
    while (lost.length === 0) await new Promise((resolve) => setTimeout(resolve, 10));
    expect(written.replace(/x+/, 'x')).toBe('first\nsecond\nx\nthird\n');
    expect(lost).toEqual([1]);
    write('fourth\n');
    expect(written.endsWith('third\nfourth\n')).toBe(true);
  });
});
