import { createMutants, type Mutant } from './mutant.ts';

const MODEL_TESTS = ['test/unit/model/objects/rewind.test.ts'];
const API_TESTS = ['test/integration/recovery/rewind.test.ts'];
const SIMULATION = ['test/simulation/cluster/model/rewind.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/objects/rewind.ts', SIMULATION, [
    ['only clocks reveal a later write', 'write.generation > generation ||', ''],
  ]),
  ...createMutants('src/model/objects/rewind.ts', MODEL_TESTS, [
    ['a write during the start is overwritten', 'delayMs > 0 &&', 'false &&'],
    ['a write that races with the commit is overwritten', 'revision === head.revision', 'true'],
    ['a rewind replaces the null version', 'needsVersioning: true', 'needsVersioning: false'],
    ['a key with an expired history counts as newer', 'target === null && prev !== null', 'false'],
    ['a newer key gets a delete marker without the flag', 'target === null && !request.deletesNewer', 'false'],
    ['an older version stands in for a deleted one', 'getCommitMs(prev) <= toMs', 'false'],
    ['an older version stands in for a deleted import', 'prevModifiedMs <= toMs', 'false'],
    ['an older version stands in for a lost one', 'isLostVersion(version) ?', 'false ?'],
    ['a page checks any number of parts', 'partCount >= PAGE_PARTS ||', ''],
    ['the end of a page is the end of a history', 'if (last.target !== null) return', 'if (true) return'],
  ]),
  ...createMutants('src/model/objects/rewind.ts', API_TESTS, [
    ['a rewind changes keys with a similar name', '!isWholeName ||', 'true ||'],
  ]),
  ...createMutants('src/model/transaction/next-head.ts', MODEL_TESTS, [
    ['a rewind overwrites a client write as if it were an expiry', 'isClientWrite || ', ''],
  ]),
  ...createMutants('src/api/v1/rewind-handlers.ts', API_TESTS, [
    ['a rewind exposes an unreadable version', 'bucket, key, source) !== null', 'bucket, key, source) !== undefined'],
    ['a rewind sets an ACL without permission', "isShared && !(await isAllowed('s3:PutObjectAcl'))", 'false'],
    ['a cursor leaves the prefix', 'data?.key.startsWith(prefix) !== true', 'data === undefined'],
  ]),
];
