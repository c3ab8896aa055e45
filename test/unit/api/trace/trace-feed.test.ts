import { expect, test } from '@jest/globals';
import { formatFeedName, TRACE_LEASE_MS, TraceFeed, type PageHeader } from '../../../../src/api/trace/trace-feed.ts';
import { MAX_CHANGE_BYTES } from '../../../../src/common/domain/targets/change-feed.ts';
import { ManualClock } from '../../../support/replica-cluster.ts';
import { createTraceEntry } from '../../../support/test-tracer.ts';

function watch(feed: TraceFeed, isErrorsOnly = false): () => PageHeader & { readonly entries: readonly string[] } {
  const name = formatFeedName({ isErrorsOnly, minDurationMs: 0, pageLength: Number.MAX_SAFE_INTEGER });
  let cursor = feed.read(name, 0)?.cursor ?? 0;
  return () => {
    const page = feed.read(name, cursor);
    const [header = '', ...entries] = page?.changes ?? [];
    cursor = page?.cursor ?? 0;
    return { ...(JSON.parse(header) as PageHeader), entries };
  };
}

test('a node records only while it is polled', () => {
  const clock = new ManualClock();
  const feed = new TraceFeed(clock);
  const states = [feed.isRecording()];
  watch(feed);
  states.push(feed.isRecording());
  clock.nowMs += TRACE_LEASE_MS;
  expect([...states, feed.isRecording()]).toEqual([false, true, false]);
});

test('a poll after the lease has expired reports an interruption', () => {
  const clock = new ManualClock();
  const poll = watch(new TraceFeed(clock));
  clock.nowMs += TRACE_LEASE_MS;
  expect([poll().dropped, poll().dropped]).toEqual([null, 0]);
});

test('each entry of a burst is either delivered or counted as dropped', () => {
  const feed = new TraceFeed(new ManualClock());
  const poll = watch(feed);
  for (let i = 0; i < 3000; i++) feed.record(createTraceEntry({ path: 'a'.repeat(2000) }));
  const pages = [poll()];
  while (pages.at(-1)?.hasMore === true) pages.push(poll());
  expect(pages[0]?.dropped).toBeGreaterThan(0);
  expect(pages.reduce((sum, { dropped, entries }) => sum + (dropped ?? 0) + entries.length, 0)).toBe(3000);
});

test('successes use no space in the page of a watcher of errors', () => {
  const feed = new TraceFeed(new ManualClock());
  const poll = watch(feed, true);
  for (let i = 0; i < 3000; i++) feed.record(createTraceEntry());
  feed.record(createTraceEntry({ status: 503 }));
  expect(poll().entries).toEqual([expect.stringContaining('503')]);
});

test('an entry fits a peer message', () => {
  const feed = new TraceFeed(new ManualClock());
  const poll = watch(feed);
  feed.record(createTraceEntry({ requestHeaders: { host: '"'.repeat(MAX_CHANGE_BYTES) } }));
  expect(poll().entries[0]?.length).toBeLessThan(MAX_CHANGE_BYTES);
});
