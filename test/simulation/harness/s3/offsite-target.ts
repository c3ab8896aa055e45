/** An S3 bucket in memory, for replication. Like MinIO, it omits `a/b` from listings if `a` exists. */
import { hash } from 'node:crypto';
import type { HttpClientRequest, HttpClientResponse } from '../../../../src/common/ports/http-client.ts';

interface Copy {
  readonly body: Buffer;
  readonly headers: ReadonlyMap<string, string>;
}

export class OffsiteTarget {
  readonly copies = new Map<string, Copy>();
  /** Returns the status with which to reject a write, or null. */
  rejectWrite: (key: string) => number | null = () => null;

  handle({ method, url, headers, body }: HttpClientRequest): HttpClientResponse {
    const { pathname, searchParams: query } = new URL(url);
    const key = decodeURIComponent(pathname.split('/').slice(2).join('/'));
    if (pathname === '/') return respond(200, '<ListAllMyBucketsResult/>');
    if (query.has('list-type')) return this.#list(query);
    if (query.has('uploads'))
      return respond(200, '<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>');
    if (query.has('uploadId')) return respond(204);
    if (method === 'DELETE') return (this.copies.delete(key), respond(204));
    if (method === 'PUT') {
      const status = this.rejectWrite(key);
      if (status !== null) return respond(status);
      const bytes = Buffer.from(body ?? []);
      const stored = new Map(Object.entries(headers).filter(([name]) => name.startsWith('x-amz-meta-')));
      stored.set('etag', hash('md5', bytes)).set('content-length', String(bytes.length));
      this.copies.set(key, { body: bytes, headers: stored });
    }
    const copy = this.copies.get(key);
    if (copy === undefined) return respond(404);
    return { status: 200, headers: copy.headers, body: method === 'GET' ? copy.body : Buffer.alloc(0) };
  }

  #list(query: URLSearchParams): HttpClientResponse {
    if (query.get('prefix')?.includes('//') === true) return respond(400);
    const after = query.get('continuation-token') ?? query.get('start-after') ?? '';
    const all = [...this.copies.keys()].sort();
    const keys = all
      .filter((key) => key > after && key.startsWith(query.get('prefix') ?? ''))
      .filter((key) => !all.some((other) => key.startsWith(`${other}/`)));
    const page = keys.slice(0, Number(query.get('max-keys')));
    const contents = page.map((key) => `<Contents><Key>${key}</Key></Contents>`).join('');
    const next = `<NextContinuationToken>${page.at(-1) ?? ''}</NextContinuationToken>`;
    const isTruncated = `<IsTruncated>${page.length < keys.length}</IsTruncated>`;
    return respond(200, `<ListBucketResult>${isTruncated}${next}${contents}</ListBucketResult>`);
  }
}

function respond(status: number, text = ''): HttpClientResponse {
  return { status, headers: new Map(), body: Buffer.from(text) };
}
