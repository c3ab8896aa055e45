import { describe, expect, test } from '@jest/globals';
import { signatureOf, type ChunkChain } from '../../../../src/api/http/signature.ts';
import { AwsChunkedDecoder } from '../../../../src/api/s3/aws-chunked.ts';
import { fc } from '../../../support/property-testing.ts';

const ID = 'AKIAIOSFODNN7EXAMPLE';
const SECRET = 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY';

/** What the head of the published uploads signs the pieces with. */
function chainOf(signature: string, more: Readonly<Record<string, string>>): ChunkChain {
  const headers: Readonly<Record<string, string>> = {
    'content-encoding': 'aws-chunked',
    host: 's3.amazonaws.com',
    'x-amz-date': '20130524T000000Z',
    'x-amz-decoded-content-length': '66560',
    'x-amz-storage-class': 'REDUCED_REDUNDANCY',
    ...more,
  };
  const scope = `${ID}/20130524/us-east-1/s3/aws4_request`;
  const names = Object.keys(headers).sort().join(';');
  const authorization = `AWS4-HMAC-SHA256 Credential=${scope},SignedHeaders=${names},Signature=${signature}`;
  const path = '/examplebucket/chunkObject.txt';
  const request = { method: 'PUT', path, query: '', headers: { ...headers, authorization }, hostBucket: '' };
  const payload = signatureOf(request, Date.UTC(2013, 4, 24))?.verify(SECRET);
  if (payload?.kind !== 'chunked' || payload.chain === null) throw new Error('the head does not match');
  return payload.chain;
}

const piece = (size: number, signature: string): string =>
  `${size.toString(16)};chunk-signature=${signature}\r\n${'a'.repeat(size)}${size === 0 ? '' : '\r\n'}`;

/** Source: [S3] "Transferring Payload in Multiple Chunks", and the same "with trailing headers". */
const SIGNED = {
  chain: () =>
    chainOf('4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9', {
      'content-length': '66824',
      'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD',
    }),
  text:
    piece(65_536, 'ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648') +
    piece(1024, '0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497') +
    piece(0, 'b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9') +
    '\r\n',
};
const WITH_TRAILER = {
  chain: () =>
    chainOf('106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e', {
      'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER',
      'x-amz-trailer': 'x-amz-checksum-crc32c',
    }),
  text:
    piece(65_536, 'b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2') +
    piece(1024, '1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7') +
    piece(0, '2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992') +
    'x-amz-checksum-crc32c:sOO8/Q==\r\n' +
    'x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n',
};

function decoded(
  text: string,
  chain: ChunkChain | null,
  cuts: readonly number[] = [],
): AwsChunkedDecoder & { text: string } {
  const decoder = new AwsChunkedDecoder(chain);
  const bytes = Buffer.from(text, 'latin1');
  const ends = [...cuts.map((cut) => cut % (bytes.length + 1)).sort((a, b) => a - b), bytes.length];
  const pieces = ends.flatMap((end, i) => decoder.push(bytes.subarray(ends[i - 1] ?? 0, end)));
  return Object.assign(decoder, { text: Buffer.concat(pieces).toString('latin1') });
}
const codeOf = (text: string, chain: ChunkChain | null): string => {
  try {
    return decoded(text, chain).isOver ? 'over' : 'not over';
  } catch (error) {
    return (error as { readonly code: string }).code;
  }
};

describe('signed pieces', () => {
  test.each([
    ['the published body', SIGNED, []],
    ['the published body with a trailer', WITH_TRAILER, [['x-amz-checksum-crc32c', 'sOO8/Q==']]],
    [
      'a trailer that ends in LF CRLF, as minio-go sends it,',
      { ...WITH_TRAILER, text: WITH_TRAILER.text.replace('Q==\r\n', 'Q==\n\r\n') },
      [['x-amz-checksum-crc32c', 'sOO8/Q==']],
    ],
  ])('%s is taken', (_what, { chain, text }, trailers) => {
    const found = decoded(text, chain(), [1, 70, 65_700, 65_720]);
    expect(found.isOver).toBe(true);
    expect(found.text === 'a'.repeat(66_560)).toBe(true);
    expect([...found.trailers]).toEqual(trailers);
  });

  const { text } = WITH_TRAILER;
  test.each([
    ['another byte', text.replace('aaa\r\n', 'aab\r\n')],
    ['a piece without a signature', text.replace(/;chunk-signature=b474\w+/, '')],
    ['pieces in another order', text.replace(/(10000;[^]*?\r\n[^]*?\r\n)(400;[^]*?\r\n[^]*?\r\n)/, '$2$1')],
    ['a piece left out', text.replace(/400;[^]*?\r\n[^]*?\r\n/, '')],
    ['another trailer', text.replace('sOO8', 'sOO9')],
    ['a trailer without a signature', text.replace(/x-amz-trailer-signature.*\r\n/, '')],
  ])('%s is refused', (_what, wrong) => {
    expect(wrong).not.toBe(text);
    expect(codeOf(wrong, WITH_TRAILER.chain())).toBe('SignatureDoesNotMatch');
  });
});

describe('unsigned pieces', () => {
  const encode = (pieces: readonly string[]): string =>
    [...pieces, ''].map((text) => `${text.length.toString(16)}\r\n${text}${text === '' ? '' : '\r\n'}`).join('');

  test('are joined, however the network cuts them', () => {
    const cuts = fc.array(fc.nat(2000), { maxLength: 20 });
    const pieces = fc.array(fc.string({ minLength: 1, maxLength: 200 }), { maxLength: 5 });
    fc.assert(
      fc.property(pieces, cuts, (texts, at) => {
        const found = decoded(`${encode(texts)}X-Amz-Checksum-Crc32: AAAA \r\n\r\n`, null, at);
        expect(found.text).toBe(texts.join(''));
        expect(found.isOver).toBe(true);
        expect([...found.trailers]).toEqual([['x-amz-checksum-crc32', 'AAAA']]);
      }),
    );
  });

  test.each(['\r\n\r\n', '\n\r\n\r\n', '\n\r\n', '\n\n'])('may have a trailer that ends in %j', (end) => {
    const found = decoded(`${encode(['abc'])}a:b${end}`, null);
    expect([found.isOver, [...found.trailers]]).toEqual([true, [['a', 'b']]]);
  });

  test('of one byte are merged', () => {
    const chunks = new AwsChunkedDecoder(null).push(Buffer.from('1\r\nx\r\n'.repeat(10_000)));
    expect(chunks.map(({ length }) => length)).toEqual([4096, 4096, 1808]);
  });

  test('are not over before their end', () => {
    const text = `${encode(['abc', 'def'])}\r\n`;
    expect(codeOf(text, null)).toBe('over');
    for (let length = 0; length < text.length; length++) expect(codeOf(text.slice(0, length), null)).toBe('not over');
  });

  test.each([
    ['a piece that is longer than its head says', '3\r\nabcd\r\n0\r\n\r\n'],
    ['a piece that is shorter', '5\r\nabc\r\n0\r\n\r\n'],
    ['a head that is no number', 'x\r\nabc\r\n0\r\n\r\n'],
    ['a negative head', '-3\r\nabc\r\n0\r\n\r\n'],
    ['a head beyond all sizes', `${'f'.repeat(13)}\r\nabc`],
    ['a head without an end', '0'.repeat(9000)],
    ['a plain body', 'hello\r\n'],
    ['a trailer that is none', '0\r\nhello\r\n\r\n'],
    ['trailers without an end', `0\r\n${Array.from({ length: 17 }, (_, i) => `a${i}:b\r\n`).join('')}`],
    ['a repeated trailer', '0\r\na:b\r\nA:c\r\n\r\n'],
    ['endless blank lines', `0${'\r\n'.repeat(100)}`],
    ['bytes behind the end', '0\r\n\r\nx'],
  ])('%s is refused', (_what, text) => {
    expect(codeOf(text, null)).toBe('IncompleteBody');
  });
});
