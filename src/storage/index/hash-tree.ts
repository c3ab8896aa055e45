/**
 * Hash tree over the stored keys, used by anti-entropy. Two replicas of a token range match if and only if their
 * digests do (collision probability 2^-64). The leaves are the 65,536 hash buckets of the key index, grouped into 256
 * pages. Leaves do not depend on tokens, so membership changes require no rebuild.
 *
 * A digest is the XOR of H(key, accepted Paxos ballot) over its keys; keys with no accepted value are excluded. XOR is
 * commutative and self-inverse, so an update costs two hashes and the digest of a range is the XOR of its parts. The
 * tree stays in memory, and is stored with each checkpoint. Each tree node also counts its visible objects,
 * which gives the object count of any range.
 *
 * H is a pair of 32-bit MurmurHash3 hashes. It need not be cryptographic: keys are already hashes, and only cluster
 * members choose ballots.
 *
 * Cost: 12 bytes per bucket of each used page (at most 768 KiB), and under 0.25 microseconds per update.
 *
 * Rejected alternatives: SHA-256 (1 microsecond per update); lazy hashing (the first comparison after startup would
 * block the event loop for a second); one leaf per token range (rebuilt whenever a node joins).
 *
 * Source: [Dynamo07] "Handling permanent failures: Replica synchronization"; protocol#anti-entropy.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { getU16, getU32 } from '../../common/encoding/bytes.ts';
import type { BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { BUCKET_COUNT } from './bucket-table.ts';

export const BUCKETS_PER_PAGE = 256;
export const PAGE_COUNT = BUCKET_COUNT / BUCKETS_PER_PAGE;
/** Number of 32-bit words in a digest. */
export const DIGEST_WORDS = 2;
/** Each tree node (bucket or page) stores a digest and an object count. */
const TREE_NODE_WORDS = DIGEST_WORDS + 1;

export class HashTree {
  readonly #pages: (Uint32Array | undefined)[] = [];
  readonly #pageDigests = new Uint32Array(PAGE_COUNT * TREE_NODE_WORDS);

  /**
   * XORs an entry's digest into its bucket, which adds the entry if absent and removes it if present.
   *
   * @param objectDelta - The change in the visible object count.
   */
  toggle(bucket: number, digest: Uint32Array, objectDelta: number): void {
    const page = (this.#pages[bucket >>> 8] ??= new Uint32Array(BUCKETS_PER_PAGE * TREE_NODE_WORDS));
    updateTreeNode(page, bucket & 255, digest, objectDelta);
    updateTreeNode(this.#pageDigests, bucket >>> 8, digest, objectDelta);
  }

  /** Returns the number of visible objects in the page. */
  countPageObjects(page: number): number {
    return this.#pageDigests[page * TREE_NODE_WORDS + DIGEST_WORDS] ?? 0;
  }

  countBucketObjects(bucket: number): number {
    return this.#pages[bucket >>> 8]?.[(bucket & 255) * TREE_NODE_WORDS + DIGEST_WORDS] ?? 0;
  }

  isBucketEmpty(bucket: number): boolean {
    const page = this.#pages[bucket >>> 8];
    const at = (bucket & 255) * TREE_NODE_WORDS;
    return page === undefined || (page[at] === 0 && page[at + 1] === 0 && page[at + DIGEST_WORDS] === 0);
  }

  /** Writes the number, digest and object count of each bucket that is not empty. */
  write(writer: BinaryWriter): void {
    this.#pages.forEach((words, page) => {
      for (let i = 0; i < BUCKETS_PER_PAGE; i++) {
        const bucket = page * BUCKETS_PER_PAGE + i;
        if (this.isBucketEmpty(bucket)) continue;
        writer.u16(bucket);
        for (let word = 0; word < TREE_NODE_WORDS; word++) writer.u32(words?.[i * TREE_NODE_WORDS + word] ?? 0);
      }
    });
  }

  /** Reads to the end. The tree must be empty. */
  load(reader: BinaryReader): void {
    while (reader.remaining > 0) this.toggle(reader.u16(), Uint32Array.of(reader.u32(), reader.u32()), reader.u32());
  }

  /** XORs the page's digest into digest number `index` of `target`. */
  addPage(page: number, target: Uint32Array, index: number): void {
    addDigest(this.#pageDigests, page * TREE_NODE_WORDS, target, index);
  }

  addBucket(bucket: number, target: Uint32Array, index: number): void {
    const page = this.#pages[bucket >>> 8];
    if (page !== undefined) addDigest(page, (bucket & 255) * TREE_NODE_WORDS, target, index);
  }
}

function updateTreeNode(words: Uint32Array, treeNode: number, digest: Uint32Array, objectDelta: number): void {
  const index = treeNode * TREE_NODE_WORDS;
  words[index] = (words[index] ?? 0) ^ (digest[0] ?? 0);
  words[index + 1] = (words[index + 1] ?? 0) ^ (digest[1] ?? 0);
  words[index + DIGEST_WORDS] = (words[index + DIGEST_WORDS] ?? 0) + objectDelta;
}

export function addDigest(from: Uint32Array, fromWord: number, target: Uint32Array, index: number): void {
  const to = index * DIGEST_WORDS;
  target[to] = (target[to] ?? 0) ^ (from[fromWord] ?? 0);
  target[to + 1] = (target[to + 1] ?? 0) ^ (from[fromWord + 1] ?? 0);
}

/** Converts a node ID to four 32-bit words for hashing. */
export function nodeIdToWords(nodeId: NodeId): Uint32Array {
  return Uint32Array.from({ length: 4 }, (_, i) => parseInt(nodeId.slice(8 * i, 8 * i + 8), 16));
}

/** Scratch hash input: bucket, key suffix and ballot. */
const HASH_INPUT = new Uint32Array(13);
/** Computes H(key, accepted ballot) into `target`. `node` is the ballot's node ID. */
export function computeEntryDigest(target: Uint32Array, key: Buffer, { epoch, hlc }: Ballot, node: Uint32Array): void {
  HASH_INPUT[0] = getU16(key, 0);
  for (let i = 0; i < 4; i++) HASH_INPUT[1 + i] = getU32(key, 2 + 4 * i);
  HASH_INPUT[5] = getU16(key, 18);
  HASH_INPUT[6] = epoch;
  HASH_INPUT[7] = Math.floor(hlc / 2 ** 32);
  HASH_INPUT[8] = hlc >>> 0;
  for (let i = 0; i < 4; i++) HASH_INPUT[9 + i] = node[i] ?? 0;
  let a = 0x9747b28c;
  let b = 0x2f0b4c47;
  for (let i = 0; i < HASH_INPUT.length; i++) {
    const word = HASH_INPUT[i] ?? 0;
    a = mix(a, word, 0xcc9e2d51, 0x1b873593);
    b = mix(b, word, 0xab0e9789, 0x38b34ae5);
  }
  target[0] = avalanche(a);
  target[1] = avalanche(b);
}

const KEY_SCRATCH = Buffer.alloc(20);

/** Computes H(key, ballot) from decoded values. Used for buckets that a token range only partly covers. */
export function computeRegisterDigest(key: ObjectKey, ballot: Ballot): Uint32Array {
  const digest = new Uint32Array(DIGEST_WORDS);
  KEY_SCRATCH.write(key, 'hex');
  computeEntryDigest(digest, KEY_SCRATCH, ballot, nodeIdToWords(ballot.nodeId));
  return digest;
}

function mix(hash: number, word: number, first: number, second: number): number {
  let mixed = Math.imul(word, first);
  mixed = Math.imul((mixed << 15) | (mixed >>> 17), second);
  const combined = hash ^ mixed;
  return (Math.imul((combined << 13) | (combined >>> 19), 5) + 0xe6546b64) | 0;
}

function avalanche(hash: number): number {
  let h = hash;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
