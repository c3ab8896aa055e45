/** Reads AWS's machine-readable S3 model from the static schemas that the JavaScript SDK exports. */
import * as sdk from '@aws-sdk/client-s3';

/** [kind, namespace, name, traits, ...]. The meaning of the remaining fields depends on the kind. */
type Schema = readonly [kind: number, namespace: string, name: string, traits: unknown, ...rest: unknown[]];

const LIST = 1;
const STRUCTURE = 3;
const OPERATION = 9;
const SDK_EXPORTS = sdk as unknown as Readonly<Record<string, unknown>>;

export interface ModelOperation {
  readonly name: string;
  /** Paths of the leaf members, such as "Delete.Objects[].Key". */
  readonly inputs: readonly string[];
  readonly outputs: readonly string[];
}

export const MODEL_OPERATIONS: readonly ModelOperation[] = Object.entries(SDK_EXPORTS)
  .filter(([name, schema]) => name.endsWith('$') && Array.isArray(schema) && schema[0] === OPERATION)
  .map(([, schema]) => {
    const [, , name, , input, output] = schema as Schema;
    const listMembers = (shape: unknown): string[] => listLeaves(shape, '').flatMap((path) => path.slice(1) || []);
    return { name, inputs: listMembers(input), outputs: listMembers(output) };
  });

function listLeaves(reference: unknown, path: string): string[] {
  if (typeof reference === 'function') return listLeaves((reference as () => unknown)(), path);
  if (!Array.isArray(reference)) return [path];
  // A member with Smithy traits is encoded as [target shape, traits].
  if (reference.length === 2) return listLeaves(reference[0], path);
  const [kind, , , , first, second] = reference as unknown as Schema;
  if (kind === LIST) return listLeaves(first, `${path}[]`).map((leaf) => leaf.replace(/\[\]$/, ''));
  if (kind !== STRUCTURE) return [path];
  return (first as string[]).flatMap((name, i) => listLeaves((second as unknown[])[i], `${path}.${name}`));
}

export type Shape = Record<string, unknown>;

/** Invokes an operation by its name in the model. */
export async function invoke(client: sdk.S3Client, operation: string, input: Shape): Promise<Shape> {
  const Command = SDK_EXPORTS[`${operation}Command`] as typeof sdk.GetObjectCommand;
  const { $metadata: _metadata, Body, ...output } = await client.send(new Command(input as never));
  return { ...output, ...(Body !== undefined && { Body: await Body.transformToString() }) };
}

/** Returns the paths of the members that an SDK input or output contains, in the notation of `ModelOperation`. */
export function listPaths(value: unknown, path = ''): string[] {
  if (value === undefined) return [];
  if (Array.isArray(value)) return [path, ...value.flatMap((item) => listPaths(item, `${path}[]`))];
  if (typeof value !== 'object' || value === null) return [path];
  const children = Object.entries(value).flatMap(([name, child]) => listPaths(child, path ? `${path}.${name}` : name));
  return [path, ...children];
}

/**
 * Returns a copy of an SDK input with the member at `path` set to `value`. In a list, only the first item is changed.
 */
export function withMember(input: Shape, path: string, value: unknown): Shape {
  const [firstSegment = '', ...rest] = path.split('.');
  if (rest.length === 0) return { ...input, [firstSegment]: value };
  const name = firstSegment.replace('[]', '');
  const update = (child: unknown): Shape => withMember((child ?? {}) as Shape, rest.join('.'), value);
  if (name === firstSegment) return { ...input, [name]: update(input[name]) };
  const [first, ...others] = (input[name] ?? []) as Shape[];
  return { ...input, [name]: [update(first), ...others] };
}
