/**
 * Settings of a run, read from the environment when k6 loads the script.
 *
 * - BASE_URL, ADMIN_URL: comma-separated gateways, and admin ports to scrape for memory and event loop delay.
 * - API: `s3` (default) or `v1`. BUCKET: the S3 bucket, created with versioning enabled if necessary.
 * - TOKEN: `ACCESS_KEY:SECRET_KEY`. Unset: anonymous requests.
 * - PROFILE, SEED, DURATION (seconds), RATE (per second), BODY_BYTES (in place of the profile's).
 * - SUMMARY_FILE: path of the JSON report. KEYS_FILE: input of `verify`. ACKED_LOG=1: log each acknowledged write.
 * - ENVIRONMENT: JSON description of the target, for the report.
 */
import { KeySpace } from '../lib/keys.ts';
import { getScenarioSettings, type Profile, type ScenarioName, type ScenarioProfiles } from '../lib/profile.ts';
import type { Environment } from '../lib/report.ts';
import type { Credentials } from './sigv4.ts';

const DEFAULT_BASE_URL = 'http://localhost:8080';
const DEFAULT_PROFILE = 'ci';
const SEED_MODULUS = 2 ** 31;

export const profileName = __ENV['PROFILE'] ?? DEFAULT_PROFILE;
const profileFile = JSON.parse(open(import.meta.resolve(`../profiles/${profileName}.json`))) as Profile;
export const profile: Profile = { ...profileFile, bodyBytes: readNumber('BODY_BYTES') ?? profileFile.bodyBytes };
export const baseUrls: readonly string[] = readUrls('BASE_URL', DEFAULT_BASE_URL);
export const adminUrls: readonly string[] = readUrls('ADMIN_URL', '');
export const api = parseApi(__ENV['API'] ?? 's3');
export const bucket = __ENV['BUCKET'] ?? 'loadtest';
export const credentials = parseToken(__ENV['TOKEN'] ?? '');
export const summaryFile = __ENV['SUMMARY_FILE'] ?? '';
export const shouldLogAcks = __ENV['ACKED_LOG'] === '1';

/** Comes from the environment because each virtual user loads this module separately and all must use the same seed. */
export const seed = Math.floor(Math.abs(Number(__ENV['SEED'] ?? '1'))) % SEED_MODULUS;

/** Returns the scenario's settings, with RATE and DURATION applied, and its key space. */
export function loadScenario<N extends ScenarioName>(
  name: N,
): { readonly settings: ScenarioProfiles[N]; readonly keys: KeySpace } {
  return {
    settings: getScenarioSettings(profile, name, { rate: readNumber('RATE'), seconds: readNumber('DURATION') }),
    keys: new KeySpace(name, seed),
  };
}

/** Returns the environment details supplied by the runner. Missing details are later queried from the cluster. */
export function readRunnerEnvironment(): Partial<Environment> {
  return JSON.parse(__ENV['ENVIRONMENT'] ?? '{}') as Partial<Environment>;
}

function parseApi(text: string): 's3' | 'v1' {
  if (text === 's3' || text === 'v1') return text;
  throw new Error(`Invalid API "${text}": expected s3 or v1`);
}

function parseToken(text: string): Credentials | null {
  if (text.trim() === '') return null;
  const [, accessKey, secretKey] = /^([^:]+):(.+)$/.exec(text.trim()) ?? [];
  if (accessKey === undefined || secretKey === undefined)
    throw new Error('Invalid TOKEN: expected ACCESS_KEY:SECRET_KEY');
  return { accessKey, secretKey };
}

function readUrls(name: string, fallback: string): readonly string[] {
  return (__ENV[name] ?? fallback)
    .split(',')
    .map((url) => url.trim().replace(/\/+$/, ''))
    .filter((url) => url !== '');
}

function readNumber(name: string): number | null {
  const text = __ENV[name];
  if (text === undefined || text === '') return null;
  const value = Number(text);
  if (!Number.isFinite(value) || value <= 0) throw new Error(`Invalid ${name} "${text}": expected a positive number`);
  return value;
}
