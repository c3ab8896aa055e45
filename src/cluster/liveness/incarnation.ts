/**
 * Incarnation numbers order gossip about a node: bootCount * 2^20 + refutations.
 *
 * The boot count is persisted and increases on every start, so a new process supersedes all gossip about the previous
 * one. The low 20 bits count refutations and need not be persisted. A safe integer holds 2^33 boots.
 * Source: [SWIM] "Suspicion Mechanism: Reducing the Frequency of False Positives".
 */
const REFUTATIONS_PER_BOOT = 2 ** 20;

/**
 * Each boot starts at a random offset below this bound, so two processes started from clones of one disk get different
 * incarnations. Only a node can raise its own incarnation, so a node that receives gossip about itself with a higher
 * incarnation has detected a duplicate process.
 */
const RANDOM_OFFSET_LIMIT = 2 ** 16;

/** Returns the first incarnation of a boot. `randomFraction` is in [0, 1). */
export function createInitialIncarnation(bootCount: number, randomFraction: number): number {
  return bootCount * REFUTATIONS_PER_BOOT + Math.floor(randomFraction * RANDOM_OFFSET_LIMIT);
}

/** Extracts the boot count from an incarnation. */
export function getIncarnationBootCount(incarnation: number): number {
  return Math.floor(incarnation / REFUTATIONS_PER_BOOT);
}
