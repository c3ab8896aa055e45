/**
 * Read-only registers over the stores of stopped nodes. The value of a register is the record with the highest accepted
 * ballot among its replicas, which is what a quorum read would write back (R8).
 */
import { compareBallots, equalBallots, ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { getNamePosition, objectKey } from '../../common/domain/cluster/hasher.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { encodeCursor, getResumeBound, parseCursor } from '../../common/domain/registers/list-cursor.ts';
import { describeUnreadableRecord, isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type {
  BodyReader,
  ByteRange,
  GetOutcome,
  GetRequest,
  ListedObject,
  ListOutcome,
  ListRequest,
} from '../../common/domain/registers/object-operation.ts';
import { isSystemName } from '../../common/domain/registers/partition.ts';
import type { NotApplied, Registers } from '../../common/domain/registers/register-update.ts';
import type { LiveRecord, ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { getSlice } from '../../common/encoding/system-record-encoding.ts';
import type { Log } from '../../common/ports/log.ts';
import { toMemoryCopy, type OpenCopy, type ReadOnlyStore } from '../../storage/read-only-store.ts';
import { formatDiskError } from '../../storage/io/disk-errors.ts';
import type { RegisterSummary } from '../../storage/io/store.ts';
import { catchDamaged } from '../../storage/io/unreadable.ts';
import { FailoverReader } from './failover-reader.ts';
import type { StoppedNodes } from './stopped-nodes.ts';

/** What one replica, or one copy of the system records, holds for a register. */
interface Candidate extends Pick<RegisterSummary, 'accepted' | 'version' | 'kind' | 'size' | 'isHidden'> {
  readonly dataShards?: number;
  readonly load: () => Promise<ObjectRecord | null>;
  /** Set for a copy of the system records, which includes the body. */
  readonly openBody?: OpenCopy;
}

const READ_ONLY: NotApplied = { kind: 'not-applied', code: 'DHT_ERR_NOT_READY', detail: 'the cluster is stopped' };
const CORRUPT_RECORD = {
  code: 'DHT_ERR_DATA_DAMAGED',
  detail: 'its record is corrupt in every directory that has it',
} as const;

/** Every write fails. Listings support no delimiter. */
export function createOfflineRegisters(nodes: StoppedNodes, log: Log): Registers {
  const merged = new MergedStores(nodes, log);
  const reject = (): Promise<NotApplied> => Promise.resolve(READ_ONLY);
  return {
    get: (request) => merged.get(request),
    list: (request) => merged.list(request),
    update: reject,
    stage: reject,
    copyBody: reject,
    discardBody: () => undefined,
    serialize: () => Promise.reject(new DhtError(READ_ONLY.code, READ_ONLY.detail)),
  };
}

class MergedStores {
  readonly #nodes: StoppedNodes;
  readonly #log: Log;

  constructor(nodes: StoppedNodes, log: Log) {
    this.#nodes = nodes;
    this.#log = log;
  }

  async get({ name, wantBody }: GetRequest): Promise<GetOutcome> {
    const copies = isSystemName(name) ? await this.#readSystemCopies(name) : [];
    const winners = await this.#selectReadable(name, [...(await this.#findCandidates(name)), ...copies]);
    if (winners[0]?.kind !== 'object') return { kind: 'absent' };
    const record = await this.#load(name, winners);
    if (record === null) {
      const lost = isSystemName(name) ? null : { lostRecord: describeUnreadableRecord(winners[0].version) };
      return { kind: 'unavailable', ...CORRUPT_RECORD, ...lost };
    }
    const open = (range: ByteRange): BodyReader => this.#openBody(name, record, range, winners);
    try {
      const { where, size } = record.body;
      const body = wantBody && where === 'inline' ? await readAll(open({ offset: 0, length: size })) : null;
      return { kind: 'found', record, body, open };
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      return { kind: 'unavailable', code: error.code, detail: error.message };
    }
  }

  async list({ prefix, delimiter, limit, cursor, from = null, ...options }: ListRequest): Promise<ListOutcome> {
    const position = cursor === null ? null : parseCursor(cursor);
    if (delimiter !== null || (cursor !== null && position?.kind !== 'name'))
      return { kind: 'failed', code: 'DHT_ERR_REQUEST_INVALID', detail: 'unsupported delimiter or cursor' };
    const start = position === null ? from : getResumeBound(position);
    const pages = await Promise.all(this.#nodes.stores.map((store) => store.scanNames(prefix, start, limit)));
    const allNames = [...new Set(pages.flatMap(({ entries }) => entries.map(({ name }) => name)))].sort(compareNames);
    // Each page is complete up to the first `limit` names of the union.
    const names = allNames.slice(0, limit);
    const objects: ListedObject[] = [];
    for (const name of names) {
      const winners = await this.#selectReadable(name, await this.#findCandidates(name));
      const [winner] = winners;
      if (winner?.kind !== 'object' || (winner.isHidden && options.includesHidden !== true)) continue;
      const record = options.records === 'all' ? await this.#load(name, winners) : undefined;
      if (record === null && options.includesCorrupt !== true) return { kind: 'failed', ...CORRUPT_RECORD };
      const lost = record === null && { lostRecord: describeUnreadableRecord(winner.version) };
      objects.push({ name, size: winner.size, version: winner.version, ...(record && { record }), ...lost });
    }
    const isLast = allNames.length <= limit && pages.every((page) => page.isLast);
    const next = isLast ? null : encodeCursor({ kind: 'name', text: names.at(-1) ?? '' });
    return { kind: 'page', objects, commonPrefixes: [], cursor: next };
  }

  /**
   * Like `selectWinners`, but omits a coded write that was never chosen, because these directories may have too few of
   * its shards. One that may have been acknowledged always wins, so that an outdated version cannot pass for current.
   */
  async #selectReadable(name: string, candidates: readonly Candidate[]): Promise<readonly Candidate[]> {
    const winners = selectWinners(candidates);
    const { dataShards = 1, version = ZERO_BALLOT } = winners[0] ?? {};
    // The version is the lowest ballot under which the record was ever proposed.
    if (dataShards === 1 || !(await this.#nodes.isUnchosen(name, version))) return winners;
    const rest = candidates.filter((candidate) => !winners.includes(candidate));
    // A previous replica, which has no ballot here, must not win.
    return rest.every(({ accepted }) => equalBallots(accepted, ZERO_BALLOT))
      ? []
      : await this.#selectReadable(name, rest);
  }

  /**
   * A previous replica misses later deletes, whose tombstones may have been purged. It therefore counts only where the
   * current replicas lack a quorum, and only if none of them has purged a newer tombstone (R12).
   */
  async #findCandidates(name: string): Promise<readonly Candidate[]> {
    const { keyBits } = this.#nodes.layout;
    const key = objectKey(name, keyBits);
    const { current, previous, hasQuorum } = this.#nodes.getReplicas(getNamePosition(name, keyBits));
    const collect = async (stores: typeof current): Promise<Candidate[]> =>
      (await Promise.all(stores.map((store) => readCandidates(store, key, name)))).flat();
    const candidates = await collect(current);
    // Without its ballot, a previous replica cannot win, but can supply the last intact copy of the winning version.
    if (hasQuorum && candidates.length > 0) return [...candidates, ...(await collect(previous)).map(withoutBallot)];
    if (hasQuorum) return candidates;
    const mayBePurged = ({ accepted }: Candidate): boolean =>
      candidates.length === 0 && current.some(({ state }) => compareBallots(accepted, state.getWatermark(key)) <= 0);
    return [...candidates, ...(await collect(previous)).filter((candidate) => !mayBePurged(candidate))];
  }

  /** Buckets, KMS keys and the keyring are never deleted, so an old copy cannot resurrect one. */
  async #readSystemCopies(name: string): Promise<readonly Candidate[]> {
    const { stores, layout } = this.#nodes;
    const key = objectKey(name, layout.keyBits);
    const candidates: Candidate[] = [];
    for (const { systemCopy } of stores) {
      const slice = await systemCopy.readSlice(layout.clusterId, getSlice(key)).catch(this.#warn(name));
      const found = slice?.records.find((candidate) => candidate.key === key);
      if (found === undefined) continue;
      const { accepted, record, body } = found;
      candidates.push({
        accepted,
        version: record.version,
        kind: record.kind,
        size: body.length,
        isHidden: false,
        load: () => Promise.resolve(record),
        openBody: () => Promise.resolve(toMemoryCopy('a copy of the system records', body)),
      });
    }
    return candidates;
  }

  async #load(name: string, winners: readonly Candidate[]): Promise<LiveRecord | null> {
    let placeholder: LiveRecord | null = null;
    for (const { load } of winners) {
      const record = await load().catch(this.#warn(name));
      if (record?.kind !== 'object') continue;
      if (!isLostRecord(record)) return record;
      placeholder ??= record;
    }
    return placeholder;
  }

  /** A body is immutable, so any store that has its ID will do. */
  #openBody(name: string, { body }: LiveRecord, range: ByteRange, winners: readonly Candidate[]): BodyReader {
    const key = objectKey(name, this.#nodes.layout.keyBits);
    const sources = [
      ...this.#nodes.bodyStores.map((store) => store.listCopies(key, body)),
      ...winners.flatMap(({ openBody }) => (openBody === undefined ? [] : [[openBody].values()])),
    ];
    const { missingNodes } = this.#nodes.getReplicas(getNamePosition(name, this.#nodes.layout.keyBits));
    return new FailoverReader({ onDamage: this.#warn(name), missingNodes }, body, range, sources);
  }

  #warn(name: string): (error: unknown) => undefined {
    return (error) => {
      this.#log.warn('Skipping a damaged replica', { register: name, detail: formatDiskError(error) });
    };
  }
}

/** Returns at most one. If the index is damaged at the key, it is searched by name. */
async function readCandidates(store: ReadOnlyStore, key: ObjectKey, name: string): Promise<readonly Candidate[]> {
  const toCandidates = (summary: RegisterSummary | null): Candidate[] =>
    summary === null || summary.kind === 'none' ? [] : [{ ...summary, load: () => store.load(key) }];
  const candidates = await catchDamaged(store.readSummary(key).then(toCandidates));
  if (candidates !== null) return candidates;
  const { entries } = await store.scanNames(name, null, 1);
  return entries
    .filter((entry) => entry.key === key)
    .map((entry) => ({ ...entry, load: () => store.loadAt(entry.recordAt, entry.recordBytes) }));
}

function withoutBallot(candidate: Candidate): Candidate {
  return { ...candidate, accepted: ZERO_BALLOT };
}

/** Returns the candidate with the highest ballot, and then the others with its version. They hold the same value. */
function selectWinners(candidates: readonly Candidate[]): readonly Candidate[] {
  const sorted = candidates.toSorted((a, b) => compareBallots(b.accepted, a.accepted));
  const [newest] = sorted;
  return newest === undefined ? [] : sorted.filter(({ version }) => equalBallots(version, newest.version));
}

async function readAll(reader: BodyReader): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) chunks.push(chunk);
  return Buffer.concat(chunks);
}
