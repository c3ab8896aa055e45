/** A document that is being parsed must fit in the memory that was reserved for it. */
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from '@jest/globals';
import { estimateDocumentBytes } from '../../../../src/api/http/admission/request-memory.ts';
import { parseXmlInSlices } from '../../../../src/api/s3/xml.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

function measureHeap(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

const OBJECT = '<Object><Key>a</Key></Object>';
const LONG = 'x'.repeat(60_000);
/** The parser first yields after 80 KiB. */
const PADDING = ' '.repeat(25_000);
const SHORT_ATTRIBUTES = Array.from({ length: 100 }, (_, i) => ` xml:${i}=""`).join('');

test.each([
  { name: 'long attributes', content: `<Object xmlns="${'x'.repeat(1000)}"><Key>a</Key></Object>`.repeat(85) },
  { name: 'many attributes', content: `<Object${SHORT_ATTRIBUTES}><Key>a</Key></Object>`.repeat(85) },
  { name: 'an unfinished tag', content: `<Object xml:a="${LONG}" xml:b="${LONG}"><Key>a</Key></Object>` },
  { name: 'an unfinished comment', content: `${PADDING}<!--${LONG}-->${OBJECT}` },
  { name: 'an unfinished processing instruction', content: `${PADDING}<?a ${LONG}?>${OBJECT}` },
])('$name', async ({ content }) => {
  const bytes = Buffer.from(`<Delete>${content}</Delete>`);
  const before = measureHeap();
  const parses = Array.from({ length: 10 }, () => parseXmlInSlices(bytes, 'Delete', () => setImmediate()));
  const heapBytes = (measureHeap() - before) / parses.length;
  await Promise.all(parses);
  // The other half is for the body's chunks and their concatenation, which are outside the heap.
  expect(heapBytes).toBeLessThan(estimateDocumentBytes(bytes.length) / 2);
});
