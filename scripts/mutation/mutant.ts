/** A hand-written bug for mutation testing: replaces `from` with `to` in one source file. See README.md. */
export interface Mutant {
  /** Describes the faulty behavior. Must be unique among the mutants of one component. */
  readonly name: string;
  /** Path relative to the repository root. */
  readonly file: string;
  /** Source text that occurs exactly once in the file. Any run of whitespace matches any other. */
  readonly from: string;
  readonly to: string;
  /** Test files, relative to the repository root. At least one of their tests must fail. */
  readonly tests: readonly string[];
}

/**
 * Returns the source text with the mutation applied.
 *
 * @throws Error unless `from` occurs exactly once.
 */
export function applyMutant(source: string, { file, from, to }: Pick<Mutant, 'file' | 'from' | 'to'>): string {
  const words = from.trim().split(/\s+/);
  const pattern = new RegExp(words.map((word) => word.replace(/[^\w]/g, '\\$&')).join('\\s+'), 'g');
  const count = source.match(pattern)?.length ?? 0;
  if (count !== 1) throw new Error(`Expected 1 match in ${file}, found ${count}: ${from}`);
  return source.replace(pattern, () => to);
}

/** Creates one mutant per edit, all with the same source file and tests. */
export function createMutants(
  file: string,
  tests: readonly string[],
  edits: readonly (readonly [name: string, from: string, to: string])[],
): Mutant[] {
  return edits.map(([name, from, to]) => ({ name, file, from, to, tests }));
}

/** Creates mutants that each replace the permission of one operation in `src/common/operations/MODULE.ts`. */
export function createPermissionMutants(
  module: string,
  edits: readonly (readonly [name: string, operation: string, permission: string])[],
): Mutant[] {
  return createMutants(
    `src/common/operations/${module}.ts`,
    ['test/integration/auth/access-matrix.test.ts'],
    edits.map(([name, operation, permission]) => [
      name,
      `const ${operation} = defineOperation({`,
      `const ${operation} = ((declaration) => defineOperation({ ...declaration, permission: '${permission}' }))({`,
    ]),
  );
}
