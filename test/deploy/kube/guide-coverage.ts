/** Which code blocks of the Kubernetes guides run as tests. */
import { type CodeBlock, listGuideBlocks } from './guide.ts';

/** How many blocks of each section guide.release.ts runs. It checks these counts, and follows this order. */
export const TESTED_SECTIONS = {
  Install: 2,
  'Put and get': 3,
  'Watch it in Grafana': 1,
  'Load it with k6': 1,
  'Kill a pod': 2,
  'Give an application a bucket and credentials': 3,
  'Drain a host': 2,
  'If the drain waits': 2,
  'Replace a volume': 1,
  'Move a pod to another host': 1,
  'Expand volumes': 1,
  Scale: 1,
  'Check the result': 1,
  'Undo a scale-down': 1,
  Upgrade: 1,
  'Restart all pods': 1,
  'All at once': 1,
  'Recover from a failed host': 2,
  'Volume loss': 1,
  'Rotate the root key': 1,
  Uninstall: 2,
  GitOps: 1,
} as const;

export type Section = keyof typeof TESTED_SECTIONS;

export const UNTESTED_STEPS = [
  { start: 'docker build', reason: 'Loading an image depends on the distribution; DHT_TEST_IMAGE names a loaded one.' },
  { start: 'helm install monitoring', reason: 'The test cluster cannot download charts or pull images.' },
  { start: 'kubectl -n monitoring get secret', reason: 'Grafana comes from that chart.' },
  {
    start: `kubectl patch secret dht-cluster --type=json -p '[{"op":"remove","path":"/data/ENTRY"`,
    reason: 'ENTRY is a placeholder. "Rotate the root key" runs the same command.',
  },
  { start: `printf '{"data":{"secret"`, reason: 'The release under test never loses its Secret.' },
] as const;

/** upgrade.release.ts runs this section, because it needs the image of an old release. */
export const OLDER_UPGRADE_SECTION = 'Upgrade an older release';

export function listRunnableBlocks(): CodeBlock[] {
  return listGuideBlocks()
    .filter(({ heading }) => heading !== OLDER_UPGRADE_SECTION)
    .filter(({ text }) => !UNTESTED_STEPS.some(({ start }) => text.startsWith(start)));
}
