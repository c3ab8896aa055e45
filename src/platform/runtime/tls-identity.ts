/** The certificate and key of a server, and what is wrong with a pair that can't be used. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { DhtError } from '../../common/domain/error-catalogue.ts';

/** A certificate with its chain, and its key, as PEM. */
export interface TlsIdentity {
  readonly cert: Buffer;
  readonly key: Buffer;
}

/** Throws DHT_ERR_SETTING_INVALID with what is wrong and what to do. */
export function checkTls(tls: TlsIdentity): void {
  try {
    createSecureContext(tls);
    if (new X509Certificate(tls.cert).checkPrivateKey(createPrivateKey(tls.key))) return;
  } catch (cause) {
    throw unusable(reasonOf(tls) ?? (cause instanceof Error ? cause.message : String(cause)), cause);
  }
  throw unusable('the key in --tls-key-file belongs to another certificate');
}

function unusable(reason: string, cause?: unknown): DhtError {
  return new DhtError('DHT_ERR_SETTING_INVALID', `the TLS certificate and key can not be used: ${reason}`, { cause });
}

/** Null: the files have what they should, but OpenSSL doesn't take it. */
function reasonOf({ cert, key }: TlsIdentity): string | null {
  const [hasCertificate, hasKey] = [hasPem(cert, 'CERTIFICATE'), hasPem(key, 'PRIVATE KEY')];
  if (!hasCertificate && !hasKey && hasPem(cert, 'PRIVATE KEY') && hasPem(key, 'CERTIFICATE'))
    return '--tls-cert-file has the key and --tls-key-file the certificate: swap them';
  if (!hasCertificate) return `--tls-cert-file has no certificate as PEM${howToConvert(cert, 'x509')}`;
  if (!hasKey) return `--tls-key-file has no private key as PEM${howToConvert(key, 'pkey')}`;
  if (/ENCRYPTED/.test(key.toString('latin1')))
    return (
      'the key in --tls-key-file has a passphrase, which a node can not ask for: remove it with openssl pkey -in ' +
      'FILE'
    );
  return null;
}

const hasPem = (file: Buffer, what: string): boolean =>
  new RegExp(`-----BEGIN [A-Z ]*${what}-----`).test(file.toString('latin1'));

/** A file as DER begins with a sequence. */
const howToConvert = (file: Buffer, command: 'x509' | 'pkey'): string =>
  file[0] === 0x30 ? `: convert it with openssl ${command} -inform der -in FILE` : '';
