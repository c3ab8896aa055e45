/**
 * The checks that tell an AWS SDK's retry from a new write, and keep it within the quota.
 * Each entry is [injected bug, original code, replacement].
 */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/s3/sdk-retries.test.ts'];
const QUOTA_TESTS = ['test/integration/s3/quota-retries.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/common/domain/registers/write-attempt.ts', TESTS, [
    ['a first attempt counts as a retry', 'attempt.isRetry || isOvertaken', 'true'],
    ['a first attempt yields to an old retry', ' && getBallotWallMs(latest.version) > attempt.receivedMs', ''],
    ['a first attempt yields to another first attempt', 'getFlags(latest.opId) >= RETRY_FLAG && ', ''],
    ['a first attempt ignores the retry that overtook it', 'attempt.isRetry || isOvertaken', 'attempt.isRetry'],
    ['a later use of the ID is ignored', 'op.opId.startsWith(invocation)', 'op.opId.startsWith(opId.slice(0, 20))'],
  ]),
  ...createMutants(
    'src/common/domain/registers/write-attempt.ts',
    ['test/simulation/cluster/model/sdk-retries.test.ts'],
    [['a slow first attempt reads only the short history', 'oldest !== undefined &&', 'false &&']],
  ),
  ...createMutants('src/api/s3/sdk-attempt.ts', TESTS, [
    ['the user is not compared', '${user}\\n', ''],
    ['the version ID is not compared', "query.get('versionId'), ", ''],
    ['the headers are not compared', '!ROUTE_HEADERS.includes(name)', 'false'],
  ]),
  ...createMutants('src/api/s3/operations/delete-objects.ts', TESTS, [
    ['the keys of a batch are not compared', ", hash('sha256', body, 'hex')", ''],
    ['the entries for one key share an ID', 'index === 0 ?', 'true ?'],
  ]),
  ...createMutants('src/model/objects/objects.ts', TESTS, [
    ['the ETag is not compared', '[etag, checksum?.value, digest,', '[checksum?.value, digest,'],
    ['the body digest is not compared', 'checksum?.value, digest, metadata', 'checksum?.value, metadata'],
    ['inherited metadata is not compared', 'digest, metadata, protection.tags]', 'digest, protection.tags]'],
    ['inherited tags are not compared', 'metadata, protection.tags]', 'metadata]'],
    ['a retry counts toward the quota', 'if (commit?.change === null) reservation?.settle(false);', ''],
    ['a retry may exceed the quota', 'request.rejection ? rejectAfter', 'false ? rejectAfter'],
  ]),
  ...createMutants('src/model/objects/objects.ts', QUOTA_TESTS, [
    ['an unconfirmed retry passes the quota', 'if (rejection !== undefined && !isRepeated) throw rejection;', ''],
    ["the client's word confirms a retry", ' && (await hasCommitted(transactions, call))', ''],
    ['the body of a confirmed retry is stored', 'const body = await (isRepeated', 'const body = await (false'],
    ['a retry of unknown length fails on the quota', ' || (reservation !== null && size === null)', ''],
  ]),
  ...createMutants(
    'src/kv/register/write-operation.ts',
    ['test/simulation/swarm/lost-responses.slow.test.ts'],
    [['a retry is not looked up', ' ?? (attempt && findOtherAttempt(ops, opId, attempt))', '']],
  ),
];
