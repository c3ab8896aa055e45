/**
 * Opens the node's store at startup. If the log is corrupt and the cluster has a quorum without this node, the node
 * restarts empty under a new identity. Otherwise, it fails to start and leaves its disk unchanged. See
 * corrupt-log-startup.ts.
 */
import { getBallotWallMs } from '../../../common/domain/registers/ballot.ts';
import { KEEP_DRIVE_ADVICE } from '../../../common/domain/drives/drive-confirmation.ts';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import { formatAddress, type NodeAddress } from '../../../common/domain/cluster/node-address.ts';
import { getMinVersion } from '../../../common/domain/cluster/protocol-versions.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import { Dialer } from '../../../rpc/peer/dialer.ts';
import { PeerClient } from '../../../rpc/peer/peer-client.ts';
import type { PeerMeters } from '../../../rpc/peer/peer-meters.ts';
import { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { Disk } from '../../../common/ports/disk.ts';
import { formatDiskError, isOutOfSpace } from '../../../storage/io/disk-errors.ts';
import { CEILING_LEAD_MS } from '../../../storage/index/promise-ceiling.ts';
import { renewIdentity } from '../../../storage/directory/identity-renewal.ts';
import { LocalStore, type LocalStoreDeps, type OpenOutcome } from '../../../storage/local-store.ts';
import { OLDER_INDEX } from '../../../upgrade/directory/older-index.ts';
import { decideCorruptLogStartup, type CorruptLogDecision } from './corrupt-log-startup.ts';
import { CLIENT_ONLY_HANDLER, createDetachedNode } from './detached-node.ts';
import { findPendingRestore } from './pending-restore.ts';
import { describeCopy, startOnCopy } from './plain-copy-start.ts';
import type { NodeCounters } from '../metrics/node-counters.ts';
import type { NodeDeps, NodeOptions } from '../node-options.ts';

const LOCK_RETRY_MS = 250;

export interface OpenStoreContext {
  readonly deps: NodeDeps;
  readonly options: NodeOptions;
  readonly address: NodeAddress;
  readonly directory: string;
  /** The node's disk, wrapped by the disk monitor and the directory guard. */
  readonly disk: Disk;
  readonly meters: PeerMeters;
  readonly counters: NodeCounters;
  readonly onFailure: (error: unknown) => void;
  /** Called when an object's stored data is corrupt. */
  readonly onCorrupt: (key: ObjectKey, cause?: 'body') => void;
  readonly onInventoryComplete: () => void;
  readonly onBodyDamaged: (bodyId: BodyId) => void;
  /** Called whenever another process is found to hold the directory lock. */
  readonly onWait: () => void;
  readonly onIndexBuild: () => void;
  readonly selectRestorePoint: NonNullable<LocalStoreDeps['selectRestorePoint']>;
}

/** @throws DhtError if the data directory is unusable. */
export async function openNodeStore(context: OpenStoreContext): Promise<LocalStore> {
  const {
    deps: { clock, log, random },
    directory,
    disk,
    counters,
  } = context;
  const outcome = await openWhenUnlocked(context).catch((error: unknown) => {
    throw adviseToKeepIfFull(toStartupError(directory, error));
  });
  if (outcome.kind !== 'corrupt') {
    const store = requireOpened(outcome, directory);
    if (context.options.versions.max < getMinVersion(store.node.layout()))
      await rejectProtocolMax(store, context.options);
    if (store.isCopy && findPendingRestore(store, context.options) === null) await startOnCopy(context, store);
    const isRolledBack = store.node.rolledBackAfter !== null && findPendingRestore(store, context.options) === null;
    return await (isRolledBack ? replaceRolledBackStore(context, store) : waitForPromiseCeiling(store, clock));
  }
  counters.corruptions.add(1, { stage: 'startup' });
  const corruption = `${outcome.file} at offset ${outcome.offset}: ${outcome.detail}`;
  const isCopy = outcome.isCopy === true;
  if (isCopy) log.error('The data directory is an incomplete copy', { detail: describeCopy(context), corruption });
  else
    log.error('Stored data is corrupt; checking whether the cluster has a quorum without this node', {
      directory,
      detail: corruption,
    });
  const decision = await queryCluster(context, outcome);
  if (decision.kind !== 'replace-identity') {
    if (isCopy) throw new DhtError('DHT_ERR_DATA_DAMAGED', describeCopy(context));
    const salvage = `"dht salvage --data-dir ${quoteArgument(directory)} --dry-run"`;
    const advice =
      decision.kind === 'alone'
        ? `. To see what can be repaired, run ${salvage}. If this is not a single node, restart it with --join instead`
        : ` because the cluster may still need it: ${decision.detail}. Start the other members, then restart this ` +
          `node. If there are none, or they are damaged too, run ${salvage}`;
    throw new DhtError('DHT_ERR_DATA_DAMAGED', `${corruption}. The data directory was left unchanged${advice}`);
  }
  log.error('Other replicas hold all acknowledged data; rejoining as a new member and keeping the old log', {
    directory,
  });
  await renewIdentity({ disk, random: random.fork('renewal') }, directory, decision.rejoinSeeds);
  return requireOpened(await open(context), directory);
}

/** Waits without a limit. Exiting would cause a crash loop, whose backoff delays the start once the lock is free. */
async function openWhenUnlocked(context: OpenStoreContext): Promise<OpenOutcome> {
  for (;;) {
    const outcome = await openWithStoredKeyBits(context);
    if (outcome.kind !== 'in-use') return outcome;
    context.onWait();
    await new Sleeper(context.deps.clock).wait(LOCK_RETRY_MS);
  }
}

/** Rejoins empty only if the cluster has a quorum without this node, which it lacks after a mass rollback. */
async function replaceRolledBackStore(context: OpenStoreContext, store: LocalStore): Promise<LocalStore> {
  const { deps, directory, disk } = context;
  const [addresses, isCopy] = [store.node.memberAddresses, store.isCopy];
  await store.close();
  const decision = await queryCluster(context, { nodeId: store.node.nodeId, addresses, isCopy });
  if (decision.kind !== 'replace-identity' && isCopy) throw new DhtError('DHT_ERR_ROLLED_BACK', describeCopy(context));
  if (decision.kind !== 'replace-identity')
    throw new DhtError(
      'DHT_ERR_ROLLED_BACK',
      `${directory} was rolled back, and was left unchanged because the cluster may still need it: ` +
        `${decision.kind === 'alone' ? 'no other member is known' : decision.detail}. To restore snapshots of all ` +
        'nodes, or after "dht salvage", start every node with --restore and a new ID',
    );
  deps.log.warn('The log was rolled back; rejoining as a new member and keeping the old log', { directory });
  await renewIdentity({ disk, random: deps.random.fork('renewal') }, directory, decision.rejoinSeeds);
  return requireOpened(await open(context), directory);
}

/**
 * After a crash, the store rejects all ballots up to the promise ceiling, a persisted upper bound on its Paxos promises
 * (R1). Ballots are timestamps, and the ceiling may be slightly ahead of the clock. This function waits until the clock
 * passes the ceiling, so that proposers need not use future timestamps. The wait is capped in case the clock was set
 * back.
 */
async function waitForPromiseCeiling(store: LocalStore, clock: Clock): Promise<LocalStore> {
  const aheadMs = Math.min(
    getBallotWallMs(store.registers.recoveredPromiseCeiling) + 1 - clock.wallNow(),
    CEILING_LEAD_MS,
  );
  if (aheadMs > 0)
    await new Promise<void>((resolve) => {
      clock.after(aheadMs, resolve);
    });
  return store;
}

/**
 * A member keeps its cluster's key bits whatever `--key-bits` says. A store without a layout is still rejected, because
 * its value is not known to be the cluster's.
 */
async function openWithStoredKeyBits(context: OpenStoreContext): Promise<OpenOutcome> {
  const { options, address } = context;
  const outcome = await open(context);
  if (outcome.kind !== 'foreign' || outcome.name !== formatAddress(address)) return outcome;
  const stored = await open({ ...context, options: withKeyBits(options, outcome.keyBits) });
  if (stored.kind !== 'opened') return stored.kind === 'in-use' ? stored : outcome;
  if (stored.store.node.layout() !== null) return stored;
  await stored.store.close();
  return outcome;
}

/** @throws DhtError, because the other members would reject this node. */
async function rejectProtocolMax(store: LocalStore, { versions }: NodeOptions): Promise<never> {
  const minVersion = getMinVersion(store.node.layout());
  await store.close();
  throw new DhtError(
    'DHT_ERR_PEER_VERSION',
    `the cluster requires peer protocol version ${minVersion}; remove --protocol-max ${versions.max}`,
  );
}

export function withKeyBits(options: NodeOptions, keyBits: number): NodeOptions {
  return { ...options, ring: { ...options.ring, keyBits } };
}

function open({
  deps: { clock, log, random, rules },
  options,
  address,
  directory,
  disk,
  counters,
  onFailure,
  onCorrupt,
  onBodyDamaged,
  onInventoryComplete,
  onIndexBuild,
  selectRestorePoint,
}: OpenStoreContext): Promise<OpenOutcome> {
  return LocalStore.open(
    {
      disk,
      clock,
      log,
      random: random.fork('storage'),
      onFailure,
      onBodyDamaged,
      onInventoryComplete,
      onIndexBuild,
      olderIndex: OLDER_INDEX,
      selectRestorePoint,
      onCorruption: (detail, key, cause) => {
        if (key !== null) onCorrupt(key, cause);
        counters.corruptions.add(1, { stage: 'read' });
        log.error('Stored data is corrupt', { directory, detail, ...(key !== null && { key }) });
      },
    },
    {
      directory,
      name: formatAddress(address),
      // The supervisor renames a node by renaming its directory, which is atomic.
      mayRename: options.deployment?.command === 'server',
      keyBits: options.ring.keyBits,
      ...options.tuning.store,
      bodies: options.tuning.bodies,
      resolveBeforeSync: !rules.replyAfterFsync,
      unlinkBeforeSync: !rules.unlinkAfterAccept,
      rules: rules,
      reuseIdAfterWipe: !rules.emptyDiskGetsNewId,
    },
  );
}

/** Wraps a filesystem error in a DhtError that names the directory. */
function toStartupError(directory: string, error: unknown): unknown {
  if (error instanceof DhtError || getErrnoCode(error) === undefined) return error;
  const code = isOutOfSpace(error) ? 'DHT_ERR_DISK_FULL' : 'DHT_ERR_DISK_FAILED';
  return new DhtError(code, `data directory ${directory} is not usable: ${formatDiskError(error)}`, { cause: error });
}

/** A full drive is intact. Without this advice, the status of any release would suggest replacing it. */
function adviseToKeepIfFull(error: unknown): unknown {
  if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_DISK_FULL') return error;
  return new DhtError(error.code, `${error.message.replace(/\.$/, '')}. ${KEEP_DRIVE_ADVICE}`, { cause: error });
}

function requireOpened(outcome: OpenOutcome, directory: string): LocalStore {
  switch (outcome.kind) {
    case 'opened':
      return outcome.store;
    case 'foreign':
      throw new DhtError(
        'DHT_ERR_DATA_DIR_FOREIGN',
        `${directory} belongs to ${outcome.name} with ${outcome.keyBits} key bits. To use it, start the node under ` +
          `that name with --key-bits ${outcome.keyBits}`,
      );
    case 'unsupported-version':
      throw new DhtError('DHT_ERR_DATA_DIR_NEWER', `${directory} has format version ${outcome.version}`);
    case 'in-use':
      throw new DhtError('DHT_ERR_DATA_DIR_IN_USE', `${directory} is locked by a running process`);
    case 'corrupt':
      throw new DhtError('DHT_ERR_DATA_DAMAGED', `${outcome.file} at offset ${outcome.offset}: ${outcome.detail}`);
  }
}

/** Queries the other members under a temporary node ID, because the old ID must never be used again. */
async function queryCluster(
  { deps, options, address, meters }: OpenStoreContext,
  corruptStore: { readonly nodeId: NodeId | null; readonly addresses: readonly string[]; readonly isCopy?: boolean },
): Promise<CorruptLogDecision> {
  const { clock, random } = deps;
  const { tuning } = options;
  if (corruptStore.nodeId === null) return { kind: 'blocked', detail: 'the node identity is unreadable' };
  const name = formatAddress(address);
  const advertise = options.advertise ?? name;
  // The fork labels only name independent random streams.
  const nodeId = random.fork('question').hex(16) as NodeId;
  const local = createDetachedNode({ nodeId, name, advertise }, options.versions);
  const caller = new PeerClient(
    {
      clock,
      random: random.fork('question peers'),
      dialer: new Dialer(deps),
      meters,
      local,
      handler: CLIENT_ONLY_HANDLER,
    },
    tuning.peer,
  );
  // A corrupt store yields addresses without node IDs, so `hasNodeMoved` does not apply.
  const hasMoved = !corruptStore.addresses.includes(advertise);
  const addresses = [...new Set([...(hasMoved ? [] : corruptStore.addresses), ...options.join])].filter(
    (candidate) => candidate !== advertise && (hasMoved || candidate !== name),
  );
  const decision = await decideCorruptLogStartup({ caller, clock }, tuning.corruptLogStartup, {
    nodeId: corruptStore.nodeId,
    addresses,
    advertise,
    isCopy: corruptStore.isCopy,
  });
  await caller.stop();
  return decision;
}
