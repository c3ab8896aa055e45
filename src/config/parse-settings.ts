/**
 * Parses flags and environment variables into NodeSettings. Flags take precedence. Unknown flags and `DHT_*` variables
 * are errors, because a misspelled setting would otherwise silently use its default.
 */
import { parseArgs } from 'node:util';
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import { formatAddress, isLoopback, type NodeAddress } from '../common/domain/cluster/node-address.ts';
import { findWebsiteConflict } from '../common/domain/http/website-hosts.ts';
import { findDirectoryOverlap, listDataDirectories } from './data-directories.ts';
import { findPortConflict } from './port-conflict.ts';
import { COMMAND_LINE_ENVIRONMENT, SETTINGS, settingsSchema, type NodeSettings, type Setting } from './settings.ts';
import { findVaultConflict } from './vault-settings.ts';
import { getWebsiteHosts } from './website-settings.ts';

export type SettingsOutcome =
  | { readonly kind: 'settings'; readonly settings: NodeSettings }
  | { readonly kind: 'help' }
  | { readonly kind: 'invalid'; readonly message: string };

export type Environment = Readonly<Record<string, string | undefined>>;

export type FlagToken = Extract<NonNullable<ReturnType<typeof parseArgs>['tokens']>[number], { kind: 'option' }>;

/** Tells `parseArgs` which flags take a value. */
export const FLAG_OPTIONS = Object.fromEntries(
  SETTINGS.flatMap(({ flag, placeholder }) =>
    flag === null || placeholder === '' ? [] : [[flag, { type: 'string' }] as const],
  ),
);

function fail(message: string): never {
  throw new DhtError('DHT_ERR_SETTING_INVALID', message);
}

/**
 * @param args - The arguments after `dht node`.
 * @param isEnrolled - Whether the cluster secret comes from other hosts, so that none needs to be configured.
 * @returns The settings, a help request, or a one-line error that names the invalid setting.
 */
export function parseSettings(args: readonly string[], environment: Environment, isEnrolled = false): SettingsOutcome {
  try {
    const flags = readFlags(args);
    if (flags === 'help') return { kind: 'help' };
    rejectUnknownVariables(environment);
    const settings = parseValues({ ...environment, ...flags });
    checkCombinations(settings);
    checkCode(settings);
    checkDrives(settings);
    checkWebsite(settings);
    checkVault(settings);
    checkListeners(settings, isEnrolled);
    return { kind: 'settings', settings };
  } catch (error) {
    if (error instanceof DhtError) return { kind: 'invalid', message: error.message };
    throw error;
  }
}

/** Adds the checks of `dht node`. `dht server` always has a root key, so --anonymous can never open it. */
export function parseNodeSettings(args: readonly string[], environment: Environment): SettingsOutcome {
  const outcome = parseSettings(args, environment);
  if (outcome.kind !== 'settings') return outcome;
  const { anonymous, untilFirstKey, rootAccessKey, rootKeyFile } = outcome.settings;
  if (!anonymous || untilFirstKey || (rootAccessKey ?? rootKeyFile) === null) return outcome;
  const message =
    '--anonymous (DHT_ANONYMOUS) cannot be combined with a root key, because the node would serve everyone if the ' +
    'key went missing. Remove --anonymous';
  return { kind: 'invalid', message };
}

function readFlags(args: readonly string[]): Environment | 'help' {
  const { tokens } = parseArgs({ args: [...args], strict: false, tokens: true, options: FLAG_OPTIONS });
  const flags = tokens.filter((token) => token.kind === 'option');
  if (flags.some(({ rawName }) => rawName === '--help' || rawName === '-h')) return 'help';
  // First, because the value of an unknown flag looks like an argument, and may be a secret.
  const values = parseFlags(flags, 'node');
  const argument = tokens.find((token) => token.kind === 'positional');
  return argument === undefined ? values : fail(`unexpected argument "${argument.value}"; see dht node --help`);
}

/**
 * Returns the text of each flag under the name of its variable. The values of a repeated list are joined with commas.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID for a flag that is unknown, repeated or has an invalid value.
 */
export function parseFlags(tokens: readonly FlagToken[], command: 'node' | 'server'): Environment {
  const values = new Map<Setting, string>();
  for (const token of tokens) {
    const setting = findSetting(token, command);
    const text = token.value ?? (setting.placeholder === '' ? 'true' : undefined);
    // In "--host --port 7400", parseArgs takes "--port" as the host.
    if (text === undefined || (text.startsWith('--') && !token.inlineValue))
      fail(`${token.rawName} requires a value: ${setting.allowedValues}`);
    const previous = values.get(setting);
    if (previous !== undefined && !setting.isList)
      fail(`${token.rawName} is specified twice: "${previous}" and "${text}"`);
    values.set(setting, previous === undefined ? text : `${previous},${text}`);
  }
  for (const [setting, text] of values)
    if (!settingsSchema.safeParse({ [setting.key]: text }).success)
      rejectValue(setting, `--${setting.flag ?? ''}`, text);
  return Object.fromEntries([...values].map(([{ environment }, text]) => [environment, text]));
}

function findSetting({ name, rawName }: FlagToken, command: string): Setting {
  return (
    SETTINGS.find(({ flag }) => flag !== null && `--${flag}` === rawName) ??
    fail(`unknown setting ${rawName}${suggestFlag(name)}; see dht ${command} --help`)
  );
}

function suggestFlag(name: string): string {
  const match = SETTINGS.find(({ flag }) => flag !== null && editDistance(name, flag) <= 2)?.flag;
  return match ? ` (did you mean --${match}?)` : '';
}

function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      next.push(
        Math.min((row[j] ?? 0) + 1, (next[j - 1] ?? 0) + 1, (row[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1)),
      );
    }
    row = next;
  }
  return row[b.length] ?? 0;
}

function rejectUnknownVariables(environment: Environment): void {
  const knownNames = new Set([...SETTINGS.map((setting) => setting.environment), ...COMMAND_LINE_ENVIRONMENT]);
  for (const name of Object.keys(environment).sort())
    if (name.startsWith('DHT_') && !knownNames.has(name))
      fail(`unknown setting ${name}=${formatValue(name, environment[name])} in the environment; see dht node --help`);
}

/** Quotes a value for an error message, or redacts it if it may be a secret. */
function formatValue(name: string, text = ''): string {
  const isSecret = /SECRET|TOKEN|PASSWORD|WEBHOOKS$|BROKERS?$/.test(name) || /\/\/.*@/.test(text);
  return isSecret ? `(${Buffer.byteLength(text)} bytes)` : `"${text}"`;
}

function parseValues(environment: Environment): NodeSettings {
  // Treat an empty variable as unset, as most tools do.
  const input = Object.fromEntries(
    SETTINGS.map((setting) => [setting.key, environment[setting.environment] || undefined]),
  );
  const result = settingsSchema.safeParse(input);
  if (result.success)
    return { ...result.data, explicitKeys: Object.keys(input).filter((key) => input[key] !== undefined) };
  const setting = SETTINGS.find(({ key }) => key === result.error.issues[0]?.path[0]);
  if (setting === undefined) throw result.error;
  return rejectValue(setting, setting.environment, input[setting.key]);
}

function rejectValue({ allowedValues }: Setting, name: string, text: string | undefined): never {
  return fail(`invalid ${name} ${formatValue(name, text)}: expected ${allowedValues}`);
}

/** Checks the constraints that involve more than one setting. */
function checkCombinations(settings: NodeSettings): void {
  const { kubernetesNamespace, kubernetesStatefulSet, kubernetesSecret, rootAccessKey, tlsCertFile, tlsKeyFile } =
    settings;
  const { join, bootstrapExpect } = settings;
  if (new Set([kubernetesNamespace, kubernetesStatefulSet, kubernetesSecret].map((name) => name === null)).size > 1)
    fail('--kubernetes-namespace, --kubernetes-stateful-set and --kubernetes-secret must be set together');
  if (settings.leavePolicy === 'auto' && kubernetesStatefulSet === null)
    fail('--leave-policy "auto" requires --kubernetes-stateful-set; otherwise use "never" or "always"');
  if (settings.clusterSecret !== null && settings.clusterSecretFile !== null)
    fail('DHT_CLUSTER_SECRET and --cluster-secret-file are mutually exclusive');
  if (settings.kubernetesZone && (kubernetesSecret === null || settings.machine === ''))
    fail('--kubernetes-zone requires --kubernetes-secret and --machine (the name of the Kubernetes node)');
  if (settings.kubernetesSecretDir !== null && kubernetesSecret === null)
    fail('--kubernetes-secret-dir requires --kubernetes-secret');
  if ((rootAccessKey === null) !== (settings.rootSecretKey === null))
    fail('DHT_ROOT_ACCESS_KEY and DHT_ROOT_SECRET_KEY must be set together');
  if (rootAccessKey !== null && settings.rootKeyFile !== null)
    fail('DHT_ROOT_ACCESS_KEY and --root-key-file are mutually exclusive');
  if (tlsCertFile !== null && tlsKeyFile === null) fail('--tls-cert-file requires --tls-key-file');
  if (tlsKeyFile !== null && tlsCertFile === null) fail('--tls-key-file requires --tls-cert-file');
  if (settings.restoreWithout.length > 0 && settings.restore === null) fail('--restore-without requires --restore');
  if (settings.noJoin && join.length > 0) fail('--no-join and --join are mutually exclusive');
  if (bootstrapExpect > 1 && bootstrapExpect > join.length)
    fail(`--bootstrap-expect is ${bootstrapExpect}, which exceeds the number of --join addresses (${join.length})`);
}

function checkCode({ code, explicitKeys }: NodeSettings): void {
  if (code !== null && explicitKeys?.includes('replicas') === true)
    fail('--code and --replicas are mutually exclusive; the code K+M has K + M replicas');
}

function checkWebsite(settings: NodeSettings): void {
  if (settings.websiteDomain.length > 0 && settings.websitePort === null)
    fail('--website-domain requires --website-port');
  const conflict = findWebsiteConflict(getWebsiteHosts(settings));
  if (conflict !== null) fail(conflict);
}

function checkVault(settings: NodeSettings): void {
  const conflict = findVaultConflict(settings);
  if (conflict !== null) fail(conflict);
}

function checkDrives(settings: NodeSettings): void {
  const directories = listDataDirectories(settings.dataDir);
  if (directories.length === 1) return;
  const problem = findDirectoryOverlap(directories) ?? findMultiDriveConflict(settings);
  if (problem !== null) fail(problem);
}

/** Returns an error message if a setting cannot apply to one node per drive, otherwise null. */
export function findMultiDriveConflict({ port, noJoin, leavePolicy, kubernetesSecret }: NodeSettings): string | null {
  const reject = (setting: string, advice: string): string =>
    `${setting} is not supported with several data directories; ${advice}`;
  if (port === 0) return reject('--port 0', 'set the first of their consecutive ports');
  if (noJoin) return reject('--no-join', 'use --join');
  if (kubernetesSecret !== null) return reject('--kubernetes-secret', 'run one pod per volume');
  if (leavePolicy === 'never') return null;
  return reject(`--leave-policy "${leavePolicy}"`, 'remove one drive at a time with "dht leave HOST:PORT"');
}

/** Rejects port conflicts, and non-loopback listeners that have no cluster secret. */
function checkListeners(settings: NodeSettings, isEnrolled: boolean): void {
  const { listen, httpListen, adminListen } = getBindInterfaces(settings);
  const conflict = findPortConflict([
    { flag: '--port', host: listen, port: settings.port },
    { flag: '--http-port', host: httpListen, port: settings.httpPort },
    { flag: '--admin-port', host: adminListen, port: settings.adminPort },
    { flag: '--console-port', host: httpListen, port: settings.consolePort },
    { flag: '--website-port', host: httpListen, port: settings.websitePort },
    { flag: '--probe-port', host: listen, port: settings.probePort },
  ]);
  if (conflict !== null) fail(conflict);
  if (isEnrolled || (settings.clusterSecret ?? settings.clusterSecretFile ?? settings.kubernetesSecret) !== null)
    return;
  if (!settings.insecureTransport && !(isLoopback(settings.host) && isLoopback(listen))) {
    fail(
      `${describeExposingFlag(settings)} is not a loopback address, so --cluster-secret-file is required. ` +
        `Use the same secret on all nodes. If this node has run on loopback, keep the secret that it generated, ` +
        `${settings.dataDir.split(',')[0] ?? ''}/cluster-secret. For a new cluster, generate one with: ` +
        'openssl rand -hex 32',
    );
  }
  if (!isLoopback(adminListen))
    fail(
      `--admin-listen "${adminListen}" is not a loopback address, so --cluster-secret-file is required to derive ` +
        'the operator token',
    );
}

function describeExposingFlag(settings: NodeSettings): string {
  if (!isLoopback(settings.host)) return `--host "${settings.host}"`;
  return settings.listen === null
    ? `--advertise "${getAdvertisedAddress(settings).host}"`
    : `--listen "${settings.listen}"`;
}

export const LOOPBACK = '127.0.0.1';
/** All IPv4 and IPv6 interfaces. */
export const ALL_INTERFACES = '::';

/** Returns the interface to bind for each port, applying the defaults. */
export function getBindInterfaces(settings: NodeSettings): {
  readonly listen: string;
  readonly httpListen: string;
  readonly adminListen: string;
} {
  return {
    listen: settings.listen ?? getDefaultPeerInterface(settings),
    httpListen: settings.httpListen ?? getDefaultInterface(settings.host),
    adminListen: settings.adminListen ?? LOOPBACK,
  };
}

function getDefaultInterface(host: string): string {
  return host === 'localhost' ? LOOPBACK : isLoopback(host) ? host : ALL_INTERFACES;
}

function getDefaultPeerInterface(settings: NodeSettings): string {
  const { host, port } = getAdvertisedAddress(settings);
  if (!isLoopback(host) || !isLoopback(settings.host)) return ALL_INTERFACES;
  // Another port belongs to a local proxy, which forwards to --host.
  return getDefaultInterface(port === settings.port ? host : settings.host);
}

/** Returns the name under which peers reach this node, and the interface on which it listens for them. */
export function getOwnHost(settings: NodeSettings): { readonly name: string; readonly listenHost: string } {
  return { name: getAdvertisedAddress(settings).host, listenHost: getBindInterfaces(settings).listen };
}

/** Returns the address that peers connect to. The node replaces port 0 with the port that it binds. */
export function getAdvertisedAddress(settings: NodeSettings): NodeAddress {
  return settings.advertise ?? { host: settings.host, port: settings.port };
}

/**
 * Returns the nodes that should be members together with this one: the initial nodes, if it is one of them. Other seeds
 * may be aliases or long gone.
 */
export function listPlannedNodes(settings: NodeSettings): readonly string[] {
  if (settings.listedNodes !== undefined) return settings.listedNodes;
  const initial = settings.join.slice(0, settings.bootstrapExpect).map(formatAddress);
  return [settings, getAdvertisedAddress(settings)].some((it) => initial.includes(formatAddress(it))) ? initial : [];
}
