/** Mutants for what the migration deletes or overwrites. */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/migration/migration.ts',
    ['test/unit/model/migration/migration.test.ts'],
    [
      [
        'a document is deleted before it is copied',
        'if (value === null) return;',
        'if (value === null) return; await this.#store.delete(register.name);',
      ],
      [
        'the old keyring is deleted although another one exists',
        'JSON.stringify(await this.#store.readJson(KEYRING_NAME)) !== JSON.stringify(keyring)',
        'false',
      ],
      [
        'parts without a manifest are deleted',
        '(await this.#store.read(formatMissingManifestName(uploadId))) !== null',
        'false',
      ],
      [
        'a paused node deletes parts after their manifest is gone',
        "(await this.#readProgress())?.phase !== 'parts'",
        'false',
      ],
      ['the parts of an object are deleted', '!used.has(parsePartName(name).unique)', 'true'],
      ['a failed conversion is skipped', 'throw (error as AggregateError).errors[0];', ''],
      ['a paused node rewinds the progress', 'isUnchanged(value) ? next : null', 'next'],
    ],
  ),
  ...createMutants(
    'src/model/migration/object-migration.ts',
    ['test/unit/model/migration/migration.test.ts'],
    [
      [
        'old versions are deleted after a failed commit',
        '!(await this.#commitKey(name, record, rows))) continue;',
        '!(await this.#commitKey(name, record, rows)));',
      ],
      ['a paused node restores a deleted key', 'await this.#deps.checkKeysPending(); return fence;', 'return fence;'],
      ['an open upload is dropped', 'await this.#copyUpload(upload, bucket);', ';'],
      ['an aborted upload is reopened', "&& manifest?.state !== 'aborted'", ''],
      [
        'the upload of a deleted bucket is inherited',
        '(upload.bucketMs ?? bucket.createdMs) === bucket.createdMs &&',
        '',
      ],
      [
        'the latest upload of a part is dropped',
        '(latest.get(number)?.record.version.hlc ?? 0) < part.record.version.hlc',
        '!latest.has(number)',
      ],
      [
        'a suspended bucket loses its noncurrent versions',
        "bucket.versioning !== 'off'",
        "bucket.versioning === 'enabled'",
      ],
      ['versions that share an upload count once', '(refs.get(id) ?? 0) + 1', '1'],
      ['an outdated reference count is kept', 'stored.refs < refs', 'false'],
      [
        "a paused node resets a client's reference count",
        "stored.stamp === INITIAL_SEQ && stored.state === 'attached' &&",
        '',
      ],
      ['a superseded null version is dropped despite a legal hold', "legalHold === 'ON' ||", ''],
      ['a superseded null version is dropped despite its retention', '|| retention !== null', ''],
      [
        'the only null version is dropped',
        'hasNull && version.id === NULL_VERSION_ID',
        'version.id === NULL_VERSION_ID',
      ],
    ],
  ),
  ...createMutants(
    'src/model/migration/migration-store.ts',
    ['test/unit/model/migration/migration.test.ts'],
    [
      [
        'a paused node re-creates a deleted record',
        'if (record === null) return purged',
        "if (record?.kind !== 'object') return purged",
      ],
      ['a head is replaced although it has changed', '&& equalBallots(record.version, expected.version)', ''],
      ["a client's tombstone is overwritten", '&& compareBallots(record?.version ?? watermark, expected) <= 0', ''],
      [
        'an unavailable record counts as missing',
        "if (outcome.kind === 'unavailable') throw new DhtError(outcome.code, outcome.detail);",
        '',
      ],
      ['a failed write counts as done', "outcome.kind !== 'written' && outcome.kind !== 'kept'", 'false'],
      ['a damaged copy replaces its original', 'body.descriptor.sha256 === sha256', 'true'],
    ],
  ),
];
