import { expect, test } from '@jest/globals';
import * as prom from 'prom-client';
import { PromMeter } from '../../../../src/platform/metrics/prom-meter.ts';

test("counters and histograms show the lines that prom-client's own do, at every scrape", async () => {
  const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
  const registry = new prom.Registry();
  const counted = { name: 'tried_total', help: 'Counted.', labelNames: ['op', 'result'] };
  const timed = { ...counted, name: 'tried_seconds', buckets: [0.5, 1] };
  const counter = meter.counter(counted);
  const histogram = meter.histogram(timed);
  const theirCounter = new prom.Counter({ ...counted, registers: [registry] });
  const theirHistogram = new prom.Histogram({ ...timed, registers: [registry] });
  const lines = (text: string): string[] => text.split('\n').filter((line) => line.includes('tried_'));
  for (const value of [0, 0.5, 0.75, 1, 7]) {
    for (const labels of [
      { op: 'get', result: 'ok' },
      { result: 'ok', op: 'get' },
      { op: 'get', result: 'a "quote"' },
    ]) {
      counter.add(value, labels);
      histogram.observe(value, labels);
      theirCounter.inc(labels, value);
      theirHistogram.observe(labels, value);
    }
    expect(lines(await meter.text())).toEqual(lines(await registry.metrics()));
  }
});
