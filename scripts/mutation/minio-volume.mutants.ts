import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/migration/sources/minio-volume/minio-volume.test.ts'];
const DIRECTORY = 'src/migration/sources/minio-volume';

/** Bugs by which the reader of MinIO's drives would lose data, widen access or name the wrong files for deletion. */
export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/platform/runtime/conversion/node-read-only-files.ts', TESTS, [
    ['follows a link to a directory', 'canonical !== directory', 'false'],
  ]),
  ...createMutants(`${DIRECTORY}/xl-meta.ts`, TESTS, [
    [
      'trusts a corrupt xl.meta',
      'bytes.readUInt32BE(bytes.length - 4) !== this.#codecs.hashMetadata(metadata)',
      'false',
    ],
  ]),
  ...createMutants(`${DIRECTORY}/version-data.ts`, TESTS, [
    ['returns a corrupt block', '!frame.subarray(0, HASH_BYTES).equals(codecs.hashShard(chunk))', 'false'],
  ]),
  ...createMutants(`${DIRECTORY}/version-quorum.ts`, TESTS, [
    ['takes an ambiguous version for a leftover', 'denials > size / 2', 'denials >= size / 2'],
    ['breaks a tie between drives', '&& rival === undefined', ''],
  ]),
  ...createMutants(`${DIRECTORY}/key-files.ts`, TESTS, [
    ['mixes the shards of two writes', 'copy.version.layout?.signature !== layout.signature', 'false'],
  ]),
  ...createMutants(`${DIRECTORY}/open-volume.ts`, TESTS, [
    ['accepts a subset of the pools', 'listed.length !== pools.size', 'false'],
  ]),
  ...createMutants(`${DIRECTORY}/identities.ts`, TESTS, [
    ['an unreadable policy is dropped', 'entries[file].set(name, UNREADABLE_POLICY)', 'void 0'],
    ['an unreadable mapping is dropped', 'restrict(entries, entries[file], name)', 'void 0'],
    ['an unreadable group restricts no user', 'isAnyUserAffected ||= canRestrict', 'void 0'],
  ]),
];
