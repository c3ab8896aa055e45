/** The backup drill on one host. Needs rsync, GNU tar and restic. */
import { test } from '@jest/globals';
import { directory, useTestDirectory } from '../../support/program.ts';
import { runBulkDeleteDrill } from './bulk-delete.ts';
import { Drill, runFullDrill } from './drill.ts';
import { Server } from './server.ts';
import { RSYNC, TAR } from './tools.ts';

/** The full size needs about 10 GiB of temporary space. */
const BULK_DELETE_OBJECTS = Number(process.env['BULK_DELETE_OBJECTS'] ?? 100_000);

useTestDirectory();

test.each([1, 4])(
  'copies of %i drives by rsync, tar and restic under "dht backup" are restorable',
  async (driveCount) => {
    await runFullDrill(await Server.start(driveCount), directory);
  },
  1_200_000,
);

test.each([1, 4].flatMap((driveCount) => [RSYNC, TAR].map((tool) => ({ driveCount, tool }))))(
  'a plain copy of $driveCount drives by $tool.name keeps every object that did not change',
  async ({ driveCount, tool }) => {
    const server = await Server.start(driveCount);
    const drill = new Drill(server, directory, { keys: 200, copySeconds: 8 });
    await drill.fill(true);
    const copy = await drill.copyUnderLoad(tool, 'without the command');
    await drill.unpack(copy);
    await drill.verify(copy, await server.repairPlainCopy());
  },
  600_000,
);

test(
  'a copy of a 3+1 store is restorable despite a bulk delete between its drives',
  () => runBulkDeleteDrill(directory, BULK_DELETE_OBJECTS),
  3_600_000,
);
