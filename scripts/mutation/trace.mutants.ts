import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/admin/trace.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/api/trace/tracer.ts', TESTS, [
    ['a trace outlives its access', 'context.accessChecks.closeOnRevocation(() => true);', ''],
    ['watchers are unlimited', 'this.#watchers.size >= MAX_WATCHERS', 'false'],
    ['a slow watcher is buffered without limit', 'res.writableLength > MAX_BUFFERED_BYTES', 'false'],
  ]),
  ...createMutants('src/api/http/telemetry/trace-entry.ts', TESTS, [
    ['every header is traced', 'allowed.has(name)', 'true'],
    ['every parameter is traced', 'PARAMETERS.has(name)', 'true'],
    ['a signature in a path is traced', ".replace(MISPLACED_CREDENTIALS, '$1…')", ''],
    ["a POST policy's values are traced", "reason?.replace(POLICY_CONDITION, '$1')", 'reason'],
  ]),
  ...createMutants('src/api/v1/trace-handler.ts', TESTS, [
    ['the trace of one bucket shows all', 'request.bucket === input.bucket', 'true'],
  ]),
  ...createMutants('src/common/operations/trace.ts', TESTS, [
    ['a trace ignores a Deny', "['s3:ListBucket', 's3:ListBucketVersions']", '[]'],
  ]),
];
