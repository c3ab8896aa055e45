/**
 * Mutants for AbortMultipartUpload and for the garbage collection of multipart parts. Each entry is [the injected bug,
 * the original code, its replacement]. "Unavailable" means that a read failed.
 */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/objects/garbage-collector.ts',
    ['test/unit/model/objects/garbage-collection.test.ts'],
    [
      ['there is no grace period', '? this.#options.graceMs : 0', '? 0 : 0'],
      ['references are checked only once', 'rules.partGcChecksTwice && !(await this.#isUnused(id))', 'false'],
      [
        'the first of the two reference checks is skipped',
        'if (await this.#isUnused(id)) this.scheduleCheck(id);',
        'this.scheduleCheck(id);',
      ],
      [
        'a scan collects the parts of a write in flight',
        'clock.wallNow() - manifest.decidedMs < MIN_MANIFEST_AGE_MS',
        'false',
      ],
      [
        'parts without a manifest count as unreferenced',
        'if (manifest === null) return false;',
        'if (manifest === null) return true;',
      ],
      [
        'the parts of an aborted upload are collected immediately',
        'clock.wallNow() - manifest.decidedMs < ORPHAN_AGE_MS',
        'false',
      ],
      [
        'references from an in-progress upload are ignored',
        '(await uploads.read(uploadName({ ...manifest, id }))) !== null',
        'false',
      ],
      [
        'an unavailable upload counts as missing',
        'uploads.read(uploadName({ ...manifest, id }))',
        'uploads.read(uploadName({ ...manifest, id })).catch(() => null)',
      ],
      [
        'an unavailable object counts as missing',
        "if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);",
        '',
      ],
      [
        'references from the current version are ignored',
        "found.kind === 'found' && referencesParts(found.record)",
        'false',
      ],
      [
        'references from noncurrent versions are ignored',
        '(await findNoncurrent(registers, bucket, key, referencesParts)) !== null',
        'false',
      ],
      [
        'unavailable noncurrent versions count as missing',
        'findNoncurrent(registers, bucket, key, referencesParts)',
        'findNoncurrent(registers, bucket, key, referencesParts).catch(() => null)',
      ],
      [
        'an unavailable bucket counts as deleted',
        "found.kind === 'absent' || isRecreated",
        "found.kind !== 'found' || isRecreated",
      ],
      ['every bucket counts as re-created', '&& found.record.createdMs !== bucketMs', ''],
      ['an upload without a bucket creation time is aborted', 'bucketMs !== undefined &&', ''],
      ['new parts count as orphaned', 'clock.wallNow() - part.record.createdMs < ORPHAN_AGE_MS', 'false'],
      [
        'parts of an in-progress upload count as orphaned',
        'upload !== null && (await uploads.read(upload)) !== null',
        'false',
      ],
      [
        'parts of an unavailable upload count as orphaned',
        'uploads.read(upload))',
        'uploads.read(upload).catch(() => null))',
      ],
      ['parts of a newly completed upload count as orphaned', 'if ((await parts.read(id)) === null) await', 'await'],
    ],
  ),
  ...createMutants(
    'src/model/objects/manifests.ts',
    ['test/unit/model/objects/garbage-collection.test.ts'],
    [
      [
        'an unavailable manifest counts as missing',
        "if (found.kind === 'absent') return null;",
        "if (found.kind !== 'found') return null;",
      ],
      ['a manifest can be overwritten', "? 'unused' : 'none'", "? 'none' : 'none'"],
      [
        'an abort empties the manifest',
        "{ ...manifest, state: 'aborted' }",
        "{ ...manifest, parts: [], state: 'aborted' }",
      ],
    ],
  ),
  ...createMutants(
    'src/model/documents/documents.ts',
    ['test/unit/model/objects/garbage-collection.test.ts'],
    [
      [
        'an unavailable document counts as missing',
        "if (found.kind === 'absent') return null;",
        "if (found.kind !== 'found') return null;",
      ],
    ],
  ),
  ...createMutants(
    'src/model/objects/multipart-uploads.ts',
    ['test/unit/model/objects/garbage-collection.test.ts'],
    [
      [
        'an abort does not wait for a completion in flight',
        'clock.wallNow() - manifest.decidedMs < MAX_COMPLETION_MS',
        'false',
      ],
      ['an abort ignores the manifest', '((await parts.read(id)) ?? aborted)', 'aborted'],
      [
        'an abort treats an unavailable manifest as missing',
        '(await parts.read(id)) ?? aborted',
        '(await parts.read(id).catch(() => null)) ?? aborted',
      ],
      ['parts in the manifest are deleted', '!used.has(unique)', 'true'],
      [
        'parts of other uploads are deleted',
        'let bytes = 0; const prefix = partsPrefix(id);',
        'let bytes = 0; const prefix = partsPrefix(id).slice(0, 6);',
      ],
      ['an aborted upload can be completed', "if (manifest.state === 'aborted') throw noSuchUpload();", ''],
      [
        'a completion succeeds although a concurrent abort won',
        'if (await parts.decide(id, manifest)) return manifest;',
        'await parts.decide(id, manifest); return manifest;',
      ],
      ['a retried completion is applied again', "hash('sha256', `complete ${id}`, 'hex')", 'this.#deps.random.hex(32)'],
      ['an upload remains valid after its bucket is deleted', 'isInCurrentBucket ? upload : null', 'upload'],
    ],
  ),
];
