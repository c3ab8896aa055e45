/**
 * Chooses the redundancy of a new cluster from its drives and MinIO's storage class variables.
 *
 * @see docs/operations/erasure-coding.md#choose-a-code
 */
import {
  formatCode,
  MAX_CODE_WIDTH,
  parseCode,
  survivesHostLoss,
  type ErasureCode,
} from '../../../common/domain/bodies/erasure-code.ts';
import type { ServerEnvironment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';
import { countMachineDrives, type Deployment } from './server-hosts.ts';

const VARIABLE = 'MINIO_STORAGE_CLASS_STANDARD';
const REDUCED_VARIABLE = 'MINIO_STORAGE_CLASS_RRS';
const toCode = (dataShards: number, parityShards: number): ErasureCode => ({ dataShards, parityShards });
/** Fewer drives keep a copy on each. */
const MIN_CODED_DRIVES = 4;
/** With two hosts, only a code that spends half of the space on parity could survive one. */
const MIN_HOSTS_TO_ADAPT = 3;

/** The least parity that the cluster must have. */
export interface RequiredParity {
  readonly variable: typeof VARIABLE | typeof REDUCED_VARIABLE;
  readonly shards: number;
  /** The code that a new cluster would get. */
  readonly code?: ErasureCode;
}

export interface Redundancy {
  /** Null to leave the choice to the DHT_* variables and their defaults. */
  readonly code: ErasureCode | null;
  readonly parity: RequiredParity | null;
  /** Null unless a new cluster has several hosts, and would lose data with one of them. */
  readonly hostLossWarning: string | null;
}

/** The values of MinIO's variables, or null for those that are unset. */
export interface StorageClass {
  readonly parity: number | null;
  readonly setSize: number | null;
}

/** @throws DhtError DHT_ERR_SETTING_INVALID if the parity cannot be honored. */
export function readRedundancy(environment: ServerEnvironment, deployment: Deployment, warnings: string[]): Redundancy {
  const parity = readParity(environment, VARIABLE);
  const storageClass = { parity, setSize: readSetSize(environment) };
  const reduced = readParity(environment, REDUCED_VARIABLE);
  if (reduced !== null) warnings.push(`${REDUCED_VARIABLE} has no effect; every storage class has the standard parity`);
  const ownSetting = environment.findSetting('DHT_CODE', 'DHT_REPLICAS');
  if (ownSetting !== undefined && parity !== null) rejectSetting(`set either ${VARIABLE} or ${ownSetting}, not both`);
  const code = ownSetting === undefined ? chooseCode(deployment, storageClass) : null;
  const choice = { code, hostLossWarning: describeHostLoss(code ?? readOwnCode(environment), deployment) };
  const standard = parity === null ? null : ({ variable: VARIABLE, shards: parity, ...(code && { code }) } as const);
  const drives = countDrives(deployment);
  // MinIO also ignores the variable on one drive.
  if (reduced === null || drives === 1) return { ...choice, parity: standard };
  const planned = Math.min((code ?? readOwnCode(environment))?.parityShards ?? Infinity, drives - 1);
  if (reduced > planned)
    rejectSetting(
      `${REDUCED_VARIABLE}=EC:${reduced} cannot be honored: every storage class has the standard parity, which is ` +
        `${planned} with these settings. Remove the variable, or raise ${ownSetting ?? VARIABLE}`,
    );
  return { ...choice, parity: standard ?? { variable: REDUCED_VARIABLE, shards: reduced } };
}

/** Returns the code that DHT_* variables select, if any. An invalid value is left to the settings parser. */
function readOwnCode({ variables }: ServerEnvironment): ErasureCode | null {
  const replicas = variables['DHT_REPLICAS'];
  return replicas === undefined ? parseCode(variables['DHT_CODE'] ?? '') : toCode(1, Number(replicas) - 1);
}

function readSetSize(environment: ServerEnvironment): number | null {
  const text = environment.take('MINIO_ERASURE_SET_DRIVE_COUNT');
  if (text === undefined) return null;
  if (/^[1-9]\d?$/.test(text)) return Number(text);
  return rejectSetting(`invalid MINIO_ERASURE_SET_DRIVE_COUNT "${text}": expected a number of drives`);
}

function readParity(environment: ServerEnvironment, name: string): number | null {
  const text = environment.take(name);
  if (text === undefined) return null;
  // A compose file in list form passes quotes literally.
  return Number(/^"?EC:(\d{1,2})"?$/.exec(text)?.[1] ?? rejectSetting(`invalid ${name} "${text}": expected EC:PARITY`));
}

/**
 * Returns the code of MinIO's erasure sets. With three or more hosts, it is narrower if only that survives the loss of
 * one. One data shard means full copies, and null the default replication.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID if no code has this parity.
 */
export function chooseCode(deployment: Deployment, storageClass: StorageClass): ErasureCode | null {
  const drives = countDrives(deployment);
  if (storageClass.parity === null && drives < MIN_CODED_DRIVES) return drives === 2 ? toCode(1, 1) : null;
  if (storageClass.parity === 0 && drives === 1) return null;
  const maxWidth = getMaxWidth(deployment, storageClass);
  const { parity, setSize } = resolveStorageClass(deployment, storageClass);
  const codes = listCodes(parity, Math.min(maxWidth, Math.max(setSize, 2 * parity)));
  const machines = countMachineDrives(deployment.hosts);
  const surviving = codes.find((it) => survivesHostLoss(it, machines));
  const code = (machines.length < MIN_HOSTS_TO_ADAPT ? undefined : surviving) ?? codes[0];
  if (code !== undefined) return code;
  const max = Math.floor(maxWidth / 2);
  const allowed = `with ${countDrives(deployment)} drives, it must be from EC:1 to EC:${max}`;
  return rejectSetting(
    `${VARIABLE}=EC:${parity} cannot be honored: ${max === 0 ? 'one drive has no parity' : allowed}`,
  );
}

/** Fills in MinIO's defaults. The first pool decides the parity of all, and our one code follows the widest set. */
function resolveStorageClass(
  deployment: Deployment,
  storageClass: StorageClass,
): Readonly<Record<keyof StorageClass, number>> {
  const maxWidth = getMaxWidth(deployment, storageClass);
  const sizes = storageClass.setSize === null ? deployment.setSizes : [maxWidth];
  const widest = Math.max(...sizes);
  const parity = storageClass.parity ?? getDefaultParity(sizes[0] ?? maxWidth);
  // Every drive shares objects with every other here, so one parity shard would protect less than in MinIO's small
  // sets. Merging the sets adds parity and keeps their capacity.
  const isMerged = storageClass.parity === null && parity === 1;
  const count = isMerged ? Math.min(Math.floor(maxWidth / widest), getDefaultParity(maxWidth)) : 1;
  return { parity: count * parity, setSize: count * widest };
}

function getDefaultParity(setSize: number): number {
  if (setSize <= 3) return 1;
  if (setSize <= 5) return 2;
  return setSize <= 7 ? 3 : 4;
}

function countDrives({ hosts }: Deployment): number {
  return hosts.reduce((sum, { directories }) => sum + directories.length, 0);
}

function getMaxWidth(deployment: Deployment, { setSize }: StorageClass): number {
  return Math.min(countDrives(deployment), setSize ?? Infinity, MAX_CODE_WIDTH);
}

/** Widest first. */
function listCodes(parity: number, maxWidth: number): readonly ErasureCode[] {
  const codes = Array.from({ length: Math.max(0, maxWidth - parity) }, (_, i) => toCode(maxWidth - parity - i, parity));
  return codes.filter((code) => parity >= 1 && code.dataShards >= parity);
}

function describeHostLoss(code: ErasureCode | null, { hosts }: Deployment): string | null {
  const machines = countMachineDrives(hosts);
  if (code === null || machines.length === 1 || survivesHostLoss(code, machines)) return null;
  const reason =
    code.dataShards === 1
      ? 'each object has one copy'
      : `with the code ${formatCode(code)}, one host stores more than ${code.parityShards} of an object's shards`;
  return (
    `the data of a new cluster on these drives would not survive the loss of a host: ${reason}. ` +
    'See docs/operations/failure-domains.md'
  );
}
