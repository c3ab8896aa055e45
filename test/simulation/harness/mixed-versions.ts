/**
 * Simulates rolling upgrades and rollbacks. On some seeds, each starting process randomly uses either the current peer
 * protocol version or an older one. All nodes are upgraded at the end, because some final checks need current features.
 *
 * Versions are drawn from separate random streams, so they do not affect the seed's faults. Source: protocol#tests.
 */
import { PROTOCOL_VERSIONS, type VersionSpan } from '../../../src/common/domain/cluster/protocol-versions.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { chance } from './sim-random.ts';

const MIXED_SEED_SHARE = 0.3;
const OLD_VERSION_SHARE = 0.5;
const { min, max } = PROTOCOL_VERSIONS;

export class MixedVersions {
  readonly isMixed: boolean;
  #hasEnded = false;

  constructor(random: Random) {
    this.isMixed = min < max && chance(random, MIXED_SEED_SHARE);
  }

  /** Returns the protocol versions for a starting process, using that process's `random`. */
  drawVersions(random: Random): VersionSpan {
    const versionRandom = random.fork('versions');
    return this.isMixed && !this.#hasEnded && chance(versionRandom, OLD_VERSION_SHARE)
      ? { min, max: min + versionRandom.intBelow(max - min) }
      : PROTOCOL_VERSIONS;
  }

  /** Makes all later processes use the current version. */
  end(): void {
    this.#hasEnded = true;
  }
}
