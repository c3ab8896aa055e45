/** What other replicas ask for to repair theirs: registers, digests, and whether tombstones may be erased. */
import { assertNever } from '../../common/domain/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { PeerReply, RequestOf } from '../../rpc/protocol/message.ts';
import { CopySource, type CopySourceDeps, type CopySourceOptions } from './copy-source.ts';
import { DigestSource } from './digest-source.ts';
import { TombstoneSource, type TombstoneSourceDeps, type TombstoneSourceOptions } from './tombstone-source.ts';

export type SourceRequest = RequestOf<'page' | 'records' | 'receipts' | 'digests' | 'tombstones' | 'erase'>;

export class RepairSource {
  readonly #copies: CopySource;
  readonly #digests: DigestSource;
  readonly #tombstones: TombstoneSource;

  constructor(deps: CopySourceDeps & TombstoneSourceDeps, options: CopySourceOptions & TombstoneSourceOptions) {
    this.#copies = new CopySource(deps, options);
    this.#digests = new DigestSource(deps);
    this.#tombstones = new TombstoneSource(deps, options);
  }

  answer(from: NodeId, request: SourceRequest): PeerReply | Promise<PeerReply> {
    switch (request.kind) {
      case 'page':
        return this.#copies.page(request);
      case 'records':
        return this.#copies.records(request);
      case 'receipts':
        return this.#copies.confirm(request);
      case 'digests':
        return this.#digests.digests(from, request);
      case 'tombstones':
        return this.#tombstones.tombstones(request);
      case 'erase':
        return this.#tombstones.erase(request);
      default:
        return assertNever(request);
    }
  }
}
