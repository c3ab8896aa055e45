/**
 * Coordinates `dht drive offline`, `online` and `replace`. The coordinator checks the cluster's tolerance, and any
 * running node of the drive's host passes the action to their supervisor. Source: protocol#drive-service.
 */
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { DriveServiceJson } from '../../../common/domain/http/drive-types.ts';
import { CONFIRMATION_FILE } from '../../../common/domain/drives/drive-confirmation.ts';
import type { DriveAction, DriveRequest, SupervisedDrive } from '../../../common/domain/drives/drive-control.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { LayoutMember } from '../../../common/domain/cluster/layout.ts';
import { parseAddress } from '../../../common/domain/cluster/node-address.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { Random } from '../../../common/ports/random.ts';
import { getReply, type CallOutcome, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { MemberReport, RequestOf } from '../../../rpc/protocol/message.ts';
import { findBehindMembers } from '../../status/health/health-verdict.ts';
import { callMembers } from '../../status/member-calls.ts';
import type { DriveServiceRequest } from '../../status/node-service.ts';
import { isAvailableWithout } from '../../status/health/tolerance.ts';

const QUERY_TIMEOUT_MS = 3_000;
/** The supervisor may have to wait for a hung drive several times. */
const ACTION_TIMEOUT_MS = 25_000;
const CLAIM_ATTEMPTS = 3;
const MAX_BACKOFF_MS = 1_000;

export interface DriveServiceDeps {
  readonly caller: PeerCaller;
  readonly sleeper: Sleeper;
  readonly random: Random;
  /** @throws DhtError if the node has no cluster. */
  readonly getView: () => ClusterView;
  readonly fetchReports: () => Promise<ReadonlyMap<NodeId, MemberReport>>;
}

interface Target extends SupervisedDrive {
  /** HOST:/path */
  readonly name: string;
  /** A running node under the same supervisor. */
  readonly relay: LayoutMember;
}

/** @see NodeService.serviceDrive */
export async function serviceDrive(deps: DriveServiceDeps, request: DriveServiceRequest): Promise<DriveServiceJson> {
  const { action, isForced } = request;
  const target = await findTarget(deps, request.drive);
  const { name, member, state } = target;
  const commandId = deps.random.hex(8);
  if (state === 'offline' && member !== null) await sendClaim(deps, { action: 'clear', member, commandId });
  if (action === 'offline' && (state === 'offline' || state === 'stopping')) return { drive: name, member, state };
  // The supervisor rejects the replacement of a running drive, for a better reason than the tolerance.
  const needsCheck = action === 'offline' || (action === 'replace' && state !== 'running');
  if (!needsCheck || member === null) return await runAction(deps, target, action);

  const release = (): Promise<unknown> => sendClaim(deps, { action: 'release', member, commandId });
  for (let attempt = 1; ; attempt++) {
    const verdict = await claimMember(deps, member, commandId);
    if (verdict === 'spare' || isForced) break;
    await release();
    if (verdict === 'needed' || attempt === CLAIM_ATTEMPTS) throw createRefusal(name, action, verdict);
    await deps.sleeper.wait(deps.random.intBelow(MAX_BACKOFF_MS));
  }
  const result = await runAction(deps, target, action).catch(async (error: unknown) => {
    if (error instanceof DhtError && error.code !== 'DHT_ERR_OUTCOME_UNKNOWN') await release();
    throw error;
  });
  // A node that is stopping still replies to other commands, so only the claim keeps them from counting on it.
  if (result.state !== 'stopping') await release();
  return result;
}

/**
 * Announces that the member is about to stop, and then checks that all data stays available. Two commands that pass
 * have both reached a quorum of the system range, so one of them has seen the other's claim.
 */
async function claimMember(
  deps: DriveServiceDeps,
  member: string,
  commandId: string,
): Promise<'spare' | 'needed' | 'contended'> {
  const { responders, claimed } = await sendClaim(deps, { action: 'claim', member, commandId });
  const reports = await deps.fetchReports();
  const { layout } = deps.getView();
  const evidence = { layout, reports, behind: findBehindMembers(layout, reports), newcomers: new Set<NodeId>() };
  // A cached report can outlive its member.
  const canSpare = (names: readonly string[]): boolean => {
    const lost = layout.members.filter(({ nodeId, name }) => names.includes(name) || !responders.has(nodeId));
    return isAvailableWithout(evidence, new Set(lost.map(({ nodeId }) => nodeId)));
  };
  if (canSpare([member, ...claimed])) return 'spare';
  return canSpare([member]) ? 'contended' : 'needed';
}

async function sendClaim(
  { caller, getView }: DriveServiceDeps,
  claim: Omit<RequestOf<'drive-claim'>, 'kind'>,
): Promise<{ readonly responders: ReadonlySet<NodeId>; readonly claimed: readonly string[] }> {
  const replies = await callMembers<'drive-claim'>(
    caller,
    getView(),
    { kind: 'drive-claim', ...claim },
    QUERY_TIMEOUT_MS,
  );
  const claimed = new Set(replies.values().flatMap(({ members }) => members));
  return { responders: new Set(replies.keys()), claimed: [...claimed] };
}

function createRefusal(name: string, action: DriveAction, verdict: 'needed' | 'contended'): DhtError {
  const reason =
    verdict === 'contended'
      ? `Another drive is being taken offline, and some data would be unavailable without both it and ${name}. ` +
        'Try again in a minute.'
      : action === 'offline'
        ? `Some data would be unavailable without ${name}. First restore the other drives, and let them catch up.`
        : `Some data is not known to be available, and the old drive ${name} may hold it. Keep that drive, and ` +
          'bring it or the other missing drives back.';
  return new DhtError('DHT_ERR_DRIVE_NEEDED', `${reason} See "dht status". To proceed anyway, use --force.`);
}

async function runAction(deps: DriveServiceDeps, target: Target, action: DriveAction): Promise<DriveServiceJson> {
  const outcome = await callSupervisor(deps, target.relay, { action, drive: target.path });
  const fault = getReply(outcome, 'fault');
  if (fault !== null) throw new DhtError(fault.code, fault.detail);
  const drive = getReply(outcome, 'drive-control-reply')?.drive ?? null;
  if (drive !== null) return { drive: target.name, member: drive.member, state: drive.state };
  const code = outcome.kind === 'no-reply' ? 'DHT_ERR_OUTCOME_UNKNOWN' : 'DHT_ERR_NOT_READY';
  throw new DhtError(code, `The host of ${target.name} did not reply. Repeat the command.`);
}

function callSupervisor(
  { caller }: DriveServiceDeps,
  relay: LayoutMember,
  request: DriveRequest,
): Promise<CallOutcome<'drive-control'>> {
  const timeoutMs = request.action === 'find' ? QUERY_TIMEOUT_MS : ACTION_TIMEOUT_MS;
  return caller.call<'drive-control'>(relay, { kind: 'drive-control', ...request }, timeoutMs);
}

/** Asks the supervisors instead of the layout, which lacks a drive that has been removed or has never joined. */
async function findTarget(deps: DriveServiceDeps, text: string): Promise<Target> {
  const [, pathHost, path] = /^(.+?):(\/.*)$/.exec(text) ?? [];
  const host = pathHost ?? parseAddress(text)?.host;
  if (host === undefined)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', `Invalid drive "${text}"; expected HOST:/path, as in "dht status".`);
  const { layout, unreachable } = deps.getView();
  const members = layout.members.filter((member) => isOnHost(member, host));
  const relays = members.filter(({ nodeId }) => !unreachable.has(nodeId));
  const request = { action: 'find', drive: path ?? text } as const;
  const outcomes = await Promise.all(relays.map((relay) => callSupervisor(deps, relay, request)));
  const targets = relays.flatMap((relay, index) => {
    const drive = outcomes[index] && getReply(outcomes[index], 'drive-control-reply')?.drive;
    return drive ? [{ ...drive, relay, name: `${host}:${drive.path}` }] : [];
  });
  const names = [...new Set(targets.map(({ member }) => member))];
  if (names.length > 1)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', `"${text}" is ambiguous. Name a member: ${names.join(', ')}.`);
  const target = targets.find(({ relay, member }) => relay.name !== member) ?? targets[0];
  if (target !== undefined) return target;
  const isMember = members.some(({ name }) => name === text);
  throw explainMissingTarget(text, host, { outcomes, isMember, isComplete: relays.length === members.length });
}

function isOnHost({ name, advertise, machine }: LayoutMember, host: string): boolean {
  const unbracketed = host.replace(/^\[(.*)\]$/, '$1');
  return machine === host || [name, advertise].some((address) => parseAddress(address)?.host === unbracketed);
}

function explainMissingTarget(
  text: string,
  host: string,
  search: {
    readonly outcomes: readonly CallOutcome<'drive-control'>[];
    readonly isMember: boolean;
    /** Whether every member of the host was asked. */
    readonly isComplete: boolean;
  },
): DhtError {
  const { outcomes, isMember, isComplete } = search;
  const conflict = (detail: string): DhtError => new DhtError('DHT_ERR_CONFLICT', detail);
  const replies = outcomes.flatMap((outcome) => getReply(outcome, 'drive-control-reply') ?? []);
  if (replies.some(({ isSupervised }) => !isSupervised))
    return conflict(
      `${host} runs a node with one data directory and no drive supervisor. To unmount its drive, stop that node. ` +
        'To replace the drive, start the node again with the same settings and an empty directory.',
    );
  if (!isMember && (replies.length > 0 || (isComplete && outcomes.length === 0)))
    return new DhtError('DHT_ERR_NOT_FOUND', `Unknown drive "${text}". "dht status" lists the drives.`);
  return conflict(
    `No running node shares a supervisor with ${text}. On ${host}, stop the server to unmount the drive. To replace ` +
      `it, mount the new drive, create the file "${CONFIRMATION_FILE}" in it, and start the server.`,
  );
}
