/**
 * Checks listing against a model that lists a key if its committed record is a live object. Replicas may lag, be
 * down or hold stale data from ranges they no longer replicate. Ranges may move and writes may be incomplete.
 *
 * A write that has not reached a quorum is not listed, because a read returns the earlier committed record. With a
 * single replica, every write is committed.
 */
import { expect, test } from '@jest/globals';
import { fc } from '../../support/property-testing.ts';
import type { NodeId } from '../../../src/common/domain/ids.ts';
import type { Layout } from '../../../src/common/domain/layout.ts';
import type { ListRequest } from '../../../src/common/domain/object-operation.ts';
import { hasher } from '../../../src/common/domain/hasher.ts';
import { findReplicaSets } from '../../../src/cluster/ring/placement.ts';
import { toFoundOutcome, ListingRing, type ListingNode } from '../../support/listing-ring.ts';
import { ballot } from '../../support/register-replica.ts';
import { buildStableLayout, buildMember, position } from '../cluster/ring/ring-fixture.ts';

type Draw = fc.GeneratorValue;

const KEY_BITS = 8;
/** A small alphabet makes keys share prefixes. It includes characters whose UTF-16 and UTF-8 orders differ. */
const NAME = fc
  .array(fc.constantFrom('a', 'b', '/', '\uffff', '\u{10000}', '\u{10ffff}'), { minLength: 1, maxLength: 5 })
  .map((parts) => parts.join(''));
const NAMES = fc.uniqueArray(NAME, { maxLength: 40 });

function draw<T>(g: Draw, arbitrary: fc.Arbitrary<T>): T {
  return g(() => arbitrary);
}

/**
 * Generates a layout with random token ranges. If `before` is given, the layout is a rebalance from its replica sets.
 */
function drawLayout(g: Draw, nodeCount: number, epoch: number, before: Layout | null): Layout {
  const members = Array.from({ length: nodeCount }, (_, i) => buildMember(`n${i}`, [i * 7]));
  const base = buildStableLayout(members, { keyBits: KEY_BITS, replicas: 3, epoch });
  const ids = base.members.map((member) => member.nodeId);
  const drawReplicaSet = (): NodeId[] =>
    draw(g, fc.shuffledSubarray(ids, { minLength: Math.min(3, nodeCount), maxLength: Math.min(3, nodeCount) }));
  const randomEnds = draw(g, fc.uniqueArray(fc.nat(2 ** KEY_BITS - 1), { minLength: 1, maxLength: 5 }));
  const ends = [...new Set([...randomEnds, ...(before?.ranges.map((range) => range.end as number) ?? [])])].sort(
    (a, b) => a - b,
  );
  const ranges = ends.map((end) => {
    const old = before === null ? drawReplicaSet() : findReplicaSets(before, position(end)).new;
    return { end: position(end), old, new: draw(g, fc.boolean()) ? old : drawReplicaSet(), since: new Map() };
  });
  return { ...base, phase: 'moving', ranges };
}

type Kind = 'object' | 'tombstone';
const opposite = (kind: Kind): Kind => (kind === 'object' ? 'tombstone' : 'object');

/** Picks lagging replicas such that the rest still form a quorum of both the previous and the next replica set. */
function drawLaggards(
  g: Draw,
  sets: { readonly old: readonly NodeId[]; readonly new: readonly NodeId[]; readonly all: readonly NodeId[] },
): Set<NodeId> {
  const laggards = new Set<NodeId>();
  const canMiss = (set: readonly NodeId[]): boolean =>
    set.filter((id) => laggards.has(id)).length <= Math.ceil(set.length / 2) - 1;
  for (const id of draw(g, fc.shuffledSubarray([...sets.all]))) {
    laggards.add(id);
    if (!canMiss(sets.old) || !canMiss(sets.new)) laggards.delete(id);
  }
  return laggards;
}

function hasQuorums(layout: Layout, down: ReadonlySet<NodeId>): boolean {
  return layout.ranges.every((range) =>
    [range.old, range.new].every((set) => set.filter((id) => !down.has(id)).length > set.length / 2),
  );
}

interface Listing {
  readonly objects: string[];
  readonly prefixes: string[];
  readonly pages: number;
}

async function listAllPages(
  ring: ListingRing,
  coordinator: ListingNode,
  request: Partial<ListRequest> & { readonly limit: number },
): Promise<Listing> {
  const listing: Listing = { objects: [], prefixes: [], pages: 0 };
  let pages = 0;
  for (let cursor: string | null = null; pages === 0 || cursor !== null;) {
    const page = await ring.list(coordinator, { ...request, cursor });
    if (page.kind === 'failed') throw new Error(`${page.code}: ${page.detail}`);
    expect(page.objects.length + page.commonPrefixes.length).toBeLessThanOrEqual(request.limit);
    listing.objects.push(...page.objects.map(({ name }) => name));
    listing.prefixes.push(...page.commonPrefixes);
    cursor = page.cursor;
    pages += 1;
    expect(pages).toBeLessThan(300);
  }
  return { ...listing, pages };
}

function expectOrdered(names: readonly string[]): void {
  for (let i = 1; i < names.length; i++)
    expect(Buffer.compare(Buffer.from(names[i - 1] ?? ''), Buffer.from(names[i] ?? ''))).toBe(-1);
}

/** Returns the objects and common prefixes expected for these keys. */
function modelListing(
  names: readonly string[],
  prefix: string,
  delimiter: string | null,
): { objects: Set<string>; prefixes: Set<string> } {
  const objects = new Set<string>();
  const prefixes = new Set<string>();
  for (const name of names.filter((key) => key.startsWith(prefix))) {
    const delimiterIndex = delimiter === null ? -1 : name.indexOf(delimiter, prefix.length);
    if (delimiterIndex < 0 || delimiter === null) objects.add(name);
    else prefixes.add(name.slice(0, delimiterIndex + delimiter.length));
  }
  return { objects, prefixes };
}

function expectListing(
  listing: Listing,
  requiredKeys: readonly string[],
  optionalKeys: readonly string[],
  prefix: string,
  delimiter: string | null,
): void {
  expectOrdered(listing.objects);
  expectOrdered(listing.prefixes);
  const required = modelListing(requiredKeys, prefix, delimiter);
  const possible = modelListing([...requiredKeys, ...optionalKeys], prefix, delimiter);
  expect(listing.objects.filter((name) => !possible.objects.has(name))).toEqual([]);
  expect(listing.prefixes.filter((text) => !possible.prefixes.has(text))).toEqual([]);
  expect([...required.objects].filter((name) => !listing.objects.includes(name))).toEqual([]);
  expect([...required.prefixes].filter((text) => !listing.prefixes.includes(text))).toEqual([]);
}

const drawSelection = (g: Draw): { prefix: string; delimiter: string | null; limit: number } => ({
  prefix: draw(g, fc.oneof({ weight: 3, arbitrary: fc.constant('') }, { weight: 1, arbitrary: NAME })),
  delimiter: draw(g, fc.constantFrom(null, '/', 'a', 'b/')),
  limit: draw(g, fc.integer({ min: 1, max: 9 })),
});
const drawOptions = (g: Draw) => ({
  entriesMax: draw(g, fc.integer({ min: 1, max: 9 })),
  scanLimit: draw(g, fc.integer({ min: 1, max: 9 })),
});

test('lists every committed object once and in order, even if replicas are lagging, stale or down', async () => {
  await fc.assert(
    fc.asyncProperty(fc.gen(), async (g) => {
      const nodeCount = draw(g, fc.integer({ min: 1, max: 6 }));
      const layout = drawLayout(g, nodeCount, 2, draw(g, fc.boolean()) ? drawLayout(g, nodeCount, 1, null) : null);
      const ring = new ListingRing(layout, drawOptions(g));
      const requiredKeys: string[] = [];
      const optionalKeys: string[] = [];
      const chosen = new Map<string, Kind>();
      ring.stubRead = (name) => (chosen.get(name) === 'object' ? toFoundOutcome(ballot(10)) : { kind: 'absent' });
      for (const name of draw(g, NAMES)) {
        const sets = findReplicaSets(layout, hasher(name, KEY_BITS));
        const kind = draw(g, fc.constantFrom<Kind>('object', 'object', 'tombstone'));
        chosen.set(name, kind);
        const laggards = drawLaggards(g, sets);
        for (const node of ring.nodes) {
          if (!sets.all.includes(node.id)) {
            if (draw(g, fc.boolean())) ring.write(node.id, name, ballot(99), opposite(kind));
          } else if (!laggards.has(node.id)) {
            ring.write(node.id, name, ballot(10), kind);
          } else if (draw(g, fc.boolean())) {
            ring.write(node.id, name, ballot(5), opposite(kind));
          }
        }
        const isUnfinished = draw(g, fc.nat(4)) === 0;
        if (isUnfinished) ring.write(draw(g, fc.constantFrom(...sets.all)), name, ballot(20), opposite(kind));
        if (isUnfinished && sets.all.length === 1) optionalKeys.push(name);
        else if (kind === 'object') requiredKeys.push(name);
      }
      const ids = ring.nodes.map((node) => node.id);
      const down = new Set(nodeCount >= 3 ? draw(g, fc.shuffledSubarray(ids, { maxLength: 3 })) : []);
      for (const id of ids) if (!hasQuorums(layout, down)) down.delete(id);
      const failureMode = draw(g, fc.constantFrom('lose', 'hang'));
      ring.interfere = (to) => (down.has(to) ? failureMode : undefined);
      const { prefix, delimiter, limit } = drawSelection(g);
      const listing = await listAllPages(ring, draw(g, fc.constantFrom(...ring.nodes)), { prefix, delimiter, limit });
      expectListing(listing, requiredKeys, optionalKeys, prefix, delimiter);
      // The listing never waits for a down node while the others form a quorum.
      expect(ring.clock.nowMs).toBe(0);
    }),
    { numRuns: 400 },
  );
});

test('lists every unmodified key exactly once during concurrent writes and layout changes', async () => {
  let moves = 0;
  await fc.assert(
    fc.asyncProperty(fc.gen(), async (g) => {
      const nodeCount = draw(g, fc.integer({ min: 3, max: 6 }));
      let layout = drawLayout(g, nodeCount, 1, null);
      const ring = new ListingRing(layout, drawOptions(g));
      const names = draw(g, NAMES);
      const requiredKeys = names.filter(() => draw(g, fc.boolean()));
      const changing = names.filter((name) => !requiredKeys.includes(name));
      let hlc = 1;
      const kinds = new Map<string, Kind>(names.map((name) => [name, 'object']));
      ring.stubRead = (name) =>
        kinds.get(name) === 'object' ? toFoundOutcome(ballot(hlc, layout.epoch)) : { kind: 'absent' };
      const write = (name: string, withLaggards: boolean): void => {
        const sets = findReplicaSets(layout, hasher(name, KEY_BITS));
        const laggards = withLaggards ? drawLaggards(g, sets) : new Set();
        for (const id of sets.all)
          if (!laggards.has(id)) ring.write(id, name, ballot(hlc, layout.epoch), kinds.get(name) ?? 'object');
        hlc += 1;
      };
      for (const name of names) write(name, true);
      const move = (): void => {
        layout = drawLayout(g, nodeCount, layout.epoch + 1, layout);
        for (const name of names) write(name, false);
        // Nodes that do not get the new layout here receive it through the listing's requests or replies.
        for (const node of ring.nodes) if (draw(g, fc.boolean())) void node.views.adopt(layout);
        moves += 1;
      };
      let calls = 0;
      ring.interfere = () => {
        calls += 1;
        for (const name of changing.filter(() => draw(g, fc.nat(3)) === 0)) {
          kinds.set(name, opposite(kinds.get(name) ?? 'object'));
          write(name, true);
        }
        if (calls < 60 && draw(g, fc.nat(7)) === 0) move();
        return undefined;
      };
      const { prefix, delimiter, limit } = drawSelection(g);
      const listing = await listAllPages(ring, draw(g, fc.constantFrom(...ring.nodes)), { prefix, delimiter, limit });
      expectListing(listing, requiredKeys, changing, prefix, delimiter);
    }),
    { numRuns: 200 },
  );
  expect(moves).toBeGreaterThan(100);
});
