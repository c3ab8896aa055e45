// helm test: writes, reads and deletes a random object through the client Service. The argument is the gateway URL. Set
// ROOT_KEY_FILE if authentication is enabled and CERTIFICATE_FILE for HTTPS.
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';

const [gateway] = process.argv.slice(2);
const { ROOT_KEY_FILE, CERTIFICATE_FILE } = process.env;
const rootKey = ROOT_KEY_FILE === undefined ? '' : readFileSync(ROOT_KEY_FILE, 'utf8').trim();
// The certificate is issued for the external hostname, not for this Service, so pin it and skip the hostname check.
const tlsOptions =
  CERTIFICATE_FILE === undefined
    ? {}
    : { ca: readFileSync(CERTIFICATE_FILE), allowPartialTrustChain: true, checkServerIdentity: () => undefined };
const options = {
  ...tlsOptions,
  headers: rootKey === '' ? {} : { authorization: `Bearer ${rootKey}` },
  signal: AbortSignal.timeout(60_000),
};
// A name without a slash needs no bucket, so the test leaves nothing behind.
const url = `${gateway}/v1/objects/helm-test-${randomBytes(8).toString('hex')}`;

async function expectStatus(label, status, method, requestBody) {
  const response = await new Promise((resolve, reject) => {
    (url.startsWith('https:') ? https : http)
      .request(url, { ...options, method }, resolve)
      .on('error', reject)
      .end(requestBody);
  });
  const body = Buffer.concat(await response.toArray());
  if (response.statusCode !== status) throw new Error(`${label}: ${response.statusCode} ${body}`);
  console.log(`${label}: ${status}`);
  return { headers: response.headers, body };
}

const content = randomBytes(300_000);
await expectStatus('PUT', 201, 'PUT', content);
if (!(await expectStatus('GET', 200, 'GET')).body.equals(content))
  throw new Error('GET returned different content than was uploaded');
const { headers } = await expectStatus('HEAD', 200, 'HEAD');
if (Number(headers['content-length']) !== content.length) throw new Error('HEAD returned the wrong Content-Length');
await expectStatus('DELETE', 204, 'DELETE');
await expectStatus('GET after DELETE', 404, 'GET');
console.log('Object write, read and delete succeeded');
