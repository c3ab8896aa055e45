/**
 * The Chord acceptance tests, as sequential steps: initialization, joins, put and get, rebalancing, a leave, and the
 * failure of an owner. Names follow the Chord API: `M` is the number of key bits, `N` is 2^M, `files` are the objects
 * that a node owns, and `backUpFiles` are those that it replicates for other owners.
 */
import type { ExerciseRing, ChordNodeState } from './exercise-ring.ts';
import {
  checkBackUpFiles,
  computeNodeKey,
  KEY_BITS,
  findExpectedOwner,
  checkOwnership,
  checkNeighbors,
  formatChordAddress,
} from './exercise-ring.ts';

/** Time limits for all nodes to observe a membership change and a failure. */
const CHANGE_TIMEOUT_MS = 2000;
const FAILURE_TIMEOUT_MS = 3000;

export const STEP_TITLES = [
  'a single node is its own successor and predecessor and has no files',
  'after one node joins, both point to each other within 2 s',
  'after each of two more joins through different seeds, all pointers are correct within 2 s',
  'after each of five more joins through different seeds, all pointers are correct within 2 s',
  'eight files written through different nodes are each stored on the successor of their hash',
  'every stored file is readable through every node',
  'a file that was never stored is not found',
  'after three more joins, each file has moved from its previous owner to its new owner',
  'after a node leaves, its files have the correct owner within 2 s',
  'after an owner is killed, all pointers and file owners are correct within 3 s',
  'every file is still readable through every node',
] as const;

export class ExerciseSteps {
  readonly #ring: ExerciseRing;
  /**
   * Names of the eight test files. Three change owner during the joins, one is owned by the leaving node, one is owned
   * by the node that is killed, and three are arbitrary.
   */
  readonly files: readonly string[];
  readonly #leavingNode: string;
  readonly #victim: string;
  /** Names of the current members. */
  #members: string[] = [];

  constructor(ring: ExerciseRing) {
    this.#ring = ring;
    const membersBefore = ring.names.slice(0, 9);
    const membersAfter = ring.names.slice(0, 12);
    const candidates = Array.from({ length: 2000 }, (_, i) => `file-${i}.txt`);
    const relocatedFiles = candidates
      .filter((file) => findExpectedOwner(file, membersBefore) !== findExpectedOwner(file, membersAfter))
      .slice(0, 3);
    this.#leavingNode = membersAfter[4] ?? '';
    const remaining = membersAfter.filter((name) => name !== this.#leavingNode);
    this.#victim = remaining[6] ?? '';
    const leavingNodeFiles = candidates
      .filter((file) => !relocatedFiles.includes(file) && findExpectedOwner(file, membersAfter) === this.#leavingNode)
      .slice(0, 1);
    const victimFiles = candidates
      .filter(
        (file) =>
          !relocatedFiles.includes(file) &&
          findExpectedOwner(file, remaining) === this.#victim &&
          !leavingNodeFiles.includes(file),
      )
      .slice(0, 1);
    const selected = [...relocatedFiles, ...leavingNodeFiles, ...victimFiles];
    this.files = [...selected, ...candidates.filter((file) => !selected.includes(file)).slice(0, 8 - selected.length)];
  }

  readonly steps: readonly { readonly title: string; readonly run: () => Promise<void> }[] = [
    { title: STEP_TITLES[0], run: () => this.#init() },
    { title: STEP_TITLES[1], run: () => this.#join(1) },
    { title: STEP_TITLES[2], run: () => this.#join(2) },
    { title: STEP_TITLES[3], run: () => this.#join(5) },
    { title: STEP_TITLES[4], run: () => this.#put() },
    { title: STEP_TITLES[5], run: () => this.#getAll() },
    { title: STEP_TITLES[6], run: () => this.#getMissingFile() },
    { title: STEP_TITLES[7], run: () => this.#joinAndMove() },
    { title: STEP_TITLES[8], run: () => this.#leave() },
    { title: STEP_TITLES[9], run: () => this.#kill() },
    { title: STEP_TITLES[10], run: () => this.#getAll() },
  ];

  async #init(): Promise<void> {
    const name = this.#ring.names[0] ?? '';
    await this.#ring.start(name, null);
    this.#members = [name];
    await this.#ring.waitFor(CHANGE_TIMEOUT_MS, async () => checkNeighbors(await this.#getStates(), this.#members));
    const state = await this.#ring.getState(name);
    assertEqual('name', formatChordAddress(state), name);
    assertEqual('key', state.key, computeNodeKey(name));
    assertEqual('M and N', [state.M, state.N], [KEY_BITS, 2 ** KEY_BITS]);
    assertEqual('successors', state.successors.map(formatChordAddress), [name]);
    assertEqual('files', [state.files, state.backUpFiles], [[], []]);
  }

  async #join(count: number): Promise<void> {
    for (let i = 0; i < count; i++) await this.#joinOne();
  }

  async #joinOne(): Promise<void> {
    const name = this.#ring.names[this.#members.length] ?? '';
    const seed = this.#members[this.#members.length >> 1] ?? this.#members[0] ?? '';
    await this.#ring.start(name, seed);
    this.#members = [...this.#members, name];
    await this.#ring.waitFor(CHANGE_TIMEOUT_MS, async () => checkNeighbors(await this.#getStates(), this.#members));
  }

  async #put(): Promise<void> {
    for (const [index, file] of this.files.entries()) {
      await this.#ring.put(this.#members[index % this.#members.length] ?? '', file, createBody(file));
    }
    await this.#ring.waitFor(CHANGE_TIMEOUT_MS, async () => {
      const state = await this.#getStates();
      return checkOwnership(state, this.#members, this.files) ?? checkBackUpFiles(state, this.#members, this.files);
    });
  }

  async #getAll(): Promise<void> {
    for (const gateway of this.#members) {
      for (const file of this.files) {
        const body = await this.#ring.get(gateway, file);
        if (body === null || !body.equals(createBody(file)))
          throw new Error(`${gateway} returned ${body === null ? 'no object' : 'the wrong content'} for ${file}`);
      }
    }
  }

  async #getMissingFile(): Promise<void> {
    for (const gateway of this.#members)
      assertEqual('absent file', await this.#ring.get(gateway, 'never-stored.txt'), null);
  }

  async #joinAndMove(): Promise<void> {
    const membersBefore = [...this.#members];
    for (let i = 0; i < 3; i++) await this.#joinOne();
    const moved = this.files.filter(
      (file) => findExpectedOwner(file, membersBefore) !== findExpectedOwner(file, this.#members),
    );
    if (moved.length < 3) throw new Error(`only ${moved.length} files would move`);
    await this.#ring.waitFor(CHANGE_TIMEOUT_MS, async () =>
      checkOwnership(await this.#getStates(), this.#members, this.files),
    );
    await this.#ring.waitFor(10_000, async () => checkBackUpFiles(await this.#getStates(), this.#members, this.files));
  }

  async #leave(): Promise<void> {
    await this.#ring.leave(this.#leavingNode);
    this.#members = this.#members.filter((name) => name !== this.#leavingNode);
    await this.#ring.waitFor(CHANGE_TIMEOUT_MS, () => this.#checkRing());
    await this.#ring.waitFor(10_000, async () =>
      this.#ring.hasExited(this.#leavingNode) ? null : 'the leaving node has not exited',
    );
  }

  async #kill(): Promise<void> {
    await this.#ring.kill(this.#victim);
    this.#members = this.#members.filter((name) => name !== this.#victim);
    await this.#ring.waitFor(FAILURE_TIMEOUT_MS, () => this.#checkRing());
  }

  async #checkRing(): Promise<string | null> {
    const state = await this.#getStates();
    return checkNeighbors(state, this.#members) ?? checkOwnership(state, this.#members, this.files);
  }

  #getStates(): Promise<ChordNodeState[]> {
    return Promise.all(this.#members.map((name) => this.#ring.getState(name)));
  }
}

function createBody(file: string): Buffer {
  return Buffer.from(`the content of ${file}\n`.repeat(1 + (file.length % 5)));
}

function assertEqual(label: string, actual: unknown, expected: unknown): void {
  const [a, b] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (a !== b) throw new Error(`${label}: ${a}, expected ${b}`);
}
