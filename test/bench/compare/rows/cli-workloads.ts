/** The rows that run `dht put` and `dht get`. Each command moves a directory, or its own start would dominate. */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { BUCKET, WrongBodyError } from '../s3-client.ts';
import type { ObjectSet } from './object-set.ts';
import type { Session, Workload } from './workload.ts';

/** The directory has `readKeys` files. */
export function createCliWorkloads(objects: ObjectSet): Workload[] {
  const { id, label, readKeys: fileCount } = objects.options;
  const numbers = Array.from({ length: fileCount }, (_, i) => i);
  const getUri = (n: number): string => `s3://${BUCKET}/${objects.getKey(n)}/`;
  const download = async ({ cli }: Session, n: number): Promise<void> => {
    const target = path.join(cli.directory, 'download');
    await cli.run(['get', '--recursive', getUri(n), target]);
    for (const i of numbers)
      if (!(await readFile(path.join(target, String(i)))).equals(objects.getBody(i)))
        throw new WrongBodyError(`dht get returned the wrong content for ${getUri(n)}${i}`);
    await rm(target, { recursive: true });
  };
  const common = {
    concurrency: 1,
    requires: 'v1',
    warmUp: { min: 1, max: 8, timeFactor: 1 },
    requestsPerOperation: fileCount,
  } as const;
  const put: Workload = {
    id: `put-${id}`,
    label: `PUT ${label}`,
    ...common,
    maxOperations: Math.floor(objects.describeWrites(1).maxOperations / fileCount),
    prepare: async ({ cli }) => {
      await mkdir(path.join(cli.directory, 'upload'));
      for (const i of numbers) await writeFile(path.join(cli.directory, 'upload', String(i)), objects.getBody(i));
    },
    operate: ({ cli }, n) => cli.run(['put', '--recursive', 'upload', getUri(n)]),
    verify: download,
  };
  const get: Workload = {
    id: `get-${id}`,
    label: `GET ${label}`,
    ...common,
    writer: put,
    maxOperations: Infinity,
    operate: (session) => download(session, 0),
  };
  return [put, get];
}
