/** Validates a server's TLS certificate and private key. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { DhtError } from '../../common/domain/error-catalog.ts';

/** A certificate chain and its private key, both in PEM format. */
export interface TlsIdentity {
  readonly cert: Buffer;
  readonly key: Buffer;
}

/** @throws DhtError DHT_ERR_SETTING_INVALID describing the problem and its fix. */
export function checkTls(tls: TlsIdentity): void {
  try {
    createSecureContext(tls);
    if (new X509Certificate(tls.cert).checkPrivateKey(createPrivateKey(tls.key))) return;
  } catch (cause) {
    throw createTlsError(diagnose(tls) ?? (cause instanceof Error ? cause.message : String(cause)), cause);
  }
  throw createTlsError('the key in --tls-key-file does not match the certificate');
}

function createTlsError(reason: string, cause?: unknown): DhtError {
  return new DhtError('DHT_ERR_SETTING_INVALID', `invalid TLS certificate or key: ${reason}`, { cause });
}

/** Diagnoses common mistakes. Returns null if none applies. */
function diagnose({ cert, key }: TlsIdentity): string | null {
  const [hasCertificate, hasKey] = [hasPem(cert, 'CERTIFICATE'), hasPem(key, 'PRIVATE KEY')];
  if (!hasCertificate && !hasKey && hasPem(cert, 'PRIVATE KEY') && hasPem(key, 'CERTIFICATE'))
    return '--tls-cert-file contains the key and --tls-key-file the certificate; swap them';
  if (!hasCertificate) return `--tls-cert-file contains no PEM certificate${getConversionHint(cert, 'x509')}`;
  if (!hasKey) return `--tls-key-file contains no PEM private key${getConversionHint(key, 'pkey')}`;
  if (/ENCRYPTED/.test(key.toString('latin1')))
    return 'the key in --tls-key-file is protected by a passphrase; remove it with openssl pkey -in FILE';
  return null;
}

const hasPem = (file: Buffer, label: string): boolean =>
  new RegExp(`-----BEGIN [A-Z ]*${label}-----`).test(file.toString('latin1'));

/** A DER file starts with the ASN.1 SEQUENCE tag, 0x30. */
const getConversionHint = (file: Buffer, command: 'x509' | 'pkey'): string =>
  file[0] === 0x30 ? `; convert it with openssl ${command} -inform der -in FILE` : '';
