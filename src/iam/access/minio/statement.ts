/** The form in which policies are translated. Its structure is validated, but its names and values are not. */
import { isJsonObject, type JsonObject } from '../../../common/domain/http/json-values.ts';
import { KNOWN_ACTIONS } from '../actions.ts';
import { MINIO_SID } from '../identity-policy.ts';
import {
  catchInvalid,
  createActionExpander,
  fail,
  parseEffect,
  parseNegatable,
  parseStatements,
  requireObject,
  STATEMENT_ELEMENTS,
  toStrings,
} from '../policy-parser.ts';
import { parsePattern } from '../wildcard.ts';

/** The value of Action or Resource or, if negated, of NotAction or NotResource. */
export interface Selection {
  readonly names: readonly string[];
  readonly isNegated: boolean;
}

export type Test = readonly [operator: string, key: string, values: readonly string[]];

export interface Statement {
  readonly isDeny: boolean;
  /** A name, or lists of names by principal type. Undefined if the statement has none. */
  readonly principal?: unknown;
  readonly actions: Selection;
  /** Has no names in a statement for another service. */
  readonly resources: Selection;
  readonly tests: readonly Test[];
  /** Whether this Allow of an identity policy also allows the requests that MinIO authorizes with its actions. */
  readonly isMinio?: boolean;
}

export interface PolicyDocument {
  readonly version: unknown;
  readonly statements: readonly Statement[];
}

export function select(names: readonly string[], isNegated = false): Selection {
  return { names: [...new Set(names)], isNegated };
}

export function extendSelection(selection: Selection, added: readonly string[]): Selection {
  return added.length === 0 ? selection : select([...selection.names, ...added], selection.isNegated);
}

/** @returns The policy, or an error message. */
export function readPolicy(text: string): PolicyDocument | string {
  return catchInvalid(() => {
    const { statements: values, version } = parseStatements(text, true);
    const statements = values.map(readStatement);
    // This bounds the cost of each later pass over the actions.
    const expand = createActionExpander(KNOWN_ACTIONS);
    for (const name of statements.flatMap(({ actions }) => actions.names))
      expand(name, parsePattern(name, { hasWildcards: true, hasVariables: false }) ?? []);
    return { version, statements };
  });
}

function readStatement(value: unknown): Statement {
  const elements = requireObject(value, 'A Statement', STATEMENT_ELEMENTS);
  const { Principal: principal, Sid: sid = '' } = elements;
  const principals = isJsonObject(principal) ? Object.values(principal) : [principal];
  if (principals.some((names) => toStrings(names) === null)) fail('Invalid Principal.');
  if (toStrings(sid) === null) fail('Invalid Sid.');
  const hasResources = 'Resource' in elements || 'NotResource' in elements;
  return {
    isDeny: parseEffect(elements),
    principal,
    actions: select(...parseNegatable(elements, 'Action')),
    resources: hasResources ? select(...parseNegatable(elements, 'Resource')) : select([]),
    tests: Object.entries(requireObject(elements['Condition'] ?? {}, 'Condition')).flatMap(readTests),
  };
}

function readTests([operator, block]: readonly [string, unknown]): readonly Test[] {
  const entries = Object.entries(requireObject(block, `Condition ${operator}`));
  if (entries.length === 0) fail(`Condition ${operator} has no keys.`);
  return entries.map(([key, values]) => [
    operator,
    key,
    toStrings(values) ?? fail(`Condition ${operator} on ${key} has an invalid value.`),
  ]);
}

export function formatPolicy({ version, statements }: PolicyDocument): string {
  return JSON.stringify({ Version: version, Statement: statements.map(formatStatement) });
}

function formatStatement({ isDeny, principal, actions, resources, tests, isMinio }: Statement): JsonObject {
  const format = (element: string, { names, isNegated }: Selection): JsonObject =>
    names.length === 0 ? {} : { [isNegated ? `Not${element}` : element]: formatList(names) };
  return {
    ...(isMinio === true && { Sid: MINIO_SID }),
    Effect: isDeny ? 'Deny' : 'Allow',
    Principal: principal,
    ...format('Action', actions),
    ...format('Resource', resources),
    ...(tests.length > 0 && { Condition: formatTests(tests) }),
  };
}

function formatTests(tests: readonly Test[]): JsonObject {
  const blocks = new Map<string, Map<string, unknown>>();
  /** By operator and key. Starting over for each test would take quadratic time. */
  const lastVariants = new Map<string, number>();
  for (const [operator, key, values] of new Map(tests.map((test) => [JSON.stringify(test), test])).values()) {
    const block = blocks.get(operator) ?? new Map<string, unknown>();
    // Keys are case-insensitive, so another test of the same key can have another spelling.
    let spelling = key;
    const id = `${operator} ${key.toLowerCase()}`;
    let variant = lastVariants.get(id) ?? 0;
    while (block.has(spelling)) spelling = respell(key, ++variant);
    lastVariants.set(id, variant);
    blocks.set(operator, block.set(spelling, formatList(values)));
  }
  return Object.fromEntries([...blocks].map(([operator, block]) => [operator, Object.fromEntries(block)]));
}

/** Capitalizes the letters whose bit is set. If these run out, the key becomes invalid, rather than a test lost. */
function respell(key: string, variant: number): string {
  let bits = variant;
  const capitalize = (letter: string): string => {
    const isUpper = bits % 2 === 1;
    bits >>= 1;
    return isUpper ? letter.toUpperCase() : letter;
  };
  // Only a tag key, which follows a slash, is case-sensitive.
  const spelling = key.replace(/^[^/]{0,64}/, (name) => name.toLowerCase().replace(/[a-z]/g, capitalize));
  return bits === 0 ? spelling : `${bits}:${spelling}`;
}

function formatList(values: readonly string[]): string | readonly string[] {
  return values.length === 1 ? values.join() : values;
}

/** Rewrites the texts that can have policy variables. Returns the same statement if none changes. */
export function mapTexts(statement: Statement, replace: (text: string) => string): Statement {
  const { resources, tests } = statement;
  if (listTexts(statement).every((text) => replace(text) === text)) return statement;
  return {
    ...statement,
    resources: select(resources.names.map(replace), resources.isNegated),
    tests: tests.map(([operator, key, values]) => [operator, key, values.map(replace)]),
  };
}

export function listTexts({ resources, tests }: Statement): readonly string[] {
  return [...resources.names, ...tests.flatMap(([, , values]) => values)];
}
