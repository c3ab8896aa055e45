/**
 * Guards a stored format that needs a peer protocol version on every member. Write such a format only once its version
 * is enabled. Enabling is permanent: the layout records it, and no older node can then join or restart, so enable a
 * version only when a format needs it. Source: docs/internals/protocol/wire.md#version-gate.
 */
export interface VersionGate {
  /** Whether the cluster requires `version`, as far as this node knows. Sends no request. */
  isEnabled(version: number): boolean;
  /**
   * Enables `version` if every member supports it. Never rejects, and takes at most a few seconds.
   *
   * @returns False if a member is older or does not reply, during a rebalance, or before this node has a layout.
   */
  enable(version: number): Promise<boolean>;
}
