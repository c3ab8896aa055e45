/** Parses the arguments of `npm run loadtest -- SCENARIO [options]`. */
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { SCENARIOS, type Overrides, type ScenarioName } from '../lib/profile.ts';

export const PROFILES_DIR = path.resolve(import.meta.dirname, '../profiles');

export const USAGE = `npm run loadtest -- SCENARIO [options]

  SCENARIO                 ${SCENARIOS.slice(0, 6).join(', ')},
                           ${SCENARIOS.slice(6).join(', ')}
  --profile NAME           ${listProfileNames().join(', ')} (default ci)
  --api s3|v1              signed S3 with multipart upload and versioning (default), or /v1
  --nodes COUNT            size of the local cluster (default 3)
  --url URL                existing gateways to use instead of a local cluster; repeatable or comma-separated
  --admin-url URL          their admin URLs, to scrape memory usage and event loop delay
  --release NAME           Helm release to test, in the kubeconfig context that TEST_KUBE_CONTEXT names
  --namespace NAME         namespace of the release (default "default")
  --faults                 allow during-chaos to kill a pod of the release, and scale-out to add two
  --rate, --seconds        override the profile's request rate and duration
  --seed NUMBER            random seed, also part of the key prefix (default: current time)
  --keys-file FILE         for verify: acknowledged.json from an earlier run
  --no-verify              skip the final read-back of acknowledged objects

Requires k6 on the PATH or in K6. TOKEN is ACCESS_KEY:SECRET_KEY; --release reads the root key from the
cluster Secret. BUCKET names the S3 bucket (default loadtest).
Reports: loadtest/reports/.`;

export interface CommandLine {
  readonly scenario: ScenarioName;
  readonly profile: string;
  readonly api: 's3' | 'v1';
  readonly nodes: number;
  readonly urls: readonly string[];
  readonly adminUrls: readonly string[];
  readonly release: string | null;
  readonly namespace: string;
  readonly allowFaults: boolean;
  readonly overrides: Overrides;
  readonly seed: number;
  readonly keysFile: string | null;
  readonly shouldVerify: boolean;
}

/** Returns the parsed options, or an error message. */
export function parseCommandLine(args: readonly string[], defaultSeed: number): CommandLine | string {
  let parsed;
  try {
    parsed = parseArgs({
      args: [...args],
      allowPositionals: true,
      options: {
        profile: { type: 'string', default: 'ci' },
        api: { type: 'string', default: 's3' },
        nodes: { type: 'string', default: '3' },
        url: { type: 'string', multiple: true, default: [] },
        'admin-url': { type: 'string', multiple: true, default: [] },
        release: { type: 'string' },
        namespace: { type: 'string', default: 'default' },
        faults: { type: 'boolean', default: false },
        rate: { type: 'string' },
        seconds: { type: 'string' },
        seed: { type: 'string' },
        'keys-file': { type: 'string' },
        'no-verify': { type: 'boolean', default: false },
      },
    });
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
  const { values, positionals } = parsed;
  const scenario = SCENARIOS.find((name) => name === positionals[0]);
  if (scenario === undefined || positionals.length !== 1)
    return positionals[0] === undefined ? 'Missing scenario.' : `Unknown scenario "${positionals.join(' ')}".`;
  if (!listProfileNames().includes(values.profile)) return `Unknown profile "${values.profile}".`;
  if (values.api !== 's3' && values.api !== 'v1') return `Invalid --api "${values.api}": expected s3 or v1.`;
  const numbers = { nodes: values.nodes, rate: values.rate, seconds: values.seconds, seed: values.seed };
  for (const [name, text] of Object.entries(numbers))
    if (text !== undefined && !(Number(text) > 0)) return `Invalid --${name} "${text}": expected a positive number.`;
  if (values.release !== undefined && values.url.length > 0) return '--url and --release are mutually exclusive.';
  const keysFile = values['keys-file'] ?? null;
  if (scenario === 'verify' && (keysFile === null || (values.url.length === 0 && values.release === undefined)))
    return 'verify requires --keys-file and either --url or --release, because a new local cluster is empty.';
  return {
    scenario,
    profile: values.profile,
    api: values.api,
    nodes: Number(values.nodes),
    urls: splitUrls(values.url),
    adminUrls: splitUrls(values['admin-url']),
    release: values.release ?? null,
    namespace: values.namespace,
    allowFaults: values.faults,
    overrides: { rate: parseOptionalNumber(values.rate), seconds: parseOptionalNumber(values.seconds) },
    seed: parseOptionalNumber(values.seed) ?? defaultSeed,
    keysFile: keysFile === null ? null : path.resolve(keysFile),
    shouldVerify: !values['no-verify'],
  };
}

export function listProfileNames(): readonly string[] {
  return readdirSync(PROFILES_DIR)
    .map((file) => path.basename(file, '.json'))
    .sort();
}

function splitUrls(urls: readonly string[]): readonly string[] {
  return urls.flatMap((text) => text.split(',')).filter((url) => url !== '');
}

function parseOptionalNumber(text: string | undefined): number | null {
  return text === undefined ? null : Number(text);
}
