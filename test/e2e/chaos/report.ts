/** Renders scenario results as a Markdown report with a summary, the violations and a timeline. */
import type { OracleResult } from './oracle.ts';

export interface ReportHeader {
  readonly startedAt: string;
  readonly command: string;
  readonly driver: string;
}

export type ScenarioResult =
  | { readonly kind: 'ran'; readonly outcome: OracleResult; readonly dataLocation: string | null }
  | { readonly kind: 'skipped'; readonly scenario: string; readonly reason: string };

/** Returns the final line and exit code. A run passes only if every requested scenario ran without a violation. */
export function summarizeRun(results: readonly ScenarioResult[]): { readonly text: string; readonly exitCode: 0 | 1 } {
  const violations = results.flatMap((result) => (result.kind === 'ran' ? result.outcome.violations : [])).length;
  const failures = [
    ...(results.length === 0 ? ['no scenario ran'] : []),
    ...(violations > 0 ? [`${violations} violations`] : []),
    ...results.flatMap((result) =>
      result.kind === 'skipped' ? [`${result.scenario} did not run: ${result.reason}`] : [],
    ),
  ];
  return failures.length === 0
    ? { text: 'Passed: no lost writes, corrupt data or resurrected deletes.', exitCode: 0 }
    : { text: `FAILED: ${failures.join('; ')}`, exitCode: 1 };
}

export function renderChaosReport(header: ReportHeader, results: readonly ScenarioResult[]): string {
  const lines = [
    '# Chaos',
    '',
    `Started ${header.startedAt}, ${header.driver}.`,
    '',
    `    ${header.command}`,
    '',
    '| Scenario | Seed | Seconds | Result |',
    '|---|---|---|---|',
    ...results.map((result) =>
      result.kind === 'skipped'
        ? `| ${result.scenario} | | | **did not run**: ${result.reason} |`
        : `| ${result.outcome.scenario} | ${result.outcome.seed} | ${result.outcome.seconds.toFixed(0)} | ` +
          `${formatStatus(result.outcome)} |`,
    ),
    '',
  ];
  for (const result of results) {
    if (result.kind === 'skipped') continue;
    const { scenario, description, seed, violations, timeline, summary, historyFile } = result.outcome;
    lines.push(`## ${scenario}`, '', `${description}.`, '', ...summary.map((text) => `- ${text}`), '');
    if (violations.length > 0)
      lines.push(
        `**Violations** (seed ${seed}):`,
        '',
        ...violations.map((text) => `- ${text.replaceAll('\n', '\n  ')}`),
        '',
      );
    lines.push(
      '| Second | Event |',
      '|---:|---|',
      ...timeline.map(
        ({ seconds, kind, text }) =>
          `| ${seconds.toFixed(1)} | ${kind === 'violation' ? '**violation** ' : ''}${formatCell(text)} |`,
      ),
      '',
    );
    lines.push(
      `History: \`${historyFile}\` (recheck it with \`npm run histories -- --check ` +
        `FILE\`).${result.dataLocation === null ? '' : ` Node data and logs: \`${result.dataLocation}\`.`}`,
      '',
    );
  }
  return lines.join('\n');
}

const formatStatus = ({ violations }: OracleResult): string =>
  violations.length === 0 ? 'passed' : `**${violations.length} violations**`;

const formatCell = (text: string): string => (text.split('\n')[0] ?? '').replaceAll('|', '\\|');
