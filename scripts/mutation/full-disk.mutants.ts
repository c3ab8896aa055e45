/** Mutants for the flag that lets a write bypass a full disk. */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/objects/objects.ts',
    ['test/unit/model/transaction/guards.test.ts', 'test/unit/model/transaction/costs.test.ts'],
    [
      ['an unversioned delete is rejected', 'run(guard, true)', 'run(guard, false)'],
      ['a delete marker is accepted', 'run(guard, false)', 'run(guard, true)'],
      ['a version delete is rejected', 'freesSpace: true', 'freesSpace: false'],
      ['revoking access to an object is rejected', '{ plan, event, target, freesSpace,', '{ plan, event, target,'],
    ],
  ),
  ...createMutants(
    'src/model/objects/objects.ts',
    ['test/integration/s3/s3-failures.test.ts'],
    [['tags take the whole ballast', '&& (await this.#mayUseReserve(event))', '']],
  ),
  ...createMutants(
    'src/model/transaction/transaction.ts',
    [
      'test/unit/model/transaction/costs.test.ts',
      'test/unit/model/transaction/purge.test.ts',
      'test/unit/model/jobs/outbox.test.ts',
    ],
    [
      ['every commit is accepted', 'body: body ?? null, freesSpace,', 'body: body ?? null, freesSpace: true,'],
      ['the row writes of a delete are rejected', 'request.name, request.freesSpace', 'request.name'],
      ['a purge is rejected', 'freesSpace: true,', 'freesSpace: false,'],
      ['an outbox backlog blocks deletes', 'obeysBacklogLimit = !freesSpace', 'obeysBacklogLimit = true'],
    ],
  ),
  ...createMutants(
    'src/model/transaction/key-registers.ts',
    ['test/unit/model/transaction/costs.test.ts'],
    [
      [
        'the link for a promoted version is rejected',
        'name, freesSpace: this.#freesSpace };',
        'name, freesSpace: false };',
      ],
    ],
  ),
  ...createMutants(
    'src/storage/store/admission.ts',
    ['test/unit/storage/space/full-volume.slow.test.ts'],
    [['copies of inline bodies take the whole ballast', "maintenance.admitDelete('inline-copy', bodyBytes)", 'null']],
  ),
  ...createMutants(
    'src/storage/space/floors.ts',
    ['test/unit/storage/space/space-ledger.test.ts'],
    [['no copy is admitted below the floor', 'neededBallastBytes, inputs.copiedBytes)', 'neededBallastBytes)']],
  ),
  ...createMutants(
    'src/storage/space/space-ledger.ts',
    ['test/unit/storage/space/space-ledger.test.ts'],
    [
      ['each sample renews the allowance for copies', 'if (!sample.isUnderPressure) this.#copied', 'this.#copied'],
      ['two jobs plan with the same space', 'this.#grantedBytes += bytes;', ''],
      ['files do not count until the next sample', 'this.#fileBytes += bytes;', ''],
    ],
  ),
  ...createMutants(
    'src/model/jobs/scanner.ts',
    ['test/simulation/cluster/model/full-owner.slow.test.ts'],
    [['a full node scans ranges whose writes it missed', 'await this.#deps.localReplica.refreshOwnership();', '']],
  ),
  ...createMutants(
    'src/model/jobs/lifecycle.ts',
    ['test/unit/model/jobs/lifecycle.test.ts'],
    [
      ['an unversioned expiration is rejected', '&& becomesNoncurrent(bucket, version);', ';'],
      ['the expiry markers of a suspended bucket take the ballast', 'id !== NULL_VERSION_ID', 'false'],
      ['the expiration of a noncurrent version is rejected', 'isCurrentObject(batch[0]) &&', ''],
      ['an expiry marker takes the whole reserve', '&& (await this.#deps.localReplica.shouldBorrowReserve())', ''],
      ['an expiry marker that frees nothing takes the reserve', 'return freesLater &&', 'return'],
    ],
  ),
  ...createMutants(
    'src/model/jobs/outbox.ts',
    ['test/unit/model/jobs/outbox.test.ts'],
    [['trimming the outbox is rejected', 'registers, name, true)', 'registers, name)']],
  ),
  ...createMutants(
    'src/model/jobs/work-sources.ts',
    ['test/unit/model/jobs/work-sweeper.test.ts'],
    [['crash recovery is rejected', 'registers, name, true)', 'registers, name)']],
  ),
  ...createMutants(
    'src/documents/documents.ts',
    ['test/unit/iam/identity/identities.test.ts'],
    [
      ['an update of settings is rejected', "freesSpace = condition.kind === 'version'", 'freesSpace = false'],
      ['a new document is accepted', "freesSpace = condition.kind === 'version'", 'freesSpace = true'],
      ['deleting a document is rejected', 'freesSpace: true', 'freesSpace: false'],
    ],
  ),
  ...createMutants(
    'src/iam/identity/access-key-store.ts',
    ['test/unit/iam/identity/identities.test.ts'],
    [['replacing the root key is rejected', "'none', true)", "'none', false)"]],
  ),
  ...createMutants(
    'src/iam/identity/auth-record.ts',
    ['test/unit/iam/identity/auth-requirement.slow.test.ts'],
    [['enabling authentication is rejected', 'freesSpace: true', 'freesSpace: false']],
  ),
  ...createMutants(
    'src/iam/identity/keyring.ts',
    ['test/unit/model/encryption/ciphers.test.ts', 'test/unit/iam/identity/keyring.test.ts'],
    [['creating the keyring for a revocation is rejected', "'absent' }, { freesSpace: true }", "'absent' }"]],
  ),
  ...createMutants(
    'src/model/encryption/kms-keys.ts',
    ['test/unit/model/encryption/ciphers.test.ts'],
    [['disabling the unused default KMS key is rejected', 'name === DEFAULT_KMS_KEY_ID };', 'false };']],
  ),
];
