/**
 * The register operations of the migration. Each is idempotent, and none can overwrite anything that a client or a
 * faster node has written since. Every method throws DhtError if it cannot reach a quorum.
 */
import { compareBallots, equalBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import {
  KEEP,
  type RegisterChange,
  type Registers,
  type StagedBody,
  type UpdateRequest,
} from '../../common/domain/register-update.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { scanRecords, type NamedRecord } from '../records/scan.ts';
import type { FoundRegister } from '../transaction/key-registers.ts';

/** A body to store: bytes, or the name of the register whose body is copied. */
export type BodyOrigin = Buffer | { readonly copyOf: string } | null;

const PAGE_SIZE = 200;

export class MigrationStore {
  readonly #registers: Registers;
  readonly #checkPending: () => Promise<void>;

  /** @param checkPending - Throws DhtError if the migration is done, after which clients may have deleted records. */
  constructor(registers: Registers, checkPending: () => Promise<void>) {
    this.#registers = registers;
    this.#checkPending = checkPending;
  }

  async read(name: string, wantBody = false): Promise<FoundRegister | null> {
    const outcome = await this.#registers.get({ name, consistency: 'linearizable', wantBody });
    if (outcome.kind === 'unavailable') throw new DhtError(outcome.code, outcome.detail);
    return outcome.kind === 'found' ? outcome : null;
  }

  /** Returns the register's body as parsed JSON, or null if it has no record. */
  async readJson(name: string): Promise<unknown> {
    const found = await this.read(name, true);
    if (found === null) return null;
    const reader = found.open({ offset: 0, length: found.record.body.size });
    const chunks: Buffer[] = [];
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
      chunks.push(Buffer.from(chunk));
      reader.free?.(chunk);
    }
    return JSON.parse(Buffer.concat(chunks).toString('utf8')) as unknown;
  }

  /** Yields the records under a prefix that follow the name `after`. */
  scan(prefix: string, after: string | null = null): AsyncGenerator<NamedRecord, void> {
    const from = after === null ? null : { name: after, isInclusive: false };
    return scanRecords(this.#registers, { prefix, from, limit: PAGE_SIZE });
  }

  /** Returns a ballot that is at least that of every tombstone that the register has had, and below later writes. */
  async readFence(name: string): Promise<Ballot> {
    let fence = ZERO_BALLOT;
    const change: UpdateRequest['change'] = ({ record, watermark }) => {
      fence = maxBallot(record?.version ?? ZERO_BALLOT, watermark);
      return KEEP;
    };
    await this.#update(name, change);
    return fence;
  }

  /** Writes a register that has never been written. Even a tombstone, left by a client's delete, prevents it. */
  async create(name: string, write: RegisterChange, origin: BodyOrigin = null): Promise<void> {
    // A resumed migration must not copy large bodies again.
    if (origin !== null && !Buffer.isBuffer(origin) && (await this.read(name)) !== null) return;
    await this.upsert(name, write, () => false, origin);
  }

  /** Like `create`, but also replaces a live record for which `isOutdated` returns true. */
  async upsert(
    name: string,
    write: RegisterChange,
    isOutdated: (record: LiveRecord) => boolean,
    origin: BodyOrigin = null,
  ): Promise<void> {
    const body = await this.#stage(name, origin);
    for (let fence = ZERO_BALLOT; ;) {
      let purged = null as Ballot | null;
      const change: UpdateRequest['change'] = ({ record, watermark }) => {
        purged = record === null && compareBallots(watermark, fence) > 0 ? watermark : null;
        if (record === null) return purged === null ? write : KEEP;
        return record.kind === 'object' && isOutdated(record) ? write : KEEP;
      };
      await this.#update(name, change, origin, body);
      if (purged === null) return;
      // The purged tombstone may be a client's, unless no client has been served yet.
      await this.#checkPending();
      fence = purged;
    }
  }

  /**
   * Writes a register that is unchanged.
   *
   * @param expected - The live record or, if there is none, the result of `readFence`.
   * @returns False if the register holds something else, which can be this very write after a lost reply.
   */
  async replace(
    name: string,
    expected: LiveRecord | Ballot,
    write: RegisterChange,
    origin: BodyOrigin,
  ): Promise<boolean> {
    const change: UpdateRequest['change'] = ({ record, watermark }) => {
      const isUnchanged =
        'kind' in expected
          ? record?.kind === 'object' && equalBallots(record.version, expected.version)
          : record?.kind !== 'object' && compareBallots(record?.version ?? watermark, expected) <= 0;
      return isUnchanged ? write : KEEP;
    };
    return await this.#update(name, change, origin, await this.#stage(name, origin));
  }

  async delete(name: string): Promise<void> {
    await this.#update(name, ({ record }) => (record?.kind === 'object' ? { kind: 'delete' } : KEEP));
  }

  async #update(
    name: string,
    change: UpdateRequest['change'],
    origin: BodyOrigin = null,
    body: StagedBody | null = null,
  ): Promise<boolean> {
    // Writes without a copied body replace records that are then deleted, so a nearly full disk can afford them.
    const freesSpace = origin === null || Buffer.isBuffer(origin);
    const outcome = await this.#registers.update({ name, change, body, freesSpace, opId: null, isIdempotent: true });
    if (outcome.kind !== 'written' && outcome.kind !== 'kept') throw new DhtError(outcome.code, outcome.detail);
    return outcome.kind === 'written';
  }

  /** The old register is at another ring position, so its body cannot be linked. */
  async #stage(name: string, origin: BodyOrigin): Promise<StagedBody | null> {
    if (origin === null) return null;
    if (Buffer.isBuffer(origin)) return await this.#stageData(name, origin);
    const source = await this.read(origin.copyOf, true);
    if (source === null) throw new DhtError('DHT_ERR_CONFLICT', 'Another node has migrated the record.');
    const { size, sha256 } = source.record.body;
    const reader = source.open({ offset: 0, length: size });
    const body = await this.#stageData(name, source.body ?? reader).finally(() => reader.cancel());
    if (body.descriptor.sha256 === sha256) return body;
    this.#registers.discardBody(body);
    throw new DhtError('DHT_ERR_DATA_DAMAGED', 'A copied body does not match its digest.');
  }

  async #stageData(name: string, data: Parameters<Registers['stage']>[1]): Promise<StagedBody> {
    const outcome = await this.#registers.stage(name, data);
    if (outcome.kind !== 'staged') throw new DhtError(outcome.code, outcome.detail);
    return outcome.body;
  }
}
