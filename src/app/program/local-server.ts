/** Connects the commands to the server whose container or environment they share. */
import { resolve } from 'node:path';
import type { LocalServer } from '../../cli/commands/command-context.ts';
import type { ProcessManager } from '../../common/domain/deployment-style.ts';
import { formatAddress, isLoopback, isWildcardHost } from '../../common/domain/node-address.ts';
import { readRootKey } from '../../compat/minio/server/root-credentials.ts';
import { ServerEnvironment, type Environment } from '../../compat/minio/server/server-environment.ts';
import type { ServerFiles } from '../../compat/minio/server/server-files.ts';
import type { ConnectionCheck } from '../../platform/runtime/node-http-client.ts';
import { ServerRegistry, type ServerEndpoints } from '../../platform/runtime/server-registry.ts';
import { getBindInterfaces } from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';

export function announceServer(
  command: ServerEndpoints['command'],
  settings: NodeSettings,
  ports: { readonly httpPort: number; readonly adminPort: number },
): void {
  const { httpListen, adminListen } = getBindInterfaces(settings);
  const toAddress = (host: string, port: number): string =>
    formatAddress({ host: isWildcardHost(host) ? 'localhost' : host, port });
  new ServerRegistry().publish({
    command,
    gatewayUrl: `${settings.tlsCertFile === null ? 'http' : 'https'}://${toAddress(httpListen, ports.httpPort)}`,
    adminUrl: `http://${toAddress(adminListen, ports.adminPort)}`,
    certsDirectory: settings.certificates && resolve(settings.certificates.directory),
  });
}

/** The commands' HTTP client must apply the returned `checkConnection`, and trust what `certsDirectory` does. */
export function describeLocalServer(
  variables: Environment,
  files: ServerFiles,
  registry: ServerRegistry,
  manager: ProcessManager | null,
): LocalServer & Pick<ServerEndpoints, 'certsDirectory'> & { readonly checkConnection: ConnectionCheck } {
  const toUrl = (port = ''): string | undefined => (/^[1-9]\d*$/.test(port) ? `http://localhost:${port}` : undefined);
  // A host may run any number of unrelated servers.
  const servers = manager?.kind === 'container' || manager?.kind === 'kubernetes' ? registry.list() : [];
  const own = servers.find(({ adminUrl }) => new URL(adminUrl).port === variables['DHT_ADMIN_PORT']) ?? servers[0];
  const restricted = new Map<string, readonly ServerEndpoints['command'][]>();
  return {
    gatewayUrl: own?.gatewayUrl ?? toUrl(variables['DHT_HTTP_PORT']),
    adminUrl: own?.adminUrl ?? toUrl(variables['DHT_ADMIN_PORT']),
    certsDirectory: own?.certsDirectory,
    readRootKey: async () => await readRootKey(await ServerEnvironment.load(variables, files), files),
    restrictToServer: (urls, commands) => {
      const isUsable = (url: string): boolean => {
        const { hostname, port, protocol } = new URL(url);
        const isLocal =
          isLoopback(hostname.replace(/^\[(.*)\]$/, '$1')) || [own?.gatewayUrl, own?.adminUrl].includes(url);
        return isLocal && !registry.hasForeignListener(Number(port || (protocol === 'https:' ? 443 : 80)), commands);
      };
      if (!urls.every(isUsable)) return false;
      for (const url of urls) restricted.set(new URL(url).origin, commands);
      return true;
    },
    // A port can change hands while a command runs, for example during a restart.
    checkConnection: (origin, { remoteAddress = '', remotePort = 0 }) => {
      const commands = restricted.get(origin);
      if (commands === undefined || registry.isServerAt(remoteAddress, remotePort, commands)) return null;
      return new Error('the listener is not a known server, so the root key was not sent; set DHT_TOKEN to trust it');
    },
  };
}
