import { describe, expect, test } from '@jest/globals';
import { parseSignature } from '../../../../src/api/http/auth/signature.ts';
import type { ChunkSigningContext } from '../../../../src/common/domain/bodies/digests.ts';
import { AwsChunkedDecoder } from '../../../../src/common/seal/aws-chunked.ts';
import { fc } from '../../../support/property-testing.ts';

const ACCESS_KEY_ID = 'AKIAIOSFODNN7EXAMPLE';
const SECRET = 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY';

/** Verifies the seed signature of an AWS example request and returns its signature chain. */
function createChain(signature: string, extraHeaders: Readonly<Record<string, string>>): ChunkSigningContext {
  const headers: Readonly<Record<string, string>> = {
    'content-encoding': 'aws-chunked',
    host: 's3.amazonaws.com',
    'x-amz-date': '20130524T000000Z',
    'x-amz-decoded-content-length': '66560',
    'x-amz-storage-class': 'REDUCED_REDUNDANCY',
    ...extraHeaders,
  };
  const scope = `${ACCESS_KEY_ID}/20130524/us-east-1/s3/aws4_request`;
  const names = Object.keys(headers).sort().join(';');
  const authorization = `AWS4-HMAC-SHA256 Credential=${scope},SignedHeaders=${names},Signature=${signature}`;
  const path = '/examplebucket/chunkObject.txt';
  const request = { method: 'PUT', path, query: '', headers: { ...headers, authorization }, hostBucket: '' };
  const payload = parseSignature(request, Date.UTC(2013, 4, 24))?.verify(SECRET);
  if (payload?.kind !== 'chunked' || payload.chain === null) throw new Error('seed signature mismatch');
  return payload.chain;
}

const formatSignedChunk = (size: number, signature: string): string =>
  `${size.toString(16)};chunk-signature=${signature}\r\n${'a'.repeat(size)}${size === 0 ? '' : '\r\n'}`;

/** Source: [S3] "Transferring Payload in Multiple Chunks", with and without trailing headers. */
const SIGNED_EXAMPLE = {
  chain: () =>
    createChain('4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9', {
      'content-length': '66824',
      'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD',
    }),
  text:
    formatSignedChunk(65_536, 'ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648') +
    formatSignedChunk(1024, '0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497') +
    formatSignedChunk(0, 'b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9') +
    '\r\n',
};
const TRAILER_EXAMPLE = {
  chain: () =>
    createChain('106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e', {
      'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER',
      'x-amz-trailer': 'x-amz-checksum-crc32c',
    }),
  text:
    formatSignedChunk(65_536, 'b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2') +
    formatSignedChunk(1024, '1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7') +
    formatSignedChunk(0, '2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992') +
    'x-amz-checksum-crc32c:sOO8/Q==\r\n' +
    'x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n',
};

function pushAll(decoder: AwsChunkedDecoder, ...inputs: readonly Buffer[]): Buffer[] {
  const chunks: Buffer[] = [];
  for (const bytes of inputs)
    for (let offset = 0; offset < bytes.length;)
      offset += decoder.push(bytes.subarray(offset), (data) => chunks.push(data));
  return chunks;
}

/** @throws Unless the body is complete and valid. */
function decode(
  text: string,
  signing: ChunkSigningContext | null,
  splits: readonly number[] = [],
): AwsChunkedDecoder & { text: string } {
  const decoder = new AwsChunkedDecoder(signing);
  const bytes = Buffer.from(text, 'latin1');
  const ends = [...splits.map((split) => split % (bytes.length + 1)).sort((a, b) => a - b), bytes.length];
  const chunks = pushAll(decoder, ...ends.map((end, i) => bytes.subarray(ends[i - 1] ?? 0, end)));
  decoder.end();
  return Object.assign(decoder, { text: Buffer.concat(chunks).toString('latin1') });
}

function getDecodeStatus(text: string, signing: ChunkSigningContext | null): string {
  try {
    decode(text, signing);
    return 'complete';
  } catch (error) {
    const { code, message } = error as { readonly code: string; readonly message: string };
    return message === 'The body ended before the final chunk.' ? 'incomplete' : code;
  }
}

describe('signed chunks', () => {
  test.each([
    ['the AWS example body', SIGNED_EXAMPLE, []],
    ['the AWS example body with a trailer', TRAILER_EXAMPLE, [['x-amz-checksum-crc32c', 'sOO8/Q==']]],
    [
      'a trailer that ends in LF CRLF, as sent by minio-go',
      { ...TRAILER_EXAMPLE, text: TRAILER_EXAMPLE.text.replace('Q==\r\n', 'Q==\n\r\n') },
      [['x-amz-checksum-crc32c', 'sOO8/Q==']],
    ],
  ])('accepts %s', (_name, { chain, text }, trailers) => {
    const result = decode(text, chain(), [1, 70, 65_700, 65_720]);
    expect(result.text === 'a'.repeat(66_560)).toBe(true);
    expect([...result.trailers]).toEqual(trailers);
  });

  const { text } = TRAILER_EXAMPLE;
  test.each([
    ['a modified byte', text.replace('aaa\r\n', 'aab\r\n')],
    ['a chunk without a signature', text.replace(/;chunk-signature=b474\w+/, '')],
    ['reordered chunks', text.replace(/(10000;[^]*?\r\n[^]*?\r\n)(400;[^]*?\r\n[^]*?\r\n)/, '$2$1')],
    ['a missing chunk', text.replace(/400;[^]*?\r\n[^]*?\r\n/, '')],
    ['a wrong signature of the final chunk', text.replace('2ca2aba2', '2ca2aba3')],
    ['a modified trailer', text.replace('sOO8', 'sOO9')],
    ['a trailer without a signature', text.replace(/x-amz-trailer-signature.*\r\n/, '')],
  ])('rejects %s', (_name, tampered) => {
    expect(tampered).not.toBe(text);
    expect(getDecodeStatus(tampered, TRAILER_EXAMPLE.chain())).toBe('SignatureDoesNotMatch');
  });
});

describe('unsigned chunks', () => {
  const encode = (chunks: readonly string[]): string =>
    [...chunks, ''].map((text) => `${text.length.toString(16)}\r\n${text}${text === '' ? '' : '\r\n'}`).join('');

  test('decodes the same data for any split of the input', async () => {
    const splits = fc.array(fc.nat(2000), { maxLength: 20 });
    const chunks = fc.array(fc.string({ minLength: 1, maxLength: 200 }), { maxLength: 5 });
    await fc.assert(
      fc.property(chunks, splits, (texts, splitOffsets) => {
        const result = decode(`${encode(texts)}X-Amz-Checksum-Crc32: AAAA \r\n\r\n`, null, splitOffsets);
        expect(result.text).toBe(texts.join(''));
        expect([...result.trailers]).toEqual([['x-amz-checksum-crc32', 'AAAA']]);
      }),
    );
  });

  test.each(['\r\n\r\n', '\n\r\n\r\n', '\n\r\n', '\n\n'])('accepts a trailer that ends in %j', (end) => {
    const result = decode(`${encode(['abc'])}a:b${end}`, null);
    expect([...result.trailers]).toEqual([['a', 'b']]);
  });

  test('does not copy the data of large chunks', () => {
    const body = Buffer.from(`${encode(['a'.repeat(65_536), 'b'.repeat(8192)])}\r\n`);
    const decoder = new AwsChunkedDecoder(null);
    const chunks = pushAll(decoder, body.subarray(0, 65_536), body.subarray(65_536));
    expect(chunks.map(({ buffer }) => buffer === body.buffer)).toEqual([true, true, true]);
  });

  test('reports every truncated body as incomplete', () => {
    const text = `${encode(['abc', 'def'])}\r\n`;
    expect(getDecodeStatus(text, null)).toBe('complete');
    for (let length = 0; length < text.length; length++)
      expect(getDecodeStatus(text.slice(0, length), null)).toBe('incomplete');
  });

  test.each([
    ['a chunk longer than its declared size', '3\r\nabcd\r\n0\r\n\r\n'],
    ['a chunk shorter than its declared size', '5\r\nabc\r\n0\r\n\r\n'],
    ['a non-numeric chunk size', 'x\r\nabc\r\n0\r\n\r\n'],
    ['a negative chunk size', '-3\r\nabc\r\n0\r\n\r\n'],
    ['an oversized chunk size', `${'f'.repeat(13)}\r\nabc`],
    ['an unterminated chunk header', '0'.repeat(9000)],
    ['a plain body', 'hello\r\n'],
    ['a malformed trailer', '0\r\nhello\r\n\r\n'],
    ['too many trailers', `0\r\n${Array.from({ length: 17 }, (_, i) => `a${i}:b\r\n`).join('')}`],
    ['a repeated trailer', '0\r\na:b\r\nA:c\r\n\r\n'],
    ['too many blank lines', `0${'\r\n'.repeat(100)}`],
    ['data after the final chunk', '0\r\n\r\nx'],
  ])('rejects %s', (_name, text) => {
    expect(getDecodeStatus(text, null)).toBe('IncompleteBody');
  });
});

test('one push decodes only some of many small chunks', () => {
  const bytes = Buffer.from('1\r\na\r\n'.repeat(10_000));
  expect(new AwsChunkedDecoder(null).push(bytes, () => undefined)).toBeLessThan(0.1 * bytes.length);
});
