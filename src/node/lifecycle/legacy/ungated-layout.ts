/**
 * Release 0.6.0 enabled version 12 only on demand, so its layouts may still admit older members, which this release
 * cannot reach. With such a layout, a node serves no client until it has found no such member running, and then
 * enables the version. Source: protocol#version-gate.
 */
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { getMinVersion } from '../../../common/domain/cluster/protocol-versions.ts';
import type { VersionGate } from '../../../common/ports/version-gate.ts';
import type { NodeContext } from '../node-context.ts';

const CHECK_TIMEOUT_MS = 2_000;
const RETRY_MS = 5_000;

export class UngatedLayout {
  readonly #node: NodeContext;
  readonly #getGate: () => VersionGate;
  #isRunning = false;
  #obstacle: string | null = null;

  constructor(node: NodeContext, getGate: () => VersionGate) {
    this.#node = node;
    this.#getGate = getGate;
  }

  /** Why the node may not serve clients yet, or null. */
  get obstacle(): string | null {
    return this.#obstacle;
  }

  onLayout(layout: Layout): void {
    const version = this.#node.options.versions.min;
    if (this.#isRunning || getMinVersion(layout) >= version) return;
    this.#isRunning = true;
    this.#obstacle = 'checking the protocol versions of the members';
    void this.#enable(version);
  }

  async #enable(version: number): Promise<void> {
    const { member, transfers } = this.#node.getComponents();
    const gate = this.#getGate();
    let hasPassed = false;
    while (!transfers.sleeper.isStopped && !gate.isEnabled(version)) {
      // The check is not repeated once it has passed, so that one outdated member that returns cannot stop the others.
      hasPassed ||= await this.#checkMembers();
      const mayEnable = this.#obstacle === null && member.driver.current()?.unreachable.size === 0;
      if (!mayEnable || !(await gate.enable(version))) await transfers.sleeper.wait(RETRY_MS);
    }
    this.#obstacle = null;
    this.#isRunning = false;
  }

  /**
   * A member that is down passes, because a dead drive must not prevent an upgrade.
   *
   * @returns Whether the check has passed permanently. Until a majority has responded to this node, the silent members
   *   may only be slow, or about to start.
   */
  async #checkMembers(): Promise<boolean> {
    const { store, caller, member: self } = this.#node.getComponents();
    const hasMajority = self.confirmation.isConfirmed;
    const checks = (store.node.layout()?.members ?? []).map(async (member) => {
      const outcome = await caller.call<'version-check'>(member, { kind: 'version-check' }, CHECK_TIMEOUT_MS);
      return outcome.kind === 'not-sent' && outcome.code === 'DHT_ERR_PEER_VERSION' ? [member.name] : [];
    });
    const outdated = (await Promise.all(checks)).flat();
    const detail = outdated.length === 0 ? null : describeOutdated(outdated.sort());
    if (detail !== null && detail !== this.#obstacle) this.#node.deps.log.error('The upgrade is blocked', { detail });
    this.#obstacle = detail;
    return hasMajority && detail === null;
  }
}

function describeOutdated(names: readonly string[]): string {
  return (
    `some members still use an unsupported peer protocol version (${names.join(', ')}). Restart them on ` +
    'release 0.6.0 without DHT_PROTOCOL_MAX. See docs/operations/upgrade.md'
  );
}
