/** The page of uppy.browser.ts, which provides the globals `presign` and `signSts` in place of a backend. */
import AwsS3 from '@uppy/aws-s3';
import Uppy from '@uppy/core';

const PART_BYTES = 5 * 2 ** 20;

/** Uploads a file, and retries once. Returns the errors that Uppy reported. */
async function upload(key, size, options) {
  const errors = [];
  const uppy = new Uppy().use(AwsS3, {
    ...options,
    shouldUseMultipart: size > PART_BYTES,
    getChunkSize: () => PART_BYTES,
    generateObjectKey: () => key,
  });
  uppy.on('upload-error', (_file, error) => errors.push(`${error.message} ${error.body ?? ''}`));
  uppy.addFile({ name: key, type: 'text/plain', data: new Blob([''.padEnd(size, '0123456')]) });
  await uppy.upload();
  if (errors.length > 0) await uppy.retryAll();
  return errors;
}

export function uploadWithPresignedUrls(key, size) {
  return upload(key, size, { signRequest: globalThis.presign });
}

/** The first credentials are invalid, so Uppy must read the error in order to ask for new ones. */
export async function uploadWithCredentials(key, size, s3Endpoint) {
  let sessionCount = 0;
  const getCredentials = async () => {
    const xml = new DOMParser().parseFromString(await callSts('Action=AssumeRole'), 'text/xml');
    const [accessKeyId, secretAccessKey, token] = ['AccessKeyId', 'SecretAccessKey', 'SessionToken'].map(
      (name) => xml.querySelector(name).textContent,
    );
    const sessionToken = sessionCount++ === 0 ? '' : token;
    return { credentials: { accessKeyId, secretAccessKey, sessionToken }, region: 'us-east-1' };
  };
  const errors = await upload(key, size, { s3Endpoint, getCredentials });
  return { errors, sessionCount };
}

export async function callSts(parameters) {
  const { url, ...request } = await globalThis.signSts(`${parameters}&Version=2011-06-15`);
  return await (await fetch(url, request)).text();
}

export async function fetchAfterImage(url) {
  await new Promise((resolve) => {
    Object.assign(new Image(), { onload: resolve, onerror: resolve, src: url });
  });
  return await (await fetch(url)).text();
}
