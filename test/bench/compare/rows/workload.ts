/** What the comparison needs to know about a row. */
import type { Cli } from '../cli.ts';
import type { S3Client } from '../s3-client.ts';
import type { StoredObjects } from '../stored-objects.ts';

export const KIB = 1024;
export const MIB = 1024 * KIB;

/** A feature that some systems lack. The CLI uses the /v1 API. */
export type Feature = 'versioning' | 'sse-s3' | 'v1';

export interface Workload {
  /** Selects the row in `--rows`. */
  readonly id: string;
  readonly label: string;
  /** Whether the row is part of the published comparison. */
  readonly isPublished?: boolean;
  readonly concurrency: number;
  readonly requires?: Feature | undefined;
  /** The warm-up ends after `max` operations, or after `min` operations and `timeFactor` times the measuring time. */
  readonly warmUp: { readonly min: number; readonly max: number; readonly timeFactor: number };
  /** Defaults to `concurrency`. */
  readonly warmUpConcurrency?: number;
  /** Defaults to `concurrency`. */
  readonly minOperations?: number;
  readonly maxOperations: number;
  /** Results are per request, for an operation that stands for several. Defaults to 1. */
  readonly requestsPerOperation?: number;
  /** The number of objects or listing pages that the row cycles through. */
  readonly distinctReads?: number;
  /** The row whose warm-up writes the objects that this one reads. */
  readonly writer?: Workload;
  /** Whether the row needs `Session.stored` to be filled. */
  readonly usesStoredObjects?: boolean;
  /** Whether the row must get the first requests after the start. */
  readonly isFirst?: boolean;
  /** Runs before the warm-up. */
  readonly prepare?: (session: Session) => unknown;
  /** @param n - Counts from 0 through the warm-up and the measurement. */
  readonly operate: (session: Session, n: number) => Promise<unknown>;
  /** Runs after the measurement. @param n - Of the last operation. */
  readonly verify?: (session: Session, n: number) => Promise<unknown>;
}

/** The clients of one system in one round. */
export interface Session {
  readonly client: S3Client;
  readonly stored: StoredObjects;
  readonly cli: Cli;
}
