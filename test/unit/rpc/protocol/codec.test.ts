import { describe, expect, test } from '@jest/globals';
import { fc } from '../../../support/property-testing.ts';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { CHUNK_BYTES, MAX_FRAME_BODY_BYTES, MAX_NAME_BYTES } from '../../../../src/common/domain/limits.ts';
import { omitHistory } from '../../../../src/common/domain/registers/stored-object.ts';
import { BinaryReader } from '../../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../../src/common/encoding/binary-writer.ts';
import { readRecordSummary } from '../../../../src/common/encoding/record-encoding.ts';
import * as field from '../../../../src/rpc/protocol/message-fields.ts';
import { ABSENT_REPLY } from '../../../../src/rpc/peer/chunk-fetches.ts';
import { decodeMessage, encodeMessage, FRAME_LIMITS } from '../../../../src/rpc/protocol/codec.ts';
import { FRAME_HEADER_BYTES, writeFrameHeader } from '../../../../src/rpc/protocol/frame.ts';
import {
  MAX_LIST_REPLY_BYTES,
  measureDescribedRecord,
  measureListedEntry,
} from '../../../../src/rpc/protocol/list-messages.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import {
  isReplyTo,
  MESSAGE_KINDS,
  getMinProtocolVersion,
  isRequest,
  REQUEST_KINDS,
  type ListedEntry,
  type PeerMessage,
} from '../../../../src/rpc/protocol/message.ts';
import { anyEnvelope, anyMessage, messageByKind, record } from './arbitrary-messages.ts';
import { parseFrame } from '../../../support/parse-frame.ts';

const ENVELOPE = { reqId: 7, epoch: 3, timeoutMs: 250 };

function encode(message: PeerMessage, envelope = ENVELOPE): Buffer {
  const outcome = encodeMessage(message, envelope);
  if (outcome.kind !== 'encoded') throw new Error(outcome.detail);
  const bytes = Buffer.concat(outcome.chunks);
  expect(bytes.length).toBe(outcome.bytes);
  return bytes;
}

describe('message codec', () => {
  test.each(Object.entries(messageByKind))('round-trips %s with its envelope', async (_kind, arbitrary) => {
    await fc.assert(
      fc.property(arbitrary, anyEnvelope, (message, envelope) => {
        const frame = parseFrame(encode(message, envelope));
        expect({ reqId: frame.reqId, epoch: frame.epoch, timeoutMs: frame.timeoutMs }).toEqual(envelope);
        expect(decodeMessage(frame)).toEqual({ kind: 'message', message });
      }),
      { numRuns: 40 },
    );
  });

  test.each(['report-reply', 'capacity-reply'] as const)('saturates the estimates in a %s', async (kind) => {
    const setEstimates = (target: unknown, estimate: number): void => {
      if (typeof target !== 'object' || target === null) return;
      for (const [name, value] of Object.entries(target))
        if (/^(bytesLeft|(estimated|rebuild|scrub)Seconds)$/.test(name)) Object.assign(target, { [name]: estimate });
        else setEstimates(value, estimate);
    };
    for (const message of await fc.sample(messageByKind[kind], { numRuns: 20, seed: 1 })) {
      setEstimates(message, 1e20);
      const decoded = decodeMessage(parseFrame(encode(message)));
      setEstimates(message, Number.MAX_SAFE_INTEGER);
      expect(decoded).toEqual({ kind: 'message', message });
    }
  });

  test('assigns a unique frame type to each kind', async () => {
    const types = await Promise.all(
      Object.values(messageByKind).map(
        async (arbitrary) => parseFrame(encode((await fc.sample(arbitrary, { numRuns: 1, seed: 1 }))[0]!)).type,
      ),
    );
    expect(new Set(types).size).toBe(types.length);
  });

  test('ignores header fields appended by a newer version', async () => {
    await fc.assert(
      fc.property(anyMessage, fc.uint8Array({ minLength: 1, maxLength: 20 }), (message, extra) => {
        // A report may omit its trailing fields, which a version that appends more would have to send.
        fc.pre(message.kind !== 'report-reply');
        const { metadata, body, chunks, type } = parseFrame(encode(message));
        const longer = Buffer.concat([Buffer.alloc(FRAME_HEADER_BYTES), metadata, extra]);
        writeFrameHeader(longer, [body, ...chunks], type, ENVELOPE);
        expect(decodeMessage(parseFrame(Buffer.concat([longer, body, ...chunks])))).toEqual({
          kind: 'message',
          message,
        });
      }),
      { numRuns: 200 },
    );
  });

  test('reports truncated header fields as malformed', () => {
    const frame = parseFrame(encode({ kind: 'read', epoch: 1, name: 'a', wantBody: true }));
    expect(decodeMessage({ ...frame, metadata: frame.metadata.subarray(0, -1) })).toMatchObject({ kind: 'malformed' });
  });

  test('never throws on random input', async () => {
    const types = FRAME_LIMITS.flatMap((limits, type) => (limits === undefined ? [] : [type]));
    await fc.assert(
      fc.property(
        fc.constantFrom(...types),
        fc.uint8Array({ maxLength: 300 }),
        fc.uint8Array({ maxLength: 300 }),
        (type, metadata, body) => {
          const outcome = decodeMessage({
            kind: 'frame',
            ...ENVELOPE,
            type,
            metadata: Buffer.from(metadata),
            body: Buffer.from(body),
            chunks: [],
          });
          expect(['message', 'malformed']).toContain(outcome.kind);
        },
      ),
      { numRuns: 3000 },
    );
  });

  test('never throws on a message with one corrupt byte', async () => {
    await fc.assert(
      fc.property(anyMessage, fc.nat(), fc.nat({ max: 255 }), (message, offset, value) => {
        const { metadata, body, type } = parseFrame(encode(message));
        const changed = Buffer.concat([metadata, body]);
        if (changed.length > 0) changed[offset % changed.length] = value;
        const outcome = decodeMessage({
          kind: 'frame',
          ...ENVELOPE,
          type,
          metadata: changed.subarray(0, metadata.length),
          body: changed.subarray(metadata.length),
          chunks: [],
        });
        expect(['message', 'malformed']).toContain(outcome.kind);
      }),
      { numRuns: 2000 },
    );
  });

  test('distinguishes an empty body from an absent one', () => {
    const staged = { bodyId: '1'.repeat(32) as BodyId, digest: '2'.repeat(64) };
    const empty = decodeMessage(
      parseFrame(
        encode({
          kind: 'prepare',
          epoch: 1,
          name: 'a',
          ballot: ZERO_BALLOT,
          origin: 'client',
          staged,
          body: Buffer.alloc(0),
        }),
      ),
    );
    expect(empty).toMatchObject({ message: { staged, body: Buffer.alloc(0) } });
    const absent = decodeMessage(
      parseFrame(
        encode({
          kind: 'prepare',
          epoch: 1,
          name: 'a',
          ballot: ZERO_BALLOT,
          origin: 'client',
          staged: null,
          body: null,
        }),
      ),
    );
    expect(absent).toMatchObject({ message: { staged: null, body: null } });
  });

  test('rejects a message that exceeds the frame limit', () => {
    const body = Buffer.alloc(CHUNK_BYTES + 1);
    const staged = { bodyId: '1'.repeat(32) as BodyId, digest: '2'.repeat(64) };
    expect(
      encodeMessage(
        { kind: 'prepare', epoch: 1, name: 'a', ballot: ZERO_BALLOT, origin: 'client', staged, body },
        ENVELOPE,
      ).kind,
    ).toBe('too-large');
    expect(
      encodeMessage(
        { kind: 'prepare', epoch: 1, name: 'a', ballot: ZERO_BALLOT, origin: 'client', staged, body: body.subarray(1) },
        ENVELOPE,
      ).kind,
    ).toBe('encoded');
  });

  test('encodes a maximum-size body without copying it', () => {
    const body = Buffer.alloc(MAX_FRAME_BODY_BYTES, 9);
    const stage = {
      kind: 'stage',
      name: 'a',
      bodyId: '1'.repeat(32) as BodyId,
      freesSpace: false,
      offset: 0,
      end: null,
    } as const;
    const outcome = encodeMessage({ ...stage, chunks: [body] }, ENVELOPE);
    expect(outcome.kind === 'encoded' && outcome.chunks[1] === body).toBe(true);
    expect(encodeMessage({ ...stage, chunks: [body, Buffer.alloc(1)] }, ENVELOPE).kind).toBe('too-large');
    expect(encodeMessage({ ...ABSENT_REPLY, state: 'intact', size: 5, body }, ENVELOPE).kind).toBe('encoded');
  });

  test.each([1, 7, MAX_NAME_BYTES])(
    'computes exactly how many listing entries with %i-byte keys fit in a frame',
    (nameBytes) => {
      const entry: ListedEntry = {
        name: 'n'.repeat(nameBytes),
        accepted: ZERO_BALLOT,
        version: ZERO_BALLOT,
        recordKind: 'object',
        size: 1,
      };
      const entries = new Array<ListedEntry>(Math.floor(MAX_LIST_REPLY_BYTES / measureListedEntry(entry))).fill(entry);
      const message: PeerMessage = { kind: 'list-reply', epoch: 1, entries, isLast: false };
      expect(decodeMessage(parseFrame(encode(message)))).toEqual({ kind: 'message', message });
      expect(encodeMessage({ ...message, entries: [...entries, entry] }, ENVELOPE).kind).toBe('too-large');
    },
  );

  test('a record summary is the record without its history, and no larger than measured', async () => {
    const property = fc.property(record, (full) => {
      const writer = new BinaryWriter();
      field.record.write(writer, full);
      const summary = readRecordSummary(new BinaryReader(writer.finish()));
      expect(summary).toEqual(omitHistory(field.record.read(new BinaryReader(writer.finish()))));
      expect(field.measure(field.optional(field.record), summary)).toBeLessThanOrEqual(measureDescribedRecord(summary));
    });
    await fc.assert(property);
  });

  test('encodes download progress only while the replica is downloading the body', () => {
    const reply = (state: 'accepted' | 'body-downloading'): PeerMessage => ({
      kind: 'accept-reply',
      epoch: 1,
      state,
      downloadedBytes: 77,
      promised: ZERO_BALLOT,
    });
    expect(decodeMessage(parseFrame(encode(reply('body-downloading'))))).toMatchObject({
      message: { downloadedBytes: 77 },
    });
    expect(decodeMessage(parseFrame(encode(reply('accepted'))))).toMatchObject({ message: { downloadedBytes: 0 } });
    expect(encode(reply('body-downloading')).length - encode(reply('accepted')).length).toBe(8);
  });

  test('maps an unknown error code to DHT_ERR_INTERNAL', () => {
    const fault = { kind: 'fault', code: 'DHT_ERR_FROM_NEWER_VERSION', detail: 'd' } as unknown as PeerMessage;
    expect(decodeMessage(parseFrame(encode(fault)))).toEqual({
      kind: 'message',
      message: { kind: 'fault', code: 'DHT_ERR_INTERNAL', detail: 'd' },
    });
  });

  test('distinguishes requests from replies and matches replies to requests', async () => {
    await fc.assert(
      fc.property(anyMessage, (message) => {
        expect(isRequest(message)).toBe((REQUEST_KINDS as readonly string[]).includes(message.kind));
        expect(isReplyTo('read', message)).toBe(['read-reply', 'stale-epoch', 'fault'].includes(message.kind));
      }),
    );
  });

  test('assigns every message kind to a supported protocol version', () => {
    const { min, max } = PROTOCOL_VERSIONS;
    for (const kind of MESSAGE_KINDS) {
      expect([kind, getMinProtocolVersion(kind) >= min && getMinProtocolVersion(kind) <= max]).toEqual([kind, true]);
    }
  });
});
