/** Starts a real node process with authentication enabled. program.ts stops the process after each test. */
import { ANY_PORTS, Program, waitUntil } from './program.ts';
import { sendRaw, type RawRequest, type RawResponse } from './raw-request.ts';
import { buildSignedHeaders } from './sign-request.ts';

export const NODE_KEY = { id: 'root', secret: '5d41402abc4b2a76b9719d911017c592e3b0c442' };

export interface SecuredNode {
  readonly program: Program;
  readonly ports: Readonly<Record<'gateway' | 'admin' | 'console', number>>;
  /** Sends a request signed with the root key to the gateway. */
  readonly send: (method: string, target: string, body?: string) => Promise<RawResponse>;
}

/** Signs a request with the root key. The query must be sorted, and the header names lower-case. */
export function signRequest(
  method: string,
  target: string,
  body = '',
  headers: Readonly<Record<string, string>> = {},
): RawRequest {
  const [path = '', rawQuery = ''] = target.split('?');
  const query = rawQuery.replace(/(^|&)([^=&]+)(?=&|$)/g, '$1$2=');
  const signed = buildSignedHeaders(NODE_KEY, { method, host: 'localhost', path, query, body, headers });
  return { method, target, body, headers: signed };
}

/** Starts a node and creates the bucket "files". */
export async function startSecuredNode(
  args: readonly string[] = [],
  environment: Record<string, string> = {},
): Promise<SecuredNode> {
  const program = new Program(['node', ...ANY_PORTS, '--log-format', 'json', ...args], {
    DHT_ROOT_ACCESS_KEY: NODE_KEY.id,
    DHT_ROOT_SECRET_KEY: NODE_KEY.secret,
    ...environment,
  });
  const line = await program.waitForLog('Node listening');
  const ports = {
    gateway: Number(line['httpPort']),
    admin: Number(line['adminPort']),
    console: Number(line['consolePort']),
  };
  const send: SecuredNode['send'] = (...request) => sendRaw(ports.gateway, signRequest(...request));
  await waitUntil(
    async () => (await send('PUT', '/files')).status < 500,
    () => program.stderr,
  );
  return { program, ports, send };
}
