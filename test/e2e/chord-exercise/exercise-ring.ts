/**
 * The cluster interface for the acceptance cases of the original Chord exercise, implemented both in the simulator and
 * with real processes.
 *
 * The expected ring is computed independently of `src`: a node's key is SHA-256(host + port) mod 2^M, and a file's
 * owner is the first node clockwise from SHA-256(name) mod 2^M.
 */
import { createHash } from 'node:crypto';

export const KEY_BITS = 16;

export interface ShownAddress {
  readonly host: string;
  readonly port: number;
  readonly key: number;
}

export interface ShownNode extends ShownAddress {
  readonly M: number;
  readonly N: number;
  readonly successor: ShownAddress | null;
  readonly predecessor: ShownAddress | null;
  readonly successors: readonly ShownAddress[];
  readonly files: readonly string[];
  readonly backUpFiles: readonly string[];
}

export interface ExerciseRing {
  /** The `host:port` names of twelve nodes, in start order. */
  readonly names: readonly string[];
  /** Starts a node that joins through `seed`, or bootstraps the ring if it is null. Resolves once the node responds. */
  start(name: string, seed: string | null): Promise<void>;
  show(name: string): Promise<ShownNode>;
  put(through: string, file: string, body: Buffer): Promise<void>;
  /** Returns null if the file does not exist. */
  get(through: string, file: string): Promise<Buffer | null>;
  leave(name: string): Promise<void>;
  /** Crashes the node. */
  kill(name: string): Promise<void>;
  /** Whether the node has exited cleanly. */
  hasEnded(name: string): boolean;
  /** Polls until `problem` returns null. Throws the last problem after `withinMs`. */
  within(withinMs: number, problem: () => Promise<string | null>): Promise<void>;
}

export interface ExpectedNode {
  readonly name: string;
  readonly key: number;
}

const hashToPosition = (text: string): number =>
  Number(BigInt(`0x${createHash('sha256').update(text).digest('hex')}`) % BigInt(2 ** KEY_BITS));

export function keyOf(name: string): number {
  const colon = name.lastIndexOf(':');
  return hashToPosition(name.slice(0, colon) + name.slice(colon + 1));
}

/** Returns the nodes in key order. */
export function ringOf(names: readonly string[]): readonly ExpectedNode[] {
  return names.map((name) => ({ name, key: keyOf(name) })).sort((a, b) => a.key - b.key);
}

/** Returns the file's replicas, starting with its owner. */
export function holdersOf(file: string, names: readonly string[], replicaCount: number): readonly string[] {
  const ring = ringOf(names);
  const position = hashToPosition(file);
  const first = ring.findIndex(({ key }) => key >= position);
  const start = first === -1 ? 0 : first;
  return Array.from(
    { length: Math.min(replicaCount, ring.length) },
    (_, i) => ring[(start + i) % ring.length]?.name ?? '',
  );
}

export function ownerOf(file: string, names: readonly string[]): string {
  return holdersOf(file, names, 1)[0] ?? '';
}

export function textOf(address: ShownAddress | null): string {
  return address === null ? 'none' : `${address.host}:${address.port}`;
}

/** Describes the first incorrect successor or predecessor pointer, or returns null. */
export function pointerProblem(nodes: readonly ShownNode[], names: readonly string[]): string | null {
  const ring = ringOf(names);
  for (const node of nodes) {
    const nodeName = textOf(node);
    const index = ring.findIndex(({ name }) => name === nodeName);
    const getNeighbor = (offset: number): string => ring[(index + offset + ring.length) % ring.length]?.name ?? '';
    if (textOf(node.predecessor) !== getNeighbor(-1))
      return `${nodeName} has predecessor ${textOf(node.predecessor)}, expected ${getNeighbor(-1)}`;
    if (textOf(node.successor) !== getNeighbor(1))
      return `${nodeName} has successor ${textOf(node.successor)}, expected ${getNeighbor(1)}`;
    const successors = Array.from({ length: Math.max(1, Math.min(4, ring.length - 1)) }, (_, i) =>
      getNeighbor(i + 1),
    ).join(' ');
    if (node.successors.map(textOf).join(' ') !== successors)
      return `${nodeName} has successors ${node.successors.map(textOf).join(' ')}, expected ${successors}`;
  }
  return null;
}

/** Describes the first incorrect `files` list, or returns null. */
export function ownershipProblem(
  nodes: readonly ShownNode[],
  names: readonly string[],
  files: readonly string[],
): string | null {
  for (const node of nodes) {
    const nodeName = textOf(node);
    const expected = files
      .filter((file) => ownerOf(file, names) === nodeName)
      .sort()
      .join(' ');
    const actual = [...node.files].sort().join(' ');
    if (actual !== expected) return `${nodeName} has files [${actual}], expected [${expected}]`;
  }
  return null;
}

/** Describes the first incorrect `backUpFiles` list, or returns null. Valid only after rebalancing. */
export function backUpProblem(
  nodes: readonly ShownNode[],
  names: readonly string[],
  files: readonly string[],
): string | null {
  for (const node of nodes) {
    const nodeName = textOf(node);
    const expected = files
      .filter((file) => holdersOf(file, names, 3).slice(1).includes(nodeName))
      .sort()
      .join(' ');
    const actual = [...node.backUpFiles].sort().join(' ');
    if (actual !== expected) return `${nodeName} has backUpFiles [${actual}], expected [${expected}]`;
  }
  return null;
}
