/** Decides whether the store has room for a change, on the volume and in the memtables. */
import { equalBallots } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { getKeyPosition } from '../../common/domain/cluster/ring-position.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import type { LogRecord } from '../log/log-record.ts';
import type { LogMaintenance } from '../maintenance/log-maintenance.ts';
import type { WriteOrigin, WriteAdmission } from '../io/store.ts';
import type { DeletePurpose } from '../space/floors.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import type { StoreState } from '../index/store-state.ts';

export interface AdmissionDeps {
  readonly space: SpaceGuard;
  readonly maintenance: LogMaintenance;
  readonly state: StoreState;
  readonly keyBits: number;
}

export class Admission implements WriteAdmission {
  readonly #deps: AdmissionDeps;

  constructor(deps: AdmissionDeps) {
    this.#deps = deps;
  }

  checkCapacity(origin: WriteOrigin): DhtError | null {
    return this.#deps.space.checkCapacity(origin) ?? this.#deps.maintenance.checkpointer.checkBacklog(origin);
  }

  /**
   * Admission control. A nearly full volume rejects bodies. While the log is blocked on disk space, or the
   * memtables on a flush, promises, accepts and staged bodies are all rejected.
   */
  checkChange(hasData: boolean, origin: WriteOrigin): DhtError | null {
    if (this.#deps.space.isStalled) return new DhtError('DHT_ERR_DISK_FULL', 'the volume has no space for the log');
    return hasData ? this.checkCapacity(origin) : this.#deps.maintenance.checkpointer.checkBacklog('frees-space');
  }

  /** System records are few, and revoking access must work on any volume. */
  admitRecord(record: LogRecord, bodyBytes: number, origin: WriteOrigin): DhtError | null {
    if (record.kind === 'drop-registers' || record.kind === 'drop-discarded' || record.kind === 'purge')
      return this.#deps.maintenance.checkpointer.checkBacklog('frees-space');
    if (record.kind === 'mark-body' && record.damage !== null) return this.checkChange(false, origin);
    if (record.kind !== 'promise' && record.kind !== 'accept' && record.kind !== 'stage') return null;
    const rejection = this.checkChange(bodyBytes > 0, origin);
    const isCopy = origin === 'frees-space' && bodyBytes > 0;
    if (rejection !== null || (!isCopy && !this.#deps.space.isUnderPressure)) return rejection;
    if (getKeyPosition(record.key, this.#deps.keyBits) === SYSTEM_POSITION) return null;
    const { space, maintenance } = this.#deps;
    if (!isCopy) {
      const purpose = record.kind === 'stage' ? null : this.#classifyChange(record, origin);
      return purpose && maintenance.admitDelete(purpose);
    }
    const shortage = maintenance.admitDelete('inline-copy', bodyBytes);
    if (shortage === null) space.ledger.recordInlineCopy(bodyBytes);
    return shortage;
  }

  /**
   * Returns null if the change frees a file, or completes a round that has been admitted. The coordinator sends a
   * PREPARE with the origin `replica` if its delete has priority (`UpdateRequest`).
   */
  #classifyChange(record: LogRecord & { kind: 'promise' | 'accept' }, origin: WriteOrigin): DeletePurpose | null {
    const entry = this.#deps.state.index.find(record.key);
    if (entry?.bodyAt === BODY_IN_FILE) return null;
    if (record.kind === 'accept')
      return entry !== null && equalBallots(entry.promised, record.ballot) ? null : 'delete';
    const isFirstStep = origin === 'frees-space' && entry?.kind === 'object' && !entry.hasWork;
    return isFirstStep ? 'delete' : 'priority-delete';
  }
}
