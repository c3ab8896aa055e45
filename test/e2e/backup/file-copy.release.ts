/** The backup drill on one host. Needs rsync, GNU tar and restic. */
import { test } from '@jest/globals';
import { directory, useTestDirectory } from '../../support/program.ts';
import { runFullDrill } from './drill.ts';
import { Server } from './server.ts';

useTestDirectory();

test.each([1, 4])(
  'copies of %i drives by rsync, tar and restic are restorable, but only with "dht backup"',
  async (driveCount) => {
    await runFullDrill(await Server.start(driveCount), directory);
  },
  1_200_000,
);
