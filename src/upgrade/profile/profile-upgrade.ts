/**
 * Stores the S3 profile of a cluster whose layout names none. Each member of such a cluster has behaved like the
 * profile that its start command implies, and names it in its HELLO. If all name the same one, it is stored. Otherwise
 * the operator must select one. Source: protocol#s3-profile.
 */
import { EMPTY_UPDATE } from '../../cluster/layout/layout-update.ts';
import type { MembershipDriver } from '../../cluster/membership/driver/membership-driver.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { S3_PROFILES, type S3Profile } from '../../common/domain/cluster/s3-profile.ts';
import { abbreviateList } from '../../common/domain/formatting/list-text.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { MAX_LAYOUT_MEMBERS } from '../../common/domain/limits.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import { IMPLIED_PROFILE_FEATURES, type Hello } from '../../rpc/protocol/hello.ts';

/** By start command. */
export const IMPLIED_PROFILES = { server: 'minio', node: 'aws' } as const;

/** No longer than the interval between calls of `storeIfAgreed`. */
const DIAL_TIMEOUT_MS = 1_000;
const MAX_LISTED_MEMBERS = 3;

export class ProfileUpgrade {
  readonly #own: S3Profile;
  readonly #getLayout: () => Layout | null;
  /** From each node's latest HELLO. Null for a node that names none. */
  readonly #profiles = new Map<NodeId, S3Profile | null>();

  constructor(self: NodeId, own: S3Profile, getLayout: () => Layout | null) {
    this.#own = own;
    this.#getLayout = getLayout;
    this.#profiles.set(self, own);
  }

  /** The bits to set in this node's HELLO. */
  get features(): number {
    return IMPLIED_PROFILE_FEATURES[this.#own];
  }

  /** Other nodes than members are recorded too, because they may join without another handshake. */
  onHello({ identity, features }: Hello): void {
    const layout = this.#getLayout();
    if (layout?.s3Profile !== undefined) return;
    if (this.#profiles.size > 2 * MAX_LAYOUT_MEMBERS)
      for (const id of this.#profiles.keys())
        if (layout?.members.some(({ nodeId }) => nodeId === id) !== true) this.#profiles.delete(id);
    const profile = S3_PROFILES.find((name) => (features & IMPLIED_PROFILE_FEATURES[name]) !== 0);
    this.#profiles.set(identity.nodeId, profile ?? null);
  }

  /** Call it periodically, because the voters discard a request unless it is repeated. */
  storeIfAgreed(driver: Pick<MembershipDriver, 'current' | 'dispatch'>, caller: PeerCaller): void {
    const view = driver.current();
    if (view === null || view.layout.s3Profile !== undefined) return;
    const { epoch, members } = view.layout;
    // Only the handshake matters. Members are not all connected to each other.
    for (const member of members.filter(({ nodeId }) => !this.#profiles.has(nodeId) && !view.unreachable.has(nodeId)))
      void caller.call<'version-check'>(member, { kind: 'version-check' }, DIAL_TIMEOUT_MS);
    // A member that is down may return with another release or command.
    if (view.unreachable.size === 0 && this.#listMembers(this.#own).length === members.length)
      driver.dispatch({ kind: 'update', epoch, update: { ...EMPTY_UPDATE, s3Profile: this.#own } });
  }

  /** Whether no profile is stored, and the members are known to differ. */
  get hasConflict(): boolean {
    return S3_PROFILES.every((profile) => this.#listMembers(profile).length > 0);
  }

  describeConflict(): string | null {
    if (!this.hasConflict) return null;
    const list = (profile: S3Profile): string => abbreviateList(this.#listMembers(profile), MAX_LISTED_MEMBERS);
    return (
      `The cluster has no S3 profile, and its members differ: minio on ${list('minio')}; aws on ${list('aws')}. ` +
      'Run "dht topology profile minio" or "dht topology profile aws"; ' +
      'see docs/reference/minio-differences.md#s3-profiles. ' +
      'Until then, new buckets ignore public ACLs, and the profile aborts no idle uploads.'
    );
  }

  /** Returns the names of the members that imply the profile, or none once the cluster has its own. */
  #listMembers(profile: S3Profile): readonly string[] {
    const layout = this.#getLayout();
    if (layout === null || layout.s3Profile !== undefined) return [];
    return layout.members.filter(({ nodeId }) => this.#profiles.get(nodeId) === profile).map(({ name }) => name);
  }
}
