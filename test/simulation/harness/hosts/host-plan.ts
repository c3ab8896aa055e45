/** Chooses the fault, the hosts and the code of a seed. */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import {
  formatCode,
  getCodeWidth,
  parseCode,
  type ErasureCode,
} from '../../../../src/common/domain/bodies/erasure-code.ts';
import { chooseCode } from '../../../../src/compat/minio/server/storage-class.ts';
import { pick, SimRandom } from '../sim-random.ts';

/** Consecutive seeds take these in turn. */
export const HOST_FAULTS = [
  'host loss',
  'host loss with a slow drive',
  'host loss in a rebuild',
  'host loss in a conversion',
  'host loss in a rebalance',
  'slow drive',
  'dead drive',
  'restart with a dead drive',
  'drive pulled in a rebuild',
  'stale drive',
  'full cluster',
  'dead drive in a full cluster',
  'failing lookups',
  'wiped first machine',
] as const;
export type HostFault = (typeof HOST_FAULTS)[number];

interface Topology {
  /** By host. */
  readonly driveCounts: readonly number[];
  /** One letter per host. */
  readonly zones?: string;
  /** `1+2` is three copies, and `default` is the code that `dht server` chooses. */
  readonly codes: readonly string[];
}

export interface HostPlan {
  readonly fault: HostFault;
  readonly driveCounts: readonly number[];
  /** By host. Empty strings if there are no zones. */
  readonly zones: readonly string[];
  readonly code: ErasureCode;
  readonly isDefaultCode: boolean;
  /** The other codes that suit these hosts. */
  readonly targetCodes: readonly ErasureCode[];
}

const TOPOLOGIES: readonly Topology[] = [
  { driveCounts: [3, 3], codes: ['default', 'default', '1+2', '2+2'] },
  { driveCounts: [2, 2], codes: ['default', '1+2'] },
  { driveCounts: [2, 2, 2], codes: ['4+2', '4+2', '4+2', 'default', '2+1', '1+2'] },
  { driveCounts: [2, 2, 2], codes: ['4+2', '3+2'] },
  { driveCounts: [2, 2, 2, 2], codes: ['4+2', '2+2', '1+2'] },
  { driveCounts: [1, 1, 1], codes: ['default', '2+1'] },
  { driveCounts: [3, 2, 1], codes: ['default', '4+2', '2+2', '1+2'] },
  { driveCounts: [2, 2, 1], codes: ['default', '2+1', '2+2'] },
  { driveCounts: [2, 1, 1, 1, 1], zones: 'abbcc', codes: ['4+2', '2+1', '1+2'] },
  { driveCounts: [1, 1, 1, 1], zones: 'aabb', codes: ['2+2', '1+2'] },
];

export function createHostPlan(seed: number): HostPlan {
  const random = new SimRandom(`seed ${seed}`).fork('hosts');
  const fault = assertDefined(HOST_FAULTS[seed % HOST_FAULTS.length], 'a fault');
  for (;;) {
    const { driveCounts, zones = '', codes } = pick(random, TOPOLOGIES);
    const resolve = (text: string): ErasureCode =>
      (text === 'default' ? chooseDefaultCode(driveCounts) : parseCode(text)) ?? toCopies(3);
    const text = pick(random, codes);
    const code = resolve(text);
    // A drive is removed only if the others can take its place.
    const needsSpare = fault === 'stale drive' || fault === 'dead drive in a full cluster';
    if (needsSpare && getCodeWidth(code) >= sum(driveCounts)) continue;
    return {
      fault,
      driveCounts,
      zones: driveCounts.map((_, host) => zones[host] ?? ''),
      code,
      isDefaultCode: text === 'default',
      targetCodes: [...codes.map(resolve), toCopies(3)].filter((other) => formatCode(other) !== formatCode(code)),
    };
  }
}

export function describePlan({ fault, driveCounts, zones, code }: HostPlan): string {
  const hosts = driveCounts.map((count, host) => `${count}${zones[host] ?? ''}`).join(' ');
  return `${fault}, drives per host ${hosts}, ${formatCode(code)}`;
}

/** Whether MinIO, with one erasure set of these drives and its default parity, keeps its data without any one host. */
export function doesMinioSurviveHost({ driveCounts }: HostPlan): boolean {
  const setSize = sum(driveCounts);
  return Math.max(...driveCounts) <= Math.min(4, Math.floor(setSize / 2));
}

function chooseDefaultCode(driveCounts: readonly number[]): ErasureCode | null {
  const hosts = driveCounts.map((count, i) => ({
    host: `host${i}`,
    port: 9000,
    peerPort: 9002,
    directories: Array.from({ length: count }, (_, drive) => `/data${drive}`),
  }));
  return chooseCode({ scheme: 'http', hosts, setSizes: [sum(driveCounts)] }, { parity: null, setSize: null });
}

function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0);
}

function toCopies(count: number): ErasureCode {
  return { dataShards: 1, parityShards: count - 1 };
}
