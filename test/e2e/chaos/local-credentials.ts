/**
 * Emulates the credentials that Kubernetes mounts into a pod, for nodes that run as local processes. Manages and
 * rotates the cluster secret (which the first node generates) and the gateway TLS certificates.
 */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import {
  CERTIFICATE,
  CERTIFICATE_KEY,
  RENEWED_CERTIFICATE,
  RENEWED_CERTIFICATE_KEY,
} from '../../support/gateway-certificate.ts';
import type { MockApi } from '../../support/mock-kubernetes-api.ts';
import type { RealNode } from '../../support/real-cluster.ts';
import type { CertificateStep, SecretStep } from './chaos-cluster.ts';

export class LocalCredentials {
  readonly #directory: string;
  readonly #api: MockApi;
  readonly hasCertificate: boolean;
  /** The old and new secrets during a rotation. */
  #rotation: readonly [string, string] | null = null;

  /** If `hasCertificate` is true, adds the test certificates to this process's trusted CAs. */
  constructor(directory: string, api: MockApi, hasCertificate: boolean) {
    this.#directory = directory;
    this.#api = api;
    this.hasCertificate = hasCertificate;
    if (hasCertificate) setDefaultCACertificates([...getCACertificates('default'), CERTIFICATE, RENEWED_CERTIFICATE]);
  }

  get scheme(): 'http' | 'https' {
    return this.hasCertificate ? 'https' : 'http';
  }

  /** The cluster secret. Empty until the first node has generated it. */
  get secret(): string {
    return Buffer.from(this.#api.secret.data?.['secret'] ?? '', 'base64').toString();
  }

  /** Writes the node's TLS files. Call before the node first starts. */
  async prepare(node: RealNode): Promise<void> {
    node.scheme = this.scheme;
    if (!this.hasCertificate) return;
    await writeFile(this.#getCertificatePath(node.index), CERTIFICATE);
    await writeFile(this.#getKeyPath(node.index), CERTIFICATE_KEY);
  }

  /**
   * Writes the Secret to a file, as the kubelet does, so that a node can restart without the Kubernetes API. Returns
   * the node's command-line flags.
   */
  mount(node: RealNode): readonly string[] {
    const secretPath = path.join(this.#directory, 'mounted-secret');
    if (this.secret !== '') writeFileSync(secretPath, this.secret);
    return [
      '--cluster-secret-file',
      secretPath,
      ...(this.hasCertificate
        ? ['--tls-cert-file', this.#getCertificatePath(node.index), '--tls-key-file', this.#getKeyPath(node.index)]
        : []),
    ];
  }

  async replaceCertificate(ordinal: number, step: CertificateStep): Promise<void> {
    await (step === 'certificate-only'
      ? writeFile(this.#getCertificatePath(ordinal), RENEWED_CERTIFICATE)
      : writeFile(this.#getKeyPath(ordinal), RENEWED_CERTIFICATE_KEY));
  }

  rotateSecret(step: SecretStep): void {
    const [oldSecret, newSecret] = (this.#rotation ??= [this.secret, randomBytes(32).toString('hex')]);
    const lines = {
      'old-and-new': [oldSecret, newSecret],
      'new-and-old': [newSecret, oldSecret],
      new: [newSecret],
    }[step];
    this.#api.updateSecret({ secret: lines.join('\n') });
    if (step === 'new') this.#rotation = null;
  }

  #getCertificatePath(ordinal: number): string {
    return path.join(this.#directory, `gateway-${ordinal}.crt`);
  }

  #getKeyPath(ordinal: number): string {
    return path.join(this.#directory, `gateway-${ordinal}.key`);
  }
}
