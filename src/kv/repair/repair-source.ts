/**
 * Repair requests from other replicas. `page` and `records` stream data, and `digests` serves anti-entropy. `receipts`
 * checks that this node stores records before the sender drops its own replicas. `tombstones` and `erase` compare and
 * purge tombstones. These names are public metric label values.
 */
import { assertNever } from '../../common/domain/errors/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { PeerReply, RequestOf } from '../../rpc/protocol/message.ts';
import { SyncSource, type SyncSourceDeps, type SyncSourceOptions } from './sync-source.ts';
import { DigestSource } from './digest-source.ts';
import { TombstoneSource, type TombstoneSourceDeps, type TombstoneSourceOptions } from './tombstone-source.ts';

export type SourceRequest = RequestOf<
  'page' | 'records' | 'key-names' | 'receipts' | 'digests' | 'tombstones' | 'erase'
>;

/** Routes repair requests from other replicas to their handlers. */
export class RepairSource {
  readonly #syncSource: SyncSource;
  readonly #digestSource: DigestSource;
  readonly #tombstoneSource: TombstoneSource;

  constructor(deps: SyncSourceDeps & TombstoneSourceDeps, options: SyncSourceOptions & TombstoneSourceOptions) {
    this.#syncSource = new SyncSource(deps, options);
    this.#digestSource = new DigestSource(deps);
    this.#tombstoneSource = new TombstoneSource(deps, options);
  }

  handle(from: NodeId, request: SourceRequest): PeerReply | Promise<PeerReply> {
    switch (request.kind) {
      case 'page':
        return this.#syncSource.servePage(request);
      case 'records':
        return this.#syncSource.serveRecords(request);
      case 'key-names':
        return this.#syncSource.serveNames(request);
      case 'receipts':
        return this.#syncSource.serveAcknowledgments(request);
      case 'digests':
        return this.#digestSource.serveDigests(from, request);
      case 'tombstones':
        return this.#tombstoneSource.compare(request);
      case 'erase':
        return this.#tombstoneSource.purge(request);
      default:
        return assertNever(request);
    }
  }
}
