/**
 * Selects the cluster of every Kubernetes test and tool. They delete volumes and drain hosts, so they never fall back
 * to the current context, which may be a production cluster.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { homedir, tmpdir } from 'node:os';
import path from 'node:path';

/**
 * Returns the context that the user has named. The variable has no `DHT_` prefix, so that it can stay exported: `dht`
 * rejects unknown `DHT_*` variables.
 */
export function requireKubeContext(): string {
  const context = process.env['TEST_KUBE_CONTEXT'] ?? '';
  if (context === '')
    throw new Error('Set TEST_KUBE_CONTEXT to the kubeconfig context to test. The current context is never used.');
  return context;
}

/**
 * Calls `run` with an environment in which kubectl and Helm use the named context, even inside a shell script. The
 * environment is valid until `run` settles.
 */
export async function runInKubeContext<T>(run: (env: NodeJS.ProcessEnv) => Promise<T>): Promise<T> {
  const override = { apiVersion: 'v1', kind: 'Config', 'current-context': requireKubeContext() };
  // Variables such as HELM_KUBECONTEXT and HELM_KUBEAPISERVER take precedence over the kubeconfig.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('HELM_KUBE'));
  const directory = await mkdtemp(path.join(tmpdir(), 'dht-kube-context-'));
  try {
    const overrideFile = path.join(directory, 'config');
    await writeFile(overrideFile, JSON.stringify(override));
    // The first file that sets a value wins, so the user's files are neither changed nor copied.
    const KUBECONFIG = [overrideFile, ...listKubeconfigFiles()].join(path.delimiter);
    return await run({ ...Object.fromEntries(inherited), KUBECONFIG });
  } finally {
    await rm(directory, { recursive: true });
  }
}

function listKubeconfigFiles(): readonly string[] {
  const files = (process.env['KUBECONFIG'] ?? '').split(path.delimiter).filter((file) => file !== '');
  return files.length > 0 ? files.map((file) => path.resolve(file)) : [path.join(homedir(), '.kube/config')];
}
