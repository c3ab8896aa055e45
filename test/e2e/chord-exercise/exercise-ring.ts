/**
 * The cluster interface for the Chord acceptance tests, implemented both in the simulator and with real processes.
 * Names follow the Chord API: `M` is the number of key bits, `N` is 2^M, `key` is a ring position, `files` are the
 * objects that a node owns, and `backUpFiles` are those that it replicates for other owners.
 *
 * The expected ring is computed independently of `src`: a node's key is SHA-256(host + port) mod 2^M, and a file's
 * owner is the first node clockwise from SHA-256(name) mod 2^M.
 */
import { createHash } from 'node:crypto';

export const KEY_BITS = 16;

export interface ChordAddress {
  readonly host: string;
  readonly port: number;
  readonly key: number;
}

export interface ChordNodeState extends ChordAddress {
  readonly M: number;
  readonly N: number;
  readonly successor: ChordAddress | null;
  readonly predecessor: ChordAddress | null;
  readonly successors: readonly ChordAddress[];
  readonly files: readonly string[];
  readonly backUpFiles: readonly string[];
}

export interface ExerciseRing {
  /** The `host:port` names of twelve nodes, in start order. */
  readonly names: readonly string[];
  /** Starts a node that joins through `seed`, or bootstraps the ring if it is null. Resolves once the node responds. */
  start(name: string, seed: string | null): Promise<void>;
  getState(name: string): Promise<ChordNodeState>;
  put(gateway: string, file: string, body: Buffer): Promise<void>;
  /** Returns null if the file does not exist. */
  get(gateway: string, file: string): Promise<Buffer | null>;
  leave(name: string): Promise<void>;
  /** Crashes the node. */
  kill(name: string): Promise<void>;
  /** Whether the node has exited cleanly. */
  hasExited(name: string): boolean;
  /** Polls until `findProblem` returns null. Throws the last problem after `timeoutMs`. */
  waitFor(timeoutMs: number, findProblem: () => Promise<string | null>): Promise<void>;
}

export interface ExpectedNode {
  readonly name: string;
  readonly key: number;
}

const hashToPosition = (text: string): number =>
  Number(BigInt(`0x${createHash('sha256').update(text).digest('hex')}`) % BigInt(2 ** KEY_BITS));

export function computeNodeKey(name: string): number {
  const colon = name.lastIndexOf(':');
  return hashToPosition(name.slice(0, colon) + name.slice(colon + 1));
}

/** Returns the nodes in key order. */
export function buildExpectedRing(names: readonly string[]): readonly ExpectedNode[] {
  return names.map((name) => ({ name, key: computeNodeKey(name) })).sort((a, b) => a.key - b.key);
}

/** Returns the file's replicas, starting with its owner. */
export function findExpectedReplicas(file: string, names: readonly string[], replicaCount: number): readonly string[] {
  const ring = buildExpectedRing(names);
  const position = hashToPosition(file);
  const first = ring.findIndex(({ key }) => key >= position);
  const start = first === -1 ? 0 : first;
  return Array.from(
    { length: Math.min(replicaCount, ring.length) },
    (_, i) => ring[(start + i) % ring.length]?.name ?? '',
  );
}

export function findExpectedOwner(file: string, names: readonly string[]): string {
  return findExpectedReplicas(file, names, 1)[0] ?? '';
}

export function formatChordAddress(address: ChordAddress | null): string {
  return address === null ? 'none' : `${address.host}:${address.port}`;
}

/** Describes the first incorrect successor or predecessor pointer, or returns null. */
export function checkNeighbors(nodes: readonly ChordNodeState[], names: readonly string[]): string | null {
  const ring = buildExpectedRing(names);
  for (const node of nodes) {
    const nodeName = formatChordAddress(node);
    const index = ring.findIndex(({ name }) => name === nodeName);
    const getNeighbor = (offset: number): string => ring[(index + offset + ring.length) % ring.length]?.name ?? '';
    if (formatChordAddress(node.predecessor) !== getNeighbor(-1))
      return `${nodeName} has predecessor ${formatChordAddress(node.predecessor)}, expected ${getNeighbor(-1)}`;
    if (formatChordAddress(node.successor) !== getNeighbor(1))
      return `${nodeName} has successor ${formatChordAddress(node.successor)}, expected ${getNeighbor(1)}`;
    const successors = Array.from({ length: Math.max(1, Math.min(4, ring.length - 1)) }, (_, i) =>
      getNeighbor(i + 1),
    ).join(' ');
    if (node.successors.map(formatChordAddress).join(' ') !== successors)
      return `${nodeName} has successors ${node.successors.map(formatChordAddress).join(' ')}, expected ${successors}`;
  }
  return null;
}

/** Describes the first incorrect `files` list, or returns null. */
export function checkOwnership(
  nodes: readonly ChordNodeState[],
  names: readonly string[],
  files: readonly string[],
): string | null {
  for (const node of nodes) {
    const nodeName = formatChordAddress(node);
    const expected = files
      .filter((file) => findExpectedOwner(file, names) === nodeName)
      .sort()
      .join(' ');
    const actual = [...node.files].sort().join(' ');
    if (actual !== expected) return `${nodeName} has files [${actual}], expected [${expected}]`;
  }
  return null;
}

/** Describes the first incorrect `backUpFiles` list, or returns null. Valid only after rebalancing. */
export function checkBackUpFiles(
  nodes: readonly ChordNodeState[],
  names: readonly string[],
  files: readonly string[],
): string | null {
  for (const node of nodes) {
    const nodeName = formatChordAddress(node);
    const expected = files
      .filter((file) => findExpectedReplicas(file, names, 3).slice(1).includes(nodeName))
      .sort()
      .join(' ');
    const actual = [...node.backUpFiles].sort().join(' ');
    if (actual !== expected) return `${nodeName} has backUpFiles [${actual}], expected [${expected}]`;
  }
  return null;
}
