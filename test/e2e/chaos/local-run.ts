/** Starts a local cluster, runs one chaos scenario while checking invariants, and tears the cluster down. */
import { LocalCluster } from './local-cluster.ts';
import { runScenario, formatChaosError, type OracleOptions } from './oracle.ts';
import type { ScenarioResult } from './report.ts';
import { CHAOS_CODE, type Scenario } from './scenario.ts';

const BOOTSTRAP_TIMEOUT_MS = 300_000;

export async function runLocally(
  scenario: Scenario,
  options: OracleOptions,
  environment: Readonly<Record<string, string>> = {},
): Promise<ScenarioResult> {
  const cluster = await LocalCluster.create({
    replicas: scenario.replicas,
    code: options.isCoded === true ? CHAOS_CODE : undefined,
    environment,
    hasOwnVolumes: scenario.requiredCapabilities.includes('full-disk') && process.getuid?.() === 0,
    hasCertificate: scenario.requiredCapabilities.includes('certificate'),
    ...(scenario.allowedExitCodes !== undefined && { allowedExitCodes: scenario.allowedExitCodes }),
  });
  try {
    const missingCapability = scenario.requiredCapabilities.find((capability) => !cluster.capabilities.has(capability));
    if (missingCapability !== undefined) {
      await cluster.stop(false);
      return { kind: 'skipped', scenario: scenario.name, reason: cluster.explainUnsupported(missingCapability) };
    }
    await cluster.waitUntilHealthy(BOOTSTRAP_TIMEOUT_MS);
    const outcome = await runScenario(cluster, scenario, options);
    const keepData = outcome.violations.length > 0;
    const dataLocation = await cluster.stop(keepData);
    return { kind: 'ran', outcome, dataLocation: keepData ? dataLocation : null };
  } catch (error) {
    throw new Error(`${scenario.name}: ${formatChaosError(error)}; data and logs are in ${await cluster.stop(true)}`, {
      cause: error,
    });
  }
}
