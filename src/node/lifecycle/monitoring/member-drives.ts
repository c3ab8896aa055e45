/**
 * Keeps the host, path and size of every member on every node, so that any of them can name a dead drive.
 *
 * Only a member revises its own record. The records spread by push-pull gossip, and each node saves them in a file.
 * In the layout, they would need a quorum for every change.
 * Source: protocol#drive-records.
 */
import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { LayoutMember } from '../../../common/domain/cluster/layout.ts';
import { MAX_FRAME_BODY_BYTES } from '../../../common/domain/limits.ts';
import type { MemberDrive } from '../../../common/domain/drives/member-drive.ts';
import { SerialQueue } from '../../../common/pacing/serial-queue.ts';
import type { TaskScope } from '../../../common/pacing/task-scope.ts';
import type { Disk } from '../../../common/ports/disk.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import { decodeDriveRecords, encodeDriveRecords, type DriveRecord } from '../../../rpc/protocol/health-messages.ts';
import type { ReplyOf, RequestOf } from '../../../rpc/protocol/message.ts';
import { readSmallFile, replaceSmallFile } from '../../status/small-file.ts';

const FILE_NAME = 'member-drives';
const DIGEST_LENGTH = 64;
const CHECK_INTERVAL_MS = 10_000;
/** A quiet host contacts a peer once in this many checks. A prime above most peer counts, so that each gets a turn. */
const QUIET_CHECKS = 13;
const RETRY_MS = 1_000;
const CALL_TIMEOUT_MS = 2_000;
/** A node gossips with this many successors, and beyond them at doubling distances. */
const NEAR_PEERS = 8;
/** The size of a pooled file system, such as a ZFS dataset, changes with every write to the pool. */
const MIN_SIZE_CHANGE = 0.01;

export interface MemberDrivesDeps {
  readonly self: NodeId;
  readonly scope: TaskScope;
  readonly caller: PeerCaller;
  readonly disk: Disk;
  /** The node's directory. */
  readonly directory: string;
  readonly getView: () => Pick<ClusterView, 'layout' | 'unreachable'> | null;
  /** Whether no partition can have occurred lately. See `ViewSource.isQuietSince`. */
  readonly isQuiet?: () => boolean;
  readonly describeOwnDrive: () => MemberDrive;
}

export class MemberDrives {
  readonly #deps: MemberDrivesDeps;
  readonly #records = new Map<NodeId, DriveRecord>();
  /** The peers that this node has contacted since its records or its layout last changed. */
  #syncedPeers = new Set<NodeId>();
  #encoded: { readonly digest: string; readonly bytes: Uint8Array } | null = null;
  #savedDigest: string | null = null;
  readonly #saves = new SerialQueue();
  #isLoaded = false;
  #isSyncing = false;
  #checkCount = 0;

  constructor(deps: MemberDrivesDeps) {
    this.#deps = deps;
  }

  /** Omits the members whose record has not arrived. */
  list(): ReadonlyMap<NodeId, MemberDrive> {
    const drives = new Map(Array.from(this.#records, ([nodeId, { drive }]) => [nodeId, drive]));
    return drives.set(this.#deps.self, this.#deps.describeOwnDrive());
  }

  start(): void {
    const { scope, disk, directory } = this.#deps;
    scope.run('drive records', async () => {
      // The peers restore a missing or damaged file.
      const file = await readSmallFile(disk, `${directory}/${FILE_NAME}`, MAX_FRAME_BODY_BYTES).catch(() => null);
      this.#isLoaded = true;
      this.#merge(file === null ? [] : this.#decodeFile(file));
    });
    scope.every(CHECK_INTERVAL_MS, 'drive records', () => {
      // Anti-entropy, for the changes that a partition kept from this node.
      const peers = this.#listPeers();
      const peer = peers[this.#checkCount++ % peers.length];
      const isDue = this.#deps.isQuiet?.() !== true || this.#checkCount % QUIET_CHECKS === 0;
      if (peer !== undefined && isDue) this.#syncedPeers.delete(peer.nodeId);
      this.#merge([]);
    });
  }

  onLayout(): void {
    this.#invalidate();
    this.#merge([]);
  }

  handle({ digest, body }: RequestOf<'drives'>): ReplyOf<'drives'> {
    this.#merge(body);
    const own = this.#encode().digest;
    return { kind: 'drives-reply', digest: own, body: own === digest ? [] : [...this.#records.values()] };
  }

  /** Resolves when any pending save has finished. */
  close(): Promise<void> {
    return this.#saves.drain();
  }

  #decodeFile(file: Buffer): readonly DriveRecord[] {
    const [digest, bytes] = [file.toString('latin1', 0, DIGEST_LENGTH), file.subarray(DIGEST_LENGTH)];
    if (hash('sha256', bytes) !== digest) return [];
    this.#savedDigest = digest;
    return decodeDriveRecords(bytes);
  }

  /** Adopts the newer records, drops those of non-members, and then saves and spreads any change. */
  #merge(records: readonly DriveRecord[]): void {
    const { scope, getView } = this.#deps;
    const members = new Set(getView()?.layout.members.map(({ nodeId }) => nodeId));
    for (const record of records)
      if ((members.size === 0 || members.has(record.nodeId)) && isNewer(record, this.#records.get(record.nodeId)))
        this.#set(record);
    if (!this.#isLoaded || members.size === 0 || scope.isStopped) return;
    this.#reviseOwnRecord(members);
    for (const nodeId of this.#records.keys())
      if (!members.has(nodeId) && this.#records.delete(nodeId)) this.#invalidate();
    void this.#saves.run(() => this.#save());
    if (!this.#isSyncing) scope.run('drive gossip', () => this.#syncWithPeers());
  }

  /** Also overrides an outdated record that a peer has returned after this node lost its file. */
  #reviseOwnRecord(members: ReadonlySet<NodeId>): void {
    const { self, describeOwnDrive } = this.#deps;
    const [record, drive] = [this.#records.get(self), describeOwnDrive()];
    if (members.has(self) && (record === undefined || !isSameDrive(record.drive, drive)))
      this.#set({ nodeId: self, revision: (record?.revision ?? 0) + 1, drive });
  }

  #set(record: DriveRecord): void {
    this.#records.set(record.nodeId, record);
    this.#invalidate();
  }

  #invalidate(): void {
    this.#encoded = null;
    this.#syncedPeers = new Set();
  }

  #encode(): { readonly digest: string; readonly bytes: Uint8Array } {
    if (this.#encoded !== null) return this.#encoded;
    const bytes = encodeDriveRecords([...this.#records.values()].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1)));
    return (this.#encoded = { digest: hash('sha256', bytes), bytes });
  }

  /** Never rejects. After a failure, as on a full volume, the next check tries again. */
  async #save(): Promise<void> {
    const { disk, directory } = this.#deps;
    const { digest, bytes } = this.#encode();
    if (digest === this.#savedDigest) return;
    try {
      await replaceSmallFile(disk, `${directory}/${FILE_NAME}`, Buffer.concat([Buffer.from(digest), bytes]));
      await disk.syncDirectory(directory);
      this.#savedDigest = digest;
    } catch {
      this.#savedDigest = null;
    }
  }

  async #syncWithPeers(): Promise<void> {
    const { scope } = this.#deps;
    this.#isSyncing = true;
    try {
      while (!scope.isStopped) {
        const synced = this.#syncedPeers;
        const pending = this.#listPeers().filter(({ nodeId }) => !synced.has(nodeId));
        if (pending.length === 0) return;
        const results = await Promise.all(pending.map((peer) => this.#syncWith(peer)));
        for (const [index, { nodeId }] of pending.entries()) if (results[index] === true) synced.add(nodeId);
        if (results.includes(false)) await scope.wait(RETRY_MS);
      }
    } finally {
      this.#isSyncing = false;
    }
  }

  /** Pulls the peer's records if they differ, and pushes these if they still do. Returns false to be retried. */
  async #syncWith(peer: LayoutMember, body: readonly DriveRecord[] = []): Promise<boolean> {
    const request = { kind: 'drives', digest: this.#encode().digest, body } as const;
    const outcome = await this.#deps.caller.call<'drives'>(peer, request, CALL_TIMEOUT_MS);
    const reply = getReply(outcome, 'drives-reply');
    if (reply === null) return outcome.kind === 'reply';
    this.#merge(reply.body);
    if (body.length > 0 || this.#records.size === 0 || reply.digest === this.#encode().digest) return true;
    return await this.#syncWith(peer, [...this.#records.values()]);
  }

  #listPeers(): readonly LayoutMember[] {
    const { self, getView } = this.#deps;
    const view = getView();
    const live = view?.layout.members.filter(({ nodeId }) => nodeId === self || !view.unreachable.has(nodeId)) ?? [];
    const index = live.findIndex(({ nodeId }) => nodeId === self);
    const successors = index === -1 ? [] : [...live.slice(index + 1), ...live.slice(0, index)];
    return successors.filter((_, i) => i < NEAR_PEERS || Number.isInteger(Math.log2(i)));
  }
}

/** A member that has lost its file may reuse a revision, so the contents break a tie. */
function isNewer(record: DriveRecord, known: DriveRecord | undefined): boolean {
  if (record.revision !== known?.revision) return record.revision > (known?.revision ?? 0);
  return Buffer.compare(encodeDriveRecords([record]), encodeDriveRecords([known])) > 0;
}

function isSameDrive(a: MemberDrive, b: MemberDrive): boolean {
  const isSameSize = Math.abs(a.totalBytes - b.totalBytes) <= MIN_SIZE_CHANGE * b.totalBytes;
  return isSameSize && isDeepStrictEqual({ ...a, totalBytes: 0 }, { ...b, totalBytes: 0 });
}
