/**
 * Lets the hosts of `dht server` share a random cluster secret, given only the same root credentials. Each connection
 * carries one request and one reply, as lines of JSON.
 *
 * @see docs/internals/protocol/membership.md#enrollment
 */
import { hash } from 'node:crypto';
import type { AuditLog } from '../../api/http/telemetry/audit-log.ts';
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ByteNetwork, ByteStream, RejectedConnection } from '../../common/ports/byte-network.ts';
import type { Random } from '../../common/ports/random.ts';
import type { HostList, ListedHost } from '../../compat/minio/server/server-drives.ts';
import type { Credential } from '../../iam/identity/identities.ts';
import { parseClusterSecret, type TransportKeys } from '../../platform/runtime/secrets/cluster-secret.ts';
import { RefusalError } from '../refusal.ts';
import type { StaticKey } from '../../iam/identity/secret-encryption.ts';
import { generateStoredSecret, parseStoredSecret } from '../stored-secret.ts';
import {
  assessRename,
  assessRound,
  findAdmission,
  isForming,
  replySchema,
  requestSchema,
  type GrantedSecret,
  type Contact,
  type EnrollmentReply,
  type EnrollmentRequest,
  type EnrollmentGrant,
  type HostState,
  type PendingRename,
  type RenameVerdict,
} from './enrollment-rules.ts';
import { FailureLog } from './failure-log.ts';
import { PasswordKeys, PASSWORD_SALT_BYTES, type PasswordKeysDeps } from './password-keys.ts';

const DIAL_TIMEOUT_MS = 2_000;
const MESSAGE_TIMEOUT_MS = 10_000;
const MAX_MESSAGE_BYTES = 16 * 1024;
const MAX_OPEN_REQUESTS = 256;
const POLL = { fastMs: 400, fastRounds: 50, slowMs: 2_000 };
/** An unchanged progress report is repeated less often. */
const REPORT = { changedMs: 2_000, unchangedMs: 30_000 };
/** How long a rename waits for a host to check the credentials. A flood of handshakes can delay that indefinitely. */
const MAX_CHECKING_MS = 20_000;
const SECRET_ID_LENGTH = 8;
const WAITING_ADVICE =
  'a new cluster needs all hosts, and an existing one a quorum, with the same root credentials; restart a server ' +
  'that still runs with directories with these URLs; if hosts were lost, run "dht status" on a surviving one';
const LOST_SECRET_ADVICE =
  'the drives hold data, but no .dht/cluster-secret. If no other host has the secret, restore that file, or set the ' +
  'previous DHT_CLUSTER_SECRET_FILE on all hosts';
const CHECKING = 'it has yet to check the root credentials';
const WRONG_CREDENTIALS = "its MINIO_ROOT_USER or MINIO_ROOT_PASSWORD differs from this host's";

/** The drives of this host. */
export interface EnrollingDrives {
  /** Whether any node has reported a cluster since the start. */
  readonly hasSeenCluster: boolean;
  /** Whether every drive's node is running, and has no cluster. */
  readonly areNodesEmpty: boolean;
  /** Asks the cluster if this host's root key is current. If so, returns the secret of the node that asked. */
  requestGrant(): Promise<EnrollmentGrant>;
}

export interface EnrollmentDeps extends PasswordKeysDeps {
  readonly random: Random;
  readonly createNetwork: (keys: TransportKeys) => ByteNetwork;
  readonly drives: EnrollingDrives;
  /** Null if auditing is off. */
  readonly audit: AuditLog | null;
}

export interface EnrollmentOptions extends HostList {
  readonly kmsKey?: StaticKey | null | undefined;
  readonly rootKey: Credential;
  readonly listenHost: string;
  /** Null if no drive has one. */
  readonly storedSecret: string | null;
  /** Whether no drive has ever held a node. */
  readonly isUnused: boolean;
  /** That of the drives' pending or latest rename. */
  readonly renameId?: string | undefined;
  readonly pendingRename?: PendingRename | undefined;
}

export class Enrollment {
  readonly #deps: EnrollmentDeps;
  readonly #options: EnrollmentOptions;
  readonly #keys: PasswordKeys;
  readonly #failureLog: FailureLog;
  readonly #salt: string;
  readonly #digest: string;
  /** The hosts whose last verdict was that the credentials differ. */
  readonly #mismatches = new Set<string>();
  #admission: GrantedSecret | null;
  /** Null until the first round of a pending rename. */
  #renameVerdict: RenameVerdict | null;
  readonly #startedAtMs: number;
  #absentAtMs = -Infinity;
  #openRequests = 0;
  #lastReport: { readonly detail: string; readonly atMs: number };

  constructor(deps: EnrollmentDeps, options: EnrollmentOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#keys = new PasswordKeys(deps, options.rootKey);
    this.#failureLog = new FailureLog(deps.scope.clock, deps.log);
    this.#salt = deps.random.hex(PASSWORD_SALT_BYTES);
    this.#digest = hash('sha256', options.configuration);
    this.#admission = options.storedSecret === null ? null : { secret: options.storedSecret };
    this.#renameVerdict = options.pendingRename === undefined ? { kind: 'proceed' } : null;
    this.#startedAtMs = deps.scope.clock.monotonicNow();
    this.#lastReport = { detail: '', atMs: this.#startedAtMs };
  }

  /**
   * Serves other hosts until the scope stops.
   *
   * @returns The cluster secret once this host has it and may rename its drives, or null if the scope stops first.
   * @throws RefusalError if the drives belong to another host, or a system error if the port cannot be bound.
   */
  async start(): Promise<GrantedSecret | null> {
    const { scope, log, drives, createNetwork } = this.#deps;
    const { listenHost, self, hosts } = this.#options;
    const network = createNetwork({
      outgoing: { identity: this.#salt, psk: await this.#keys.derive(this.#salt) },
      findIncoming: (salt, address) => this.#keys.find(salt, address),
    });
    const listener = await network.listen(
      listenHost,
      self.enrollment.port,
      (stream) => void this.#serve(stream),
      (rejection) => this.#recordRejection(rejection),
    );
    scope.onStop(() => void listener.close());
    if (this.#isWaiting)
      log.info('Contacting the other hosts', { host: self.name, hosts: hosts.length, port: listener.port });
    let rounds = 0;
    const poll = async (): Promise<number> => {
      if (this.#isWaiting || (!drives.hasSeenCluster && drives.areNodesEmpty)) await this.#runRound(network);
      return ++rounds < POLL.fastRounds ? POLL.fastMs : POLL.slowMs;
    };
    scope.every(POLL.fastMs, 'enrollment', poll, { startsNow: true });
    await scope.waitUntil(() => !this.#isWaiting || this.#renameVerdict?.kind === 'refuse', POLL.fastMs / 4);
    if (this.#renameVerdict?.kind === 'refuse') throw new RefusalError(this.#renameVerdict.detail);
    return scope.isStopped ? null : this.#admission;
  }

  get #isWaiting(): boolean {
    return this.#admission === null || this.#renameVerdict?.kind !== 'proceed';
  }

  #getState(): HostState {
    if (this.#admission === null) return this.#options.isUnused ? 'blank' : 'used';
    return this.#deps.drives.areNodesEmpty ? 'empty' : 'used';
  }

  async #runRound(network: ByteNetwork): Promise<void> {
    const { scope, log, random } = this.#deps;
    const { hosts, self, pendingRename, isUnused } = this.#options;
    const startedAtMs = scope.clock.monotonicNow();
    const others = hosts.filter(({ name }) => name !== self.name);
    const contacts = await Promise.all(
      others.map((host) => this.#contact(network, host).then((it) => this.#adopt(it))),
    );
    const local = { state: this.#getState(), digest: this.#digest, isFirst: hosts[0]?.name === self.name };
    const { isClusterAbsent, mayGenerate, obstacles } = assessRound(local, contacts);
    if (isClusterAbsent) this.#absentAtMs = startedAtMs;
    if (pendingRename !== undefined && (this.#renameVerdict?.kind ?? 'wait') === 'wait') {
      this.#renameVerdict = assessRename(pendingRename, listSecretIds(this.#admission, this.#options), contacts);
      if (this.#renameVerdict.kind === 'wait') return this.#report(this.#renameVerdict.detail, null);
    }
    if (this.#admission !== null) return;
    if (!isUnused) return this.#report(obstacles.join('; ') || 'no host has sent the secret', LOST_SECRET_ADVICE);
    if (!mayGenerate)
      return this.#report(obstacles.join('; ') || 'all hosts are new, and the first has yet to reach them all');
    this.#admission = { secret: generateStoredSecret(random, this.#options.kmsKey) };
    log.info('Generated the cluster secret, because all hosts are new');
  }

  /** Does not wait for the round: this host would still reply `blank`, and so permit a second secret. */
  #adopt(contact: Contact): Contact {
    if (this.#admission !== null) return contact;
    this.#admission = findAdmission(contact);
    if (this.#admission !== null) this.#deps.log.info('Received the cluster secret from another host');
    return contact;
  }

  #report(detail: string, advice: string | null = WAITING_ADVICE): void {
    const atMs = this.#deps.scope.clock.monotonicNow();
    if (atMs - this.#lastReport.atMs < (detail === this.#lastReport.detail ? REPORT.unchangedMs : REPORT.changedMs))
      return;
    this.#lastReport = { detail, atMs };
    this.#deps.log.warn('Waiting for other hosts', { detail, ...(advice !== null && { advice }) });
  }

  /** Never rejects. */
  async #contact(network: ByteNetwork, { name, enrollment }: ListedHost): Promise<Contact> {
    const request = { name: this.#options.self.name, salt: this.#salt, needsSecret: this.#admission === null };
    let stream: ByteStream | undefined;
    try {
      stream = await network.dial(enrollment, DIAL_TIMEOUT_MS);
      this.#mismatches.delete(name);
      stream.write([encode(request)]);
      const reply = replySchema.parse(await receive(stream, this.#deps.scope));
      if (reply.secret !== undefined) parseClusterSecret(reply.secret);
      return { name, reply };
    } catch (error) {
      const failure = this.#describeFailure(name, enrollment.port, error);
      const waitedMs = this.#deps.scope.clock.monotonicNow() - this.#startedAtMs;
      return { name, failure, isPending: failure === CHECKING && waitedMs < MAX_CHECKING_MS };
    } finally {
      stream?.destroy();
    }
  }

  #describeFailure(name: string, port: number, error: unknown): string {
    if (error instanceof DhtError && error.code === 'DHT_ERR_PEER_UNAUTHENTICATED') {
      // OpenSSL sends one of these alerts for a wrong key, and "handshake failure" for one that it does not have yet.
      if (/DECRYPT_ERROR|ILLEGAL_PARAMETER/.test(String(getErrnoCode(error.cause)))) this.#mismatches.add(name);
      return this.#mismatches.has(name) ? WRONG_CREDENTIALS : CHECKING;
    }
    this.#mismatches.delete(name);
    const code = getErrnoCode(error);
    if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') return 'its name does not resolve';
    return `no valid reply from port ${port}${typeof code === 'string' ? ` (${code})` : ''}`;
  }

  /** Every host fails its first handshake, while its key is being derived. Only a wrong key counts. */
  #recordRejection({ remote, error }: RejectedConnection): void {
    if (getErrnoCode(error.cause) !== 'ERR_SSL_BINDER_DOES_NOT_VERIFY') return;
    this.#keys.recordFailure(stripPort(remote));
    this.#failureLog.record(stripPort(remote), 'differ');
  }

  /** Never rejects. The peer has proven that it has this host's root credentials. */
  async #serve(stream: ByteStream): Promise<void> {
    if (this.#openRequests >= MAX_OPEN_REQUESTS) return stream.destroy();
    const { scope } = this.#deps;
    const { promise: closed, resolve: onClose } = Promise.withResolvers<void>();
    this.#openRequests++;
    try {
      const request = requestSchema.parse(await receive(stream, scope, onClose));
      this.#keys.confirm(request.salt);
      const grant = request.needsSecret ? await this.#decideGrant(request, stream.remote) : {};
      const { self, renameId } = this.#options;
      const status = {
        state: this.#getState(),
        digest: this.#digest,
        secretIds: listSecretIds(this.#admission, this.#options),
      };
      stream.write([encode({ name: self.name, ...status, renameId, ...grant })]);
      await scope.withTimeout(closed, MESSAGE_TIMEOUT_MS);
    } catch {
      // The peer retries. A parse error would quote its message.
    } finally {
      this.#openRequests--;
      stream.destroy();
    }
  }

  async #decideGrant({ name }: EnrollmentRequest, remote: string): Promise<EnrollmentGrant> {
    const { scope, log, drives, audit } = this.#deps;
    if (this.#admission === null) return {};
    const absenceAgeMs = scope.clock.monotonicNow() - this.#absentAtMs;
    const grant: EnrollmentGrant = isForming(drives.hasSeenCluster, absenceAgeMs)
      ? { secret: this.#admission.secret }
      : await drives.requestGrant();
    if (grant.isRevoked === true) this.#failureLog.record(stripPort(remote), 'were revoked');
    if (grant.secret === undefined) return grant;
    log.info('Sent the cluster secret to a host', { host: name, remote });
    audit?.recordEnrollment(name, stripPort(remote));
    return grant;
  }
}

/** Empty if the secret is missing or damaged. The hashes are short, so that they cannot confirm a guess. */
function listSecretIds(admission: GrantedSecret | null, { kmsKey }: EnrollmentOptions): string[] {
  try {
    return parseStoredSecret(admission?.secret ?? '', kmsKey).accepted.map((secret) =>
      hash('sha256', `dht secret ID ${secret.toString('hex')}`).slice(0, SECRET_ID_LENGTH),
    );
  } catch {
    return [];
  }
}

/** @param remote - "ADDRESS:PORT", without brackets around an IPv6 address. */
function stripPort(remote: string): string {
  return remote.slice(0, remote.lastIndexOf(':'));
}

function encode(message: EnrollmentRequest | EnrollmentReply): Buffer {
  return Buffer.from(`${JSON.stringify(message)}\n`);
}

/** Returns the first message. @throws SyntaxError if it is malformed, too long or too late. */
async function receive(stream: ByteStream, scope: TaskScope, onClose?: () => void): Promise<unknown> {
  const { promise, resolve } = Promise.withResolvers<string>();
  let received = Buffer.alloc(0);
  stream.start({
    onBytes: (bytes) => {
      if (received.length + bytes.length > MAX_MESSAGE_BYTES) return stream.destroy();
      received = Buffer.concat([received, bytes]);
      if (bytes.includes('\n')) resolve(received.toString('utf8'));
    },
    onDrain: () => undefined,
    onClose: () => {
      resolve('');
      onClose?.();
    },
  });
  return JSON.parse((await scope.withTimeout(promise, MESSAGE_TIMEOUT_MS)) ?? '');
}
