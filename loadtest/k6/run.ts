/**
 * Code shared by all scenarios: k6 options, readiness checks and preloading (`setup`), and the final report
 * (`handleSummary`).
 */
import { sleep } from 'k6';
import http from 'k6/http';
import type { Options, Scenario } from 'k6/options';
import { describeResponse, getVersion, type HttpResponse } from '../lib/responses.ts';
import { KEY_ROOT, SeededRandom, type KeySpace } from '../lib/keys.ts';
import { mergeThresholds, type Thresholds } from '../lib/thresholds.ts';
import { generatePayload } from '../lib/payload.ts';
import { PREPARED_LINE } from '../lib/log-lines.ts';
import { createIdempotencyKey } from '../lib/idempotency-key.ts';
import type { ScenarioName } from '../lib/profile.ts';
import { buildReport, type Environment, type K6Summary, type ReportOptions } from '../lib/report.ts';
import { formatReport } from '../lib/report-text.ts';
import {
  adminUrls,
  api,
  baseUrls,
  shouldLogAcks,
  profile,
  profileName,
  seed,
  summaryFile,
  readRunnerEnvironment,
} from './config.ts';
import {
  buildBearerHeader,
  buildCreateBucketRequest,
  buildRequest,
  buildGenerationHeader,
  type ApiRequest,
} from './requests.ts';
import { toHttpResponse, logAcked } from './store.ts';

const READY_TIMEOUT_SECONDS = 60;
const PRELOAD_BATCH_SIZE = 20;
const MAX_PRELOAD_ATTEMPTS = 50;

/** The result of `setup`, which k6 passes to the virtual users and the summary. */
export interface SetupData {
  readonly beganAt: string;
  readonly environment: Environment;
}

export function buildOptions(scenarios: Record<string, Scenario>, ...thresholds: readonly Thresholds[]): Options {
  return {
    scenarios:
      adminUrls.length === 0
        ? scenarios
        : {
            ...scenarios,
            observe: {
              executor: 'constant-vus',
              vus: 1,
              duration: `${computeEndSeconds(scenarios)}s`,
              exec: 'observe',
              gracefulStop: '5s',
            },
          },
    thresholds: mergeThresholds(...thresholds),
    summaryTrendStats: ['avg', 'med', 'p(95)', 'p(99)', 'max', 'count'],
    setupTimeout: '300s',
    userAgent: 'dht-loadtest',
  };
}

/** Returns a start time `seconds` after the end of the warm-up. */
export function afterWarmup(seconds = 0): { readonly startTime: string } {
  return { startTime: `${profile.warmupSeconds + seconds}s` };
}

/** Returns an open-model scenario: requests start at a constant rate regardless of response times. */
export function buildConstantRateScenario(rate: number, seconds: number, execName = 'request'): Scenario {
  return {
    executor: 'constant-arrival-rate',
    rate,
    timeUnit: '1s',
    duration: `${seconds}s`,
    preAllocatedVUs: profile.users,
    maxVUs: profile.usersMax,
    exec: execName,
    gracefulStop: '30s',
  };
}

/** Returns an unmeasured phase that warms up connections, caches and the JIT compiler. */
export function buildWarmupPhase(rate: number, execName = 'request'): Record<string, Scenario> {
  return { warmup: { ...buildConstantRateScenario(rate, profile.warmupSeconds, execName), gracefulStop: '0s' } };
}

/**
 * Waits for every gateway, preloads `count` keys that all virtual users share, and describes the environment. Preloaded
 * keys have generation 0 (the generation is a per-key write counter that determines the body).
 */
export function setUpRun(keys: KeySpace, count: number, size: number = profile.bodyBytes): SetupData {
  for (const url of baseUrls) waitUntilReady(url);
  const versions = baseUrls.map(fetchVersion).filter((version) => version !== null);
  const replicationFactor = api === 'v1' ? fetchReplicationFactor(`${keys.prefix}probe`) : null;
  for (let first = 0; first < count; first += PRELOAD_BATCH_SIZE) {
    preloadKeys(
      Array.from({ length: Math.min(PRELOAD_BATCH_SIZE, count - first) }, (_, i) => keys.getPreloadedKey(first + i)),
      size,
    );
  }
  const runnerEnvironment = readRunnerEnvironment();
  if (shouldLogAcks) console.log(PREPARED_LINE);
  const environment: Environment = {
    target: baseUrls.join(', '),
    version: versions.length === 0 ? null : [...new Set(versions)].join(' and '),
    nodeVersion: null,
    replicas: null,
    chartVersion: null,
    machine: null,
    replicationFactor,
    ...runnerEnvironment,
  };
  return { beganAt: new Date().toISOString(), environment };
}

export function summarize(
  name: ScenarioName,
  data: unknown,
  extraOptions: Partial<ReportOptions> = {},
): Record<string, string> {
  const summary = data as K6Summary;
  const setupData = summary.setup_data as SetupData | undefined;
  if (setupData === undefined) return { stdout: `\n${name}: setup failed; see the errors above\n` };
  const report = buildReport(summary, {
    scenario: name,
    profile: profileName,
    seed,
    ...setupData,
    ...extraOptions,
    notes: [`API: ${api}`, ...(extraOptions.notes ?? [])],
  });
  return {
    stdout: formatReport(report),
    ...(summaryFile !== '' && { [summaryFile]: `${JSON.stringify(report, null, 2)}\n` }),
  };
}

const TAGS = { op: 'prepare', name: 'prepare' };

function call(origin: string, request: ApiRequest): HttpResponse {
  const { url, headers } = buildRequest(origin, request);
  return toHttpResponse(
    http.request(request.method, url, request.body ?? null, { headers, timeout: '30s', tags: TAGS }),
  );
}

function waitUntilReady(url: string): void {
  const deadline = Date.now() + 1000 * READY_TIMEOUT_SECONDS;
  for (;;) {
    const response = api === 's3' ? ensureBucket(url) : ensureV1Bucket(url);
    if (response.status === 200) return;
    if (response.status === 401 || response.status === 403)
      throw new Error(`${url} denied access; set TOKEN to ACCESS_KEY:SECRET_KEY. ${describeResponse(response)}`);
    if (Date.now() > deadline)
      throw new Error(`${url} not ready after ${READY_TIMEOUT_SECONDS} s: ${describeResponse(response)}`);
    sleep(1);
  }
}

/** Creates the bucket and enables versioning as needed. Returns the last response, which is 200 on success. */
function ensureBucket(url: string): HttpResponse {
  const versioning = { key: '', query: { versioning: '' } };
  let response = call(url, { method: 'GET', ...versioning });
  if (response.status === 404) response = call(url, { method: 'PUT', key: '' });
  if (response.status !== 200 || response.text().includes('<Status>Enabled</Status>')) return response;
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  return call(url, { method: 'PUT', ...versioning, body });
}

/** Creates the unversioned bucket of the /v1 keys if it is missing. Returns a listing, which is 200 on success. */
function ensureV1Bucket(origin: string): HttpResponse {
  const { url, headers } = buildCreateBucketRequest(origin, KEY_ROOT);
  const response = toHttpResponse(http.request('PUT', url, null, { headers, timeout: '30s', tags: TAGS }));
  if (response.status !== 200 && response.status !== 409) return response;
  return call(origin, { method: 'GET', key: '', query: { prefix: `${KEY_ROOT}/`, limit: '1' } });
}

function fetchVersion(url: string): string | null {
  const response = http.get(`${url}/v1/openapi.json`, {
    headers: { ...buildBearerHeader() },
    timeout: '5s',
    tags: TAGS,
  });
  return response.status === 200 ? (response.json('info.version') as string) : null;
}

function fetchReplicationFactor(key: string): number | null {
  const request = { method: 'PUT', key, body: generatePayload(key, 0, 16), headers: buildGenerationHeader(0) } as const;
  const match = /"replicationFactor":\s*(\d+)/.exec(call(baseUrls[0] ?? '', request).text());
  return match === null ? null : Number(match[1]);
}

function preloadKeys(names: readonly string[], size: number): void {
  const random = new SeededRandom(seed);
  const idempotencyKeys = new Map(names.map((name) => [name, createIdempotencyKey(Date.now(), random)]));
  let remaining = names;
  for (let attempt = 1; remaining.length > 0; attempt++) {
    if (attempt > MAX_PRELOAD_ATTEMPTS)
      throw new Error(`Failed to preload ${remaining[0] ?? ''} and ${remaining.length - 1} other keys`);
    if (attempt > 1) sleep(0.2);
    const responses = http.batch(
      remaining.map((name, i) => {
        const body = generatePayload(name, 0, size);
        const putHeaders = {
          ...buildGenerationHeader(0),
          ...(api === 'v1' && { 'idempotency-key': idempotencyKeys.get(name) ?? '' }),
        };
        const origin = baseUrls[i % baseUrls.length] ?? '';
        const { url, headers } = buildRequest(origin, { method: 'PUT', key: name, headers: putHeaders, body });
        return ['PUT', url, body, { headers, timeout: '10s', tags: TAGS }] as const;
      }),
    );
    remaining = remaining.filter((name, i) => {
      const response = responses[i];
      if (response === undefined || (response.status !== 200 && response.status !== 201)) return true;
      logAcked(name, 0, getVersion(toHttpResponse(response)));
      return false;
    });
  }
}

/**
 * Returns when the last scenario ends, in seconds. Iteration-based scenarios have no fixed duration and are ignored.
 */
function computeEndSeconds(scenarios: Record<string, Scenario>): number {
  let last = 1;
  for (const scenario of Object.values(scenarios)) {
    const start = parseSeconds(scenario.startTime);
    if ('duration' in scenario) last = Math.max(last, start + parseSeconds(scenario.duration));
    if ('stages' in scenario)
      last = Math.max(last, start + scenario.stages.reduce((sum, { duration }) => sum + parseSeconds(duration), 0));
  }
  return last;
}

function parseSeconds(duration: string | undefined): number {
  return Number((duration ?? '0s').replace(/s$/, ''));
}
