/** The S3 requests of the durability canary. They return the same result types as the canary's /v1 requests. */
import type { Clock } from '../../common/ports/clock.ts';
import type { HttpClient } from '../../common/ports/http-client.ts';
import type { Random } from '../../common/ports/random.ts';
import {
  toPreconditionHeaders,
  type CanaryPrecondition,
  type CanaryReadResult,
  type CanaryRequestOptions,
  type CanaryWriteResult,
} from './v1-requests.ts';
import { S3Client, type S3Credential, type S3Failure, type S3WriteResult } from './s3-client.ts';

export interface S3RequestOptions extends CanaryRequestOptions {
  readonly bucket: string;
}

export class S3Requests {
  readonly client: S3Client;
  readonly isSigned: boolean;

  constructor(
    { http, random, clock }: { readonly http: HttpClient; readonly random: Random; readonly clock: Clock },
    { gateways, token, timeoutMs, bucket }: S3RequestOptions,
  ) {
    const credential = parseCredential(token);
    this.isSigned = 'secret' in credential;
    this.client = new S3Client({
      bucket,
      credential,
      endpoint: () => gateways[random.intBelow(gateways.length)] ?? '',
      send: (request) => http.send({ ...request, idleTimeoutMs: timeoutMs }),
      wallNow: () => clock.wallNow(),
    });
  }

  async read(key: string, versionId: string | null = null): Promise<CanaryReadResult> {
    const result = await this.client.getObject(key, versionId);
    if (result.kind === 'ok') return { ...result, kind: 'body' };
    if (result.kind === 'absent') return result;
    if (result.code === 'NoSuchBucket') return { kind: 'absent', versionId: null };
    return { kind: result.kind === 'rejected' ? 'error' : 'unavailable', reason: result.reason };
  }

  async put(
    key: string,
    body: Buffer,
    condition: CanaryPrecondition,
    isMultipart: boolean,
  ): Promise<CanaryWriteResult> {
    if (!isMultipart) return toWriteResult(await this.client.putObject(key, body, toPreconditionHeaders(condition)));
    const upload = await this.client.stageUpload(key, body);
    return toWriteResult(
      upload.kind === 'ok' ? await this.client.completeUpload(upload, toPreconditionHeaders(condition)) : upload,
    );
  }

  async remove(key: string, condition: CanaryPrecondition): Promise<CanaryWriteResult> {
    const result = await this.client.deleteObject(key, toPreconditionHeaders(condition));
    // If no delete marker was created, the object did not exist, so the precondition did not hold.
    return result.kind === 'ok' && result.versionId === null ? { kind: 'conflict' } : toWriteResult(result);
  }
}

/** Maps a failed request to the value of the `result` metric label. */
export function toFailureLabel({ kind }: S3Failure): 'error' | 'unavailable' | 'unknown' {
  return ({ rejected: 'error', unsent: 'unavailable', unknown: 'unknown' } as const)[kind];
}

function toWriteResult(result: S3WriteResult): CanaryWriteResult {
  if (result.kind === 'ok' || result.kind === 'conflict') return result;
  return { kind: toFailureLabel(result), reason: result.reason };
}

/**
 * Parses NAME:TOKEN or KEY:SECRET as signing credentials, and any other text as a bearer token. Without a token,
 * returns a placeholder key, which a cluster with authentication disabled accepts.
 */
function parseCredential(token: string | null): S3Credential {
  if (token === null) return { id: 'anonymous', secret: 'anonymous' };
  const colon = token.indexOf(':');
  return colon < 0 ? { bearerToken: token } : { id: token.slice(0, colon), secret: token.slice(colon + 1) };
}
