import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { checkHistory } from './history-check.ts';
import {
  AUDITOR,
  toHistoryEntries,
  HistoryRecorder,
  parseHistory,
  type HistoryLine,
  type HistoryOp,
  type HistoryResult,
} from './history-file.ts';
import { encodeWorkloadBody, decodeWorkloadBody } from './register-client.ts';

/**
 * Builds a sequential history. In the file format, `f` is the operation type, `why` is an error reason, and a `tag`
 * condition is an If-Match precondition.
 */
class HistoryBuilder {
  readonly lines: HistoryLine[] = [{ type: 'head', format: 'dht-history', version: 1, seed: 0, startedAt: '' }];
  #operations = 0;

  call(call: HistoryOp, client = 'c'): number {
    const op = this.#operations++;
    this.lines.push({ type: 'invoke', op, ms: 0, client, key: 'k', call });
    return op;
  }

  ok(op: number, result: HistoryResult): this {
    this.lines.push({ type: 'ok', op, ms: 0, result });
    return this;
  }

  put(value: string, isCreated: boolean): this {
    return this.ok(this.call({ f: 'put', value, condition: { kind: 'none' } }), { kind: 'stored', isCreated });
  }

  get(value: string | null, client = 'c'): this {
    return this.ok(this.call({ f: 'get' }, client), { kind: 'value', value });
  }

  remove(): this {
    return this.ok(this.call({ f: 'delete', condition: { kind: 'none' } }), { kind: 'deleted' });
  }

  unknownPut(value: string): this {
    const op = this.call({ f: 'put', value, condition: { kind: 'none' } });
    this.lines.push({ type: 'unknown', op, ms: 0, why: '' });
    return this;
  }

  failedPut(value: string): this {
    const op = this.call({ f: 'put', value, condition: { kind: 'none' } });
    this.lines.push({ type: 'fail', op, ms: 0, why: '' });
    return this;
  }
}

const findViolations = (history: HistoryBuilder): string => checkHistory(history.lines).violations.join('\n');

describe('checkHistory', () => {
  test('accepts a linearizable history', () => {
    const history = new HistoryBuilder()
      .get(null)
      .put('a', true)
      .get('a')
      .unknownPut('b')
      .get('a')
      .get('b')
      .remove()
      .get(null)
      .failedPut('c')
      .get(null);
    history.ok(history.call({ f: 'put', value: 'd', condition: { kind: 'tag', tag: 'b' } }), {
      kind: 'precondition-failed',
    });
    history.ok(history.call({ f: 'delete', condition: { kind: 'present' } }), { kind: 'precondition-failed' });
    history.get(null, AUDITOR);
    expect(findViolations(history)).toBe('');
  });

  test.each([
    ['a lost write', new HistoryBuilder().put('a', true).get(null)],
    ['a stale read', new HistoryBuilder().put('a', true).put('b', false).get('a')],
    ['a resurrected value', new HistoryBuilder().put('a', true).remove().get(null).get('a')],
    ['a value from a failed write', new HistoryBuilder().put('a', true).failedPut('b').get('b')],
    [
      'a write with an unknown outcome that is applied twice',
      new HistoryBuilder().put('a', true).unknownPut('b').get('b').put('c', false).get('c').get('b'),
    ],
    ['a value that was never written', new HistoryBuilder().put('a', true).get('z')],
    ['a put that claims to have replaced a nonexistent object', new HistoryBuilder().put('a', false)],
    [
      'audit reads that disagree',
      new HistoryBuilder().put('a', true).unknownPut('b').get('a', AUDITOR).get('b', AUDITOR),
    ],
    ['an audit read of an overwritten value', new HistoryBuilder().put('a', true).put('b', false).get('a', AUDITOR)],
  ])('detects %s', (_, history) => {
    expect(findViolations(history)).toMatch(/"k" is/);
  });

  test('detects an ignored precondition', () => {
    const history = new HistoryBuilder().put('a', true).put('b', false);
    history.ok(history.call({ f: 'put', value: 'c', condition: { kind: 'tag', tag: 'a' } }), {
      kind: 'stored',
      isCreated: false,
    });
    expect(findViolations(history)).toContain('put c if tag a -> replaced');
  });
});

describe('history file', () => {
  test('round-trips, and a tampered response is detected', async () => {
    const directory = mkdtempSync(path.join(tmpdir(), 'dht-history-'));
    try {
      const file = path.join(directory, 'history.jsonl');
      const recorder = new HistoryRecorder(file, 7);
      const put = recorder.invoke('c0', 'k', { f: 'put', value: 'a', condition: { kind: 'absent' } }, 2);
      const get = recorder.invoke('c1', 'k', { f: 'get' });
      recorder.ok(put, { kind: 'stored', isCreated: true });
      recorder.fault('SIGKILL of n1');
      recorder.ok(get, { kind: 'value', value: 'a' });
      recorder.fail(recorder.invoke('c1', 'k', { f: 'get' }), 'rejected');
      await recorder.close();
      const text = readFileSync(file, 'utf8');
      expect(parseHistory(text)).toEqual(recorder.lines);
      expect(toHistoryEntries(parseHistory(text))).toHaveLength(2);
      expect(checkHistory(parseHistory(text)).violations).toEqual([]);
      const tampered = text.replace('"result":{"kind":"value","value":"a"}', '"result":{"kind":"value","value":"b"}');
      expect(checkHistory(parseHistory(tampered)).violations).not.toEqual([]);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  test.each([
    ['an empty file', '', /first line/],
    ['another format', '{"type":"head","format":"other","version":1}', /first line/],
    ['a later version', '{"type":"head","format":"dht-history","version":2}', /first line/],
    ['malformed JSON', '{"type":"head","format":"dht-history","version":1}\n{"type"', /line 2/],
    ['an unknown line type', '{"type":"head","format":"dht-history","version":1}\n{"type":"info"}', /line 2/],
  ])('rejects %s', (_, text, message) => {
    expect(() => parseHistory(text)).toThrow(message);
  });

  test('rejects a response without an invocation', () => {
    const history = new HistoryBuilder().get(null);
    expect(() => toHistoryEntries([...history.lines, { type: 'fail', op: 0, ms: 0, why: '' }])).toThrow(/operation 0/);
  });
});

describe('workload body', () => {
  test('encodes its value and detects mixed or empty content', () => {
    const body = encodeWorkloadBody('c1.7', 1000);
    expect(body).toHaveLength(1000);
    expect(decodeWorkloadBody(body)).toBe('c1.7');
    expect(decodeWorkloadBody(encodeWorkloadBody('c1.7', 0))).toBe('c1.7');
    expect(
      decodeWorkloadBody(Buffer.concat([body.subarray(0, 500), encodeWorkloadBody('c2.7', 1000).subarray(500)])),
    ).toBeNull();
    expect(decodeWorkloadBody(Buffer.alloc(0))).toBeNull();
  });

  test('detects a chunk at the wrong offset, although the length of the value divides the chunk size', () => {
    const body = encodeWorkloadBody('c1.1234', 3 * 2 ** 18);
    expect(decodeWorkloadBody(body)).toBe('c1.1234');
    body.copy(body, 2 ** 18, 2 * 2 ** 18);
    expect(decodeWorkloadBody(body)).toBeNull();
  });
});
