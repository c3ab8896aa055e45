/** Finds the settings that `mc admin config` has stored. Their values may be secrets, and are never returned. */
import * as z from 'zod';
import type { MinioConfiguration, MinioEnvironment } from './minio-volume.ts';
import { decodeJsonFile, MALFORMED, readSystemFile, type SystemFiles } from './system-files.ts';

const FILE = 'config/config.json';
const DEFAULT_TARGET = '_';
/** The values that some release stores by default, as "SUBSYSTEM KEY=VALUE". An empty value is always a default. */
const DEFAULTS = new Set(
  Object.entries({
    api:
      'requests_max=0 requests_deadline=10s cluster_deadline=10s cors_allow_origin=* remote_transport_deadline=2h ' +
      'list_quorum=strict list_quorum=optimal replication_priority=auto replication_max_workers=500 ' +
      'replication_max_lrg_workers=10 transition_workers=100 stale_uploads_cleanup_interval=6h ' +
      'stale_uploads_expiry=24h delete_cleanup_interval=5m disable_odirect=off odirect=on gzip_objects=off ' +
      'root_access=on sync_events=off object_max_versions=9223372036854775807 object_max_versions=10000 ' +
      'replication_workers=250 replication_workers=500 replication_failed_workers=8 extend_list_cache_life=0s',
    batch: 'replication_workers_wait=0ms keyrotation_workers_wait=0ms expiration_workers_wait=0ms',
    browser:
      'hsts_seconds=0 hsts_include_subdomains=off hsts_preload=off referrer_policy=strict-origin-when-cross-origin',
    drive: 'max_timeout=30s',
    heal: 'bitrotscan=off max_sleep=250ms max_sleep=1s max_io=100 max_io=10',
    kms_vault: 'auth_type=approle',
    identity_openid: 'claim_name=policy redirect_uri_dynamic=off',
    identity_tls: 'skip_verify=off',
    ilm: 'transition_workers=100 expiration_workers=100',
    scanner:
      'speed=default alert_excess_versions=100 alert_excess_folders=50000 delay=2 delay=10 max_wait=5s max_wait=15s ' +
      'cycle=1m',
    storage_class: 'rrs=EC:1 rrs=EC:2 optimize=availability',
  }).flatMap(([subsystem, pairs]) => pairs.split(' ').map((pair) => `${subsystem} ${pair}`)),
);
const DEFAULT_CSP = /^default-src 'self' 'unsafe-eval' 'unsafe-inline';(?: +[a-z]+-src 'self' https:\/\/unpkg\.com;)*$/;
/** These subsystems have no effect without this key. */
const MAIN_KEYS: ReadonlyMap<string, string> = new Map([
  ['cache', 'endpoint'],
  ['etcd', 'endpoints'],
  ['identity_ldap', 'server_addr'],
  ['identity_openid', 'config_url'],
  ['identity_plugin', 'url'],
  ['policy_opa', 'url'],
  ['policy_plugin', 'url'],
]);
/** These have no effect unless `enable` is on. */
const SWITCHED = /^(?:(?:notify|audit|logger|lambda)_|compression$|callhome$)/;
/** Each matches "SUBSYSTEM" or "SUBSYSTEM KEY" of settings whose protection would end with the conversion. */
const PROTECTIONS = [
  // dht would admit a request that MinIO refuses.
  /^(?:api (?:root_access|cors_allow_origin|object_max_versions)$|policy_)/,
  // Events are delivered before the response, and idle uploads are kept for the stored time.
  /^api (?:sync_events|stale_uploads_expiry)$/,
  // The users on the drives are not the ones that MinIO uses.
  /^(?:etcd|identity_(?!openid|tls))/,
  // Audit trails, encryption, the console's security headers, and parity.
  /^(?:audit_|logger_|kms_|browser |storage_class standard$)/,
];
/** These do not affect who can sign in with OpenID, or with which policies. */
const HARMLESS_OPENID_KEYS = /^(?:display_name|redirect_uri|redirect_uri_dynamic|client_secret)$/;

const name = z.string().regex(/^[^\p{C}]{1,256}$/u);
const targetSchema = z.array(z.object({ key: name, value: z.string() })).nullable();
const configurationSchema = z.record(name, z.record(name, targetSchema).nullable());
/** Releases before 2019-11 store a tree of settings with a version. */
const legacySchema = z.object({
  version: z.string(),
  worm: z.unknown().optional(),
  policy: z.object({ opa: z.object({ url: z.string().nullish() }) }).optional(),
  kms: z.object({ vault: z.object({ endpoint: z.string() }) }).optional(),
  ldapserverconfig: z.object({ serverAddr: z.string() }).optional(),
});

export async function readMinioConfiguration(
  system: SystemFiles,
  environment: MinioEnvironment,
  kmsKey: Buffer | undefined,
): Promise<MinioConfiguration> {
  const content = await readSystemFile(system, FILE);
  if (content === null) return { settings: [], problem: null };
  const decoded = await decodeJsonFile(system, FILE, content, kmsKey);
  if (!('json' in decoded)) return { settings: [], problem: decoded };
  const legacy = legacySchema.safeParse(decoded.json).data;
  if (legacy !== undefined) return { settings: listLegacySettings(legacy), problem: null };
  const { success, data } = configurationSchema.safeParse(decoded.json);
  if (!success) return { settings: [], problem: MALFORMED };
  const settings = Object.entries(data).flatMap(([subsystem, targets]) =>
    Object.entries(targets ?? {}).flatMap(([target, pairs]) =>
      classifyTarget(subsystem, target, new Map(pairs?.map(({ key, value }) => [key, value])), environment),
    ),
  );
  return { settings, problem: null };
}

function listLegacySettings(legacy: z.infer<typeof legacySchema>): MinioConfiguration['settings'] {
  const isSet = {
    worm: legacy.worm === 'on' || legacy.worm === true,
    policy_opa: (legacy.policy?.opa.url ?? '') !== '',
    kms_vault: (legacy.kms?.vault.endpoint ?? '') !== '',
    identity_ldap: (legacy.ldapserverconfig?.serverAddr ?? '') !== '',
  };
  const protections = Object.entries(isSet).flatMap(([name, value]) => (value ? { name, isProtection: true } : []));
  return [...protections, { name: 'of a release before 2019-11', isProtection: false }];
}

function classifyTarget(
  subsystem: string,
  target: string,
  values: ReadonlyMap<string, string>,
  environment: MinioEnvironment,
): MinioConfiguration['settings'] {
  // Old releases store their root key, which dht takes only from variables.
  if (subsystem === 'credentials') return [];
  const [label, suffix] = target === DEFAULT_TARGET ? [subsystem, ''] : [`${subsystem}:${target}`, `_${target}`];
  const readVariable = (key: string): string => environment[`MINIO_${subsystem}_${key}`.toUpperCase() + suffix] ?? '';
  const hasSwitch = SWITCHED.test(subsystem) || subsystem === 'identity_ldap' || subsystem === 'identity_openid';
  const enable = readVariable('enable') || (values.get('enable') ?? '');
  if (hasSwitch && /^(?:off|false|0|disabled?)$/i.test(enable)) return [];
  const changed = [...values]
    .filter(([key, value]) => key !== 'comment' && readVariable(key) === '' && !isDefault(subsystem, key, value))
    .map(([key]) => key);
  const mainKey = MAIN_KEYS.get(subsystem);
  // dht reads a provider's variables, but not the stored settings that complete them.
  if (subsystem === 'identity_openid' && readVariable('config_url') !== '')
    return changed
      .filter((key) => key !== 'enable')
      .map((key) => ({ name: `${label} ${key}`, isProtection: !HARMLESS_OPENID_KEYS.test(key) }));
  if (mainKey !== undefined)
    return changed.includes(mainKey) ? [{ name: label, isProtection: isProtection(subsystem) }] : [];
  if (SWITCHED.test(subsystem))
    return changed.length > 0 && readVariable('enable') === ''
      ? [{ name: label, isProtection: isProtection(subsystem) }]
      : [];
  return changed.map((key) => ({ name: `${label} ${key}`, isProtection: isProtection(`${subsystem} ${key}`) }));
}

function isProtection(setting: string): boolean {
  return PROTECTIONS.some((pattern) => pattern.test(setting));
}

function isDefault(subsystem: string, key: string, value: string): boolean {
  return (
    value === '' || DEFAULTS.has(`${subsystem} ${key}=${value}`) || (key === 'csp_policy' && DEFAULT_CSP.test(value))
  );
}
