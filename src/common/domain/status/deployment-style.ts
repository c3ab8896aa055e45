/** How a node is run, which decides the commands that the status recommends. */
export interface DeploymentStyle {
  readonly command: 'node' | 'server';
  /** Whether the drive supervisor restarts the node. */
  readonly isSupervised: boolean;
  /** What starts the host's main process. Null for a shell, or if it is unknown. */
  readonly manager: ProcessManager | null;
}

export type ProcessManager =
  | { readonly kind: 'systemd'; readonly unit: string }
  | { readonly kind: 'container' }
  | { readonly kind: 'kubernetes'; readonly namespace: string | null };
