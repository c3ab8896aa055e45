/** The code blocks of the README and the development cluster's guide. */
import path from 'node:path';
import { listCodeBlocks } from '../../deploy/kube/guide.ts';

export const ROOT = path.resolve(import.meta.dirname, '../../..');
export const README = path.join(ROOT, 'README.md');
export const QUICK_START = 'Quick start without Kubernetes';

export const BLOCKS = [README, path.join(ROOT, 'docs/development-cluster.md')]
  .flatMap((file) => listCodeBlocks(file))
  .filter(({ language }) => language !== 'text');

export function readBlocks(section: string): string[] {
  return BLOCKS.flatMap(({ heading, text }) => (heading === section ? text : []));
}
