/** The short form of file-copy.release.ts. */
import { test } from '@jest/globals';
import { directory, useTestDirectory } from '../../support/program.ts';
import { Drill } from './drill.ts';
import { Server } from './server.ts';
import { TAR } from './tools.ts';

useTestDirectory();

test('a tar archive from "dht backup" has every version that was acknowledged before it', async () => {
  const drill = new Drill(await Server.start(1), directory, { keys: 40, copySeconds: 2 });
  await drill.fill(false);
  const backup = await drill.copyUnderLoad(TAR, 'with the command');
  await drill.restore(backup);
  await drill.verify(backup);
});
