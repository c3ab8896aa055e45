/** Repair requests from other replicas. `receipts` (acknowledgments) and `erase` (purge) are the wire names. */
import { assertNever } from '../../common/domain/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { PeerReply, RequestOf } from '../../rpc/protocol/message.ts';
import { CopySource, type CopySourceDeps, type CopySourceOptions } from './copy-source.ts';
import { DigestSource } from './digest-source.ts';
import { TombstoneSource, type TombstoneSourceDeps, type TombstoneSourceOptions } from './tombstone-source.ts';

export type SourceRequest = RequestOf<'page' | 'records' | 'receipts' | 'digests' | 'tombstones' | 'erase'>;

/** Routes repair requests from other replicas to their handlers. */
export class RepairSource {
  readonly #syncSource: CopySource;
  readonly #digestSource: DigestSource;
  readonly #tombstoneSource: TombstoneSource;

  constructor(deps: CopySourceDeps & TombstoneSourceDeps, options: CopySourceOptions & TombstoneSourceOptions) {
    this.#syncSource = new CopySource(deps, options);
    this.#digestSource = new DigestSource(deps);
    this.#tombstoneSource = new TombstoneSource(deps, options);
  }

  answer(from: NodeId, request: SourceRequest): PeerReply | Promise<PeerReply> {
    switch (request.kind) {
      case 'page':
        return this.#syncSource.page(request);
      case 'records':
        return this.#syncSource.records(request);
      case 'receipts':
        return this.#syncSource.confirm(request);
      case 'digests':
        return this.#digestSource.digests(from, request);
      case 'tombstones':
        return this.#tombstoneSource.tombstones(request);
      case 'erase':
        return this.#tombstoneSource.erase(request);
      default:
        return assertNever(request);
    }
  }
}
