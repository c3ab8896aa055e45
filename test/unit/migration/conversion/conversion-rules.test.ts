import {
  decideAttempt,
  decideChange,
  decideStart,
  isListAccepted,
  findEmptiedRefusal,
  type DriveFinding,
  type Observation,
} from '../../../../src/migration/conversion/conversion-rules.ts';
import {
  createState,
  decodeState,
  encodeState,
  selectState,
  type ConversionState,
} from '../../../../src/migration/conversion/conversion-state.ts';
import { addToSum, EMPTY_SUM, type Fingerprint } from '../../../../src/migration/conversion/fingerprint.ts';

const PHOTOS = { name: 'photos', settings: 's', keys: 'a1' };
const ORIGINAL: Fingerprint = { identities: 'users', buckets: [PHOTOS] };
const withBuckets = (...buckets: Fingerprint['buckets']): Fingerprint => ({ ...ORIGINAL, buckets });
const NEW_OBJECT = withBuckets({ ...PHOTOS, keys: 'b2' });
const NEW_SETTING = withBuckets({ ...PHOTOS, settings: 't' });
const NEW_BUCKET = withBuckets(PHOTOS, { name: 'new', settings: 's', keys: EMPTY_SUM });
const NEW_USER = { ...ORIGINAL, identities: 'more users' };

const inPhase = (phase: ConversionState['phase'], generation = 1): ConversionState =>
  createState({ phase, generation, fingerprint: ORIGINAL, traces: ['t1', 't2'], minioBytes: 100 });
const CONVERTED = inPhase('converted');
const drive = (fields: Partial<DriveFinding> = {}): DriveFinding => ({
  ...{ directory: '/data', failure: null, hasMinioFiles: true, hasNode: fields.state !== undefined, state: null },
  ...fields,
});
const DEAD = drive({ failure: 'EIO', hasMinioFiles: false });
const getDigest = (decision: object): string => /DHT_MINIO_ACCEPT=(\w+)/.exec(JSON.stringify(decision))?.[1] ?? '';

test('a sum does not depend on the order, and an item can be taken out again', () => {
  const sum = addToSum(addToSum(EMPTY_SUM, 'a'), 'b');
  expect(addToSum(addToSum(EMPTY_SUM, 'b'), 'a')).toBe(sum);
  expect(addToSum(addToSum(sum, 'a', -1n), 'b', -1n)).toBe(EMPTY_SUM);
});

describe('the state', () => {
  test('survives encoding', () => {
    expect(decodeState(encodeState(CONVERTED))).toEqual(CONVERTED);
  });

  test.each(['', '{}', encodeState(CONVERTED).replace('converted', 'copying')])('is corrupt as %.20s', (text) => {
    expect(decodeState(text)).toBe('corrupt');
  });

  test('is the newest copy', () => {
    expect(selectState([inPhase('copying', 1), 'corrupt', inPhase('blocked', 2), null])?.phase).toBe('blocked');
  });

  test('never goes back from converted', () => {
    expect(selectState([inPhase('copying', 9), CONVERTED])).toBe(CONVERTED);
  });
});

test('only its own digest accepts a list', () => {
  const summary = { digest: 'own', counts: {}, findings: '' };
  expect(['own', 'earlier', null].map((accepted) => isListAccepted(summary, accepted))).toEqual([true, false, false]);
});

describe('a start', () => {
  test.each<[string, DriveFinding[], string]>([
    ['an untouched volume', [drive()], 'convert'],
    ['a state on only some drives', [drive({ state: inPhase('copying') }), drive()], 'convert'],
    ['a converted volume', [drive({ state: CONVERTED })], 'check'],
    ['a dead drive after the conversion', [DEAD, drive({ state: CONVERTED })], 'check'],
    ['a replaced drive', [drive({ hasMinioFiles: false }), drive({ state: CONVERTED })], 'check'],
    ['one corrupt copy', [drive({ state: 'corrupt' }), drive({ state: CONVERTED })], 'check'],
    ['a dead drive that may hold a cluster', [DEAD, drive()], 'refuse'],
    ['a dead drive during the conversion', [DEAD, drive({ state: inPhase('copying') })], 'refuse'],
    ['a converted state without data', [drive({ state: CONVERTED, hasNode: false })], 'refuse'],
    ['a corrupt state without data', [drive({ state: 'corrupt', hasNode: false })], 'refuse'],
  ])('with %s', (_name, drives, kind) => {
    expect(decideStart(drives, null).kind).toBe(kind);
  });

  test.each([null, 'corrupt'] as const)('neither converts into nor serves a cluster with the state %s', (state) => {
    const decision = decideStart([drive({ state })], null);
    const seen = { traces: ['t1'], contents: { fingerprint: ORIGINAL, minioBytes: 1, isPartial: false } };
    expect(decision.kind === 'check' && decideChange(decision.state, seen, null)).toEqual({
      kind: 'refuse',
      message: expect.stringMatching(/no readable record.*I\/O errors.*DHT_MINIO_ACCEPT/) as unknown,
    });
  });

  test('copies again if the data of a finished copy is gone', () => {
    const drives = [drive({ state: inPhase('blocked'), hasNode: false })];
    expect(decideStart(drives, null)).toMatchObject({ kind: 'convert', state: { phase: 'copying' } });
  });

  test.each([
    [true, 'own'],
    [false, null],
  ])('forgets the cluster only if its nodes are gone (%s)', (hasNode, clusterId) => {
    const drives = [drive({ state: { ...inPhase('copying'), clusterId: 'own' }, hasNode })];
    expect(decideStart(drives, null)).toMatchObject({ kind: 'convert', state: { clusterId } });
  });

  test("serves an unfinished copy without MinIO's files only if that is accepted", () => {
    const drives = [drive({ state: inPhase('copying'), hasMinioFiles: false })];
    const refusal = decideStart(drives, '000000000000');
    expect(refusal.kind).toBe('refuse');
    expect(decideStart(drives, getDigest(refusal))).toMatchObject({ state: { phase: 'converted', hasDiverged: true } });
  });
});

test.each<[string, ConversionState, Fingerprint, string]>([
  ['a refusal before the first object', { ...inPhase('copying'), hasObjects: false }, ORIGINAL, 'discard'],
  ['no change', inPhase('copying'), ORIGINAL, 'resume'],
  ['a new object', inPhase('blocked'), NEW_OBJECT, 'revise'],
  ['a new setting', inPhase('copying'), NEW_SETTING, 'resume'],
  ['a new setting and object', inPhase('copying'), withBuckets({ ...PHOTOS, settings: 't', keys: 'b2' }), 'revise'],
  ['a new bucket', inPhase('copying'), NEW_BUCKET, 'resume'],
  ['a deleted bucket', inPhase('copying'), withBuckets(), 'revise'],
  ['a new user', inPhase('copying'), NEW_USER, 'resume'],
  ['an interrupted discard', inPhase('discarding'), ORIGINAL, 'discard'],
])('an attempt after %s', (_name, state, fingerprint, attempt) => {
  expect(decideAttempt(state, fingerprint)).toBe(attempt);
});

test('a copy does not follow a volume that has lost all its objects', () => {
  expect(findEmptiedRefusal(ORIGINAL, withBuckets())).toContain('only copy');
  expect(findEmptiedRefusal(ORIGINAL, NEW_OBJECT)).toBeNull();
  expect(findEmptiedRefusal(withBuckets(), withBuckets())).toBeNull();
});

describe('after a run of MinIO', () => {
  const see = (fingerprint: Fingerprint | string, isPartial = false): Observation => ({
    traces: ['new'],
    contents: typeof fingerprint === 'string' ? fingerprint : { fingerprint, minioBytes: 50, isPartial },
  });

  test.each<[string, Observation]>([
    ['objects of photos', see(NEW_OBJECT)],
    ['objects of photos', see(NEW_OBJECT, true)],
    ['settings of photos', see(NEW_SETTING)],
    ['users, keys or policies', see(NEW_USER)],
    ['bucket new created', see(NEW_BUCKET)],
    ['bucket photos deleted', see(withBuckets())],
    ['unknown format', see('unknown format')],
  ])('the refusal names the change: %s', (change, seen) => {
    expect(decideChange(CONVERTED, seen, null)).toEqual({
      kind: 'refuse',
      message: expect.stringContaining(change) as unknown,
    });
  });

  test.each([false, true])(
    'unchanged files are served, and distrusted only if some are unreadable (%s)',
    (isPartial) => {
      const state = { traces: ['new'], hasDiverged: isPartial };
      expect(decideChange(CONVERTED, see(ORIGINAL, isPartial), null)).toMatchObject({ kind: 'serve', state });
    },
  );

  test('one change is accepted, and not the next', () => {
    const seen = see(NEW_OBJECT);
    const digest = getDigest(decideChange(CONVERTED, seen, null));
    const state = { ...CONVERTED, fingerprint: NEW_OBJECT, traces: ['new'], hasDiverged: true, minioBytes: 50 };
    expect(decideChange(CONVERTED, seen, digest)).toMatchObject({ kind: 'serve', state });
    expect(decideChange(CONVERTED, see(NEW_USER), digest).kind).toBe('refuse');
    expect(decideChange(state, see(ORIGINAL), digest).kind).toBe('refuse');
  });

  test('the state remembers when the converted data ends', () => {
    const state = { ...CONVERTED, traces: ['1:5000000:0,2:7000000:0,3:6000000:0'] };
    expect(decideChange(state, see(ORIGINAL), null)).toMatchObject({ state: { convertedUntilMs: 7 } });
  });
});

test.each([
  decideStart([drive({ state: CONVERTED, hasNode: false })], null),
  decideChange(CONVERTED, { traces: [], contents: 'unreadable' }, null),
  decideChange(createState({ phase: 'converted' }), { traces: [], contents: 'unreadable' }, null),
])('refusal %# says what starting anew discards', (decision) => {
  expect(JSON.stringify(decision)).toMatch(/^(?=.*dht-old).*without what clients wrote to dht/);
});
