/** Secret, tokens and certificate of a node: where they come from, and what happens when they are replaced. */
import type { NodeSettings } from '../config/node-settings.ts';
import { SETTINGS } from '../config/settings-catalogue.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { type BearerToken, parseBearerTokens } from '../../api/http/bearer-tokens.ts';
import { Installation } from '../../platform/kubernetes/installation.ts';
import { EVERYBODY } from '../../common/ports/cluster-info.ts';
import type { Log } from '../../common/ports/log.ts';
import { type ClusterSecret, parseClusterSecret } from '../../platform/runtime/cluster-secret.ts';
import { codeOf } from '../../platform/runtime/error-code.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeLocalFiles } from '../../platform/runtime/node-local-files.ts';
import { NodeRandom } from '../../platform/runtime/node-random.ts';
import { ownSecret } from '../../platform/runtime/own-secret.ts';
import { type RenewedFilesDeps, useRenewed } from '../../platform/runtime/renewed-files.ts';
import { SettingFiles } from '../../platform/runtime/setting-files.ts';
import { inTime, timelyFiles } from '../../platform/runtime/timely-files.ts';
import type { TlsIdentity } from '../../platform/runtime/tls-identity.ts';

const SECRET_FILE_BYTES_MAX = 4096;

const TOKENS_FILE_BYTES_MAX = 1024 * 1024;

/** Bytes of a certificate with its chain, and of a key. */
const PEM_FILE_BYTES_MAX = 256 * 1024;

/** Milliseconds for a file with a secret, tokens or a certificate to be read. */
const FILE_TIMEOUT_MS = 10_000;

/** Who may use the gateway; null: everybody. Nobody before it is known. */
export interface GatewayTokens {
  now: readonly BearerToken[] | null;
}

export function settingFiles(
  { clusterSecretFile, gatewayTokensFile, rootKeyFile, usersFile, tlsCertFile, tlsKeyFile }: NodeSettings,
  clock: NodeClock,
): SettingFiles {
  return new SettingFiles(timelyFiles(new NodeLocalFiles(), clock, FILE_TIMEOUT_MS), [
    { flag: '--cluster-secret-file', file: clusterSecretFile, isSecret: true },
    { flag: '--gateway-tokens-file', file: gatewayTokensFile, isSecret: true },
    { flag: '--root-key-file', file: rootKeyFile, isSecret: true },
    { flag: '--users-file', file: usersFile, isSecret: true },
    { flag: '--tls-cert-file', file: tlsCertFile, isSecret: false },
    { flag: '--tls-key-file', file: tlsKeyFile, isSecret: true },
  ]);
}

/**
 * From the environment, a file, the installation's Secret, or the data directory, in this order; null: there is none.
 */
export async function clusterSecret(
  settings: NodeSettings,
  {
    files,
    clock,
    random,
    log,
  }: { readonly files: SettingFiles; readonly clock: NodeClock; readonly random: NodeRandom; readonly log: Log },
  installation: Installation | null,
): Promise<ClusterSecret | null> {
  if (settings.clusterSecret !== null) return parseClusterSecret(settings.clusterSecret);
  const { clusterSecretFile, dataDir, join, noJoin } = settings;
  if (clusterSecretFile !== null) {
    const read =
      installation === null
        ? files.read(clusterSecretFile, SECRET_FILE_BYTES_MAX)
        : readIfThere(files, clusterSecretFile, SECRET_FILE_BYTES_MAX);
    const bytes = await read;
    if (bytes !== null) return parseClusterSecret(bytes.toString('utf8'));
  }
  if (installation !== null) return parseClusterSecret(await installation.secret());
  if (settings.insecureTransport) return null;
  const own = ownSecret(
    { files: new NodeLocalFiles(), random, log },
    { dataDir, isJoining: noJoin || join.length > 0 },
  );
  const text = await inTime(own, clock, FILE_TIMEOUT_MS, `${dataDir} can't be used`);
  return text === null ? null : parseClusterSecret(text);
}

/**
 * Null: there is no such file, or nothing in it. That is how a mounted Secret looks before the first node has filled
 * it.
 */
async function readIfThere(
  files: Pick<NodeLocalFiles, 'read'>,
  path: string,
  bytesMax: number,
): Promise<Buffer | null> {
  try {
    const bytes = await files.read(path, bytesMax);
    return bytes.length === 0 ? null : bytes;
  } catch (error) {
    if (error instanceof DhtError && codeOf(error.cause) === 'ENOENT') return null;
    throw error;
  }
}

/**
 * Takes the tokens from their file, and again whenever it is replaced. False: they are the installation's, and the file
 * isn't there yet.
 */
export async function useTokensFile(
  { gatewayTokensFile, kubernetesTokens }: NodeSettings,
  deps: RenewedFilesDeps,
  tokens: GatewayTokens,
): Promise<boolean> {
  if (gatewayTokensFile === null) return true;
  if (kubernetesTokens && (await readIfThere(deps.files, gatewayTokensFile, TOKENS_FILE_BYTES_MAX)) === null)
    return false;
  await useRenewed(deps, {
    what: 'gateway tokens',
    paths: [gatewayTokensFile],
    bytesMax: TOKENS_FILE_BYTES_MAX,
    use: ([bytes]) => {
      const text = bytes?.toString('utf8') ?? '';
      tokens.now = kubernetesTokens && text.trim() === EVERYBODY ? null : parseBearerTokens(text);
    },
  });
  return true;
}

/**
 * The tokens in the installation's Secret, until the file has them too: a mounted Secret follows after a minute or so.
 */
export async function useTokensOf(
  installation: Installation,
  settings: NodeSettings,
  deps: RenewedFilesDeps,
  tokens: GatewayTokens,
): Promise<void> {
  let last: Buffer = Buffer.from(await installation.tokens(true));
  const read = async (path: string, bytesMax: number): Promise<Buffer> =>
    (last = (await readIfThere(deps.files, path, bytesMax)) ?? last);
  await useTokensFile(settings, { ...deps, files: { read } }, tokens);
}

/** What to begin with; each later one is told to `renew`. */
export async function gatewayTls(
  { tlsCertFile, tlsKeyFile }: NodeSettings,
  deps: RenewedFilesDeps,
  renew: (identity: TlsIdentity) => void,
): Promise<TlsIdentity | null> {
  if (tlsCertFile === null || tlsKeyFile === null) return null;
  let first: TlsIdentity | null = null;
  await useRenewed(deps, {
    what: 'gateway certificate',
    paths: [tlsCertFile, tlsKeyFile],
    bytesMax: PEM_FILE_BYTES_MAX,
    use: ([cert, key]) => {
      const identity = { cert: cert ?? Buffer.alloc(0), key: key ?? Buffer.alloc(0) };
      if (first === null) first = identity;
      else renew(identity);
    },
  });
  return first;
}

/** ACCESS_KEY:SECRET_KEY of a file, as if they stood in the environment. DHT_ERR_SETTING_INVALID. */
export async function withRootKey(settings: NodeSettings, files: SettingFiles): Promise<NodeSettings> {
  if (settings.rootKeyFile === null) return settings;
  const text = (await files.read(settings.rootKeyFile, SECRET_FILE_BYTES_MAX)).toString('utf8').trim();
  const at = text.indexOf(':');
  const rootAccessKey = SETTINGS.rootAccessKey.parse(text.slice(0, Math.max(at, 0)));
  const rootSecretKey = SETTINGS.rootSecretKey.parse(text.slice(at + 1));
  if (rootAccessKey === undefined || rootSecretKey === undefined)
    throw new DhtError(
      'DHT_ERR_SETTING_INVALID',
      `--root-key-file is ACCESS_KEY:SECRET_KEY, the key ${SETTINGS.rootAccessKey.allowed}, the secret ` +
        SETTINGS.rootSecretKey.allowed,
    );
  return { ...settings, rootAccessKey, rootSecretKey };
}
