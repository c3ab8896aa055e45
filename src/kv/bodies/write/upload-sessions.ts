/**
 * Receives ("stages") large object bodies from coordinators. Each body has one session, which writes its chunks to the
 * store in order. Replies are sent after the write, so the sender's window provides backpressure.
 *
 * The reply to an out-of-order chunk carries the offset to resume from. An idle session is closed, but its partial file
 * is kept for a later attempt.
 *
 * Uploads are accepted regardless of the sender's layout epoch, because a body is immutable and has no effect until an
 * object record references it. Source: protocol#large-bodies, protocol#connections, R3, R6.
 */
import { getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { getLinkPrefix, type BodyId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import { sumLengths } from '../../../common/encoding/bytes.ts';
import type { Timer } from '../../../common/ports/clock.ts';
import type {
  FaultReply,
  LinkReply,
  LinkRequest,
  ReplyOf,
  RequestOf,
  StageAbortReply,
  StageAbortRequest,
  StageEndReply,
  StageReply,
  StageRequest,
} from '../../../rpc/protocol/message.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import type { BodyWriter, Store } from '../../../storage/io/store.ts';
import { BatchQueue } from './batch-queue.ts';
import { FairSemaphore } from '../../../common/pacing/fair-semaphore.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { LostBodies } from '../repair/lost-bodies.ts';
import { toFaultReply } from '../rejection.ts';

export interface UploadSessionsDeps {
  readonly store: Pick<Store, 'registers' | 'bodies' | 'admission'>;
  readonly views: ViewSource;
  readonly sleeper: Sleeper;
  readonly lostBodies: LostBodies;
}

export interface UploadSessionsOptions {
  /** Size of every chunk but the last. */
  readonly chunkBytes: number;
  /** Maximum concurrent sessions. Further uploads are rejected. */
  readonly sessionsMax: number;
  /** Idle timeout of a session. */
  readonly progressTimeoutMs: number;
  /**
   * Shorter idle timeout, used when a download of the same body is waiting for the session to close. The sender has
   * then probably dropped this replica.
   */
  readonly contendedIdleTimeoutMs: number;
}

const IDLE_CHECK_INTERVAL_MS = 500;
/** Limits how many file operations the log's next write may have to wait for. */
const MAX_SMALL_COMMITS = 32;

const REJECTED: StageReply = { kind: 'stage-reply', state: 'rejected', length: 0 };

interface Session {
  readonly key: ObjectKey;
  /** The open writer, or why there is none: the body is already stored, has another writer, or was rejected. */
  writer: BodyWriter | DhtError | 'stored' | 'busy';
  length: number;
  /** Resolves when the next step may start. Never rejects. */
  tail: Promise<void>;
  pendingCount: number;
  lastActiveAt: MonotonicMs;
  hasWaitingDownload: boolean;
  /** Whether it is closing only because the upload has paused. */
  isSuspended: boolean;
  isClosed: boolean;
  readonly whenClosed: Promise<void>;
  readonly resolveClosed: () => void;
}

export class UploadSessions {
  readonly #deps: UploadSessionsDeps;
  readonly #options: UploadSessionsOptions;
  readonly #sessions = new Map<BodyId, Session>();
  /** Links and small shards in progress, which need no session. The promises never reject. */
  readonly #singleSteps = new Map<BodyId, Promise<void>>();
  /** The shards of a batch share the fsyncs of their directory and pins, and the packets of their replies. */
  readonly #shardWrites = new BatchQueue(MAX_SMALL_COMMITS);
  /** Small uploads hold no upload slot. A burst would queue enough fsyncs for the disk monitor to end the node. */
  readonly #smallCommits: FairSemaphore;
  #idleTimer: Timer | null = null;

  constructor(deps: UploadSessionsDeps, options: UploadSessionsOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#smallCommits = new FairSemaphore(deps.sleeper.clock, MAX_SMALL_COMMITS);
  }

  /** Whether a shard or link is being written, which a commit of the log will follow. */
  get expectsCommit(): boolean {
    return this.#singleSteps.size > 0;
  }

  /**
   * Appends chunks, and replies once they are written. With `end`, it also verifies the body, and replies `stored` only
   * after the file and its directories are durable. Its log record becomes durable with its pin (C1) or accept (R6),
   * before which the body does not count.
   */
  stage(request: StageRequest): Promise<ReplyOf<'stage'>> {
    const { bodyId, offset, end } = request;
    const { chunkBytes } = this.#options;
    const length = offset + sumLengths(request.chunks);
    return this.#enqueue(request, async (session) => {
      const { writer } = session;
      if (writer === 'stored') {
        if (end === null) return { kind: 'stage-reply', state: 'out-of-order', length };
        await this.#deps.store.registers.whenDurable(session.key);
        return { kind: 'stage-end-reply', state: 'stored' };
      }
      if (writer instanceof DhtError) return toFaultReply(writer);
      if (writer === 'busy') return REJECTED;
      if (offset !== session.length) return { kind: 'stage-reply', state: 'out-of-order', length: session.length };
      if (length > offset && offset % chunkBytes !== 0) return REJECTED;
      if (end !== null && length !== getShardSize(end.size, end.shard?.dataShards)) return REJECTED;
      const appending = Promise.all(splitChunks(request.chunks, chunkBytes).map((chunk) => writer.append(chunk)));
      session.length = length;
      if (end !== null) {
        // The trailer joins the same write, and `finish` reports its failure.
        appending.catch(() => undefined);
        return await this.#finish(bodyId, session, writer, end);
      }
      try {
        await appending;
      } catch (error) {
        // A retry resumes from the end of the valid data.
        this.#close(bodyId, session, 'keep');
        throw error;
      }
      return { kind: 'stage-reply', state: 'ok', length };
    });
  }

  async #finish(
    bodyId: BodyId,
    session: Session,
    writer: BodyWriter,
    { size, digest, shard }: NonNullable<StageRequest['end']>,
  ): Promise<StageEndReply> {
    session.writer = 'busy';
    const finish = (): ReturnType<BodyWriter['finish']> => writer.finish({ size, digest, ...(shard && { shard }) });
    const state = await (size <= this.#options.chunkBytes ? this.#smallCommits.run('', 1, finish) : finish());
    if (state === 'stored') session.writer = 'stored';
    this.#removeSession(bodyId, session);
    return { kind: 'stage-end-reply', state };
  }

  /**
   * Stores the whole shard of a small body, unless it is stored, has another writer, or too many are waiting. Its log
   * record becomes durable with its pin. The key must be held, because a load would delay the whole batch.
   *
   * @throws DhtError if the disk is full or fails.
   */
  async storeShard(key: ObjectKey, request: RequestOf<'prepare-shard'>): Promise<void> {
    const { bodyId, body } = request;
    // The PREPARE of an earlier round may still be writing it.
    while (this.#singleSteps.has(bodyId)) await this.#singleSteps.get(bodyId);
    if (this.#singleSteps.size >= this.#options.sessionsMax || body.length > this.#options.chunkBytes) return;
    const writing = this.#shardWrites.run(() => this.#writeShard(key, request));
    await this.#trackSingleStep(bodyId, writing);
  }

  async #writeShard(key: ObjectKey, { bodyId, size, digest, shard, body }: RequestOf<'prepare-shard'>): Promise<void> {
    const { store, sleeper } = this.#deps;
    if (sleeper.isStopped) return;
    await store.bodies.confirmBody(key, bodyId);
    if (store.bodies.hasBody(key, bodyId)) return;
    const rejection = store.admission.checkCapacity('client');
    if (rejection !== null) throw rejection;
    const coded = { size, dataShards: shard.dataShards };
    const writer = await store.bodies.openBody(key, bodyId, 'single-chunk', 'replica', coded);
    if (writer === 'busy') return;
    // `finish` reports a failed write, once the writer is closed.
    writer.append(body).catch(() => undefined);
    await writer.finish({ size, digest, shard });
  }

  #trackSingleStep<T>(bodyId: BodyId, step: Promise<T>): Promise<T> {
    const forget = (): void => void this.#singleSteps.delete(bodyId);
    this.#singleSteps.set(bodyId, step.then(forget, forget));
    return step;
  }

  /** Drops a body that no record references, in whichever state it is. */
  async stageAbort({ name, bodyId }: StageAbortRequest): Promise<StageAbortReply> {
    const session = this.#sessions.get(bodyId);
    if (session !== undefined) this.#close(bodyId, session, 'drop');
    await (session?.tail ?? this.#singleSteps.get(bodyId));
    const layout = this.#deps.views.current()?.layout;
    if (layout !== undefined && !this.#deps.sleeper.isStopped)
      await this.#deps.store.bodies.discardBody(objectKey(name, layout.keyBits), bodyId);
    return { kind: 'stage-abort-reply' };
  }

  /**
   * Stages a body as a hard link to another one. Replies once a file's link is durable (R1). A damaged source also
   * counts as linked: the ACCEPT then downloads the body or establishes that it is lost.
   */
  async link({ name, bodyId, sourceName, sourceBodyId, freesSpace }: LinkRequest): Promise<LinkReply | FaultReply> {
    const { store, views, sleeper, lostBodies } = this.#deps;
    const keyBits = views.current()?.layout.keyBits;
    const isValid = getLinkPrefix(bodyId) === getLinkPrefix(sourceBodyId) && !this.#singleSteps.has(bodyId);
    if (keyBits === undefined || sleeper.isStopped || !isValid) return { kind: 'link-reply', isStored: false };
    const key = objectKey(name, keyBits);
    const origin = freesSpace ? 'frees-space' : 'client';
    const rejection = store.admission.checkCapacity(origin);
    if (rejection !== null) return toFaultReply(rejection);
    const source = { key: objectKey(sourceName, keyBits), bodyId: sourceBodyId };
    const linking = store.registers.hold([key, source.key], async () => {
      const result = await store.bodies.linkBody(key, source.key, sourceBodyId, bodyId, origin);
      if (result === 'stored' || (result === 'missing' && !store.bodies.hasBody(source.key, sourceBodyId)))
        lostBodies.addLink(bodyId, { source, hasFile: result === 'stored' });
      return result === 'stored' || lostBodies.isDamaged(source);
    });
    return { kind: 'link-reply', isStored: await this.#trackSingleStep(bodyId, linking) };
  }

  /** Returns the bytes received so far, or null if the body has no session. */
  progress(bodyId: BodyId): number | null {
    return this.#sessions.get(bodyId)?.length ?? null;
  }

  /**
   * Returns a promise that resolves when the body's session closes or its single step ends, or null if it has neither.
   * Also switches the session to the shorter idle timeout.
   */
  waitForClose(bodyId: BodyId): Promise<void> | null {
    const session = this.#sessions.get(bodyId);
    if (session === undefined) return this.#singleSteps.get(bodyId) ?? null;
    session.hasWaitingDownload = true;
    return session.whenClosed;
  }

  /** Closes all sessions and keeps their partial files. Resolves when no writer is open. */
  async stop(): Promise<void> {
    this.#idleTimer?.cancel();
    this.#idleTimer = null;
    const sessions = [...this.#sessions];
    for (const [bodyId, session] of sessions) this.#close(bodyId, session, 'keep');
    await Promise.all([...sessions.map(([, session]) => session.tail), ...this.#singleSteps.values()]);
  }

  /**
   * Runs `step` after the session's earlier steps, or rejects the request if no session can be opened. Unless it ends
   * the upload, the next step may start before this one completes.
   */
  #enqueue(request: StageRequest, step: (session: Session) => Promise<ReplyOf<'stage'>>): Promise<ReplyOf<'stage'>> {
    const { name, bodyId, end } = request;
    const layout = this.#deps.views.current()?.layout;
    if (layout === undefined || this.#deps.sleeper.isStopped) return Promise.resolve(REJECTED);
    const session = this.#sessions.get(bodyId) ?? this.#createSession(objectKey(name, layout.keyBits), request);
    if (session === null) return Promise.resolve(REJECTED);
    // A rejection would drop this replica from the upload. The next session resumes the partial file instead.
    if (session.isSuspended) return session.whenClosed.then(() => this.#enqueue(request, step));
    session.pendingCount++;
    const completion = session.tail
      // A message that was resent during the commit must not get the replica dropped.
      .then(() => (session.isClosed && session.writer !== 'stored' ? REJECTED : step(session)))
      .finally(() => {
        session.pendingCount--;
        session.lastActiveAt = this.#deps.sleeper.clock.monotonicNow();
      });
    // Steps that wait for the same promise start in order and back to back, so the writer batches their chunks.
    if (end !== null)
      session.tail = completion.then(
        () => undefined,
        () => undefined,
      );
    return completion;
  }

  #createSession(key: ObjectKey, request: StageRequest): Session | null {
    if (this.#sessions.size >= this.#options.sessionsMax) return null;
    const { sleeper } = this.#deps;
    const { promise: whenClosed, resolve: resolveClosed } = Promise.withResolvers<void>();
    const session: Session = {
      key,
      writer: 'busy',
      length: 0,
      tail: Promise.resolve(),
      pendingCount: 0,
      lastActiveAt: sleeper.clock.monotonicNow(),
      hasWaitingDownload: false,
      isSuspended: false,
      isClosed: false,
      whenClosed,
      resolveClosed,
    };
    this.#sessions.set(request.bodyId, session);
    session.tail = this.#openWriter(session, request);
    this.#idleTimer ??= sleeper.clock.after(IDLE_CHECK_INTERVAL_MS, () => {
      this.#closeIdleSessions();
    });
    return session;
  }

  async #openWriter(session: Session, { bodyId, freesSpace, offset, end }: StageRequest): Promise<void> {
    const { store } = this.#deps;
    const origin = freesSpace ? 'frees-space' : 'client';
    // A shard of one chunk usually arrives in one request.
    const coded = offset === 0 && end?.shard ? { size: end.size, dataShards: end.shard.dataShards } : undefined;
    // A body that was admitted must not fail because it has filled the disk itself.
    const writeOrigin = origin === 'client' ? 'replica' : origin;
    const open = async (): Promise<Session['writer']> => {
      const confirming = store.bodies.confirmBody(session.key, bodyId);
      if (confirming !== null) await confirming;
      if (store.bodies.hasBody(session.key, bodyId)) return 'stored';
      return (
        store.admission.checkCapacity(origin) ??
        (await store.bodies.openBody(session.key, bodyId, 'upload', writeOrigin, coded))
      );
    };
    session.writer = await store.registers.hold(session.key, open).catch(requireDhtError);
    if (isOpen(session.writer)) session.length = session.writer.length;
  }

  /** Closes the session after its pending steps. */
  #close(bodyId: BodyId, session: Session, disposition: 'keep' | 'drop'): void {
    session.tail = session.tail
      .then(async () => {
        if (session.isClosed) return;
        session.isClosed = true;
        if (isOpen(session.writer)) await session.writer.abort(disposition);
        this.#removeSession(bodyId, session);
      })
      .catch(() => {
        this.#removeSession(bodyId, session);
      });
  }

  #removeSession(bodyId: BodyId, session: Session): void {
    session.isClosed = true;
    this.#sessions.delete(bodyId);
    session.resolveClosed();
  }

  #closeIdleSessions(): void {
    const { clock } = this.#deps.sleeper;
    const { progressTimeoutMs, contendedIdleTimeoutMs } = this.#options;
    const now = clock.monotonicNow();
    for (const [bodyId, session] of this.#sessions) {
      const idleMs = session.pendingCount > 0 ? 0 : elapsedMs(session.lastActiveAt, now);
      const limitMs = !isOpen(session.writer)
        ? 0
        : session.hasWaitingDownload
          ? contendedIdleTimeoutMs
          : progressTimeoutMs;
      if (session.pendingCount > 0 || idleMs < limitMs) continue;
      session.isSuspended = isOpen(session.writer) && !session.hasWaitingDownload;
      this.#close(bodyId, session, 'keep');
    }
    this.#idleTimer =
      this.#sessions.size === 0
        ? null
        : clock.after(IDLE_CHECK_INTERVAL_MS, () => {
            this.#closeIdleSessions();
          });
  }
}

/** A frame's chunks have the production size, which is a multiple of the size in simulations. */
function splitChunks(chunks: readonly Buffer[], chunkBytes: number): readonly Buffer[] {
  return chunks.flatMap((chunk) =>
    chunk.length <= chunkBytes
      ? chunk
      : Array.from({ length: Math.ceil(chunk.length / chunkBytes) }, (_, i) =>
          chunk.subarray(i * chunkBytes, (i + 1) * chunkBytes),
        ),
  );
}

function isOpen(writer: Session['writer']): writer is BodyWriter {
  return typeof writer !== 'string' && !(writer instanceof DhtError);
}

function requireDhtError(error: unknown): DhtError {
  if (error instanceof DhtError) return error;
  throw error;
}
