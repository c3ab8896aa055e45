/**
 * Golden test for version 1 of the object body file format and its log record. The fixture must stay readable, and the
 * same body must encode to the same bytes. A format change needs a new version and a new fixture; never edit the
 * existing fixture.
 */
import { describe, expect, test } from '@jest/globals';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { BODY_LIMITS } from '../../../src/common/domain/bodies/body-limits.ts';
import type { LiveRecord } from '../../../src/common/domain/registers/stored-object.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { ballot, bodyId, DIRECTORY, buildKeyAt, buildLiveRecord, openStoreOrThrow } from '../storage/store-fixture.ts';
import { convertToCurrentVersion } from './directory-version.ts';
import { createTestDisk } from '../storage/test-disk.ts';
import { peek } from '../../support/peek.ts';

const GOLDEN_PATH = path.join(import.meta.dirname, 'body-v1.json');
/** Maps relative file paths to hex contents. Trailing zeros of log files are omitted. */
const loadGolden = (): Readonly<Record<string, string>> =>
  JSON.parse(readFileSync(GOLDEN_PATH, 'utf8')) as Record<string, string>;

const CHUNK_BYTES = 16;
const BODY = Buffer.from('a body of two chunks and a little');
const OPTIONS = {
  bodies: { ...BODY_LIMITS, inlineBytesMax: 8, chunkBytes: CHUNK_BYTES },
  recordCacheBytes: 0,
  bodyCacheBytes: 0,
};
const digest = createHash('sha256').update(BODY).digest('hex');
const baseRecord = buildLiveRecord(ballot(10), bodyId(0xabcd), BODY.length);
const record: LiveRecord = { ...baseRecord, body: { ...baseRecord.body, where: 'file', digest } };

async function writeBodyFile(store: LocalStore, byteCount: number): Promise<void> {
  const writer = await store.bodies.openBody(
    buildKeyAt(1),
    bodyId(byteCount === BODY.length ? 0xabcd : 0xef),
    'SHA256',
  );
  if (typeof writer === 'string') throw new Error(writer);
  for (let offset = 0; offset < byteCount; offset += CHUNK_BYTES)
    await writer.append(BODY.subarray(offset, Math.min(offset + CHUNK_BYTES, byteCount)));
  if (byteCount < BODY.length) await writer.abort('keep');
  else await writer.finish({ size: BODY.length, digest });
}

describe('body file format version 1', () => {
  test('reads the golden files', async () => {
    const disk = createTestDisk('golden').boot();
    for (const [name, hex] of Object.entries(convertToCurrentVersion(loadGolden()))) {
      const file = `${DIRECTORY}/${name}`;
      await disk.makeDirectory(file.slice(0, file.lastIndexOf('/')));
      await (
        await disk.open(file, 'create')
      ).write(0, [Buffer.from(hex, 'hex'), name.startsWith('log/') ? Buffer.alloc(64) : Buffer.alloc(0)]);
    }
    const store = await openStoreOrThrow(disk, OPTIONS);
    expect(peek(store).hasBody(buildKeyAt(1), bodyId(0xabcd))).toBe(true);
    expect(await store.bodies.readBody(buildKeyAt(1), bodyId(0xabcd), 0, 100)).toEqual({
      bytes: BODY,
      size: BODY.length,
    });
    const summary = peek(store).getSummary(buildKeyAt(1));
    expect(summary === null ? null : await store.registers.load(buildKeyAt(1), summary)).toEqual({
      name: 'käse.bin',
      record,
    });
    const writer = await store.bodies.openBody(buildKeyAt(1), bodyId(0xef), 'SHA256');
    expect(writer).toMatchObject({ length: CHUNK_BYTES });
  });

  test('writes bytes identical to the golden files', async () => {
    const disk = createTestDisk('golden');
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await writeBodyFile(store, BODY.length);
    await store.registers.accept(buildKeyAt(1), 'käse.bin', ballot(10), record);
    await writeBodyFile(store, CHUNK_BYTES);
    await store.close();
    const written = Object.fromEntries(
      [...disk.snapshot()]
        .filter(([file]) => !file.endsWith('.tmp'))
        .map(([file, bytes]) => [
          file.slice(DIRECTORY.length + 1),
          file.includes('/log/') ? bytes.toString('hex').replace(/(00)+$/, '') : bytes.toString('hex'),
        ]),
    );
    // `convertToCurrentVersion` updates only the data directory's version number in `node.json`.
    expect(written).toEqual(convertToCurrentVersion(loadGolden(), { logEnd: store.node.durablePosition() }));
  });
});
