/** Checks HEAD, range requests, conditional requests and listings under load. Every iteration runs all checks. */
import { check } from 'k6';
import exec from 'k6/execution';
import type { RefinedResponse, ResponseType } from 'k6/http';
import { reportRequests, reportOperations } from '../lib/thresholds.ts';
import { generatePayload } from '../lib/payload.ts';
import { api, profile, loadScenario } from '../k6/config.ts';
import { buildGenerationHeader } from '../k6/requests.ts';
import { setUpRun, buildOptions, summarize, type SetupData } from '../k6/run.ts';
import { expectedDigest, GatewayStore, toHttpResponse, sha256, extractXmlValues } from '../k6/store.ts';

const { settings, keys } = loadScenario('list-head-conditional');
const store = new GatewayStore();
const RANGE_START = 100;
const RANGE_END = 1099;

export const options = buildOptions(
  {
    main: {
      executor: 'constant-vus',
      vus: settings.users,
      duration: `${settings.seconds}s`,
      exec: 'journey',
      gracefulStop: '60s',
    },
  },
  reportRequests('scenario:main'),
  reportOperations('main', 'put', 'get', 'head', 'list', 'delete'),
  { checks: ['rate==1'] },
);

export const setup = (): SetupData => setUpRun(keys, 0);

export function journey(): void {
  const key = keys.getExclusiveKey(exec.vu.idInTest, exec.vu.iterationInScenario);
  const size = profile.bodyBytes;
  const firstBody = generatePayload(key, 1, size);
  const put = (generation: number, headers: Record<string, string>): RefinedResponse<ResponseType> =>
    store.send('put', 'PUT', key, generatePayload(key, generation, size), {
      ...headers,
      ...buildGenerationHeader(generation),
    });
  const get = (headers: Record<string, string> = {}): RefinedResponse<ResponseType> =>
    store.send('get', 'GET', key, null, headers, { responseType: 'binary' });
  const verify = (description: string, condition: boolean): void => {
    check(null, { [description]: () => condition });
  };

  const createResponse = put(1, { 'if-none-match': '*' });
  const etag = toHttpResponse(createResponse).header('etag') ?? '';
  verify(
    'PUT with If-None-Match: * creates a new object',
    createResponse.status === (api === 's3' ? 200 : 201) && etag !== '',
  );
  verify('PUT with If-None-Match: * does not overwrite', put(2, { 'if-none-match': '*' }).status === 412);

  const headResponse = store.send('head', 'HEAD', key, null);
  verify(
    'HEAD returns Content-Length and ETag',
    headResponse.status === 200 &&
      toHttpResponse(headResponse).header('content-length') === String(size) &&
      toHttpResponse(headResponse).header('etag') === etag,
  );
  const fullResponse = get();
  verify(
    'GET returns the full body',
    fullResponse.status === 200 && sha256(fullResponse.body as ArrayBuffer) === expectedDigest(key, 1, size),
  );
  verify('GET with a matching If-None-Match returns 304', get({ 'if-none-match': etag }).status === 304);
  verify(
    'GET with a mismatched If-Match returns 412',
    get({ 'if-match': '"00000000000000000000000000000000"' }).status === 412,
  );

  const rangeResponse = get({ range: `bytes=${RANGE_START}-${RANGE_END}` });
  verify(
    'a range request returns the requested bytes',
    rangeResponse.status === 206 &&
      toHttpResponse(rangeResponse).header('content-range') === `bytes ${RANGE_START}-${RANGE_END}/${size}` &&
      sha256(rangeResponse.body as ArrayBuffer) === sha256(firstBody.slice(RANGE_START, RANGE_END + 1)),
  );
  verify('a range beyond the end returns 416', get({ range: `bytes=${size}-` }).status === 416);
  // If-Range is not part of the S3 API.
  if (api === 'v1')
    verify(
      'GET with a matching If-Range returns the range',
      get({ range: 'bytes=0-9', 'if-range': etag }).status === 206,
    );

  // Over /v1, the version token makes If-Match an exact compare-and-swap.
  const ifMatch = api === 'v1' ? `"${toHttpResponse(createResponse).header('x-dht-version') ?? ''}"` : etag;
  const overwriteResponse = put(3, { 'if-match': ifMatch });
  verify('PUT with a matching If-Match overwrites', overwriteResponse.status === 200);
  verify('PUT with a stale If-Match returns 412', put(4, { 'if-match': ifMatch }).status === 412);
  if (api === 'v1')
    verify(
      'GET with a stale If-Range returns the full body',
      get({ range: 'bytes=0-9', 'if-range': etag }).status === 200,
    );

  const newEtag = (toHttpResponse(overwriteResponse).header('etag') ?? '').replaceAll('"', '');
  verify('the listing includes the key and its ETag', listFirst(key) === `${key} ${newEtag}`);

  verify('DELETE returns 204', store.send('delete', 'DELETE', key, null).status === 204);
  verify('GET after DELETE returns 404', get().status === 404);
  verify('HEAD after DELETE returns 404', store.send('head', 'HEAD', key, null).status === 404);
  verify('the listing after DELETE is empty', listFirst(key) === '');
}

/** Returns "key etag" of the first object with this prefix, "" if there is none, or null if the request failed. */
function listFirst(prefix: string): string | null {
  const query = api === 's3' ? { prefix, 'list-type': '2', 'max-keys': '1' } : { prefix, limit: '1' };
  const response = store.send('list', 'GET', '', null, {}, { query });
  if (response.status !== 200) return null;
  const text = toHttpResponse(response).text();
  const fields =
    api === 's3'
      ? [...extractXmlValues(text, 'Key'), ...extractXmlValues(text, 'ETag')]
      : (JSON.parse(text) as { objects: { name: string; etag: string }[] }).objects.flatMap((o) => [o.name, o.etag]);
  return fields.join(' ').replace(/"|&quot;|&#34;/g, '');
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('list-head-conditional', data);
