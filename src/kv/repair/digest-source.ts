/**
 * Serves the Merkle tree digests that anti-entropy compares, for the token ranges that this node shares with the
 * requester. The reply waits until all earlier changes are durable (R1). Otherwise a peer could rely on a record that
 * this node then loses in a crash. Source: protocol#anti-entropy, R1, R3, R12.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { MAX_DIGEST_PAGES } from '../../rpc/protocol/repair-messages.ts';
import type { DigestsReply, DigestsRequest, StaleEpochReply } from '../../rpc/protocol/message.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findSharedRanges } from '../../cluster/ring/replicated-ranges.ts';
import { DIGEST_WORDS } from '../../storage/index/hash-tree.ts';
import type { Store } from '../../storage/io/store.ts';
import { checkEpochMismatch } from './epoch-mismatch.ts';

export interface DigestSourceDeps {
  readonly store: Pick<Store, 'registers' | 'scanner'>;
  readonly views: ViewSource;
  readonly rules: Rules;
}

export class DigestSource {
  readonly #deps: DigestSourceDeps;

  constructor(deps: DigestSourceDeps) {
    this.#deps = deps;
  }

  async serveDigests(from: NodeId, { epoch, root, pages }: DigestsRequest): Promise<DigestsReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    const view = views.current();
    const staleEpochReply = checkEpochMismatch(views, epoch, rules);
    if (staleEpochReply !== null || view === null)
      return staleEpochReply ?? { kind: 'stale-epoch', epoch: 0, layout: null };
    const ranges = findSharedRanges(view.layout, view.self, from);
    const requested = pages?.slice(0, MAX_DIGEST_PAGES) ?? [null];
    const digests = await Promise.all(requested.map((page) => store.scanner.digests(ranges, page)));
    const staleAfterScan = checkEpochMismatch(views, epoch, rules);
    if (staleAfterScan !== null) return staleAfterScan;
    const isEqual = pages === null && digests.every((part) => computeRootDigest(part) === root);
    await store.registers.waitForFlush();
    return { kind: 'digests-reply', epoch, isEqual, body: isEqual ? null : encodeDigests(digests) };
  }
}

/** Returns the root digest, the XOR of all given digests, in hex. */
export function computeRootDigest(digests: Uint32Array): string {
  let [high, low] = [0, 0];
  for (let offset = 0; offset < digests.length; offset += DIGEST_WORDS) {
    high ^= digests[offset] ?? 0;
    low ^= digests[offset + 1] ?? 0;
  }
  return [high, low].map((word) => (word >>> 0).toString(16).padStart(8, '0')).join('');
}

function encodeDigests(parts: readonly Uint32Array[]): Buffer {
  const bytes = Buffer.alloc(parts.reduce((sum, part) => sum + part.byteLength, 0));
  let offset = 0;
  for (const part of parts) for (const word of part) offset = bytes.writeUInt32BE(word, offset);
  return bytes;
}

/** Returns the indexes of the digests in `body` that differ from the local ones, or null if the lengths differ. */
export function findDifferingDigests(localDigests: readonly Uint32Array[], body: Buffer): readonly number[] | null {
  if (body.length !== localDigests.reduce((sum, part) => sum + part.byteLength, 0)) return null;
  const indexes: number[] = [];
  let digestIndex = 0;
  for (const part of localDigests) {
    for (let offset = 0; offset < part.length; offset += DIGEST_WORDS, digestIndex++) {
      const from = digestIndex * DIGEST_WORDS * 4;
      if (body.readUInt32BE(from) !== part[offset] || body.readUInt32BE(from + 4) !== part[offset + 1])
        indexes.push(digestIndex);
    }
  }
  return indexes;
}
