/** Connects the commands to the server whose container or environment they share. */
import type { LocalServer } from '../../cli/commands/command-context.ts';
import { formatAddress, isWildcardHost } from '../../common/domain/node-address.ts';
import { readRootKey } from '../../compat/minio/server/root-credentials.ts';
import { ServerEnvironment, type Environment } from '../../compat/minio/server/server-environment.ts';
import type { ServerFiles } from '../../compat/minio/server/server-files.ts';
import { publishEndpoints, type LocalEndpoints } from '../../platform/runtime/process-manager.ts';
import { getBindInterfaces } from '../config/parse-settings.ts';
import type { NodeSettings } from '../config/settings.ts';

export function announceServer(
  settings: NodeSettings,
  ports: { readonly httpPort: number; readonly adminPort: number },
): void {
  const { httpListen, adminListen } = getBindInterfaces(settings);
  const toAddress = (host: string, port: number): string =>
    formatAddress({ host: isWildcardHost(host) ? 'localhost' : host, port });
  publishEndpoints({
    gatewayUrl: `${settings.tlsCertFile === null ? 'http' : 'https'}://${toAddress(httpListen, ports.httpPort)}`,
    adminUrl: `http://${toAddress(adminListen, ports.adminPort)}`,
  });
}

/** @param endpoints - Those that the container's server has announced, if any. */
export function describeLocalServer(
  variables: Environment,
  files: ServerFiles,
  endpoints: LocalEndpoints | null,
): LocalServer {
  const toUrl = (port = ''): string | undefined => (/^[1-9]\d*$/.test(port) ? `http://localhost:${port}` : undefined);
  return {
    gatewayUrl: endpoints?.gatewayUrl ?? toUrl(variables['DHT_HTTP_PORT']),
    adminUrl: endpoints?.adminUrl ?? toUrl(variables['DHT_ADMIN_PORT']),
    readRootKey: async () => await readRootKey(await ServerEnvironment.load(variables, files), files),
  };
}
