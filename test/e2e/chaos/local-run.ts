/** Bootstraps a local cluster, runs one scenario under the oracle, and tears the cluster down. */
import { LocalRing } from './local-ring.ts';
import { runScenario, formatChaosError, type OracleOptions } from './oracle.ts';
import type { ScenarioResult } from './report.ts';
import type { Scenario } from './scenario.ts';

const BOOTSTRAP_TIMEOUT_MS = 300_000;

export async function runLocally(
  scenario: Scenario,
  options: OracleOptions,
  environment: Readonly<Record<string, string>> = {},
): Promise<ScenarioResult> {
  const ring = await LocalRing.create({
    replicas: scenario.replicas,
    environment,
    hasOwnVolumes: scenario.needs.includes('full-disk') && process.getuid?.() === 0,
    hasCertificate: scenario.needs.includes('certificate'),
    ...(scenario.allowedExitCodes !== undefined && { allowedExitCodes: scenario.allowedExitCodes }),
  });
  try {
    const missing = scenario.needs.find((capability) => !ring.capabilities.has(capability));
    if (missing !== undefined) {
      await ring.stop(false);
      return { kind: 'skipped', scenario: scenario.name, reason: ring.explainUnsupported(missing) };
    }
    await ring.waitUntilHealthy(BOOTSTRAP_TIMEOUT_MS);
    const outcome = await runScenario(ring, scenario, options);
    const keepData = outcome.violations.length > 0;
    const dataLocation = await ring.stop(keepData);
    return { kind: 'ran', outcome, dataLocation: keepData ? dataLocation : null };
  } catch (error) {
    throw new Error(`${scenario.name}: ${formatChaosError(error)}; data and logs are in ${await ring.stop(true)}`, {
      cause: error,
    });
  }
}
