/** The system under test: its gateways, its environment and optional fault injection. */
import os from 'node:os';
import type { Environment } from '../lib/report.ts';

export interface Target {
  readonly baseUrls: readonly string[];
  readonly adminUrls: readonly string[];
  /** Default for the TOKEN environment variable: ACCESS_KEY:SECRET_KEY, or empty if authentication is disabled. */
  readonly token: string;
  readonly environment: Partial<Environment>;
  /** Null if the runner cannot inject faults. Each method returns a description for the log. */
  readonly faults: Faults | null;
  stop(): Promise<void>;
}

export interface Faults {
  kill(): Promise<string>;
  restart(): Promise<string>;
  scaleOut(): Promise<string>;
}

/** Targets existing gateways that the runner does not manage. */
export function createExternalTarget(baseUrls: readonly string[], adminUrls: readonly string[]): Target {
  return {
    baseUrls,
    adminUrls,
    token: '',
    environment: { machine: describeMachine() },
    faults: null,
    stop: () => Promise.resolve(),
  };
}

/** Describes the load generator's machine. */
export function describeMachine(): string {
  return `${os.availableParallelism()} cores, initial load average ${(os.loadavg()[0] ?? 0).toFixed(1)}`;
}

/** Reads the dht and Node.js versions from a node's metrics. */
export async function fetchBuildInfo(adminUrl: string): Promise<Partial<Environment>> {
  const text = await fetch(`${adminUrl}/metrics`, { signal: AbortSignal.timeout(5_000) }).then(
    (response) => response.text(),
    () => '',
  );
  const labels = /^dht_build_info\{([^}]*)\}/m.exec(text)?.[1] ?? '';
  const getLabel = (name: string): string | undefined => new RegExp(`(?:^|,)${name}="([^"]*)"`).exec(labels)?.[1];
  const version = getLabel('version');
  const nodeVersion = getLabel('node_version');
  return { ...(version !== undefined && { version }), ...(nodeVersion !== undefined && { nodeVersion }) };
}
