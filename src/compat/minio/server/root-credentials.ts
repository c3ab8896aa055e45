/** Reads the root key from MinIO's variables. There is no default. */
import type { Credential } from '../../../iam/identity/identities.ts';
import type { ServerEnvironment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';
import { readSecret, type ServerFiles } from './server-files.ts';

/** In order of precedence. */
const VARIABLE_PAIRS = [
  ['MINIO_ROOT_USER', 'MINIO_ROOT_PASSWORD'],
  ['MINIO_ACCESS_KEY', 'MINIO_SECRET_KEY'],
] as const;
/** The limits are MinIO's. A space, comma or equals sign cannot appear in a signed request's credential. */
const ACCESS_KEY = /^(?!.*[,=])[\x21-\x7e]{3,128}$/;
const MIN_SECRET_BYTES = 8;

/**
 * Returns null if no variable is set.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID for an incomplete pair, an invalid value or an unreadable file.
 */
export async function readRootKey(environment: ServerEnvironment, files: ServerFiles): Promise<Credential | null> {
  const readVariable = async (name: string): Promise<string | undefined> => {
    const value = environment.take(name);
    const file = environment.take(`${name}_FILE`);
    return file === undefined ? value : await readSecret(files, file, `${name}_FILE`);
  };
  for (const [idName, secretName] of VARIABLE_PAIRS) {
    const [id, secret] = [await readVariable(idName), await readVariable(secretName)];
    if (id === undefined && secret === undefined) continue;
    if (id === undefined || secret === undefined) rejectSetting(`${idName} and ${secretName} must be set together`);
    if (!ACCESS_KEY.test(id))
      rejectSetting(`invalid ${idName}: expected 3 to 128 printable ASCII characters, without spaces, "," or "="`);
    if (Buffer.byteLength(secret) < MIN_SECRET_BYTES)
      rejectSetting(`invalid ${secretName}: expected at least ${MIN_SECRET_BYTES} characters`);
    return { id, secret };
  }
  return null;
}
