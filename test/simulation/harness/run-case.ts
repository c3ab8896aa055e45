/**
 * A serializable description of one simulation run. A seed alone produces different faults whenever the fault plan
 * generator changes. A case lists its faults and client operations explicitly, so it can be shrunk, read, and kept as a
 * regression test.
 *
 * The seed still determines the cluster configuration, the content of each operation, and network and disk latencies.
 * `salt` varies the timing of the same case.
 */
import type { Rules } from '../../../src/common/domain/rules.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import type { FaultPlan } from './fault-plan.ts';

/** Client index, then the index of the operation within that client. */
export type OperationId = `${number}/${number}`;

export interface RunCase {
  readonly seed: number;
  readonly salt: number;
  /** The `--code` option. Absent for copies. */
  readonly code?: string | undefined;
  readonly plan: FaultPlan;
  /** Null means all operations. */
  readonly operations: readonly OperationId[] | null;
  /** Protocol rules to disable in order to inject a bug. `dropped` is the field name in case files. */
  readonly dropped: readonly (keyof Rules)[];
}

export function getCaseRules({ dropped }: Pick<RunCase, 'dropped'>): Rules {
  return Object.fromEntries(
    Object.entries(ALL_RULES).map(([rule, isOn]) => [rule, isOn && !dropped.includes(rule as keyof Rules)]),
  ) as unknown as Rules;
}

export function serializeCase(runCase: RunCase): string {
  const { plan, ...rest } = runCase;
  const faults = plan.faults.map((planned) => `      ${JSON.stringify(planned)}`).join(',\n');
  const planText = JSON.stringify({ ...plan, faults: [] }, null, 2).replace(
    '"faults": []',
    faults === '' ? '"faults": []' : `"faults": [\n${faults}\n    ]`,
  );
  const withoutPlan = JSON.stringify({ ...rest, plan: null }, null, 2);
  const indented = planText.replaceAll('\n', '\n  ');
  return `${withoutPlan.replace('"plan": null', () => `"plan": ${indented}`)}\n`;
}

/**
 * Parses a serialized case.
 *
 * @throws Error if a field is missing.
 */
export function parseCase(text: string): RunCase {
  const value = JSON.parse(text) as Partial<RunCase>;
  for (const field of ['seed', 'salt', 'plan', 'operations', 'dropped'] as const) {
    if (value[field] === undefined) throw new Error(`the case has no "${field}"`);
  }
  const runCase = value as RunCase;
  // Older case files have no `disaster` field (permanent loss of nodes, followed by a forced recovery).
  return { ...runCase, plan: { ...runCase.plan, disaster: (runCase.plan as Partial<FaultPlan>).disaster ?? null } };
}
