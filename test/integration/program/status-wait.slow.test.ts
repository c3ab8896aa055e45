/** `dht status --wait` against real nodes. */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../src/common/domain/errors/exit-codes.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { RealCluster } from '../../support/real-cluster.ts';
import { FakeAdapters, PROGRAM_OPTIONS } from '../../unit/cli/commands/fake-adapters.ts';

let cluster: RealCluster;
beforeEach(async () => {
  cluster = await RealCluster.create();
});
afterEach(() => cluster.stop());

test('the declared buckets exist once the command succeeds, also after an edit', async () => {
  const file = path.join(cluster.directory, 'declaration.json');
  writeFileSync(file, JSON.stringify({ revision: 1, buckets: [{ name: 'photos' }] }));
  const node = await cluster.add();
  cluster.start(node, ['--declaration-file', file], null, {
    DHT_ROOT_ACCESS_KEY: 'root',
    DHT_ROOT_SECRET_KEY: 'secret-of-the-root',
  });
  const adapters = new FakeAdapters();
  const deps = { ...adapters.createDeps(new NodeHttpClient({ bytesMax: 2 ** 20 })), clock: new NodeClock() };
  const environment = { DHT_URL: node.url, DHT_ADMIN_URL: node.adminUrl, DHT_TOKEN: 'root:secret-of-the-root' };
  const run = (...args: string[]): Promise<number> => runCommandLine(args, deps, { ...PROGRAM_OPTIONS, environment });
  expect(await run('status', '--wait', '60')).toBe(EXIT.OK);
  expect(await run('ls', 's3://photos')).toBe(EXIT.OK);
  writeFileSync(file, JSON.stringify({ revision: 2, buckets: [{ name: 'photos' }, { name: 'videos' }] }));
  expect(await run('status', '--wait', '60')).toBe(EXIT.OK);
  expect(await run('ls', 's3://videos')).toBe(EXIT.OK);
}, 90_000);
