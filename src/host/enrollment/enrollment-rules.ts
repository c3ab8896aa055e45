/**
 * Decides when a host of `dht server` generates, adopts or hands out the cluster secret. Does no I/O.
 *
 * @see docs/internals/protocol/membership.md#enrollment
 */
import * as z from 'zod';
import type { RootKeyVerdict } from '../drives/drive-state.ts';
import { describeMisplacedDrives } from '../drives/host-rename.ts';

/** How long a round that found no cluster stands in for the cluster's confirmation of the root key. */
export const ABSENCE_VALID_MS = 5_000;

/** `blank`: unused drives and no secret. `empty`: a secret, and no node has a cluster. `used`: anything else. */
const hostStateSchema = z.enum(['blank', 'empty', 'used']);
export type HostState = z.infer<typeof hostStateSchema>;

export const requestSchema = z.object({ name: z.string().max(300), salt: z.string(), needsSecret: z.boolean() });
export type EnrollmentRequest = z.infer<typeof requestSchema>;

export const replySchema = z.object({
  name: z.string(),
  state: hostStateSchema,
  /** The digest of the host's drive arguments, code and KMS key fingerprint. */
  digest: z.string(),
  /** Short hashes of the lines of the host's secret file, which tell clusters apart. */
  secretIds: z.array(z.string()).optional(),
  /** That of the latest rename of the host's drives, which may still be pending. */
  renameId: z.string().optional(),
  /** The text of the secret file. */
  secret: z.string().optional(),
  isRevoked: z.boolean().optional(),
  /** The member that confirmed the root key. After a pool is removed, no member may have a listed port. */
  seed: z.string().optional(),
  /** Whether the host is a member with a drive outside the root file system. */
  hasDataDrive: z.boolean().optional(),
  /** That of the cluster. */
  parity: z.number().optional(),
  /** That of the cluster, if it is enabled. */
  kmsKey: z.object({ name: z.string(), fingerprint: z.string() }).optional(),
});
export type EnrollmentReply = z.infer<typeof replySchema>;
export type EnrollmentGrant = Pick<
  EnrollmentReply,
  'secret' | 'isRevoked' | 'seed' | 'hasDataDrive' | 'parity' | 'kmsKey'
>;
/** The cluster secret, and what the host that sent it has reported. */
export type GrantedSecret = EnrollmentGrant & { readonly secret: string };

/** The result of asking the listed host `name`. */
export type Contact = { readonly name: string } & (
  | { readonly reply: EnrollmentReply }
  /** `isPending` means that the host is running, and will reply soon. */
  | { readonly failure: string; readonly isPending?: boolean }
);

export interface LocalHost {
  readonly state: HostState;
  readonly digest: string;
  /** Whether this host is the first in the list. */
  readonly isFirst: boolean;
}

export interface RoundOutcome {
  /** Whether every listed host has confirmed that it is in no cluster. */
  readonly isClusterAbsent: boolean;
  readonly mayGenerate: boolean;
  /** One line for each host that keeps this one waiting. */
  readonly obstacles: readonly string[];
}

/** @param contacts - One for every other listed host. */
export function assessRound(local: LocalHost, contacts: readonly Contact[]): RoundOutcome {
  const replies = contacts.flatMap((contact) => ('reply' in contact ? [contact.reply] : []));
  const obstacles = contacts.flatMap((contact) => {
    const obstacle = findObstacle(local, contact);
    return obstacle === null ? [] : [`${contact.name}: ${obstacle}`];
  });
  // A majority would not do: the missing host may be the only one that still has the cluster's data.
  const isClusterAbsent = local.state !== 'used' && obstacles.length === 0;
  const isSecretAbsent = [local, ...replies].every(({ state }) => state === 'blank');
  return { isClusterAbsent, mayGenerate: local.isFirst && isClusterAbsent && isSecretAbsent, obstacles };
}

/** The drives of this host are about to take its name. */
export interface PendingRename {
  /** The listed host that has their previous name, if it must confirm the rename. */
  readonly namesake: string | null;
  /** The ID of their previous rename. The namesake has the same one if they are its drives, or copies of them. */
  readonly previousId: string | undefined;
}

export type RenameVerdict =
  | { readonly kind: 'proceed' }
  | { readonly kind: 'wait' | 'refuse'; readonly detail: string };

/**
 * Decides whether the drives may take this host's name. Of the hosts that are down, it waits only for the namesake.
 *
 * @param contacts - One for every other listed host.
 */
export function assessRename(
  { namesake, previousId }: PendingRename,
  secretIds: readonly string[],
  contacts: readonly Contact[],
): RenameVerdict {
  const foreign = contacts.filter((contact) => {
    const others = getReply(contact)?.secretIds ?? [];
    return secretIds.length > 0 && others.length > 0 && !others.some((id) => secretIds.includes(id));
  });
  if (foreign.length > 0) {
    const detail =
      `${foreign.map(({ name }) => name).join(', ')}: it has another cluster secret than this host's drives, and ` +
      'clusters cannot be merged. Correct its DNS record, or stop the host whose drives do not belong here, and ' +
      'restart it with its own drives or empty ones. If the hosts formed an empty cluster while these drives were ' +
      'not mounted, keep these drives, and see docs/operations/addresses.md';
    return { kind: 'wait', detail };
  }
  const contact = contacts.find(({ name }) => name === namesake);
  if (contact !== undefined) {
    const reply = getReply(contact);
    if (reply === null) {
      const failure = 'failure' in contact ? contact.failure : `its address leads to ${contact.reply.name}`;
      const finding = `which has yet to confirm that it has been renamed too (${failure})`;
      return { kind: 'wait', detail: describeMisplacedDrives(contact.name, finding) };
    }
    if (reply.renameId === undefined || reply.renameId === previousId)
      return { kind: 'refuse', detail: describeMisplacedDrives(contact.name, 'which has not been renamed') };
  }
  const pending = contacts.flatMap((it) => ('failure' in it && it.isPending ? `${it.name}: ${it.failure}` : []));
  return pending.length === 0 ? { kind: 'proceed' } : { kind: 'wait', detail: pending.join('; ') };
}

/** A stale address may lead to a host of another cluster with the same root credentials, whose reply is ignored. */
function getReply(contact: Contact): EnrollmentReply | null {
  return 'reply' in contact && contact.reply.name === contact.name ? contact.reply : null;
}

export function findAdmission(contact: Contact): GrantedSecret | null {
  const reply = getReply(contact);
  return reply?.secret === undefined ? null : { ...reply, secret: reply.secret };
}

function findObstacle(local: LocalHost, contact: Contact): string | null {
  if ('failure' in contact) return contact.failure;
  const { name, state, digest, isRevoked } = contact.reply;
  if (name !== contact.name) return `its address leads to ${name}`;
  if (isRevoked === true) return 'the cluster has revoked these root credentials; use the current ones';
  if (state === 'used') return 'it is starting, or its cluster has no quorum to confirm the root credentials';
  return digest === local.digest
    ? null
    : 'it was started with other drive arguments, or another release, parity or KMS key';
}

/** Withholds the offer unless the cluster has confirmed that the root key is current. */
export function releaseIfConfirmed(verdict: RootKeyVerdict, offer: EnrollmentGrant): EnrollmentGrant {
  return verdict === 'current' && offer.secret !== undefined ? offer : { isRevoked: verdict === 'revoked' };
}

/**
 * Whether a host may hand out its secret without asking the cluster if the root key is current.
 *
 * @param absenceAgeMs - The time since the start of the last round that found no cluster.
 */
export function isForming(hasSeenCluster: boolean, absenceAgeMs: number): boolean {
  return !hasSeenCluster && absenceAgeMs < ABSENCE_VALID_MS;
}
