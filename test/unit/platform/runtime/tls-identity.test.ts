import { createPrivateKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { checkTls } from '../../../../src/platform/runtime/tls-identity.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../../support/gateway-certificate.ts';

const key = createPrivateKey(CERTIFICATE_KEY);
const pkcs8 = { type: 'pkcs8', format: 'pem' } as const;
const other = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;

test.each<[string, string | Buffer, string | Buffer, RegExp]>([
  ['files that are swapped', CERTIFICATE_KEY, CERTIFICATE, /swap them/],
  [
    'a key with a passphrase',
    CERTIFICATE,
    key.export({ ...pkcs8, cipher: 'aes-256-cbc', passphrase: 'x' }),
    /has a passphrase.*openssl pkey/,
  ],
  ['a certificate as DER', new X509Certificate(CERTIFICATE).raw, CERTIFICATE_KEY, /--tls-cert-file.*x509 -inform der/],
  ['a key as DER', CERTIFICATE, key.export({ type: 'pkcs8', format: 'der' }), /--tls-key-file.*pkey -inform der/],
  ['an empty certificate', '', CERTIFICATE_KEY, /--tls-cert-file has no certificate/],
  ['an empty key', CERTIFICATE, '', /--tls-key-file has no private key/],
  ['the key of another certificate', CERTIFICATE, other.export(pkcs8), /another certificate|mismatch/],
])('%s is refused with what to do', (_what, cert, privateKey, said) => {
  expect(() => {
    checkTls({ cert: Buffer.from(cert), key: Buffer.from(privateKey) });
  }).toThrow(said);
});

test('a certificate and its key are taken', () => {
  expect(() => {
    checkTls({ cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) });
  }).not.toThrow();
});
