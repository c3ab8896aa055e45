import { readFileSync } from 'node:fs';
import { describe, expect, jest, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import { parseDeclaration } from '../../../../src/services/declaration/declaration-format.ts';
import { Declarations } from '../../../../src/services/declaration/declarations.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { DeclarationNode } from '../../../support/declaration-node.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestScope } from '../../../support/test-scope.ts';

const ANNA = '- { name: anna, policies: [readonly], keys: [{ accessKey: anna, secretKeyFile: keys/anna }] }\n';
const withBucket = (fields: string): string => `{ revision: 1, buckets: [{ name: photos, ${fields} }] }`;

describe('the format', () => {
  test('accepts the example of the guide', () => {
    const guide = readFileSync(new URL('../../../../docs/guides/declarations.md', import.meta.url), 'utf8');
    expect(parseDeclaration(/```yaml\n([^`]+)/.exec(guide)?.[1] ?? '').buckets).toHaveLength(2);
  });

  test('keeps the digest that release 0.5.0 computes', () => {
    expect(parseDeclaration('{"revision":1,"buckets":[{"name":"photos"}]}').digest).toBe(
      '36cf454bd3a6f6872dc78dbd65b00049b76f1cb86cf91b183de6196f443ff322',
    );
  });

  test('gives YAML and JSON with the same content the same digest', () => {
    const { digest } = parseDeclaration('# Comment\nbuckets:\n  - name: photos\nrevision: 1\n');
    expect(parseDeclaration('{"revision":1,"buckets":[{"name":"photos"}]}').digest).toBe(digest);
  });

  test.each([
    ['', 'It is empty'],
    ['revision: 1', 'declares nothing'],
    [`revision: 1\nempty: true\nusers:\n${ANNA}`, 'despite empty'],
    [`users:\n${ANNA}`, 'revision: Expected a positive integer'],
    ['revision: 1\nusers: [ "hunter2', 'Invalid YAML in line 2'],
    ['revision: 1\nrevision: 2', 'DUPLICATE_KEY'],
    ['revision: 1\n---\nrevision: 2', 'MULTIPLE_DOCS'],
    ['&a [*a]', 'aliases'],
    [`[${'{},'.repeat(140_000)}]`, 'more than 400000 YAML tokens'],
    ['users: [{ name: a, "name": b }]', 'line 1, column 20 (DUPLICATE_KEY)'],
    [`a: &a ${'x'.repeat(100_000)}\nb: [${'*a,'.repeat(90)}]`, 'aliases expand'],
    [`# ${'x'.repeat(2 ** 20)}`, 'exceeds 1048576 bytes'],
    ['['.repeat(5_000), 'Invalid declaration'],
    [`revision: 1\nusers:\n${ANNA}${ANNA}`, '"anna" is listed twice'],
    [`revision: 1\nusers:\n${ANNA}${ANNA.replace('anna', 'bert')}`, 'Access key "anna" is listed twice'],
    [`revision: 1\nusers:\n${ANNA.replace('secretKeyFile: keys/anna', 'secretKey: hunter2')}`, 'contains no secrets'],
    ['{ revision: 1, users: [{ name: root }] }', 'reserved'],
    ['{ revision: 1, policies: [{ name: own, document: {} }] }', 'policies[0].document'],
    [withBucket('versionning: true'), 'Unrecognized key'],
    [withBucket('objectLock: true, versioning: false'), 'requires versioning'],
    [withBucket('anonymous: [read], policy: {}'), 'not both'],
    [withBucket('quota: { bytes: 10 gigs }'), 'buckets[0].quota.bytes'],
    [withBucket('lifecycle: [{ id: a }]'), 'Specify expireDays'],
    [withBucket('lifecycle: [{ id: a, expireDays: 0 }]'), 'expireDays'],
    [withBucket('lifecycle: [{ id: a, expireDays: 1, tags: { __proto__: b } }]'), '__proto__'],
    [withBucket('cors: [{ origins: [], methods: [GET] }]'), 'origins'],
    [withBucket('cors: [{ origins: ["*.*"], methods: [GET] }]'), 'one wildcard'],
    [withBucket('cors: [{ origins: [a], methods: [PATCH] }]'), 'methods'],
    [withBucket('cors: [{ origins: [a], methods: [GET], exposedHeaders: ["a\\nb"] }]'), 'header name'],
    [withBucket(`cors: [{ origins: [a], methods: [GET], exposedHeaders: [${'a'.repeat(4096)}] }]`), '4096 bytes'],
    [withBucket(`cors: [&a { origins: [a], methods: [GET], headers: [${'a,'.repeat(501)}] }, *a]`), '1000 headers'],
    [withBucket(`cors: [{ origins: [${`${'a'.repeat(100)},`.repeat(700)}], methods: [GET] }]`), '65536 bytes'],
  ])('rejects case %#', (text, detail) => {
    expect(() => parseDeclaration(text)).toThrow(detail);
    expect(() => parseDeclaration(text)).not.toThrow('hunter2');
  });
});

test('a node applies a file that is unchanged for two polls, and only the removals of an invalid one', async () => {
  const files = new Map([['/etc/keys/anna', 'first-secret\n']]);
  let [nowMs, scheduled] = [0, Promise.withResolvers<() => void>()];
  const clock: Clock = {
    wallNow: () => new NodeClock().wallNow(),
    monotonicNow: () => nowMs as MonotonicMs,
    after: (delayMs, run) => {
      nowMs += delayMs;
      scheduled.resolve(run);
      return { cancel: () => undefined };
    },
  };
  const node = new DeclarationNode(new MemoryObjects().connect(), new NodeClock(), new NodeRandom());
  const meter = new RecordingMeter();
  const declarations = new Declarations({ ...node.deps, scope: createTestScope(clock), clock, meter, log: silentLog });
  const poll = async (text: string | null, count: number): Promise<string> => {
    if (text === null) files.delete('/etc/d.yaml');
    else files.set('/etc/d.yaml', text);
    for (let i = 0; i < count; i++) {
      const run = await scheduled.promise;
      scheduled = Promise.withResolvers();
      run();
      await scheduled.promise;
    }
    const { state } = (await declarations.getStatus()).node;
    expect(meter.value('dht_declaration_state', { state })).toBe(1);
    expect(declarations.isPending).toBe(state === 'pending');
    return [state, ...(await node.listEffects())].join();
  };
  declarations.watch('/etc/d.yaml', {
    read: (file) =>
      files.has(file) ? Promise.resolve(Buffer.from(files.get(file) ?? '')) : Promise.reject(new Error()),
  });
  const effects = 'user anna readonly,key anna anna first-secret';
  expect(await poll(`revision: 1\nusers:\n${ANNA}`, 2)).toBe(`applied,${effects}`);
  for (const text of [null, '', 'revision: 2', '{']) expect(await poll(text, 3)).toBe(`invalid,${effects}`);
  const fragment = 'revision: 2\nusers:\n- { name: bert }\n';
  const unchangedCheck = declarations.checkForEdit();
  expect(declarations.isPending).toBe(true);
  await unchangedCheck;
  expect(declarations.isPending).toBe(false);
  // An edit is pending before a poll has seen it.
  files.set('/etc/d.yaml', fragment);
  await declarations.checkForEdit();
  expect(declarations.isPending).toBe(true);
  expect(await poll(fragment, 1)).toBe(`pending,${effects}`);
  expect(await poll(fragment + ANNA, 2)).toBe(`applied,${effects}`);
  files.set('/etc/keys/anna', 'second-secret');
  expect(await poll(fragment + ANNA, 2)).toContain('second-secret');
  // As UTF-16 without a byte-order mark.
  files.set('/etc/keys/anna', [...'third-secret', ''].join('\0'));
  expect(await poll(fragment + ANNA, 2)).toContain('second-secret');
  expect(JSON.stringify(await declarations.getStatus())).toContain('anna is not UTF-8 text');
  expect(await poll([...fragment, ''].join('\0'), 1)).toMatch(/^invalid.*second-secret/);
  expect((await declarations.getStatus()).node.detail).toContain('/etc/d.yaml is not UTF-8 text');
  files.set('/etc/keys/anna', 'second-secret');

  const truncated = 'revision: 3\nusers:\n- name: bert\n  roles:\n';
  expect(await poll(truncated, 1)).toContain('invalid,user anna readonly');
  expect(await poll(truncated, 1)).toBe('invalid');
  expect(await node.deps.identities.readUser('anna')).not.toBeNull();
  expect(await poll(fragment + ANNA, 2)).toBe('older');
  expect(await poll(`revision: 3\nusers:\n${ANNA}`, 2)).toBe('applied,user anna readonly,key anna anna second-secret');
  expect(await poll(truncated, 2)).toContain('invalid,user anna readonly');
});

test('a declaration that keeps failing is pending only for three attempts', async () => {
  let scheduled = Promise.withResolvers<() => void>();
  const clock: Clock = {
    wallNow: () => 0,
    monotonicNow: () => 0 as MonotonicMs,
    after: (_, run) => {
      scheduled.resolve(run);
      return { cancel: () => undefined };
    },
  } as Clock;
  const { deps } = new DeclarationNode(new MemoryObjects().connect(), new NodeClock(), new NodeRandom());
  jest.spyOn(deps.documents, 'read').mockRejectedValue(new Error('unavailable'));
  jest.spyOn(deps.documents, 'update').mockRejectedValue(new Error('unavailable'));
  const meter = new RecordingMeter();
  const declarations = new Declarations({ ...deps, scope: createTestScope(clock), clock, meter, log: silentLog });
  declarations.watch('/etc/d.yaml', {
    read: () => Promise.resolve(Buffer.from('revision: 1\nusers: [{ name: bert }]')),
  });
  const states = [];
  for (let i = 0; i < 3; i++) {
    const run = await scheduled.promise;
    states.push(declarations.isPending);
    scheduled = Promise.withResolvers();
    run();
  }
  await scheduled.promise;
  expect([...states, declarations.isPending]).toEqual([true, true, true, false]);
});
