import { expect, test } from '@jest/globals';
import * as prom from 'prom-client';
import { PromMeter } from '../../../../src/platform/metrics/prom-meter.ts';

test("counters and histograms produce the same output as prom-client's at every scrape", async () => {
  const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
  const registry = new prom.Registry();
  const counterOptions = { name: 'sample_total', help: 'Counted.', labelNames: ['op', 'result'] };
  const histogramOptions = { ...counterOptions, name: 'sample_seconds', buckets: [0.5, 1] };
  const counter = meter.counter(counterOptions);
  const histogram = meter.histogram(histogramOptions);
  const referenceCounter = new prom.Counter({ ...counterOptions, registers: [registry] });
  const referenceHistogram = new prom.Histogram({ ...histogramOptions, registers: [registry] });
  const lines = (text: string): string[] => text.split('\n').filter((line) => line.includes('sample_'));
  for (const value of [0, 0.5, 0.75, 1, 7]) {
    for (const labels of [
      { op: 'get', result: 'ok' },
      { result: 'ok', op: 'get' },
      { op: 'get', result: 'a "quote"' },
    ]) {
      counter.add(value, labels);
      histogram.observe(value, labels);
      referenceCounter.inc(labels, value);
      referenceHistogram.observe(labels, value);
    }
    expect(lines(await meter.text())).toEqual(lines(await registry.metrics()));
  }
});

test("gauges produce the same output as prom-client's, also after a removal", async () => {
  const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
  const registry = new prom.Registry();
  const options = { name: 'sample', help: 'Two\n"lines" \\.', labelNames: ['host', 'drive'] };
  const [gauge, reference] = [meter.gauge(options), new prom.Gauge({ ...options, registers: [registry] })];
  for (const [i, value] of [0, 1.5, 1.5, Infinity, -Infinity].entries()) {
    for (const drive of ['d0', 'd1', 'C:\\']) {
      gauge.set(value, { host: 'a', drive });
      reference.set({ host: 'a', drive }, value);
    }
    gauge.remove({ host: 'a', drive: `d${i}` });
    reference.remove({ host: 'a', drive: `d${i}` });
    expect((await meter.text()).split('\n\n').at(-1)).toBe(await registry.metrics());
  }
});
