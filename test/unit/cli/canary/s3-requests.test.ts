import { expect, test } from '@jest/globals';
import { S3Requests } from '../../../../src/cli/canary/s3-requests.ts';
import { NoResponseError, type HttpResponse } from '../../../../src/common/ports/http-client.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';

const respond = (status: number, text: string): HttpResponse => ({
  status,
  headers: new Map(),
  body: Buffer.from(text),
});
const page = (status: number): HttpResponse => respond(status, '<html>');
const error = (status: number, code: string): HttpResponse => respond(status, `<Error><Code>${code}</Code></Error>`);

test.each([
  { cause: "a proxy's 200", response: page(200), read: 'unavailable', write: 'unknown' },
  { cause: "a proxy's 404", response: page(404), read: 'error', write: 'error' },
  { cause: "a proxy's 412", response: page(412), read: 'error', write: 'error' },
  { cause: "a proxy's 502", response: page(502), read: 'unavailable', write: 'unknown' },
  { cause: 'a 503', response: error(503, 'SlowDown'), read: 'unavailable', write: 'unknown' },
  { cause: 'an error after a 200', response: error(200, 'InternalError'), read: 'unavailable', write: 'unknown' },
  { cause: 'OperationAborted', response: error(409, 'OperationAborted'), read: 'unavailable', write: 'unknown' },
  { cause: 'NoSuchKey', response: error(404, 'NoSuchKey'), read: 'ok', write: 'conflict' },
  { cause: 'a timeout', response: new NoResponseError('', true), read: 'unavailable', write: 'unknown' },
  {
    cause: 'a refused connection',
    response: new NoResponseError('', false),
    read: 'unavailable',
    write: 'unavailable',
  },
])('after $cause, a read is $read, a write is $write, and nothing is retried', async ({ response, read, write }) => {
  let count = 0;
  const send = (): Promise<HttpResponse> => {
    count++;
    return response instanceof Error ? Promise.reject(response) : Promise.resolve(response);
  };
  const deps = { http: { send }, random: new NodeRandom(), clock: new NodeClock() };
  const requests = new S3Requests(deps, { gateways: ['http://a'], accessKey: null, timeoutMs: 1000 }, 'bucket');
  const results = [requests.read('x'), requests.put('x', Buffer.from('1'), null), requests.remove('x', '"1"')];
  expect((await Promise.all(results)).map(({ kind }) => kind)).toEqual([read, write, write]);
  expect(count).toBe(3);
});

test("signs with the server's time after RequestTimeTooSkewed", async () => {
  const dates: unknown[] = [];
  const headers = new Map([['date', 'Thu, 01 Jan 2015 00:00:00 GMT']]);
  const http = {
    send: (request: { headers: Record<string, string> }) => {
      dates.push(request.headers['x-amz-date']?.slice(0, 8));
      return Promise.resolve({ ...error(403, 'RequestTimeTooSkewed'), headers });
    },
  };
  const options = { gateways: ['http://a'], accessKey: { id: 'id', secret: 'secret' }, timeoutMs: 1000 };
  const requests = new S3Requests({ http, random: new NodeRandom(), clock: new NodeClock() }, options, 'bucket');
  await requests.read('x');
  await requests.read('x');
  expect(dates).toEqual([expect.not.stringMatching(/^2015/), '20150101']);
});
