/** Mutants for object and version listings. Each entry is [the injected bug, the original code, its replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const VERSION_TESTS = ['test/unit/model/objects/list-versions.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/kv/replication/list-source.ts',
    ['test/unit/kv/replication/listing.test.ts'],
    [['a scan outlives its epoch', 'if (isCurrent) return', 'return']],
  ),
  ...createMutants(
    'src/kv/replication/list-collector.ts',
    ['test/unit/kv/replication/listing.test.ts'],
    [
      [
        'a replica omits hidden records',
        'this.#entries.push(entry);',
        'if (isVisible || !isHidden) this.#entries.push(entry);',
      ],
    ],
  ),
  ...createMutants(
    'src/kv/replication/list-window.ts',
    ['test/unit/kv/replication/list-window.test.ts'],
    [
      [
        'any two digests of a window match',
        'digests.get(id) === digests.get(nodeId)',
        'digests.has(id) === digests.has(nodeId)',
      ],
    ],
  ),
  ...createMutants('src/model/objects/listings.ts', VERSION_TESTS, [
    [
      'rows that were read before a page of heads are reused',
      'const rows = new VersionRowScanner(lister);',
      'const rows = (query.rows ??= new VersionRowScanner(lister));',
    ],
    ['a deleted imported ID is taken for a sequence number', 'version?.id === id', 'true'],
    ['a deleted null version does not resolve', ': head.nullSeq;', ': null;'],
  ]),
  ...createMutants('src/model/objects/noncurrent-versions.ts', VERSION_TESTS, [
    ['pending changes are ignored', 'overlayPending(head, toVersionRow(stored.seq), stored)', 'stored'],
    ['the row of the current version is listed', 'head.current?.prev ?? null', 'head.current?.seq ?? null'],
  ]),
  ...createMutants(
    'src/model/objects/listings.ts',
    ['test/unit/model/objects/listing-visibility.test.ts'],
    [
      ["a bucket lists its predecessor's keys", 'isInBucket(head, bucket.id)', 'true'],
      ["a bucket lists its predecessor's common prefixes", 'return firstId !== id;', 'return false;'],
      ["/v1 lists a deleted bucket's keys", "(await buckets.getIdState(name, id)) === 'live'", 'true'],
      ['an authorization lists a later bucket of the same name', 'bucket.id !== (bucketId ?? bucket.id)', 'false'],
      ['a /v1 authorization lists a later bucket of the same name', 'if (bucketId !== undefined)', 'if (false)'],
      [
        'a forged cursor starts among the reserved names',
        "position.text === '' || isReservedName(position.text)",
        "start === ''",
      ],
    ],
  ),
];
