/**
 * Mutants for multipart uploads and the garbage collection of their parts. Each entry is [the injected bug, the
 * original code, its replacement]. "Unavailable" means that a read failed.
 */
import { createMutants, type Mutant } from './mutant.ts';

const COLLECTOR_TESTS = 'test/unit/model/uploads/upload-collector.test.ts';
const UPLOADS_TESTS = 'test/unit/model/uploads/uploads.test.ts';
const DATA_TESTS = 'test/unit/model/uploads/upload-data.test.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/uploads/upload-collector.ts',
    [COLLECTOR_TESTS],
    [
      ['the parts of an open upload are deleted', "if (row?.state === 'open') return true;", ''],
      ['a salvaged upload row is trusted', 'completedEpoch >= this.#deps.buckets.getRecoveryEpoch()', 'true'],
      ['an unavailable upload counts as missing', 'await rows.readRow();', 'await rows.readRow().catch(() => null);'],
      ['a late part is kept', '!(await this.#isInUse(rows, ref.table, rowName))', 'false'],
      ['a late part is kept if its number is listed', '&& part.unique === unique', ''],
      ['a listed part is not confirmed', 'part.number === number &&', 'false &&'],
      [
        'the manifest in use is not confirmed',
        'return rowName === formatManifestName(rows.upload, row.manifestId);',
        'return false;',
      ],
      [
        'a part is confirmed without a quorum read',
        "if (found.kind === 'absent' || found.record.hasWork !== true) return DONE;",
        "if (found.kind === 'absent') { const rows = new UploadRegisters(registers, ref, true); " +
          'if (await this.#isInUse(rows, ref.table, rowName)) await rows.confirm(rowName); return DONE; }',
      ],
      [
        'a full disk stops the collector',
        'new UploadRegisters(registers, ref, true)',
        'new UploadRegisters(registers, ref)',
      ],
      ['garbage is not retained', 'row.manifestId === null ? 0 : await', 'true ? 0 : await'],
      ['the parts of an aborted upload are retained', 'row.manifestId === null ? 0 : await', 'false ? 0 : await'],
      ['a clock that was ahead retains garbage', 'sinceMs <= nowMs + MAX_HLC_SKEW_MS', 'true'],
      ['a sweep deletes the parts in the manifest', 'used.get(number) !== unique', 'true'],
      ['a sweep keeps superseded parts', 'used.get(number) !== unique', '!used.has(number)'],
      ['a sweep deletes the manifest in use', 'name !== manifestName', 'true'],
      ['a missing manifest makes all parts unused', "manifest === null && state !== 'garbage'", 'false'],
      [
        'the upload row is deleted before its parts',
        'let bytes = await deleteAll(rows, namedParts);',
        'await rows.deleteRow(); let bytes = await deleteAll(rows, namedParts);',
      ],
      ['an interrupted creation leaves no entry', 'if (parameters !== null)', 'if (false)'],
    ],
  ),
  ...createMutants(
    'src/model/uploads/upload-collector.ts',
    [DATA_TESTS],
    [['the parts of release 0.2 are not deleted', 'register ?? []', '[]']],
  ),
  ...createMutants(
    'src/model/uploads/upload-records.ts',
    [COLLECTOR_TESTS, DATA_TESTS],
    [
      [
        'a part is written without its work bit',
        'encodeRow(part, { hasWork: true,',
        'encodeRow(part, { hasWork: false,',
      ],
      ['an entry is written without its work bit', 'encodeRow(entry, { hasWork: true })', 'encodeRow(entry)'],
      [
        'the parts of other uploads are deleted',
        "formatRowName(partitionKey, { table: 'part', id: `${id}/` })",
        "formatRowName(partitionKey, { table: 'part', id: `${id.slice(0, 6)}/` })",
      ],
      ['a modified manifest is accepted', 'hashManifest(bytes) !== id', 'false'],
      ['reordered parts are accepted', 'number > (manifest.parts[i - 1]?.number ?? 0)', 'true'],
      ['renumbered parts are accepted', 'salt.startsWith(getSaltPrefix(number))', 'true'],
    ],
  ),
  ...createMutants(
    'src/model/uploads/upload-data.ts',
    [DATA_TESTS],
    [
      ['a download does not renew its garbage', "(await rows.readRow())?.state === 'garbage'", 'false'],
      ['a full disk cuts off a download', 'this.#deps.registers, upload, true', 'this.#deps.registers, upload'],
    ],
  ),
  ...createMutants(
    'src/model/uploads/upload-registers.ts',
    [UPLOADS_TESTS],
    [
      [
        'an entry reappears after an abort',
        'if (record !== null) return KEEP;',
        "if (record?.kind === 'object') return KEEP;",
      ],
      ['an upload stays open until its pending change is applied', '{ ...row, ...change.set }', 'row'],
      ['a superseded part is used', '|| latest.seq < part.seq', ''],
    ],
  ),
  ...createMutants(
    'src/model/uploads/uploads.ts',
    [COLLECTOR_TESTS, UPLOADS_TESTS],
    [
      ['a part is spread without the flag', 'isSpreadPart(number) && !upload.isSpread', 'false'],
      ['a concurrent duplicate completion fails', "if (latest?.row.state === 'open') throw error;", 'throw error;'],
      [
        'a repeated completion does not confirm the bucket',
        '!(await this.#deps.buckets.confirmExists({ name: upload.bucket, id: upload.bucketId }))',
        'false',
      ],
      [
        'an upload remains valid in a re-created bucket',
        'upload.bucketId === (bucketId ?? (await this.#deps.buckets.find(bucket))?.id)',
        'true',
      ],
      ['a full disk rejects an abort', 'freesSpace: true, }); if (bucket.id', 'freesSpace: false, }); if (bucket.id'],
      ['the digests of a multipart object are stored in plaintext', '...protectDigests(digests, cipher)', ''],
    ],
  ),
  ...createMutants(
    'src/model/transaction/plans.ts',
    [COLLECTOR_TESTS, UPLOADS_TESTS],
    [
      [
        'a closed upload can be completed or aborted',
        "(yield* read((key) => key.readUpload(uploadId)))?.state !== 'open'",
        'false',
      ],
      [
        'a copy does not count as a reference',
        'this.#adjust(uploadId, manifestId, 1)',
        'this.#adjust(uploadId, manifestId, 0)',
      ],
    ],
  ),
  ...createMutants(
    'src/node/lifecycle/download-probe.ts',
    ['test/unit/node/lifecycle/download-probe.test.ts'],
    [['one member without a download suffices', 'outcomes.every(', 'outcomes.some(']],
  ),
  ...createMutants(
    'src/model/uploads/download-leases.ts',
    ['test/unit/model/uploads/download-leases.test.ts'],
    [
      ['a stalled download loses its lease', 'readers > 0 ?', 'false ?'],
      ['a lookup in flight has no lease', 'entry.name === name ?', 'false ?'],
    ],
  ),
];
