/** Applies a declaration to the cluster. Any number of nodes may do so at once, each with its own file. */
import type { DeclarationPlanJson, DeclarationStatusJson } from '../../common/domain/http/configuration-types.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Declaration } from './declaration-format.ts';
import { applyBuckets, type DeclaredBucketsDeps } from './declared-buckets.ts';
import {
  applyIdentities,
  disableUsers,
  prunePolicies,
  pruneUsers,
  type DeclaredIdentitiesDeps,
} from './declared-identities.ts';
import { DeclaredKeys, type Secrets } from './declared-keys.ts';
import { Pass, type PassDeps } from './pass.ts';
import { acceptRevision, compareRevision, completeRevision, readRevision } from './revision-record.ts';

export interface ReconcilerDeps extends PassDeps, DeclaredBucketsDeps, DeclaredIdentitiesDeps {
  readonly clock: Clock;
}

export type NodeStatus = DeclarationStatusJson['node'];

/** Every method throws DhtError if no quorum is available, and can then be called again. */
export class Reconciler {
  readonly #deps: ReconcilerDeps;
  readonly #keys: DeclaredKeys;

  constructor(deps: ReconcilerDeps) {
    this.#deps = deps;
    this.#keys = new DeclaredKeys(deps);
  }

  /** Applies the entries that no node has applied yet, unless the cluster has a newer revision. */
  async reconcile(declaration: Declaration, secrets: Secrets): Promise<NodeStatus> {
    const { documents, clock } = this.#deps;
    const { revision } = declaration;
    let record = await acceptRevision(documents, declaration);
    if (
      compareRevision(declaration, record) === 'current' &&
      (record.appliedMs === null || record.retries.length > 0)
    ) {
      const pass = new Pass(this.#deps, declaration, record);
      await this.#run(pass, declaration, secrets);
      record = await completeRevision(documents, declaration, pass.conflicts, clock.wallNow());
    }
    const state = compareRevision(declaration, record);
    if (state === 'older') return { state, revision, detail: `The cluster has revision ${record.revision}.` };
    if (state === 'diverged')
      return { state, revision, detail: 'The cluster has this revision with other content. Raise the revision.' };
    const [conflict] = [...record.conflicts, ...(await this.#keys.rotate(declaration, secrets))];
    if (conflict === undefined) return { state: 'applied', revision, detail: null };
    return { state: 'conflict', revision, detail: `${conflict.kind} ${conflict.name}: ${conflict.detail}` };
  }

  /** Deletes the users and keys that are no longer listed, and disables users. The revision stays unapplied. */
  async revoke(outline: Declaration): Promise<void> {
    const pass = new Pass(this.#deps, outline, await acceptRevision(this.#deps.documents, outline));
    await this.#revoke(pass, outline);
    await disableUsers(this.#deps, pass, outline.users);
  }

  /** Returns what the declaration would change as a new revision. */
  async plan(declaration: Declaration): Promise<DeclarationPlanJson> {
    const record = await readRevision(this.#deps.documents);
    const pass = new Pass(this.#deps, declaration, null);
    await this.#run(pass, declaration, null);
    return {
      revision: declaration.revision,
      clusterRevision: record?.revision ?? null,
      order: compareRevision(declaration, record),
      entries: [...pass.planned, ...pass.conflicts.map((conflict) => ({ ...conflict, action: 'conflict' as const }))],
    };
  }

  /** Revocations come first. Policies and groups are deleted last, once nothing refers to them. */
  async #run(pass: Pass, declaration: Declaration, secrets: Secrets | null): Promise<void> {
    await this.#revoke(pass, declaration);
    await applyIdentities(this.#deps, pass, declaration);
    await applyBuckets(this.#deps, pass, declaration.buckets);
    // After the buckets, so that a client whose key works also finds its bucket.
    await this.#keys.apply(pass, declaration, secrets);
    await prunePolicies(this.#deps, pass, declaration);
  }

  async #revoke(pass: Pass, declaration: Declaration): Promise<void> {
    await this.#keys.prune(pass, declaration);
    await pruneUsers(this.#deps, pass, declaration);
  }
}
