/** A member's side of `dht drive`: relays to its supervisor, and remembers claims. Source: protocol#drive-service. */
import type { DriveControl } from '../../../common/domain/drives/drive-control.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import { MAX_DRIVE_CLAIMS } from '../../../rpc/protocol/drive-messages.ts';
import type { ReplyOf, RequestOf } from '../../../rpc/protocol/message.ts';

/** Longer than a command and the shutdown of a node with the default --http-drain. */
const CLAIM_TTL_MS = 60_000;

export class DriveAgent {
  readonly #clock: Clock;
  readonly #control: DriveControl | undefined;
  #claims: readonly { readonly member: string; readonly commandId: string; readonly at: MonotonicMs }[] = [];

  /** @param control - Absent if the node has no supervisor. */
  constructor(clock: Clock, control: DriveControl | undefined) {
    this.#clock = clock;
    this.#control = control;
  }

  async control({ action, drive }: RequestOf<'drive-control'>): Promise<ReplyOf<'drive-control'>> {
    const found = (await this.#control?.({ action, drive })) ?? null;
    return { kind: 'drive-control-reply', isSupervised: this.#control !== undefined, drive: found };
  }

  /** Replies with the members that any command is about to stop. */
  claim({ action, member, commandId }: RequestOf<'drive-claim'>): ReplyOf<'drive-claim'> {
    const now = this.#clock.monotonicNow();
    this.#claims = this.#claims
      .filter(({ at }) => elapsedMs(at, now) < CLAIM_TTL_MS)
      .filter((claim) => (action === 'clear' ? claim.member !== member : claim.commandId !== commandId));
    if (action === 'claim') {
      if (this.#claims.length >= MAX_DRIVE_CLAIMS) throw new DhtError('DHT_ERR_OVERLOADED', 'Too many drive commands.');
      this.#claims = [...this.#claims, { member, commandId, at: now }];
    }
    return { kind: 'drive-claim-reply', members: this.#claims.map((claim) => claim.member) };
  }
}
