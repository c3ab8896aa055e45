/**
 * Opens the node's store, or says why not. A log that can't be read back is the ring's to decide on (damaged-start.ts):
 * either the node gets a new identity and comes back empty beside its old log, or the start ends and nothing on disk
 * has changed.
 */
import { ballotWallMs } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { addressText, type NodeAddress } from '../../common/domain/node-address.ts';
import type { PeerIdentity } from '../../common/domain/peer-identity.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { LocalNode } from '../../rpc/peer/local-node.ts';
import type { RequestHandler } from '../../rpc/peer/peer-caller.ts';
import { PeerClient } from '../../rpc/peer/peer-client.ts';
import type { PeerMeters } from '../../rpc/peer/peer-meters.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { codeOf, diskErrorText, isFull } from '../../storage/bodies/body-disk.ts';
import { CEILING_LEAD_MS } from '../../storage/promise-ceiling.ts';
import { renewIdentity } from '../../storage/volume/identity-renewal.ts';
import { ObjectStore, type OpenOutcome } from '../../storage/object-store.ts';
import { decideDamagedStart, type DamagedOutcome } from './damaged-start.ts';
import { openWhenFree } from './lock-wait.ts';
import type { NodeCounters } from './node-counters.ts';
import type { NodeDeps, NodeOptions } from './node-options.ts';

export interface StoreOpening {
  readonly deps: NodeDeps;
  readonly options: NodeOptions;
  readonly address: NodeAddress;
  readonly directory: string;
  /** The node's, as the store is to use it. */
  readonly disk: Disk;
  readonly meters: PeerMeters;
  readonly counters: NodeCounters;
  readonly onFailure: (error: unknown) => void;
  /** The register is no longer whole here. */
  readonly onCorrupt: (key: ObjectKey) => void;
  /** What the start waits for, in words; null: it goes on. */
  readonly onHeldUp: (detail: string | null) => void;
}

/** Throws a DhtError when the directory can't be used. */
export async function openNodeStore(opening: StoreOpening): Promise<ObjectStore> {
  const {
    deps: { clock, log, random },
    directory,
    disk,
    counters,
  } = opening;
  const { lockWait } = opening.options.tuning;
  const outcome = await openWhenFree(
    clock,
    lockWait,
    () => open(opening),
    () => {
      log.warn('another process uses the data directory; waiting for it to end', {
        directory,
        waitMs: lockWait.waitMs,
      });
    },
  ).catch((error: unknown) => {
    throw startError(directory, error);
  });
  if (outcome.kind !== 'damaged') return pastPromises(openedOr(outcome, directory), clock);
  counters.corruptions.add(1, { stage: 'startup' });
  const what = `${outcome.file} at offset ${outcome.offset}: ${outcome.detail}`;
  log.error('stored data cannot be read back; asking the other members whether the ring can do without it', {
    directory,
    detail: what,
  });
  const verdict = await decide(opening, outcome);
  if (verdict.kind === 'needed') {
    throw new DhtError(
      'DHT_ERR_DATA_DAMAGED',
      `${what}. Nothing was changed, for the ring may need what is left of it: ${verdict.detail}. Start the ` +
        'other members, then this one again',
    );
  }
  log.error(
    'the ring has everything this node was told to keep: it comes back as a new member, and its old log stays ' +
      'beside the new one',
    { directory },
  );
  await renewIdentity({ disk, random: random.fork('renewal') }, directory, verdict.rejoin);
  return openedOr(await open(opening), directory);
}

/**
 * A node that ended without notice may have promised a moment ahead of its clock (R1). It waits for that moment, so
 * that nobody has to write with ballots of the future; not for longer, should the clock have been set back.
 */
async function pastPromises(store: ObjectStore, clock: Clock): Promise<ObjectStore> {
  const aheadMs = Math.min(ballotWallMs(store.promiseFloor) + 1 - clock.wallNow(), CEILING_LEAD_MS);
  if (aheadMs > 0)
    await new Promise<void>((resolve) => {
      clock.after(aheadMs, resolve);
    });
  return store;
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
}: StoreOpening): Promise<OpenOutcome> {
  return ObjectStore.open(
    {
      disk,
      clock,
      log,
      random: random.fork('storage'),
      onFailure,
      onDamage: (detail, key) => {
        if (key !== null) onCorrupt(key);
        counters.corruptions.add(1, { stage: 'read' });
        log.error('stored data cannot be read back', { directory, detail });
      },
    },
    {
      directory,
      name: addressText(address),
      keyBits: options.ring.keyBits,
      ...options.tuning.store,
      bodies: options.tuning.bodies,
      resolveBeforeSync: !rules.replyAfterFsync,
      unlinkBeforeSync: !rules.unlinkAfterAccept,
      keepsIdWithoutDisk: !rules.emptyDiskIsNew,
    },
  );
}

/** What keeps a store from opening, in words that name the directory. */
function startError(directory: string, error: unknown): unknown {
  if (error instanceof DhtError || codeOf(error) === undefined) return error;
  const code = isFull(error) ? 'DHT_ERR_DISK_FULL' : 'DHT_ERR_DISK_FAILED';
  return new DhtError(code, `the data directory ${directory} can't be used: ${diskErrorText(error)}`, { cause: error });
}

function openedOr(outcome: OpenOutcome, directory: string): ObjectStore {
  switch (outcome.kind) {
    case 'opened':
      return outcome.store;
    case 'foreign':
      throw new DhtError(
        'DHT_ERR_DATA_DIR_FOREIGN',
        `${directory} belongs to ${outcome.name} with M = ${outcome.keyBits}`,
      );
    case 'newer':
      throw new DhtError('DHT_ERR_DATA_DIR_NEWER', `${directory} has format version ${outcome.version}`);
    case 'in-use':
      throw new DhtError('DHT_ERR_DATA_DIR_IN_USE', `${directory} is used by a running process`);
    case 'damaged':
      throw new DhtError('DHT_ERR_DATA_DAMAGED', `${outcome.file} at offset ${outcome.offset}: ${outcome.detail}`);
  }
}

/** Asks under an id that no ring knows: the old one must say nothing any more. */
async function decide(
  { deps, options, address, meters }: StoreOpening,
  damaged: OpenOutcome & { kind: 'damaged' },
): Promise<DamagedOutcome> {
  const { clock, network, random } = deps;
  const { tuning } = options;
  if (damaged.nodeId === null) return { kind: 'needed', detail: 'not even whose directory it is can be read' };
  const name = addressText(address);
  const advertise = options.advertise ?? name;
  const identity: PeerIdentity = { nodeId: random.fork('question').hex(16) as NodeId, name, advertise, incarnation: 1 };
  const local: LocalNode = {
    versions: options.versions,
    identity: () => identity,
    clusterId: () => null,
    position: () => ({ boot: 1, position: 0 }),
    epoch: () => 0,
    isMember: () => false,
    onPeerSeen: () => undefined,
  };
  const handler: RequestHandler = { handle: () => Promise.reject(new Error('a node that only asks was asked')) };
  const caller = new PeerClient(
    { clock, random: random.fork('question peers'), network, meters, local, handler },
    tuning.peer,
  );
  const addresses = [...new Set([...damaged.addresses, ...options.join])].filter(
    (known) => known !== advertise && known !== name,
  );
  const verdict = await decideDamagedStart({ caller, clock }, tuning.damagedStart, {
    nodeId: damaged.nodeId,
    addresses,
  });
  await caller.stop();
  return verdict;
}
