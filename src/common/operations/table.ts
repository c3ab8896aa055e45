/** The table of all JSON operations. The files below export nothing else, so an operation cannot be left out. */
import * as backups from './backups.ts';
import * as buckets from './buckets.ts';
import * as cluster from './cluster.ts';
import * as configuration from './configuration.ts';
import * as consoleOperations from './console.ts';
import * as drives from './drives.ts';
import * as clusterSecret from './cluster-secret.ts';
import * as identities from './identities.ts';
import * as objects from './objects.ts';
import type { Operation } from './operation.ts';
import * as processOperations from './process.ts';
import * as trace from './trace.ts';

export const OPERATIONS: readonly Operation[] = [
  objects,
  buckets,
  identities,
  configuration,
  trace,
  cluster,
  drives,
  backups,
  clusterSecret,
  processOperations,
  consoleOperations,
].flatMap((module) => Object.values<Operation>(module));
