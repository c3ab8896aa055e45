/** Creates the certificate of a system that serves TLS. A fixed one cannot name the address of a container. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import type { Sandbox } from './sandbox.ts';

export interface Certificate {
  readonly pem: string;
  /** The two files have the names that MinIO expects in its `--certs-dir`. */
  readonly file: string;
  readonly keyFile: string;
}

/** Returns a self-signed certificate for an IP address. Needs `openssl`. */
export function createCertificate(sandbox: Sandbox, address: string): Certificate {
  const directory = path.join(sandbox.directory, 'certs');
  mkdirSync(directory);
  const [file, keyFile] = [path.join(directory, 'public.crt'), path.join(directory, 'private.key')];
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', keyFile];
  const names = ['-subj', '/CN=bench', '-addext', `subjectAltName=IP:${address}`];
  execFileSync('openssl', ['req', '-x509', ...key, ...names, '-out', file], { stdio: 'pipe' });
  return { pem: readFileSync(file, 'utf8'), file, keyFile };
}
