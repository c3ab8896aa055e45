/**
 * Chooses the redundancy of a new cluster from its drives and MinIO's storage class variables.
 *
 * @see docs/operations/erasure-coding.md#choose-a-code
 */
import { getCodeWidth, parseCode, type ErasureCode } from '../../../common/domain/erasure-code.ts';
import { MAX_REPLICATION_FACTOR } from '../../../common/domain/topology.ts';
import type { ServerEnvironment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';

const VARIABLE = 'MINIO_STORAGE_CLASS_STANDARD';
const REDUCED_VARIABLE = 'MINIO_STORAGE_CLASS_RRS';
const MAX_DATA_SHARDS = 6;
const toCode = (dataShards: number, parityShards: number): ErasureCode => ({ dataShards, parityShards });
/** In order of preference. One data shard means full copies. */
const DEFAULT_CODES = [toCode(6, 2), toCode(6, 3), toCode(4, 2), toCode(3, 2), toCode(2, 2)];

/** The least parity that the cluster must have. */
export interface RequiredParity {
  readonly variable: typeof VARIABLE | typeof REDUCED_VARIABLE;
  readonly shards: number;
}

export interface Redundancy {
  /** Null to leave the choice to the DHT_* variables and their defaults. */
  readonly code: ErasureCode | null;
  readonly parity: RequiredParity | null;
}

/**
 * @param driveCounts - The number of drives of each host.
 * @throws DhtError DHT_ERR_SETTING_INVALID if the parity cannot be honored.
 */
export function readRedundancy(
  environment: ServerEnvironment,
  driveCounts: readonly number[],
  warnings: string[],
): Redundancy {
  const parity = readParity(environment, VARIABLE);
  const setSize = environment.take('MINIO_ERASURE_SET_DRIVE_COUNT');
  if (setSize !== undefined && !/^[1-9]\d?$/.test(setSize))
    rejectSetting(`invalid MINIO_ERASURE_SET_DRIVE_COUNT "${setSize}": expected a number of drives`);
  const reduced = readParity(environment, REDUCED_VARIABLE);
  if (reduced !== null) warnings.push(`${REDUCED_VARIABLE} has no effect; every storage class has the standard parity`);
  const ownSetting = ['DHT_CODE', 'DHT_REPLICAS'].find((name) => name in environment.variables);
  if (ownSetting !== undefined && parity !== null) rejectSetting(`set either ${VARIABLE} or ${ownSetting}, not both`);
  const code = ownSetting === undefined ? chooseCode(driveCounts, parity, Number(setSize ?? Infinity)) : null;
  const standard = parity === null ? null : ({ variable: VARIABLE, shards: parity } as const);
  const drives = driveCounts.reduce((sum, count) => sum + count, 0);
  // MinIO also ignores the variable on one drive.
  if (reduced === null || drives === 1) return { code, parity: standard };
  const planned = getPlannedParity(environment, code, drives);
  if (reduced > planned)
    rejectSetting(
      `${REDUCED_VARIABLE}=EC:${reduced} cannot be honored: every storage class has the standard parity, which is ` +
        `${planned} with these settings. Remove the variable, or raise ${ownSetting ?? VARIABLE}`,
    );
  return { code, parity: standard ?? { variable: REDUCED_VARIABLE, shards: reduced } };
}

/** Returns the parity of a new cluster. An invalid DHT_* variable is left to the settings parser. */
function getPlannedParity({ variables }: ServerEnvironment, code: ErasureCode | null, drives: number): number {
  const copies = Math.min(Number(variables['DHT_REPLICAS'] ?? drives), drives);
  return (code ?? parseCode(variables['DHT_CODE'] ?? ''))?.parityShards ?? copies - 1;
}

function readParity(environment: ServerEnvironment, name: string): number | null {
  const text = environment.take(name);
  if (text === undefined) return null;
  // A compose file in list form passes quotes literally.
  return Number(/^"?EC:(\d{1,2})"?$/.exec(text)?.[1] ?? rejectSetting(`invalid ${name} "${text}": expected EC:PARITY`));
}

/**
 * Returns the most compact code that keeps serving without any one host or, if there is none, the most compact that
 * fits. Returns null for the default replication.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID if no code has this parity.
 */
export function chooseCode(
  driveCounts: readonly number[],
  parity: number | null,
  maxWidth = Infinity,
): ErasureCode | null {
  const drives = driveCounts.reduce((sum, count) => sum + count, 0);
  if (drives === 1 && (parity ?? 0) === 0) return null;
  const width = Math.min(drives, maxWidth, MAX_REPLICATION_FACTOR);
  const fitting = (parity === null ? DEFAULT_CODES : listCodes(parity)).filter((code) => getCodeWidth(code) <= width);
  const code = fitting.find((each) => toleratesHostOutage(each, driveCounts)) ?? fitting[0];
  if (code !== undefined) return code;
  if (parity === null) return width === 2 ? toCode(1, 1) : null;
  const max = Math.floor(width / 2);
  const allowed = max === 0 ? 'one drive has no parity' : `with ${drives} drives, it must be from EC:1 to EC:${max}`;
  return rejectSetting(`${VARIABLE}=EC:${parity} cannot be honored: ${allowed}`);
}

/** Widest first. */
function listCodes(parity: number): readonly ErasureCode[] {
  const codes = Array.from({ length: MAX_DATA_SHARDS }, (_, i) => toCode(MAX_DATA_SHARDS - i, parity));
  return codes.filter(({ dataShards }) => parity >= 1 && dataShards >= parity);
}

/** The shards are spread evenly over the hosts. A request needs k of them, and a majority. */
export function toleratesHostOutage(code: ErasureCode, driveCounts: readonly number[]): boolean {
  const width = getCodeWidth(code);
  const shardsPerHost = Math.min(code.parityShards, Math.floor((width - 1) / 2));
  return driveCounts.reduce((sum, count) => sum + Math.min(count, shardsPerHost), 0) >= width;
}
