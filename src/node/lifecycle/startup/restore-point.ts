/**
 * Decides how the copy of a data directory with a backup label starts, before anything in it is changed. For a restore,
 * the members compare their directories and agree on a restore point. The ordinary restore from snapshots follows.
 *
 * Source: protocol#backup.
 */
import { hasNodeMoved } from '../../../common/domain/cluster/address-change.ts';
import { selectRestorePoint, type DirectoryReport, type RestorePoint } from '../../../common/domain/cluster/backup.ts';
import { findRestore } from '../../../common/domain/cluster/restore.ts';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { abbreviateList } from '../../../common/domain/formatting/list-text.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { MAX_MEMBERS } from '../../../common/domain/limits.ts';
import { Sleeper } from '../../../common/pacing/sleeper.ts';
import { holdsEncryptionKey } from '../../../documents/reserved-names.ts';
import { getReply } from '../../../rpc/peer/peer-caller.ts';
import type { BackupCopy, LatestState } from '../../../storage/backup/backup-copy.ts';
import { createDetachedPeers, type DetachedPeers, type RestorePeersDeps } from './restore-peers.ts';
import { logRestoreProgress } from './restore-progress.ts';

export interface RestorePointContext extends Omit<RestorePeersDeps, 'store'> {
  readonly directory: string;
  readonly port: number;
  /** Called with what the restore is doing or waiting for. */
  readonly onProgress: (detail: string) => void;
}

const POLL_MS = 250;
const MAX_NAMED_FILES = 3;

/**
 * Resolves to null if no restore is pending. Waits for as long as members are missing or from another backup.
 *
 * @throws DhtError if the directory is an incomplete copy, and cannot start or be restored.
 */
export async function agreeOnRestorePoint(
  context: RestorePointContext,
  copy: BackupCopy,
): Promise<RestorePoint | null> {
  const { options, directory, deps } = context;
  const { id: backupId, layout, beganAtMs } = copy.label;
  const id = options.restore?.id;
  const showProgress = logRestoreProgress(deps, context.onProgress);
  const onProgress = (count: number): void => showProgress(`checking backup ${backupId}: ${count} log records read`);
  const check = { holdsKey: holdsEncryptionKey, onProgress };
  if (id === undefined || findRestore(layout, id) !== null) {
    if ((await copy.findLatestState(check)) !== null) return null;
    throw new DhtError(
      'DHT_ERR_ROLLED_BACK',
      `${directory} is a copy from backup ${backupId}, and was left unchanged. Start every node with --restore and a ` +
        `new ID. Only if this directory is no copy, delete ${copy.labelPath} instead`,
    );
  }
  context.onProgress(`restore ${id}: checking the copy from backup ${backupId}`);
  await rejectIfFilesAreMissing(context, copy);
  const report = describeCopy(copy, await copy.findLatestState(check));
  const point = await new RestorePointAgreement(context, copy, id, report).run();
  const fields = { backupId, beganAt: new Date(beganAtMs).toISOString() };
  if (point === 'latest') deps.log.info('The copy is complete; restoring its latest state', fields);
  else deps.log.warn('Restoring the state at the start of the backup; later writes are discarded', fields);
  return point;
}

async function rejectIfFilesAreMissing({ directory }: RestorePointContext, copy: BackupCopy): Promise<void> {
  const missing = await copy.listMissingFiles();
  if (missing.length === 0) return;
  const names = abbreviateList(missing, MAX_NAMED_FILES);
  throw new DhtError(
    'DHT_ERR_DATA_DAMAGED',
    `${directory} is an incomplete copy from backup ${copy.label.id}, and was left unchanged. These files of its log ` +
      `or index are missing or too short: ${names}. Copy the whole directory again, or use another backup. In a ` +
      `cluster, --restore-without omits this drive. As a last resort, delete ${copy.labelPath} and run ` +
      '"dht salvage", which recovers what the copy contains',
  );
}

function describeCopy(copy: BackupCopy, state: LatestState | null): DirectoryReport {
  const latest = state && {
    position: state.position,
    lastWriteMs: Number.isFinite(state.node.lastBatchMs) ? state.node.lastBatchMs : 0,
    peerPositions: state.node.listPeerPositions(),
  };
  return { backupId: copy.label.id, restorePoint: null, latest, lastIrreversibleMs: state?.lastIrreversibleMs };
}

class RestorePointAgreement {
  readonly #context: RestorePointContext;
  readonly #copy: BackupCopy;
  readonly #id: string;
  readonly #ownReport: DirectoryReport;
  readonly #peers: DetachedPeers;
  readonly #addresses: Set<string>;
  #lastLogged = '';

  constructor(context: RestorePointContext, copy: BackupCopy, id: string, ownReport: DirectoryReport) {
    const { deps, options, names } = context;
    const { nodeId, label } = copy;
    this.#context = context;
    this.#copy = copy;
    this.#id = id;
    this.#ownReport = ownReport;
    // At a new address, the old ones may belong to the original cluster.
    const known = hasNodeMoved(label.layout, nodeId, names.advertise) === false ? label.layout.members : [];
    this.#addresses = new Set([...options.join, ...known.map(({ advertise }) => advertise)]);
    const self = { nodeId, clusterId: label.layout.clusterId, random: deps.random.fork('restore point') };
    const reject = (): Promise<never> =>
      Promise.reject(new DhtError('DHT_ERR_NOT_READY', 'this node is restoring a backup'));
    this.#peers = createDetachedPeers(context, self, () => ownReport, reject);
  }

  async run(): Promise<RestorePoint> {
    const { deps, options, port } = this.#context;
    try {
      await this.#peers.server.listen(options.listenHost, port).catch((error: unknown) => {
        // The store would report any other error as a failure of the disk.
        throw new DhtError(
          'DHT_ERR_SETTING_INVALID',
          `${getErrorMessage(error)}. The copy keeps the ports of its original. Stop that, or start the copy in a ` +
            'network of its own. See docs/operations/restore.md#rehearse-a-restore',
        );
      });
      for (const sleeper = new Sleeper(deps.clock); ; await sleeper.wait(POLL_MS)) {
        const point = this.#decide(await this.#poll());
        if (point !== null) return point;
      }
    } finally {
      await this.#peers.close();
    }
  }

  async #poll(): Promise<ReadonlyMap<NodeId, DirectoryReport>> {
    const { names, options } = this.#context;
    const reports = new Map([[this.#copy.nodeId, this.#ownReport]]);
    const query = async (advertise: string): Promise<void> => {
      const [target, request] = [{ nodeId: null, advertise }, { kind: 'restore-point' }] as const;
      const outcome = await this.#peers.caller.call<'restore-point'>(target, request, options.tuning.transferTimeoutMs);
      const reply = getReply(outcome, 'restore-point-reply');
      if (outcome.kind !== 'reply' || reply?.restoreId !== this.#id) return;
      reports.set(outcome.from, reply);
      for (const address of reply.peers) if (this.#addresses.size < 2 * MAX_MEMBERS) this.#addresses.add(address);
    };
    const addresses = new Set([...this.#addresses, ...this.#peers.callers]);
    await Promise.all([...addresses].filter((address) => address !== '' && address !== names.advertise).map(query));
    return reports;
  }

  /** Returns null, and reports why, if the restore cannot proceed yet. */
  #decide(replies: ReadonlyMap<NodeId, DirectoryReport>): RestorePoint | null {
    const { label } = this.#copy;
    const without = this.#context.options.restore?.without ?? [];
    const members = label.layout.members.filter(({ state }) => state !== 'lost');
    const present = members.flatMap(({ nodeId, name }) => {
      const report = replies.get(nodeId);
      return report === undefined ? [] : [{ nodeId, name, report }];
    });
    const holder = present.find(({ name }) => without.includes(name));
    if (holder !== undefined)
      return this.#block(
        `${holder.name} is in --restore-without, but is running and has data. Remove it from the list, or ` +
          'empty its drive',
      );
    const missing = members.filter(({ nodeId, name }) => !replies.has(nodeId) && !without.includes(name));
    if (missing.length > 0)
      return this.#report(
        `waiting for ${missing.map(({ name }) => name).join(', ')}. Start every member from backup ${label.id} with ` +
          `--restore ${this.#id}. If a copy is lost or incomplete, restart all nodes with --restore-without NAME`,
      );
    const point = selectRestorePoint(label, new Map(present.map(({ nodeId, report }) => [nodeId, report])));
    if (point !== null) return point;
    const origins = present.map(({ name, report }) => `${name}: ${report.backupId || 'not from "dht backup"'}`);
    return this.#block(
      `the drives are from different backups (${origins.join(', ')}). Copy all of them from one backup, or empty the ` +
        'odd drive and name it in --restore-without',
    );
  }

  #block(reason: string): null {
    return this.#report(`cannot proceed: ${reason}`, 'error');
  }

  #report(detail: string, level: 'info' | 'error' = 'info'): null {
    this.#context.onProgress(`restore ${this.#id}: ${detail}`);
    if (detail !== this.#lastLogged) this.#context.deps.log[level]('Checking the backup', { id: this.#id, detail });
    this.#lastLogged = detail;
    return null;
  }
}
