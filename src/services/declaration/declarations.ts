/** Watches a node's declaration file, and reconciles the cluster with it. Source: docs/guides/declarations.md. */
import { hash } from 'node:crypto';
import path from 'node:path';
import {
  DECLARATION_STATES,
  type DeclarationPlanJson,
  type DeclarationStatusJson,
} from '../../common/domain/http/configuration-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { describeIneffectiveGrants } from '../../common/domain/identity/grant-resource.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { MAX_DECLARATION_BYTES } from '../../common/domain/limits.ts';
import { decodeKeySource, decodeText } from '../../common/domain/text/decode-text.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { DeclarationSource } from '../../common/ports/declaration-source.ts';
import type { LocalFiles } from '../../common/ports/local-files.ts';
import type { Log } from '../../common/ports/log.ts';
import { declareLabels, type Meter } from '../../common/ports/meter.ts';
import type { Declaration } from './declaration-format.ts';
import type { Secrets } from './declared-keys.ts';
import type { NodeStatus, Reconciler, ReconcilerDeps } from './reconciler.ts';
import {
  assignRevision,
  claimUndeclared,
  PROVISIONAL_DIGEST,
  readRevision,
  UNDECLARED_REVISION,
} from './revision-record.ts';

export interface DeclarationsDeps extends ReconcilerDeps {
  readonly log: Log;
  readonly meter: Meter;
  readonly scope: TaskScope;
}

type Files = Pick<LocalFiles, 'read'>;
/** `checksum` is the SHA-256 of the file's bytes. */
type DeclarationFile = Declaration & { readonly checksum: string };

const POLL_MS = 5_000;
/** A change counts once two reads this far apart agree, because a half-written file can be valid too. */
const SETTLE_MS = 1_000;
/** Interval between retries of conflicts, and between comparisons with the cluster's revision. */
const RECHECK_MS = 30_000;
/** After this many errors in a row, the declaration counts as tried, so that it does not block a rolling restart. */
const MAX_PENDING_FAILURES = 3;
const MAX_SECRET_FILE_BYTES = 1024;
const MAX_WARNINGS = 50;

export class Declarations {
  readonly #deps: DeclarationsDeps;
  #status: NodeStatus = { state: 'off', revision: null, detail: null };
  #reconciler: Reconciler | null = null;
  #parsed: { readonly text: string; readonly result: DeclarationFile | Error } | null = null;
  #lastContent: string | null = null;
  /** Null if the current content has yet to be reconciled. */
  #reconciledAt: MonotonicMs | null = null;
  #failureCount = 0;
  #readFile: (() => Promise<unknown>) | null = null;
  /** The file's SHA-256 at the last read, and at the last poll that has finished. Null if it was unreadable. */
  #readChecksum: string | null = null;
  #polledChecksum: string | null = null;
  #editCheck: Promise<unknown> | null = null;

  constructor(deps: DeclarationsDeps) {
    this.#deps = deps;
    const states = deps.meter.gauge({
      name: 'dht_declaration_state',
      help: "1 for the state of this node's declaration file. Only off and applied need no attention.",
      ...declareLabels({ state: DECLARATION_STATES }),
    });
    const revision = deps.meter.gauge({
      name: 'dht_declaration_revision',
      help: "Revision of this node's declaration file, or 0 if it has no valid one.",
    });
    deps.meter.onScrape(() => {
      for (const state of DECLARATION_STATES) states.set(Number(state === this.#status.state), { state });
      revision.set(this.#status.revision ?? 0);
    });
  }

  /**
   * Polls the file and the secret files that it names, until the scope stops.
   *
   * @param source - Says which file is current. Without it, the revisions in the files do.
   */
  watch(file: string, files: Files, source: DeclarationSource | null = null): void {
    this.#status = { state: 'pending', revision: null, detail: null };
    const read = (this.#readFile = () => this.#read(file, files));
    const poll = async (): Promise<number | void> => {
      const { bytes, checksum } = await read();
      const delayMs = await this.#poll(file, bytes, files, source).catch((error: unknown) => {
        // With nothing declared, an unavailable cluster leaves nothing unapplied.
        if (this.#status.state === 'off') return;
        this.#failureCount++;
        this.#report({ ...this.#status, state: 'pending', detail: toError(error).message });
      });
      this.#polledChecksum = checksum;
      return delayMs;
    };
    this.#deps.scope.every(POLL_MS, 'declaration', poll, { startsNow: true });
  }

  /** Whether this node has yet to try to apply its file, as of the last poll or `checkForEdit`. */
  get isPending(): boolean {
    // A slow read may still find an edit. A file that keeps timing out has been reported as invalid.
    const isChecking = this.#editCheck !== null && this.#readChecksum !== null;
    if (isChecking || this.#readChecksum !== this.#polledChecksum) return true;
    return this.#status.state === 'pending' && this.#failureCount < MAX_PENDING_FAILURES;
  }

  /** Reads the file, so that `isPending` covers an edit since the last poll. Returns null if no file is watched. */
  checkForEdit(): Promise<unknown> | null {
    return (this.#editCheck ??= this.#readFile?.().finally(() => (this.#editCheck = null)) ?? null);
  }

  /** Omits the detail, which can name users and is for administrators only. */
  listWarnings(): string[] {
    const { state, detail } = this.#status;
    return detail === null
      ? []
      : [`The declaration is not applied on this node (${state}). Run "dht declaration status".`];
  }

  /** @throws DhtError if no quorum is available. */
  async getStatus(): Promise<DeclarationStatusJson> {
    const record = await readRevision(this.#deps.documents);
    if (record?.revision === UNDECLARED_REVISION) return { cluster: null, node: this.#status };
    return {
      cluster: record && {
        revision: record.revision,
        applied: record.appliedMs === null ? null : new Date(record.appliedMs).toISOString(),
        conflictCount: record.retries.length,
        conflicts: record.conflicts,
      },
      node: this.#status,
    };
  }

  /**
   * Returns what a declaration would change. Reads no secret files, whose paths the caller would choose.
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID for an invalid declaration.
   */
  async plan(text: string): Promise<DeclarationPlanJson> {
    const { parseDeclaration } = await import('./declaration-format.ts');
    const declaration = parseDeclaration(text);
    return { ...(await (await this.#loadReconciler()).plan(declaration)), warnings: listGrantWarnings(declaration) };
  }

  /** Returns the delay until the next poll. */
  async #poll(file: string, bytes: Buffer | Error, files: Files, source: DeclarationSource | null): Promise<number> {
    const { clock } = this.#deps;
    const declaration = bytes instanceof Error ? bytes : await this.#parse(file, bytes).catch(toError);
    if (declaration instanceof Error) {
      this.#report({ state: 'invalid', revision: null, detail: declaration.message });
      const text = this.#parsed?.result === declaration ? this.#parsed.text : null;
      if (this.#observe(text)) return SETTLE_MS;
      if (text === null || !this.#isDue()) return POLL_MS;
      this.#reconciledAt = clock.monotonicNow();
      await this.#revoke(text, source);
      return POLL_MS;
    }
    const secrets = await readSecrets(declaration, path.dirname(file), files, source);
    if (this.#observe(JSON.stringify([declaration.digest, ...secrets]))) {
      for (const detail of listGrantWarnings(declaration))
        this.#deps.log.warn('Ineffective declared grant', { detail });
      this.#status = { state: 'pending', revision: declaration.revision, detail: null };
      return SETTLE_MS;
    }
    if (!this.#isDue()) return POLL_MS;
    this.#report(await this.#reconcile(declaration, secrets, source));
    this.#reconciledAt = clock.monotonicNow();
    return POLL_MS;
  }

  /** Returns whether the content has changed since the last poll. */
  #observe(content: string | null): boolean {
    if (content === this.#lastContent) return false;
    [this.#lastContent, this.#reconciledAt, this.#failureCount] = [content, null, 0];
    return true;
  }

  #isDue(): boolean {
    return this.#reconciledAt === null || elapsedMs(this.#reconciledAt, this.#deps.clock.monotonicNow()) >= RECHECK_MS;
  }

  async #reconcile(file: DeclarationFile, secrets: Secrets, source: DeclarationSource | null): Promise<NodeStatus> {
    if (file.empty && (await claimUndeclared(this.#deps.documents)))
      return { state: 'off', revision: null, detail: null };
    const revision = source === null ? file.revision : await this.#resolveRevision(file, source);
    if (revision !== null) return await (await this.#loadReconciler()).reconcile({ ...file, revision }, secrets);
    const detail = "The file does not match the StatefulSet's checksum. The kubelet can take two minutes to update it.";
    return { state: 'older', revision: null, detail };
  }

  /** Only the deployment's checksum proves that an invalid file is not truncated. */
  async #revoke(text: string, source: DeclarationSource | null): Promise<void> {
    const outline = (await import('./declaration-format.ts')).parseOutline(text);
    if (outline === null) return;
    const reconciler = await this.#loadReconciler();
    if (source === null || (await source.readChecksum()) === null)
      return await reconciler.revoke({ ...outline, digest: PROVISIONAL_DIGEST }, { isComplete: false });
    const isCurrent = async (): Promise<boolean> => (await source.readChecksum()) === hash('sha256', text);
    const revision = await assignRevision(this.#deps.documents, outline, isCurrent);
    if (revision !== null) await reconciler.revoke({ ...outline, revision }, { isComplete: true });
  }

  /** Returns the revision under which to apply the file, or null if the file is outdated. */
  async #resolveRevision(file: DeclarationFile, source: DeclarationSource): Promise<number | null> {
    // A file that the cluster has already accepted needs no confirmation, so an outage does not interrupt it.
    const checksum = await source.readChecksum().catch(() => file.checksum);
    if (checksum === null) return file.revision;
    if (checksum !== file.checksum) return null;
    return await assignRevision(
      this.#deps.documents,
      file,
      async () => (await source.readChecksum()) === file.checksum,
    );
  }

  async #read(file: string, files: Files): Promise<{ bytes: Buffer | Error; checksum: string | null }> {
    const bytes = await files.read(file, MAX_DECLARATION_BYTES).catch(toError);
    this.#readChecksum = bytes instanceof Error ? null : hash('sha256', bytes);
    return { bytes, checksum: this.#readChecksum };
  }

  async #parse(file: string, bytes: Buffer): Promise<DeclarationFile | Error> {
    const text = decodeText(bytes, file);
    if (this.#parsed?.text !== text) {
      const checksum = hash('sha256', text);
      const parsing = import('./declaration-format.ts').then(({ parseDeclaration }) => ({
        ...parseDeclaration(text),
        checksum,
      }));
      this.#parsed = { text, result: await parsing.catch(toError) };
    }
    return this.#parsed.result;
  }

  /** Loaded on demand, like the parser, to save memory on nodes without a declaration. */
  async #loadReconciler(): Promise<Reconciler> {
    const module = await import('./reconciler.ts');
    return (this.#reconciler ??= new module.Reconciler(this.#deps));
  }

  #report(status: NodeStatus): void {
    const { state, revision, detail } = status;
    const isRepeated = state === this.#status.state && detail === this.#status.detail;
    this.#status = status;
    if (state !== 'pending') this.#failureCount = 0;
    if (isRepeated || state === 'off') return;
    if (state === 'applied') this.#deps.log.info('Declaration applied', { revision });
    else this.#deps.log.warn('Declaration not applied', { state, revision, detail });
  }
}

function listGrantWarnings({ users }: Declaration): string[] {
  return users
    .flatMap(({ name, grants }) => describeIneffectiveGrants(grants).map((problem) => `user ${name}: ${problem}`))
    .slice(0, MAX_WARNINGS);
}

/** Omits the keys whose file is unreadable. */
async function readSecrets(
  { users }: Declaration,
  directory: string,
  files: Files,
  source: DeclarationSource | null,
): Promise<Secrets> {
  const secrets = new Map<string, string | (() => Promise<string>)>();
  for (const { accessKey, secretKeyFile, generatedSecret } of users.flatMap(({ keys }) => keys)) {
    if (generatedSecret !== undefined && source !== null)
      secrets.set(accessKey, () => source.ensureSecretKey(generatedSecret, accessKey));
    if (secretKeyFile === undefined) continue;
    const bytes = await files.read(path.resolve(directory, secretKeyFile), MAX_SECRET_FILE_BYTES).catch(() => null);
    if (bytes === null) continue;
    const { text, problem } = decodeKeySource(bytes, secretKeyFile);
    if (problem === null) secrets.set(accessKey, text.trim());
    else secrets.set(accessKey, () => Promise.reject(new DhtError('DHT_ERR_CONFLICT', problem)));
  }
  return secrets;
}

function toError(error: unknown): Error {
  return error instanceof Error ? error : new Error(String(error));
}
