/** Mutants of the checks that limit what `dht rm` deletes. */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = createMutants(
  'src/cli/commands/objects/rm-command.ts',
  ['test/integration/s3/s3-uri.test.ts'],
  [
    ['rm -r also deletes sibling prefixes', 'toDirectoryPrefix(uri.name)', 'uri.name'],
    ['rm -r accepts no bucket', "prefix === '' || prefix.startsWith('/')", 'false'],
    ['rm -r takes a partial name without --all', "!allowAny && !prefix.endsWith('/')", 'false'],
    ['rm -r --all accepts the prefix of a bucket', 'buckets?.some((bucket) => bucket.startsWith(prefix))', 'false'],
    ['rm -r --all leaves the built-in bucket', "isBuiltIn ? '/' : undefined", 'undefined'],
    ['rm deletes before it has checked every key', 'rejectDotSegments(name);', 'void name;'],
    ['rm deletes before it has checked every bucket', 'await client.requireBuckets(names);', ''],
  ],
);
