/**
 * Reconnects members after their addresses change. Each round asks the seeds and a few connected members for the peers
 * that they are connected to, and the next round dials those. The handshakes update the address book.
 *
 * Rounds run only while there is a sign of a move, so a cluster with stable addresses sends nothing.
 * Source: protocol#address-changes.
 */
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { Clock, Timer } from '../../../common/ports/clock.ts';
import type { AddressBook } from '../../../rpc/peer/address-book.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';

const MAX_REFERRALS_PER_ROUND = 32;
const MAX_CONTACTS_PER_ROUND = 3;
/** Rounds to wait after startup before a lack of peers counts as a sign of a move. */
const STARTUP_ROUNDS = 6;
/** A handshake can take longer than a request, especially while the process is starting. */
const COPY_CHECK_TIMEOUT_MS = 3_000;

export interface AddressDiscoveryDeps {
  readonly clock: Clock;
  readonly caller: PeerCaller;
  readonly book: AddressBook;
  readonly getLayout: () => Layout | null;
}

export interface AddressDiscoveryOptions {
  readonly retryMs: number;
  readonly requestTimeoutMs: number;
}

export class AddressDiscovery {
  readonly #deps: AddressDiscoveryDeps;
  readonly #options: AddressDiscoveryOptions;
  #state: 'new' | 'idle' | 'running' | 'stopped' = 'new';
  #timer: Timer | null = null;
  #round = 0;
  #isRoundRequested = false;
  #referrals: readonly string[] = [];
  readonly #seedFailures = new Map<string, string>();

  constructor(deps: AddressDiscoveryDeps, options: AddressDiscoveryOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  start(): void {
    this.#state = 'idle';
    void this.#checkForOriginal();
    if (this.#isIsolated()) this.#run();
    else this.onLayoutChanged();
  }

  stop(): void {
    this.#state = 'stopped';
    this.#timer?.cancel();
  }

  onLayoutChanged(): void {
    if (this.#isLayoutOutdated()) this.#run();
  }

  requestRound(): void {
    this.#isRoundRequested = true;
    this.#run();
  }

  /** Explains why this node cannot reconnect after a move, and what to do. Returns null if nothing is wrong. */
  describeProblem(): string | null {
    const { book } = this.#deps;
    if (this.#round < STARTUP_ROUNDS || !this.#isLayoutOutdated() || book.listContacts().length > 0) return null;
    if (book.isCopy)
      return (
        `is a copy of the node that is running at ${book.previousAddress ?? ''}, and does not join its cluster. To ` +
        'move the node, stop the original and restart this one. To run a separate copy of the cluster, set --join ' +
        'to the addresses of the other copies.'
      );
    const failures = [...this.#seedFailures].map(([seed, detail]) => ` ${seed}: ${detail}.`).sort();
    return (
      'has a new address and has reached no other member. Set --join to the current address of another member.' +
      failures.join('')
    );
  }

  /** The handshake tells the address book whether the process at the previous address has this node's ID. */
  async #checkForOriginal(): Promise<void> {
    const { book, caller } = this.#deps;
    if (book.previousAddress === null) return;
    await caller.call<'peers'>(
      { nodeId: null, advertise: book.previousAddress },
      { kind: 'peers' },
      COPY_CHECK_TIMEOUT_MS,
    );
    book.finishCopyCheck();
  }

  #isLayoutOutdated(): boolean {
    const { book, getLayout } = this.#deps;
    return book.hasMoved || getLayout()?.members.some(({ advertise }) => advertise === '') === true;
  }

  /** Whether this node lacks a majority, and a seed that is not in the layout may lead to one. */
  #isIsolated(): boolean {
    const { book, getLayout } = this.#deps;
    const members = getLayout()?.members ?? [];
    return (
      book.listContacts().length + 1 <= members.length / 2 &&
      book.seeds.some((seed) => !members.some(({ advertise }) => advertise === seed))
    );
  }

  #run(): void {
    if (this.#state !== 'idle') return;
    this.#state = 'running';
    this.#scheduleRound(0);
  }

  #scheduleRound(delayMs: number): void {
    if (this.#state !== 'running') return;
    this.#timer = this.#deps.clock.after(delayMs, () => void this.#runRound());
  }

  async #runRound(): Promise<void> {
    const isUrgent = this.#isRoundRequested || this.#isLayoutOutdated();
    this.#isRoundRequested = false;
    if (!isUrgent && !this.#isIsolated()) {
      this.#state = 'idle';
      this.#setReferrals([]);
      return;
    }
    if (isUrgent || this.#round >= STARTUP_ROUNDS) await this.#queryPeers();
    this.#round += 1;
    this.#scheduleRound(this.#options.retryMs);
  }

  async #queryPeers(): Promise<void> {
    const { book } = this.#deps;
    const contacts = book.listContacts().map(({ advertise }) => advertise);
    const addresses = new Set([
      ...book.seeds.filter((seed) => !contacts.includes(seed) && book.isTrusted(seed)),
      ...this.#referrals,
      ...rotate(contacts, this.#round, MAX_CONTACTS_PER_ROUND),
    ]);
    const reported = new Set((await Promise.all([...addresses].map((address) => this.#query(address)))).flat());
    for (const { advertise } of book.listContacts()) reported.delete(advertise);
    this.#setReferrals(rotate([...reported], this.#round, MAX_REFERRALS_PER_ROUND));
  }

  async #query(advertise: string): Promise<readonly string[]> {
    const { book, caller } = this.#deps;
    const outcome = await caller.call<'peers'>(
      { nodeId: null, advertise },
      { kind: 'peers' },
      this.#options.requestTimeoutMs,
    );
    if (outcome.kind === 'reply') {
      this.#seedFailures.delete(advertise);
      return outcome.reply.kind === 'peers-reply' ? outcome.reply.addresses : [];
    }
    // Keep the first failure, because each change of the description is logged.
    if (book.seeds.includes(advertise) && !this.#seedFailures.has(advertise))
      this.#seedFailures.set(advertise, outcome.detail);
    return [];
  }

  #setReferrals(addresses: readonly string[]): void {
    this.#referrals = addresses;
    this.#deps.book.setReferrals(addresses);
  }
}

/** Returns up to `count` items, and other ones in the next round. */
function rotate<T>(items: readonly T[], round: number, count: number): readonly T[] {
  const start = (round * count) % Math.max(1, items.length);
  return [...items.slice(start), ...items.slice(0, start)].slice(0, count);
}
