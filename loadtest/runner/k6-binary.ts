/** Locates and runs the k6 binary, and interprets its exit codes. */
import { spawn, spawnSync } from 'node:child_process';

/** The scripts need this major version for its TypeScript support and built-in modules. */
const MIN_MAJOR_VERSION = 1;

export const K6_INSTALL_HELP = [
  'k6 was not found. Install it in one of these ways:',
  '  brew install k6                                              (macOS)',
  '  download from https://github.com/grafana/k6/releases         (unpack it onto the PATH)',
  '  https://grafana.com/docs/k6/latest/set-up/install-k6/        (Debian, Fedora, Windows, containers)',
  '  go install go.k6.io/k6/v2@v2.2.0                             (installs to ~/go/bin)',
  'Set K6=/path/to/k6 if it is not on the PATH.',
].join('\n');

export type K6Lookup =
  | { readonly kind: 'found'; readonly program: string; readonly version: string }
  | { readonly kind: 'missing'; readonly reason: string };

export function findK6(environment: Readonly<Record<string, string | undefined>>): K6Lookup {
  const program = environment['K6'] ?? 'k6';
  const { status, stdout } = spawnSync(program, ['version'], { encoding: 'utf8' });
  if (status !== 0) return { kind: 'missing', reason: K6_INSTALL_HELP };
  const version = /v(\d+)\.\d+\.\d+/.exec(stdout);
  if (Number(version?.[1] ?? 0) < MIN_MAJOR_VERSION)
    return {
      kind: 'missing',
      reason: `${program} is ${stdout.trim()}; version ${MIN_MAJOR_VERSION} or later is required.\n${K6_INSTALL_HELP}`,
    };
  return { kind: 'found', program, version: version?.[0] ?? '' };
}

export interface K6Options {
  readonly program: string;
  readonly script: string;
  readonly environment: Readonly<Record<string, string>>;
  /** Receives the script's console output. */
  readonly consoleFile: string;
  /** Path of the HTML report, or null to skip it. */
  readonly htmlFile: string | null;
}

/** Runs k6 and returns its exit code, or null if it was killed by a signal. */
export function runK6(options: K6Options): Promise<number | null> {
  const { program, script, environment, consoleFile, htmlFile } = options;
  const dashboard =
    htmlFile === null
      ? {}
      : {
          K6_WEB_DASHBOARD: 'true',
          K6_WEB_DASHBOARD_PORT: '-1',
          K6_WEB_DASHBOARD_EXPORT: htmlFile,
          K6_WEB_DASHBOARD_PERIOD: '2s',
        };
  const child = spawn(
    program,
    [
      'run',
      '--no-usage-report',
      '--log-format',
      'raw',
      '--console-output',
      consoleFile,
      ...(process.stdout.isTTY ? [] : ['--quiet']),
      script,
    ],
    {
      // Pipe stderr to drop the line that k6 prints for each failed request. The report already counts failures.
      stdio: ['ignore', 'inherit', 'pipe'],
      env: { ...process.env, ...dashboard, ...environment },
    },
  );
  child.stderr.on('data', (bytes: Buffer) => {
    process.stderr.write(filterFailedRequests(bytes.toString()));
  });
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    child.on('close', resolve);
  });
}

export type Outcome = 'passed' | 'failed' | 'not-run';

/**
 * Exit code 99 (thresholds crossed) is a valid result; any other nonzero code means that the test did not run. The
 * report decides between pass and fail, because the `ramp` scenario raises the load until it crosses a threshold.
 */
export function toOutcome(exitCode: number | null, isReportPassed: boolean | null): Outcome {
  if (isReportPassed === null) return 'not-run';
  if (exitCode === 0 || exitCode === 99) return isReportPassed ? 'passed' : 'failed';
  return 'not-run';
}

export function describeExitCode(exitCode: number | null): string {
  switch (exitCode) {
    case null:
      return 'k6 was killed by a signal';
    case 99:
      return 'k6: thresholds were crossed (99)';
    case 107:
      return 'k6: script error (107); see the output above';
    case 110:
      return 'k6: the script marked the test as failed (110)';
    default:
      return `k6 exited with code ${exitCode}`;
  }
}

function filterFailedRequests(text: string): string {
  return text
    .split('\n')
    .filter((line) => line !== 'Request Failed')
    .join('\n');
}
