import { isLoopback } from '../common/domain/cluster/node-address.ts';
import { SETTINGS, type NodeSettings } from './settings.ts';

/** Returns an error message if the --vault settings are incomplete or contradictory, otherwise null. */
export function findVaultConflict(settings: NodeSettings): string | null {
  const { vaultAddress, vaultTokenFile, vaultKubernetesRole, explicitKeys = [] } = settings;
  const findFlag = (prefix: string): string | null | undefined =>
    SETTINGS.find(({ key }) => key.startsWith(prefix) && explicitKeys.includes(key))?.flag;
  if (vaultAddress === null) return findFlag('vault') ? `--${findFlag('vault')} requires --vault-address` : null;
  const url = URL.parse(vaultAddress);
  if (url === null || vaultAddress.includes('@')) return '--vault-address must be a valid URL without credentials';
  if ((vaultTokenFile === null) === (vaultKubernetesRole === null))
    return '--vault-address requires exactly one of --vault-token-file and --vault-kubernetes-role';
  if (vaultKubernetesRole === null && findFlag('vaultKubernetes'))
    return `--${findFlag('vaultKubernetes')} requires --vault-kubernetes-role`;
  if (url.protocol === 'https:') return null;
  if (settings.vaultCaFile !== null) return '--vault-ca-file requires an https:// address';
  if (settings.vaultAllowHttp || isLoopback(url.hostname.replace(/^\[|\]$/g, ''))) return null;
  return '--vault-address would send keys over the network unencrypted; use https://, or set --vault-allow-http';
}
