/** An OpenID Connect provider that publishes keys and signs arbitrary tokens, over HTTP or in memory. */
import { generateKeyPairSync, sign, type KeyObject } from 'node:crypto';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

type Fields = Readonly<Record<string, unknown>>;

const encode = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString('base64url');

export class TokenIssuer {
  url = 'https://issuer.example';
  /** If set, the UserInfo of every access token. */
  userInfo: Fields | null = null;
  #generation = 0;
  #keys = generateKeyPairSync('ec', { namedCurve: 'P-256' });

  /** Withdraws the current key. */
  rotateKey(): void {
    this.#generation++;
    this.#keys = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  }

  /** By default, the token is for the subject "app" and the audience "dht", and is valid for a week. */
  sign(claims: Fields = {}, header: Fields = {}, key: KeyObject = this.#keys.privateKey): string {
    const exp = Math.floor(Date.now() / 1000) + 7 * 86_400;
    const payload = { iss: this.url, sub: 'app', aud: 'dht', exp, ...claims };
    const text = `${encode({ alg: 'ES256', kid: `key-${this.#generation}`, ...header })}.${encode(payload)}`;
    return `${text}.${sign('sha256', Buffer.from(text), { key, dsaEncoding: 'ieee-p1363' }).toString('base64url')}`;
  }

  getDocument(path: string): Fields {
    const { url } = this;
    if (path === '/userinfo') return this.userInfo ?? {};
    if (path.endsWith('/keys'))
      return { keys: [{ ...this.#keys.publicKey.export({ format: 'jwk' }), kid: `key-${this.#generation}` }] };
    const endpoints = {
      authorization_endpoint: `${url}/authorize`,
      token_endpoint: `${url}/token`,
      ...(this.userInfo && { userinfo_endpoint: `${url}/userinfo` }),
    };
    return { issuer: url, jwks_uri: `${url}/keys`, id_token_signing_alg_values_supported: ['ES256'], ...endpoints };
  }

  /**
   * Serves the documents on a loopback port, and returns a function that stops the server. The token endpoint returns
   * the authorization code as the ID token.
   */
  async listen(): Promise<() => void> {
    const server = createServer((req, res) => {
      void req.toArray().then((chunks) => {
        const code = new URLSearchParams(chunks.join('')).get('code');
        const tokens = { id_token: code, access_token: 'unused', token_type: 'bearer' };
        res.setHeader('content-type', 'application/json');
        res.end(JSON.stringify(req.url === '/token' ? tokens : this.getDocument(req.url ?? '')));
      });
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    this.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    return () => {
      server.close();
      server.closeAllConnections();
    };
  }
}
