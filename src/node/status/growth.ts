/**
 * How the ring fills: what its objects took over time, and which node is full first if it goes on like that. Pure, of
 * what the members tell of their past.
 */
import { fullAtFreeBytes } from '../../common/domain/space-level.ts';
import type { CapacityReply, CapacitySample } from '../../rpc/protocol/message.ts';
import type { CapacityView } from './node-service.ts';

/** Milliseconds that the rate is taken over at most, and at least: less says nothing. */
const RATE_MS_MAX = 7 * 24 * 3600_000;
const RATE_MS_MIN = 3600_000;

type Member = Pick<CapacityReply, 'totalBytes' | 'freeBytes' | 'samples'> & { readonly name: string };

/** At each time at which any member took a sample, the bytes of all their objects, copies included. */
export function usedOverTime(members: readonly Pick<Member, 'samples'>[]): CapacityView['history'] {
  const steps = members.flatMap(({ samples }, member) => samples.map((sample) => ({ ...sample, member })));
  steps.sort((a, b) => a.atMs - b.atMs);
  const known = new Map<number, number>();
  let sum = 0;
  const points = steps.map(({ atMs, bodyBytes, member }) => {
    sum += bodyBytes - (known.get(member) ?? 0);
    known.set(member, bodyBytes);
    return { atMs, bodyBytes: sum };
  });
  // Members take their samples within seconds of each other: the last one has them all.
  return points.filter(({ atMs }, i) => (points[i + 1]?.atMs ?? Infinity) - atMs >= TOGETHER_MS);
}

/** Samples less than this apart are one point. */
const TOGETHER_MS = 60_000;

/** The member that is full first, as things go; null: none gets fuller, or it isn't known yet. */
export function firstFull(members: readonly Member[]): CapacityView['firstFull'] {
  const ends = members.flatMap(({ name, totalBytes, freeBytes, samples }) => {
    const rate = bytesPerMs(samples);
    if (rate === null || rate.bytes <= 0) return [];
    const room = Math.max(0, freeBytes - fullAtFreeBytes(totalBytes));
    return [{ name, seconds: room / rate.bytes / 1000, measuredSeconds: rate.overMs / 1000 }];
  });
  return ends.sort((a, b) => a.seconds - b.seconds)[0] ?? null;
}

function bytesPerMs(samples: readonly CapacitySample[]): { readonly bytes: number; readonly overMs: number } | null {
  const last = samples.at(-1);
  const first = samples.find(({ atMs }) => last !== undefined && last.atMs - atMs <= RATE_MS_MAX);
  if (first === undefined || last === undefined || last.atMs - first.atMs < RATE_MS_MIN) return null;
  const overMs = last.atMs - first.atMs;
  return { bytes: (last.usedBytes - first.usedBytes) / overMs, overMs };
}
