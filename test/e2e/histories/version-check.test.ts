import { describe, expect, test } from '@jest/globals';
import type { ModelCondition } from '../../simulation/harness/checkers/object-model.ts';
import { checkHistory } from './history-check.ts';
import { AUDITOR, HISTORY_FORMAT, type HistoryLine, type HistoryOp, type HistoryResult } from './history-file.ts';

/**
 * One operation. A null result means that its outcome is unknown. Values are lower-case letters, and the version ID of
 * the value "a" is "A".
 */
type Step = readonly [call: HistoryOp, result: HistoryResult | null, client?: string];

const NONE: ModelCondition = { kind: 'none' };
const BYTES = 100;

const put = (value: string, condition: ModelCondition = NONE): Step => [
  { f: 'put', value, condition },
  { kind: 'stored', versionId: value.toUpperCase() },
];
/** IDs of delete markers start with "M". */
const addDeleteMarker = (versionId: string): Step => [
  { f: 'delete', condition: NONE },
  { kind: 'deleted', versionId },
];
const toReadResult = (versionId: string | null): HistoryResult => {
  if (versionId === null) return { kind: 'value', value: null };
  return { kind: 'value', value: versionId.startsWith('M') ? null : versionId.toLowerCase(), versionId };
};
const get = (versionId: string | null): Step => [{ f: 'get' }, toReadResult(versionId)];
const getVersion = (versionId: string, result = toReadResult(versionId)): Step => [
  { f: 'get-version', versionId },
  result,
];
const deleteVersion = (versionId: string): Step => [{ f: 'delete-version', versionId }, { kind: 'deleted' }];
const list = (...ids: string[]): Step => [
  { f: 'list-versions' },
  {
    kind: 'versions',
    versions: ids.map((versionId, i) => ({ versionId, isMarker: versionId.startsWith('M'), isLatest: i === 0 })),
  },
];
const withUnknownOutcome = ([call]: Step): Step => [call, null];
/** Attributes the step to the final audit, which runs after all clients have stopped. */
const asAuditRead = ([call, result]: Step): Step => [call, result, AUDITOR];

/**
 * Builds a history in which the groups run sequentially and the steps within a group run concurrently, and returns its
 * violations. In the history format, `f` is the operation name, as in Jepsen.
 */
function findViolations(...groups: readonly (readonly Step[])[]): string {
  const lines: HistoryLine[] = [
    { type: 'head', format: HISTORY_FORMAT, version: 1, api: 's3', seed: 1, startedAt: '' },
  ];
  for (const steps of groups) {
    const first = lines.length;
    for (const [i, [call, , client = 'c']] of steps.entries())
      lines.push({ type: 'invoke', op: first + i, ms: 0, client, key: 'k', call, bytes: BYTES });
    for (const [i, [, result]] of steps.entries())
      lines.push({
        op: first + i,
        ms: 0,
        ...(result === null ? { type: 'unknown', why: '' } : { type: 'ok', result }),
      });
  }
  return checkHistory(lines).violations.join('\n');
}

const checkSequence = (steps: readonly Step[]): string => findViolations(...steps.map((step) => [step]));

describe('the version checker accepts', () => {
  test.each<[string, Step[]]>([
    [
      'the previous version becoming current after a version delete',
      [put('a'), put('b'), deleteVersion('B'), get('A'), getVersion('B', toReadResult(null))],
    ],
    [
      'removal of a delete marker',
      [put('a'), addDeleteMarker('M'), get('M'), list('M', 'A'), deleteVersion('M'), get('A')],
    ],
    ['If-None-Match over a delete marker', [put('a'), addDeleteMarker('M'), put('b', { kind: 'absent' })]],
    [
      'a put with an unknown outcome that is never applied',
      [put('a'), withUnknownOutcome(put('b')), get('A'), asAuditRead(list('A'))],
    ],
    [
      'a put with an unknown outcome that is applied late',
      [withUnknownOutcome(put('a')), put('b'), get('B'), get('A'), asAuditRead(list('A', 'B'))],
    ],
    [
      'a delete with an unknown outcome that is applied',
      [put('a'), withUnknownOutcome(addDeleteMarker('M')), get('M'), asAuditRead(list('M', 'A'))],
    ],
    [
      'a version delete with an unknown outcome that is applied late',
      [put('a'), withUnknownOutcome(deleteVersion('A')), get('A'), get(null), list()],
    ],
    [
      'a version delete with an unknown outcome that is never applied',
      [put('a'), withUnknownOutcome(deleteVersion('A')), asAuditRead(list('A'))],
    ],
  ])('%s', (_name, steps) => {
    expect(checkSequence(steps)).toBe('');
  });

  test('either order of concurrent writes, and a listing with or without them', () => {
    expect(findViolations([put('a'), put('b'), list()], [list('A', 'B')], [get('A')])).toBe('');
    expect(findViolations([put('a'), put('b'), list('A')], [list('B', 'A')], [get('B')])).toBe('');
  });
});

describe('the version checker reports', () => {
  const notLinearizable = /is not linearizable/;
  test.each<[string, Step[], RegExp]>([
    ['a stale read', [put('a'), put('b'), get('A')], notLinearizable],
    ['a lost noncurrent version', [put('a'), put('b'), getVersion('A', toReadResult(null))], notLinearizable],
    ['a lost delete marker', [put('a'), addDeleteMarker('M'), get('A')], notLinearizable],
    ['a resurrected version', [put('a'), put('b'), deleteVersion('A'), getVersion('A')], notLinearizable],
    [
      'a deleted version becoming current',
      [put('a'), put('b'), deleteVersion('A'), deleteVersion('B'), get('A')],
      notLinearizable,
    ],
    ['an ignored If-Match', [put('a'), put('b'), put('c', { kind: 'tag', tag: 'a' })], notLinearizable],
    ['an ignored If-None-Match', [put('a'), put('b', { kind: 'absent' })], notLinearizable],
    [
      'a spurious precondition failure',
      [[put('a', { kind: 'absent' })[0], { kind: 'precondition-failed' }]],
      notLinearizable,
    ],
    ['a version that was never written', [get('A')], notLinearizable],
    [
      'a put with an unknown outcome that is read and then lost',
      [withUnknownOutcome(put('a')), get('A'), get(null)],
      notLinearizable,
    ],
    [
      'a delete with an unknown outcome that is observed and then undone',
      [put('a'), withUnknownOutcome(deleteVersion('A')), get(null), get('A')],
      notLinearizable,
    ],
    ['a changed version', [put('a'), getVersion('A', { kind: 'value', value: 'b', versionId: 'A' })], /changed/],
    [
      'a truncated version',
      [put('a'), getVersion('A', { ...toReadResult('A'), bytes: 7 } as HistoryResult)],
      /7 of 100/,
    ],
    ['one write stored twice', [put('a'), [{ f: 'get' }, { kind: 'value', value: 'a', versionId: 'X' }]], /twice/],
    ['a write without a version ID', [[put('a')[0], { kind: 'stored' }]], /no version ID/],
    [
      'a delete marker that was never created',
      [withUnknownOutcome(addDeleteMarker('M1')), list('M2', 'M1')],
      /more delete markers/,
    ],
    ['a listing that omits a version', [put('a'), put('b'), list('B')], /omits version A/],
    ['a listing with a deleted version', [put('a'), deleteVersion('A'), list('A')], /includes deleted version A/],
    ['a listing with a duplicate', [put('a'), list('A', 'A')], /repeats/],
    ['a listing in the wrong order', [put('a'), put('b'), list('A', 'B')], /not ordered/],
    [
      'a listed version that cannot be read',
      [list('A'), getVersion('A', toReadResult(null)), list()],
      /omits version A/,
    ],
  ])('%s', (_name, steps, message) => {
    expect(checkSequence(steps)).toMatch(message);
  });

  test('a listing that contradicts the order observed by reads', () => {
    expect(findViolations([put('a'), put('b')], [list('A', 'B')], [get('B')])).toMatch(notLinearizable);
  });

  test('a lost write among many writes with unknown outcomes, within the search budget', () => {
    const unknownOutcomeSteps = Array.from({ length: 60 }, (_, i) =>
      withUnknownOutcome(i % 2 === 0 ? put(`u${i}`) : addDeleteMarker('M')),
    );
    expect(checkSequence([put('a'), ...unknownOutcomeSteps, get(null), asAuditRead(list('A'))])).toMatch(
      notLinearizable,
    );
  });
});
