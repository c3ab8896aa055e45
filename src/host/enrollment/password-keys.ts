/**
 * The TLS pre-shared keys of enrollment: the root credentials, stretched with Argon2id under a salt that the client
 * chooses and sends as its PSK identity.
 *
 * In TLS 1.3 the client proves the key first, so connecting to a host yields nothing to test guesses against. Someone
 * who intercepts a handshake cannot precompute, because the salt is random.
 */
import type { Argon2Parameters, DeriveArgon2Key } from '../../common/ports/argon2.ts';
import type { Log } from '../../common/ports/log.ts';
import { getClientKey } from '../../common/pacing/fair-shares.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { TokenBuckets } from '../../common/pacing/token-buckets.ts';
import type { Credential } from '../../iam/identity/identities.ts';

export const PASSWORD_SALT_BYTES = 16;
const SALT = /^[\da-f]{32}$/;
/** The second recommended option of RFC 9106. Hosts must agree on these. */
const COST = { memoryKiB: 64 * 1024, passes: 3, lanes: 4, keyBytes: 32 } satisfies Partial<Argon2Parameters>;
/** Between derivations, which run one at a time. */
const PAUSE_MS = 250;
const MAX_QUEUED = 64;
/** Several hosts may share a machine. */
const MAX_QUEUED_PER_CLIENT = 4;
const MAX_KEYS = 1024;
/** A key is then derived again, which limits the rate of online guessing from many addresses. */
export const MAX_FAILED_HANDSHAKES = 4;
/** Per client address, whatever its salts. The console's sign-in has the same limit. */
export const FAILURE_RATE = { burst: 10, intervalMs: 5_000 };

export interface PasswordKeysDeps {
  readonly scope: TaskScope;
  readonly log: Log;
  readonly deriveArgon2Key: DeriveArgon2Key;
}

export class PasswordKeys {
  readonly #deps: PasswordKeysDeps;
  readonly #password: string;
  /** By salt, oldest first. */
  readonly #keys = new Map<string, { readonly psk: Buffer; attempts: number; isConfirmed: boolean }>();
  /** The client of each salt that awaits its key, oldest first. */
  readonly #queue = new Map<string, string>();
  readonly #failures: TokenBuckets;

  constructor(deps: PasswordKeysDeps, { id, secret }: Credential) {
    this.#deps = deps;
    this.#failures = new TokenBuckets(deps.scope.clock);
    this.#password = JSON.stringify(['dht enrollment 1', id, secret]);
  }

  derive(salt: string): Promise<Buffer> {
    return this.#deps.deriveArgon2Key({ ...COST, password: this.#password, salt: Buffer.from(salt, 'hex') });
  }

  /** Returns the key for an incoming handshake, or null if it has yet to be derived or the client is throttled. */
  find(salt: string, address: string | undefined): Buffer | null {
    const client = getClientKey(address);
    const key = this.#keys.get(salt);
    // A host that has proven the credentials is not affected by the failures of others at its address.
    if (key?.isConfirmed === false && this.#failures.getDelayMs(client, FAILURE_RATE) > 0) return null;
    if (key !== undefined && key.attempts++ < MAX_FAILED_HANDSHAKES) return key.psk;
    this.#keys.delete(salt);
    if (SALT.test(salt)) this.#enqueue(salt, client);
    return null;
  }

  /** Records that a client has presented a wrong key. */
  recordFailure(address: string): void {
    this.#failures.charge(getClientKey(address), FAILURE_RATE);
  }

  /** Records that a handshake with this salt has succeeded. */
  confirm(salt: string): void {
    const key = this.#keys.get(salt);
    if (key !== undefined) Object.assign(key, { attempts: 0, isConfirmed: true });
  }

  #enqueue(salt: string, client: string): void {
    const queuedForClient = [...this.#queue.values()].filter((each) => each === client).length;
    if (this.#queue.has(salt) || this.#queue.size >= MAX_QUEUED || queuedForClient >= MAX_QUEUED_PER_CLIENT) return;
    this.#queue.set(salt, client);
    if (this.#queue.size === 1) this.#deps.scope.run('enrollment-keys', () => this.#drain());
  }

  async #drain(): Promise<void> {
    const { scope, log } = this.#deps;
    // The iteration includes the salts that are queued meanwhile.
    for (const salt of this.#queue.keys()) {
      if (scope.isStopped) return;
      await this.derive(salt).then(
        (psk) => this.#keys.set(salt, { psk, attempts: 0, isConfirmed: false }),
        (error: unknown) => log.error('Cannot derive an enrollment key', { detail: String(error) }),
      );
      const [oldest = ''] = this.#keys.keys();
      if (this.#keys.size > MAX_KEYS) this.#keys.delete(oldest);
      await scope.wait(PAUSE_MS);
      this.#queue.delete(salt);
    }
  }
}
